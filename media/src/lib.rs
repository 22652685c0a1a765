//! Headwater's live media model: frames, groups, tracks, broadcasts and the in-process bus that
//! carries them, plus the codec headers and containers needed to convert between protocols.
//!
//! The crate has no sockets or tasks, and outside [`tick`] the current time is always an argument.

pub mod ad_break;
pub mod broadcast;
pub mod bus;
#[doc(hidden)]
pub mod captions;
#[doc(hidden)]
pub mod clock_step;
pub mod codec;
mod deprecated;
#[doc(hidden)]
pub mod event;
pub mod flow;
pub mod fmp4;
pub mod frame;
pub mod handover;
mod hold_back;
pub mod id;
pub mod language;
pub mod limits;
pub mod rendition;
pub mod scte35;
pub mod tick;
pub mod time;
pub mod track;
pub mod ts;
pub mod upstream;

pub use ad_break::AdBreak;
pub use broadcast::{Broadcast, BroadcastState, BroadcastWatch};
pub use bus::{Cursor, Group, GroupHeader, Item, Start, Track, TrackWriter};
pub use codec::{Codec, MediaKind};
pub use frame::Frame;
#[doc(hidden)]
pub use hold_back::HoldBack;
pub use id::{ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName, TrackName};
pub use language::Language;
pub use rendition::{PlannedRendition, RenditionProblem, RenditionRequest};
pub use time::{ClockRate, MediaDuration, MediaTime, WallTime};
pub use track::{Labels, PartCount, PartEnds, PartPlan, TrackConfig};
