//! The direct path for plain HTTP/1.1 playlist and media requests, thousands of which wait at once:
//! a few hundred bytes per connection besides TLS, and one system call per message.
//!
//! At the first request that is not plain (see `head::read`), the connection moves to hyper for
//! good.

mod connection;
mod files;
mod head;
mod outgoing;
#[cfg(test)]
mod tests;
mod timer;

pub(crate) use connection::{Ended, serve};
pub(crate) use files::BodyFiles;

/// Fuzzes the request head parser.
pub fn fuzz_target(bytes: &[u8]) {
    let text = bytes::Bytes::copy_from_slice(bytes);
    match head::read(text, |path| path.starts_with("/hls/")) {
        head::Parsed::Plain { rest, .. } => assert!(rest.len() < bytes.len()),
        head::Parsed::Incomplete(input) | head::Parsed::Other(input) => assert_eq!(input, bytes),
    }
}
