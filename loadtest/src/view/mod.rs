//! Viewers, one module per protocol. Each implements [`Crowd`], which the scenario grows and
//! shrinks.

pub mod hls;
pub mod whep;

use std::sync::Arc;

use crate::counters::Counters;

/// Signalling of WebRTC viewers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Signalling {
    /// WHEP
    #[default]
    Whep,
    /// Janus' HTTP interface, whose streaming plugin makes the offer; the path ends with the
    /// mountpoint's id
    Janus,
}

/// What a crowd views.
#[derive(Debug, Clone)]
pub struct Target {
    /// Base URLs of servers with the same streams. Viewers spread over them evenly, and switch to
    /// the next one when theirs fails.
    pub servers: Vec<String>,
    /// Path of each stream: WHEP endpoint or multivariant playlist. Viewers spread over them
    /// evenly.
    pub paths: Vec<String>,
    /// Signalling of WebRTC viewers.
    pub signalling: Signalling,
    /// Bearer token.
    pub token: Option<String>,
    /// Time between two video frames, in microseconds.
    pub frame_interval_us: u64,
}

impl Target {
    /// Index of the server that a viewer uses first: each stream's viewers spread over all servers.
    fn home(&self, viewer: usize) -> usize {
        viewer / self.paths.len().max(1) % self.servers.len().max(1)
    }

    /// Joins a server's base URL and a path, unless that is a whole URL.
    pub(crate) fn url(server: &str, path: &str) -> String {
        if ["http://", "https://"].iter().any(|scheme| path.starts_with(scheme)) {
            return path.to_owned();
        }
        format!("{}{path}", server.trim_end_matches('/'))
    }
}

/// Viewers of one kind. Dropping it ends them without recording their meters.
pub trait Crowd: Send {
    /// The counters of this side of the load. Call [`Self::counters`].
    fn side(&self) -> &Arc<Counters>;
    /// Their counters.
    fn counters(&self) -> &Arc<Counters> {
        self.side()
    }
    /// Adds `count` viewers at once. Each connects by itself and counts its failures.
    fn join(&mut self, count: usize);
    /// Removes `count` viewers, the oldest first.
    fn leave(&mut self, count: usize);
    /// Starts the measurement after the ramp. [`Counters::begin`] has been called already.
    fn begin(&mut self) {}
    /// Results of LL-HLS viewers other than frames; complete after `stop`.
    fn hls(&self) -> Option<hls::findings::Summary> {
        None
    }
    /// Removes all viewers. When this returns, [`Counters::totals`] includes every meter. May block
    /// for a second or two.
    fn stop(&mut self);
}
