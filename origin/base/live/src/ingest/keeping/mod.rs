//! Keeps time for a publisher: decides how pauses are filled, and how audio follows its timestamps.
//! `core::pauses` carries the decisions out.

mod audio;
mod held;
mod lateness;
mod stills;
mod video;

pub(super) use self::audio::{AudioKeeper, Correction};
pub(super) use self::lateness::Lateness;
pub(super) use self::video::{Output, Surroundings, VideoKeeper};
