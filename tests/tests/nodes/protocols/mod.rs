//! Each protocol against real encoders, players and an independent WebRTC implementation.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod fillers;
mod parts;
mod renditions;
mod rtmp;
mod srt;
mod support;
mod takeover;
mod webrtc;
