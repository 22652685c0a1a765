//! Ad breaks: from a publisher's cues or the API into the cluster's shared state, and from there onto
//! the broadcasts of every node.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod api;
mod config;
mod metric_help;
mod pods;
mod relays;
mod schedule;
#[cfg(test)]
mod tests;
mod vast;

pub use self::config::{Ads, SCHEMA};
pub use self::metric_help::METRICS;
pub use self::vast::fuzz_target;
use async_trait::async_trait;
use headwater_access::StreamGlob;
use headwater_config::Tree;
use headwater_context::Capability;
use headwater_context::Context;
use headwater_context::stream_rules::{Rule, Rules};
use headwater_http::api::Api;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_context::calls::CallKind;
use headwater_live::ingest::PlacedCue;
use headwater_media::ad_break::Ad;
use headwater_media::scte35::{Cue, CueKind};
use headwater_media::{AdBreak, StreamName, WallTime};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use self::schedule::Outcome;
use self::vast::VastError;
use headwater_context::shared_map::{ChangeError, SharedMap, Unreadable};

static BREAKS: SharedMap<Vec<AdBreak>> = SharedMap::new("ad-breaks/");

/// Cues that wait to be stored, and ad decisions in flight.
const PENDING_MAX: usize = 256;
/// Ads with more JSON than this are stored as a pod. Several streams' breaks share a value of 64 KiB.
const INLINE_BYTES_MAX: usize = 2 << 10;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);

/// All streams' breaks.
pub(crate) type Breaks = BTreeMap<StreamName, Arc<Vec<AdBreak>>>;

/// What every node must know of an `[[ads]]`.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AdRule {
    /// What the player library shows while there is no publisher.
    pub slate: Option<String>,
}

impl Rule for AdRule {
    type Section = Ads;
    type Streams = Vec<StreamGlob>;
    const MEMBER: &'static str = "ads";
    const SECTION: &'static str = "an [[ads]]";

    fn all_of(config: &Tree) -> Vec<(Self::Streams, Self)> {
        let slate = |ads: &Ads| ads.slate.as_ref().map(|url| url.as_str().to_owned());
        config
            .list::<Ads>()
            .iter()
            .map(|ads| (ads.streams.clone(), Self { slate: slate(ads) }))
            .collect()
    }
}

/// The ad breaks of all streams.
pub struct AdService {
    context: Arc<Context>,
    rules: Rules<AdRule>,
    breaks: watch::Sender<Breaks>,
    /// Of the shared values that `breaks` is from. Its lock keeps an older view from replacing a newer.
    version: Mutex<Option<u64>>,
}

#[async_trait]
impl Capability for AdService {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(self, api);
    }

    /// Ends with the cluster.
    async fn run(self: Arc<Self>) {
        let (sender, cues) = mpsc::channel(PENDING_MAX);
        self.context.streams.observe_cues(move |stream, cue| {
            if sender.try_send((stream.clone(), cue)).is_err() {
                count_cue("dropped");
            }
        });
        tokio::select! {
            () = self.follow() => {}
            () = self.take_cues(cues) => {}
            () = self.expire() => {}
        }
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::FillAdBreak]
    }

    async fn answer_node(&self, from: NodeId, _: CallKind, call: &[u8]) -> Vec<u8> {
        self.fill_for_relay(from, call).await;
        Vec::new()
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let unreadable = self.check(stream).err().map(|error| error.to_string());
        self.rules.entries().warnings(stream).into_iter().chain(unreadable).collect()
    }
}

impl AdService {
    pub fn new(context: &Arc<Context>, rules: Rules<AdRule>) -> Arc<Self> {
        let (breaks, version) = Default::default();
        Arc::new(Self { context: Arc::clone(context), rules, breaks, version })
    }

    /// The rule of a stream that may have ads. One that cannot be read has no slate.
    pub fn rule(&self, stream: &StreamName) -> Option<AdRule> {
        let entries = self.rules.entries();
        entries.of(stream).next()?;
        let readable = entries.of(stream).find_map(|(_, rule)| rule.as_ref().ok().cloned());
        Some(readable.unwrap_or(AdRule { slate: None }))
    }

    /// Checks that the stream's breaks can be read.
    pub(crate) fn check(&self, stream: &StreamName) -> Result<(), Unreadable> {
        BREAKS.get(&self.context.cluster.view().borrow(), stream).map(drop)
    }

