//! LL-HLS conformance checker: follows a live playlist and checks the server's side of the
//! low-latency profile (RFC 8216bis). It shares only the container reader with the packager.

pub mod client;
pub mod follow;
pub mod part_times;
pub mod playlist;
pub mod rules;
#[cfg(test)]
mod tests;
