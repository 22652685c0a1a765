//! The packager: turns the tracks of a broadcast into renditions for LL-HLS and DASH.
//!
//! `parts` cuts groups into parts, `window` retains segments, `snapshot` answers lookups, and
//! `playlist`, `multivariant` and `manifest` render text: all pure functions of the frames. `rendition` and
//! `stream` drive them with one task per track, started with the stream so that the first viewer
//! finds a full playlist. Only `awaited` depends on when frames arrive: it lists some parts for longer.

pub(crate) mod ad_breaks;
mod audience;
mod awaited;
mod compress;
pub(crate) mod manifest;
pub mod multivariant;
pub mod parts;
pub(crate) mod periods;
pub mod playlist;
pub mod protection;
mod rates;
mod rendition;
mod rope;
mod segment;
pub mod snapshot;
mod splices;
mod stream;
pub(crate) mod subtitles;
#[cfg(test)]
pub(crate) mod tests;
pub mod window;

pub use audience::{Audience, served_micros};
pub use compress::Encoding;
pub use multivariant::AudioChoice;
pub use rates::Rates;
pub use rendition::{Flavour, Rendition, Version};
pub use rope::Rope;
pub use stream::{Packager, PackagerOptions, StreamRenditions};
pub use window::WindowOptions;

#[doc(hidden)]
pub use crate::deprecated::packager::*;
