//! WebRTC for Headwater: WHIP publishers in, WHEP viewers out.
//!
//! Start an [`Sfu`] and pass it SDP offers: [`Sfu::publish`] delivers a publisher's frames to a
//! [`PublisherSink`], and [`Sfu::play`] sends tracks from the bus to a viewer. Each worker is a
//! thread with one UDP and one TCP port; a session stays on one worker for its lifetime.
//!
//! This is the only crate that uses str0m, which handles ICE, DTLS, SDP and incoming media.
//! Outgoing media is written by `egress`. HTTP and authorization are in `origin`.

mod api;
mod bandwidth;
mod batcher;
#[doc(hidden)]
pub mod bench;
mod capacity;
mod client;
mod config;
mod consent;
mod demux;
mod deprecated;
mod down_track;
mod egress;
mod engine;
mod error;
mod event_channel;
mod event_feed;
mod fanout;
mod feedback;
mod frames;
#[doc(hidden)]
pub mod fuzz;
mod gateway;
mod keyframe_replay;
mod keyframes;
mod loss;
mod metric_help;
mod metrics;
mod now;
mod pacer;
mod packetize;
mod peer;
mod publisher;
mod reachability;
mod repair;
mod rsa;
mod rtp_clock;
mod sdp;
mod shard;
mod shared;
mod ssrc_filter;
mod stats;
mod timeline;
mod turn;
mod viewer;
mod worker;

pub use api::{PatchOutcome, Sfu};
pub use bandwidth::Bandwidth;
pub use client::{Client, ClientError};
pub use config::SfuConfig;
pub use error::{CloseReason, SfuError};
pub use frames::{IncomingCodec, IncomingFrame, PlayTracks, PublisherSink, SinkClosed, TrackSlot};
#[doc(hidden)]
pub use gateway::{Admitted, Gateway};
#[doc(hidden)]
pub use metric_help::METRICS;
pub use sdp::OfferedCodecs;
pub use shard::Answer;
#[doc(hidden)]
pub use shared::TcpSlots;
pub use stats::{DropReason, SessionKind, SessionStats};
#[doc(hidden)]
pub use turn::TurnLogin;
