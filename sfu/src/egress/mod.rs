//! Writes encrypted RTP, retransmissions and RTCP for viewers directly into the send buffers.
//!
//! str0m handles ICE, DTLS and incoming packets; its own SRTP output for viewers is discarded. See
//! `docs/decisions/0001-own-egress.md`.

mod header;
pub(crate) mod keys;
mod resend;
pub(crate) mod rtcp;
pub(crate) mod runs;
mod seal;
pub(crate) mod stream;

pub(crate) use header::ExtensionIds;
pub(crate) use keys::SrtpKeys;
pub(crate) use resend::Resends;
pub(crate) use runs::{Path, Run, Runs};
pub(crate) use seal::{Opener, Sealer};
