//! Keeps the rooms' logs in the origins' files: writes, checks, repairs and reads them.

mod copies;
mod health;
mod holdings;
mod reader;
pub(super) mod repair;
pub(super) mod reports;
pub(super) mod writer;

pub(crate) use self::copies::Copies;
pub use self::health::LogFault;
pub(crate) use self::health::{Health, Trouble};
pub(super) use self::holdings::Holdings;
pub use self::reader::{LogReader, Missing};
