//! A stream's figures in a form that adds up over players, nodes and regions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Mean {
    pub(crate) sum: f64,
    pub(crate) count: f64,
}

impl Mean {
    pub(crate) fn record(&mut self, value: Option<f64>) {
        if let Some(value) = value {
            self.add(Self { sum: value, count: 1.0 }, 1.0);
        }
    }

    fn add(&mut self, other: Self, sign: f64) {
        self.sum += sign * other.sum;
        self.count += sign * other.count;
    }

    pub(crate) fn value(self) -> Option<f64> {
        (self.count > 0.0).then(|| self.sum / self.count)
    }
}

/// What has happened. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) startup: Mean,
    pub(crate) exits: f64,
    pub(crate) rebuffers: f64,
    pub(crate) rebuffering: f64,
    /// Playing or rebuffering.
    pub(crate) watching: f64,
    pub(crate) dropped_frames: f64,
}

impl Totals {
    /// Adds `other`, or with a `sign` of -1 subtracts it.
    pub(crate) fn add(&mut self, other: &Self, sign: f64) {
        self.startup.add(other.startup, sign);
        self.exits += sign * other.exits;
        self.rebuffers += sign * other.rebuffers;
        self.rebuffering += sign * other.rebuffering;
        self.watching += sign * other.watching;
        self.dropped_frames += sign * other.dropped_frames;
    }
}

/// The current viewers, and totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) viewers: u64,
    /// Those that send CMCD.
    pub(crate) players: u64,
    pub(crate) latency: Mean,
    pub(crate) kbps: Mean,
    pub(crate) loss: Mean,
    pub(crate) round_trip: Mean,
    pub(crate) totals: Totals,
}

impl Figures {
    pub(crate) fn add(&mut self, other: &Self) {
        self.viewers += other.viewers;
        self.players += other.players;
        self.latency.add(other.latency, 1.0);
        self.kbps.add(other.kbps, 1.0);
        self.loss.add(other.loss, 1.0);
        self.round_trip.add(other.round_trip, 1.0);
        self.totals.add(&other.totals, 1.0);
    }

    /// As the API shows them.
    pub(crate) fn describe(&self) -> FiguresView {
        let Totals { startup, exits, rebuffers, rebuffering, watching, dropped_frames } =
            self.totals;
        let whole = |number: f64| number.round() as u64;
        let share = |number: f64| (number.clamp(0.0, 1.0) * 10_000.0).round() / 10_000.0;
        FiguresView {
            viewers: self.viewers,
            reporting: self.players,
            latency_ms: self.latency.value().map(whole),
            bitrate: self.kbps.value().map(|kbps| whole(kbps * 1_000.0)),
            packet_loss: self.loss.value().map(share),
            round_trip_ms: self.round_trip.value().map(whole),
            starts: whole(startup.count),
            startup_ms: startup.value().map(whole),
            exits_before_start: whole(exits),
            rebuffers: whole(rebuffers),
            rebuffering_ms: whole(rebuffering),
            rebuffering_ratio: (watching > 0.0).then(|| share(rebuffering / watching)),
            dropped_frames: whole(dropped_frames),
        }
    }
}

/// Means over the current viewers, and from `starts` on, totals of the last five minutes.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RegionQuality")]
pub(crate) struct FiguresView {
    pub(super) viewers: u64,
    /// Viewers that send CMCD.
    reporting: u64,
    latency_ms: Option<u64>,
    /// In bits per second.
    bitrate: Option<u64>,
    /// Of WebRTC viewers.
    packet_loss: Option<f64>,
    /// Of WebRTC viewers.
    round_trip_ms: Option<u64>,
    starts: u64,
    startup_ms: Option<u64>,
    exits_before_start: u64,
    rebuffers: u64,
    rebuffering_ms: u64,
    rebuffering_ratio: Option<f64>,
    dropped_frames: u64,
}
