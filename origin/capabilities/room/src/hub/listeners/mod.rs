//! Gives clients the messages of their room's feed.

mod confidant;
mod listener;
mod shares;

pub use self::listener::Listener;
pub(super) use self::shares::Shares;
