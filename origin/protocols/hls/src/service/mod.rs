//! LL-HLS over HTTP (RFC 8216bis): playlists, init sections, segments and parts; and the DASH
//! manifest over the same media.
//!
//! There is no router in front of the service, because thousands of requests wait in it at a time.

mod admission;
mod audience;
mod body;
mod captions;
mod counters;
mod dash;
mod demand;
mod errors;
mod first_segment;
mod gaps;
mod growing;
#[doc(hidden)]
pub mod http1;
mod negotiate;
mod observer;
mod path;
mod placement;
mod readiness;
mod renditions;
mod replay;
mod reply;
mod serve;
#[doc(hidden)]
pub mod shared_writer;
mod steering;
#[cfg(test)]
mod tests;
mod wait;
mod wait_queue;

pub use audience::{viewers, viewers_in_all};
pub use body::HlsBody;
pub use demand::{AudioCodec, Demand, NoDemand};
pub use growing::{GrowingBody, Truncated};
#[doc(hidden)]
pub use negotiate::{Ranged, range};
pub use observer::{MediaRequest, RequestObserver};
#[doc(hidden)]
pub use placement::viewer_bitrate;
pub use reply::Reply;
pub use serve::{HlsOptions, HlsService};
pub use shared_writer::SharedWriter;
pub use steering::SteeringOffer;

/// Parses an untrusted path and query, for fuzzing.
#[doc(hidden)]
pub fn fuzz_target(path: &str, query: &str) {
    let _ = path::Target::parse(path).is_ok();
    let _ = path::Query::parse(query).is_ok();
}