    /// A stream whose breaks have become unreadable keeps those that its playlists have announced.
    fn read(&self, view: &View) -> Breaks {
        let mut all = Breaks::new();
        for (stream, mut breaks) in BREAKS.readable(view) {
            let known = self.breaks.borrow().get(&stream).cloned().unwrap_or_default();
            for one in &mut breaks {
                let Some(pod) = &one.pod else {
                    // An older node that rewrites the breaks drops the pod's name.
                    one.ads.retain(|ad| ad.hls.is_some() || ad.mp4.is_some());
                    continue;
                };
                one.ads = match known.iter().find(|known| known.pod == one.pod) {
                    Some(known) => known.ads.clone(),
                    // It is logged, and the programme goes on.
                    None => pods::read(view, pod).unwrap_or_default(),
                };
            }
            all.insert(stream, if *known == breaks { known } else { Arc::new(breaks) });
        }
        for (stream, known) in self.breaks.borrow().iter() {
            if !all.contains_key(stream) && BREAKS.get(view, stream).is_err() {
                all.insert(stream.clone(), Arc::clone(known));
            }
        }
        all
    }

    /// Takes the breaks from this node's view of the cluster, and puts them on the broadcasts.
    fn refresh(&self) {
        let mut known = self.version.lock();
        let view = self.context.cluster.view().borrow().clone();
        if known.replace(view.config().version) != Some(view.config().version) {
            let all = self.read(&view);
            self.breaks.send_if_modified(|breaks| std::mem::replace(breaks, all) != *breaks);
        }
        for broadcast in self.context.streams.list() {
            let breaks = self.breaks.borrow().get(broadcast.name()).cloned();
            broadcast.set_ad_breaks(breaks.unwrap_or_default());
        }
    }

