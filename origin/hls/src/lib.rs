//! Low-latency HLS: [`packager`] turns a broadcast's tracks into parts, segments and playlists, and
//! [`service`] answers HTTP requests for them.

mod deprecated;
pub mod packager;
pub mod service;
