//! Rooms: the messages that belong to a stream.
//!
//! Bids, votes and the operator's changes are *durable*: the cluster commits them, and [`rules`] turns
//! them into the [`entry`]s of a room's log. One origin, the room's *host*, numbers those entries, chat
//! and reactions; the [`hub`] of every node with listeners follows it. The rules of a sale are in the
//! crate `headwater-sale`.

mod api;
mod chain;
mod config;
pub mod cursor;
mod demo;
mod disk;
pub mod entry;
mod export;
mod feed;
mod host;
pub mod hub;
mod limits;
pub mod message;
mod metric_help;
mod outline;
mod replica;
mod routes;
pub mod rules;
mod sealed;
mod secret;
#[doc(hidden)]
mod service;
mod signature;
#[doc(hidden)]
pub mod testing;
pub mod verify;

#[doc(hidden)]
pub use config::{Rooms, SCHEMA};
#[doc(hidden)]
pub use disk::{Disk, file_of};
#[doc(hidden)]
pub use metric_help::METRICS;
pub use replica::Replica;
#[doc(hidden)]
pub use replica::{Export, import_log};
#[doc(hidden)]
pub use service::{Replicated, RoomService, SalePages};

/// Parses untrusted bytes as everything that a room reads, for fuzzing.
#[doc(hidden)]
pub fn fuzz_target(bytes: &[u8]) {
    let _ = verify::verify(bytes, None);
    let _ = verify::Audit::default().run(bytes);
    let _ = rules::Rooms::default().apply_encoded(1, bytes);
    let _ = entry::Head::default().followed_by(bytes);
    let _ = Export::decode(bytes);
    let _ = postcard::from_bytes::<hub::Call>(bytes);
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = message::Incoming::parse(text);
        let _ = text.parse::<cursor::Cursor>();
    }
}