    /// Keeps the broadcasts' breaks current.
    async fn follow(&self) {
        let (mut views, mut streams) =
            (self.context.cluster.changes(), self.context.streams.watch());
        loop {
            self.refresh();
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                _ = streams.changed() => {}
            }
        }
    }

    async fn take_cues(self: &Arc<Self>, mut cues: mpsc::Receiver<(StreamName, PlacedCue)>) {
        let mut decisions = FuturesUnordered::new();
        loop {
            let (stream, PlacedCue { cue, date, .. }) = tokio::select! {
                Some(cue) = cues.recv() => cue,
                Some(_) = decisions.next() => continue,
                else => return,
            };
            match self.apply(&stream, &cue, date).await {
                Ok(Outcome::Began(new)) if decisions.len() < PENDING_MAX => {
                    count_cue("applied");
                    let this = Arc::clone(self);
                    decisions.push(tokio::spawn(async move { this.fill(&stream, &new).await }));
                }
                Ok(outcome) => {
                    count_cue(if outcome == Outcome::Ignored { "ignored" } else { "applied" })
                }
                Err(error) => {
                    count_cue("dropped");
                    tracing::warn!(%stream, %error, "cannot store an SCTE-35 cue");
                }
            }
        }
    }

    async fn apply(
        &self,
        stream: &StreamName,
        cue: &Cue,
        date: WallTime,
    ) -> Result<Outcome, ChangeError> {
        self.change(stream, |breaks| schedule::apply(breaks, cue, date, self.context.clock.now()))
            .await
    }

    async fn change<R>(
        &self,
        stream: &StreamName,
        mut change: impl FnMut(&mut Vec<AdBreak>) -> R,
    ) -> Result<R, ChangeError> {
        let change = |stored: &mut Option<Vec<AdBreak>>| {
            let breaks = stored.get_or_insert_default();
            let mut unused: Vec<_> = breaks.iter().filter_map(|one| one.pod.clone()).collect();
            let result = change(breaks);
            unused.retain(|pod| breaks.iter().all(|one| one.pod.as_ref() != Some(pod)));
            stored.take_if(|breaks| breaks.is_empty());
            (result, unused)
        };
        let (result, unused) = BREAKS.change(&self.context.cluster, stream, change).await?;
        // The caller's next request may come before `follow` runs.
        self.refresh();
        pods::remove(&self.context.cluster, |pod| unused.iter().any(|name| name == pod)).await;
        Ok(result)
    }

    /// Adds a break with `ad`, or else with the ad server's. `None` if it would overlap another.
    pub(crate) async fn insert(
        &self,
        stream: &StreamName,
        (start, duration): (WallTime, Duration),
        ad: Option<Ad>,
    ) -> Result<Option<AdBreak>, ChangeError> {
        let cue = Cue::immediate(
            (start.micros() / 1_000) as u32,
            CueKind::Out(Some(duration.as_micros() as i64)),
        );
        let add = |breaks: &mut Vec<AdBreak>| {
            let mut changed = breaks.clone();
            let Outcome::Began(new) =
                schedule::apply(&mut changed, &cue, start, self.context.clock.now())
            else {
                return None;
            };
            *breaks = changed;
            set_ads(breaks, &new, ad.as_slice(), None)
        };
        let Some(new) = self.change(stream, add).await? else { return Ok(None) };
        Ok(Some(if ad.is_some() { new } else { self.fill(stream, &new).await.unwrap_or(new) }))
    }

    /// Ends a break now, or withdraws it if it has not begun. False if there is no such break.
    pub(crate) async fn end(&self, stream: &StreamName, id: &str) -> Result<bool, ChangeError> {
        let now = self.context.clock.now();
        let end = |breaks: &mut Vec<AdBreak>| {
            let Some(found) = breaks.iter().find(|ad_break| ad_break.id() == id) else {
                return false;
            };
            let cue = Cue::immediate(
                found.event,
                if found.start < now.0 { CueKind::In } else { CueKind::Cancel },
            );
            if now < found.end() {
                schedule::apply(breaks, &cue, now, now);
            }
            true
        };
        self.change(stream, end).await
    }

    /// Fills a break from the stream's ad server, if it has one. After a failure the stream plays on.
    async fn fill(&self, stream: &StreamName, one: &AdBreak) -> Option<AdBreak> {
        if self.context.cluster.role() == Role::Relay {
            self.have_origin_fill(stream, one).await;
            return None;
        }
        let (now, length_ms) = (self.context.clock.now(), (one.end().0 - one.start) / 1_000);
        let config = self.context.config();
        let own = config.first_for::<Ads>(stream)?;
        let name = stream.as_str().replace('/', "%2F");
        let url = own.vast.as_ref()?.as_str().replace("[STREAM]", &name);
        let filled = match vast::fetch(&self.context.client, &url, now, length_ms as u64).await {
            Ok(ads) => self.store_ads(stream, one, &ads).await,
            Err(VastError::NoAd) => Ok(None),
            Err(error @ VastError::TooLong) => {
                tracing::warn!(%stream, why = %error, "a break has no ads");
                Ok(None)
            }
            Err(error) => Err(error.into()),
        };
        let result = match &filled {
            Ok(Some(_)) => "filled",
            Ok(None) => "empty",
            Err(why) => {
                tracing::warn!(%stream, %why, "the ad server has failed, so a break has no ads");
                "failed"
            }
        };
        metrics::counter!("headwater_ad_decisions_total", "result" => result).increment(1);
        filled.ok()?
    }

    async fn store_ads(
        &self,
        stream: &StreamName,
        one: &AdBreak,
        ads: &[Ad],
    ) -> anyhow::Result<Option<AdBreak>> {
        let mut pod = None;
        if serde_json::to_vec(ads)?.len() > INLINE_BYTES_MAX {
            // A late cue may keep the break for as long again.
            let expires = one.end().plus_micros(2 * schedule::KEPT_MICROS);
            pod = Some(pods::write(&self.context.cluster, ads, expires).await?);
        }
        Ok(self.change(stream, |breaks| set_ads(breaks, one, ads, pod.as_ref())).await?)
    }

    /// The leader removes old breaks.
    async fn expire(&self) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            let (now, all) = (self.context.clock.now(), self.breaks.borrow().clone());
            let is_old =
                |ad_break: &AdBreak| now.micros_since(ad_break.end()) >= schedule::KEPT_MICROS;
            for (stream, _) in all
                .iter()
                .filter(|(_, breaks)| self.context.cluster.is_leader() && breaks.iter().any(is_old))
            {
                if let Err(error) =
                    self.change(stream, |breaks| schedule::expire(breaks, now)).await
                {
                    tracing::debug!(%stream, %error, "cannot remove old ad breaks yet");
                }
            }
            if self.context.cluster.is_leader() {
                pods::remove(&self.context.cluster, |pod| pods::has_expired(pod, now)).await;
            }
        }
    }
}

/// Gives a break its ads, and returns it with them. Of those in a `pod`, it keeps only the durations.
fn set_ads(
    breaks: &mut [AdBreak],
    which: &AdBreak,
    ads: &[Ad],
    pod: Option<&String>,
) -> Option<AdBreak> {
    let found = breaks.iter_mut().find(|ad_break| ad_break.id() == which.id())?;
    (found.ads, found.pod) = (ads.to_vec(), pod.cloned());
    let whole = found.clone();
    for ad in found.ads.iter_mut().filter(|_| pod.is_some()) {
        (ad.hls, ad.mp4, ad.link, ad.trackers) = Default::default();
    }
    Some(whole)
}

fn count_cue(result: &'static str) {
    metrics::counter!("headwater_ad_cues_total", "result" => result).increment(1);
}
