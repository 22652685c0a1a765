//! Stream ownership as the cluster decides it.

mod clustered;
mod holder;

pub use self::clustered::granted;
pub use self::clustered::{Clustered, NewsQueue};
pub use self::holder::StreamsHolder;
