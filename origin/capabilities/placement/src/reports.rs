//! What nodes tell each other of their load. It travels as compressed JSON, and may gain members.

use std::collections::BTreeMap;

use headwater_balancer::{Distances, StreamKey, Vacancy};
use headwater_transcode::video::helpers::Offer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The part of a report that every node gets.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Advert {
    pub(crate) vacancy: Vacancy,
    /// Its most watched streams.
    pub(crate) streams: Vec<StreamKey>,
    /// See `Access::admission_id`.
    pub(crate) admission: u32,
    /// Whether the operator has set `[cluster] http`.
    pub(crate) has_stated_url: bool,
    /// With `[transcode] for_others`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) transcoding: Option<Offer>,
}

/// What a node uses of its machine.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Usage {
    /// The program's version.
    pub(crate) version: String,
    /// The share of its busiest resource that is in use. From 0.9 on, it sends new viewers on.
    pub(crate) load: f64,
    /// The share of its cores that it uses.
    pub(crate) cpu: f64,
    /// What it sends, or soon will, in bits per second.
    pub(crate) bitrate: u64,
    /// By all protocols; those by HLS and DASH are estimated.
    pub(crate) viewers: u64,
    /// Null, as are the following, if the system does not tell.
    pub(crate) memory_bytes: Option<u64>,
    /// Of the machine, or the limit of its container.
    pub(crate) memory_total_bytes: Option<u64>,
    /// On the disk of its data folder.
    pub(crate) disk_free_bytes: Option<u64>,
    pub(crate) disk_total_bytes: Option<u64>,
}

/// What a node tells the origins.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    pub(crate) advert: Advert,
    pub(crate) usage: Usage,
    /// To other regions, in milliseconds. One node of each region measures them.
    pub(crate) round_trips: BTreeMap<String, u32>,
}

/// What an origin tells a relay.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Overview {
    pub(crate) adverts: BTreeMap<u64, Advert>,
    pub(crate) distances: Distances,
    /// Of the origin's `[[regions]]`.
    pub(crate) places_digest: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// From a relay to its origin. Answered by an [`Overview`].
    Report(Report),
    /// From an origin to the others: its own report and those of its relays.
    Share(Vec<(u64, Report)>),
    /// Asks an origin for its `Places`.
    Places,
    /// Asks an origin for each node's [`Usage`], by id.
    Usage,
    /// Measures a round trip.
    Ping,
}
