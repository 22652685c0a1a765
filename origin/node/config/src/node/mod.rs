//! The sections of the node itself. Their doc comments are the reference that `headwater config
//! default` prints.

mod auth;
mod cluster;
mod limits;
mod listeners;
mod media;
mod process;

pub use self::auth::*;
pub use self::cluster::*;
pub use self::limits::*;
pub use self::listeners::*;
pub use self::media::*;
pub use self::process::*;
