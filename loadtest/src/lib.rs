//! Load generator for live servers: synthetic publishers over WHIP, SRT, RTMP and RTP, thousands of
//! viewers over WHEP and LL-HLS, and a report of what they received and what it cost the server.
//!
//! Each video frame carries a [`stamp::Stamp`] in an SEI message, so that latency, loss and
//! reordering are read from the frames themselves, whatever the server and the protocol.

pub mod cli;
pub mod clock;
pub mod compare;
pub mod counters;
mod deprecated;
pub mod histogram;
mod http;
mod janus;
pub mod meter;
pub mod process;
pub mod publish;
pub mod report;
mod room;
mod rtc;
pub mod scenario;
pub mod simulate;
pub mod source;
pub mod stamp;
pub mod units;
pub mod view;

#[allow(deprecated, reason = "the old name stays reachable")]
pub use deprecated::live;
