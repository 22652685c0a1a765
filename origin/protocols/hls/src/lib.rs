//! Low-latency HLS: [`packager`] turns a broadcast's tracks into parts, segments and playlists, and
//! [`service`] answers HTTP requests for them.

mod deprecated;
mod metric_help;
pub mod packager;
pub mod service;

#[doc(hidden)]
pub use metric_help::METRICS;
