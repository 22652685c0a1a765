//! Sessions of real WebRTC clients with the SFU, on loopback sockets.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests drive sockets and clocks"
)]

mod batches;
mod client;
mod gateway;
mod layers;
mod loss;
mod packets;
mod play;
mod publish;
mod source;
