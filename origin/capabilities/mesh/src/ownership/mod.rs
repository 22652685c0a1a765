//! Stream ownership as the cluster decides it.

mod at_relay;
mod clustered;
mod for_relays;
mod holder;
mod relay_owners;

pub use self::clustered::granted;
pub use self::clustered::{Clustered, NewsQueue};
pub use self::holder::StreamsHolder;
pub use self::relay_owners::RelayOwners;
