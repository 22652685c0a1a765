//! The feed replicates the directory to relays, which do not vote: an origin sends a snapshot, then
//! each entry that it applies. A relay runs the same state machine, so it sees exactly what the
//! origin saw at that index.
//!
//! ```text
//! relay                                              origin
//!   │ control connection (hello, keep-alives)          │
//!   ├── Request::Follow { from: term, leader, index } ▶│
//!   │◀ Message::Opening { leadership, start } ─────────┤  start: resume, snapshot, reset or refusal
//!   │◀ Message::Snapshot, then its bytes ──────────────┤  unless the ring still has what follows
//!   │◀ Message::Entries { after, to, … } ──────────────┤  as they are applied, many at a time
//!   │◀ Message::Leadership ────────────────────────────┤  when leader, term, quorum or voters change
//! ```
//!
//! Invariants:
//! - A relay's index never decreases. An origin that is behind the relay first catches up with the
//!   leader. The relay is reset only if the cluster itself has less (`recover --force`).
//! - An origin has one ring of encoded entries for all followers ([`ENTRIES_MAX`], [`BYTES_MAX`]).
//!   A follower that falls out of it gets a snapshot. The only per-follower queue is QUIC's window.
//! - A relay is alive while any origin is in contact with it (`presence`). Each relay connects to
//!   one origin; origins do not connect to relays.
//!
//! Bids travel only as a count. They and extended reservations are sent many at once.
//!
//! The tasks that serve and follow feeds are in `cluster`.

pub(crate) mod candidates;
pub(crate) mod follower;
pub(crate) mod log;
pub(crate) mod presence;
pub(crate) mod simulated;
pub(crate) mod wire;

use std::time::Duration;

/// Entries that an origin retains for followers: a few seconds of a busy cluster.
pub const ENTRIES_MAX: usize = 4_096;
/// Maximum total size of the retained entries. A policy is at most 64 KiB.
pub const BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum bytes of entries per message, unless a single entry is larger.
pub(crate) const BATCH_BYTES: usize = 256 * 1024;
/// Maximum entries per message.
pub(crate) const BATCH_ENTRIES: usize = 512;
/// Maximum message size, excluding snapshot data: a batch plus the largest entry (an `Extend` of a
/// thousand streams with the longest names).
pub(crate) const MESSAGE_MAX: usize = 1024 * 1024;
/// Bids and extended reservations are sent once there are this many, or after this long.
pub(crate) const QUIET_ENTRIES_MAX: u64 = 512;
pub(crate) const QUIET_INTERVAL: Duration = Duration::from_secs(1);
/// The first protocol version that supports feeds.
pub(crate) const SINCE_PROTOCOL: u16 = 2;

/// Fuzz entry point: decodes `bytes` as a message, an entry and a snapshot, and applies them to an
/// empty follower.
pub(crate) fn read_as_everything(bytes: &[u8]) {
    use crate::transport::wire::decode;
    let mut follower =
        follower::Follower::new(Some((wire::Position::default(), Default::default())));
    let _ = wire::decode_entry(bytes);
    match decode::<wire::Message>(bytes) {
        Ok(wire::Message::Entries { after, to, entries }) => {
            let _ = follower.on_entries(after, to, &entries);
        }
        Ok(wire::Message::Snapshot { at, .. }) => {
            let _ = follower.on_snapshot(at, Default::default(), false);
        }
        Ok(_) | Err(_) => {}
    }
    if let Ok(state) = crate::state::State::decode(bytes) {
        let at = wire::Position { index: state.applied(), ..Default::default() };
        let _ = follower.on_snapshot(at, state, false);
    }
}
