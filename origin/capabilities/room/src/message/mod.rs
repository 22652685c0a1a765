//! The messages that clients send, and the answers that they get.

mod answer;
mod denial;
mod incoming;
mod notice;
mod refused;
mod values;

pub(crate) use self::answer::{Answer, Verdict};
pub(crate) use self::denial::Denial;
pub(crate) use self::incoming::{Incoming, Offer, Renewal, Request};
pub(crate) use self::notice::{InstantReplay, Notice, stamped};
pub use self::refused::Refused;
pub(crate) use self::refused::{Declined, Reason, Wait};
pub(crate) use self::values::printable;
pub use self::values::{integer, text};

/// The longest message that is read.
pub const MESSAGE_BYTES_MAX: usize = 8 << 10;
/// The longest text, in characters.
pub const TEXT_MAX: usize = 500;
/// The longest id, and name of a lot, a poll or a reaction, in characters.
pub const NAME_MAX: usize = 64;
