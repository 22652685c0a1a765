//! Writes encrypted RTP, retransmissions and RTCP for viewers directly into the send buffers.
//!
//! str0m handles ICE, DTLS and incoming media; its own SRTP output for viewers is discarded. See
//! `docs/decisions/0001-own-egress.md`.

mod audio;
mod header;
pub(crate) mod keys;
pub(crate) mod playout_delay;
pub(crate) mod rtcp;
mod rtx;
mod send_queue;
mod srtp;
pub(crate) mod stream;

pub(crate) use header::ExtensionIds;
pub(crate) use keys::SrtpKeys;
pub(crate) use rtx::RtxBuffer;
pub(crate) use send_queue::{Batch, Path, SendQueue};
pub(crate) use srtp::{SrtcpOpener, SrtpSender, SrtpVerifier};
