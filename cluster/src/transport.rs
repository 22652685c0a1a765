//! Persistent connections between members, their handshake and framing, and Raft's RPCs.
//!
//! A node keeps one connection per protocol to each peer (`link`). Each request has its own QUIC
//! stream, so a heartbeat never waits behind an entry, nor an entry behind a snapshot. Heartbeats
//! and votes have the highest priority.

pub(crate) mod hello;
pub(crate) mod link;
pub(crate) mod raft_client;
pub(crate) mod raft_messages;
pub(crate) mod raft_server;
pub(crate) mod wire;
