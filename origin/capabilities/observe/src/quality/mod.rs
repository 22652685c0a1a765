//! Viewers' quality of experience per stream, from players' CMCD and WebRTC receiver reports.

mod cluster;
mod cmcd;
mod exposition;
mod figures;
mod player;
#[cfg(test)]
mod tests;

use headwater_context::Context;
use headwater_context::meeting::CurrentSfu;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use dashmap::DashMap;
use headwater_hls::service::{self as hls, MediaRequest, RequestObserver};
use headwater_live::sessions::Role;
use headwater_media::{GroupSeq, StreamName};

pub use self::cluster::{ClusterQuality, QualityView};
pub(crate) use self::cmcd::Report;
pub(crate) use self::figures::{Figures, FiguresView, Totals};
use self::player::{Player, Requested};
use crate::history::{Countries, RecentClients};

/// About 20 MB. Further players are not followed.
const PLAYERS_MAX: usize = 100_000;
/// The API's totals cover this many steps: five minutes.
const STEPS: usize = 30;
const STEP_MS: f64 = 10_000.0;

#[derive(Default)]
struct Audience {
    /// By the hash of their session id.
    players: HashMap<u64, Player>,
    totals: Totals,
    /// `totals` at the start of each step, oldest first.
    earlier: VecDeque<Totals>,
    step_began: f64,
    /// Steps since the stream was last on this node.
    absent_steps: usize,
}

/// This node's viewers.
pub(crate) struct Quality {
    context: Arc<Context>,
    sfu: CurrentSfu,
    streams: DashMap<StreamName, Audience>,
    players: AtomicUsize,
    hasher: RandomState,
    others: cluster::Others,
    clients: RecentClients,
}

impl Quality {
    pub(crate) fn new(context: Arc<Context>, sfu: CurrentSfu) -> Self {
        Self {
            context,
            sfu,
            streams: DashMap::new(),
            players: AtomicUsize::new(0),
            hasher: RandomState::new(),
            others: cluster::Others::default(),
            clients: RecentClients::default(),
        }
    }

    fn now(&self) -> f64 {
        self.context.clock.now().micros() as f64 / 1_000.0
    }

    /// Takes the report of a client that may play `stream`.
    pub(crate) fn take(&self, stream: &StreamName, report: &Report) {
        self.take_with(stream, report, None);
    }

    fn is_live(&self, stream: &StreamName) -> bool {
        self.context
            .cluster
            .view()
            .borrow()
            .stream(stream)
            .is_some_and(|record| record.owner().is_some())
    }

    /// Each stream's figures with the totals of all time, and its viewers by country.
    pub(crate) fn audiences(&self) -> BTreeMap<StreamName, (Figures, Countries)> {
        self.clients.locate(&self.context, self.figures(false))
    }

    fn take_with(&self, stream: &StreamName, report: &Report, requested: Option<Requested>) {
        // Made-up names must not become labels.
        if !self.streams.contains_key(stream) && !self.is_live(stream) {
            return;
        }
        let (now, id) = (self.now(), self.hasher.hash_one(&report.session));
        let mut audience = self.streams.entry(stream.clone()).or_default();
        let Audience { players, totals, .. } = &mut *audience;
        if !players.contains_key(&id) && self.players.fetch_add(1, Ordering::Relaxed) >= PLAYERS_MAX
        {
            metrics::counter!("headwater_quality_reports_ignored_total").increment(1);
            return;
        }
        players.entry(id).or_insert_with(|| Player::new(now)).take(report, requested, now, totals);
    }

    /// Forgets players that have left, and streams that have long ended.
    pub(crate) fn sweep(&self) {
        let (now, mut count) = (self.now(), 0);
        self.streams.retain(
            |name, Audience { players, totals, earlier, step_began, absent_steps }| {
                players.retain(|_, player| player.stays(now, totals));
                count += players.len();
                if now - *step_began >= STEP_MS {
                    earlier.push_back(if earlier.is_empty() { Totals::default() } else { *totals });
                    earlier.drain(..earlier.len().saturating_sub(STEPS));
                    *step_began = now;
                    *absent_steps =
                        if players.is_empty() && self.context.streams.get(name).is_none() {
                            *absent_steps + 1
                        } else {
                            0
                        };
                }
                *absent_steps < STEPS
            },
        );
        self.players.store(count, Ordering::Relaxed);
    }

    /// The figures of every stream with viewers; with totals of the last five minutes, or of all time.
    fn figures(&self, is_recent: bool) -> BTreeMap<StreamName, Figures> {
        let mut all: BTreeMap<_, Figures> = BTreeMap::new();
        let sfu = (self.sfu)();
        for session in self
            .context
            .sessions
            .list()
            .into_iter()
            .filter(|session| session.connected && session.info.role == Role::Viewer)
        {
            let figures = all.entry(session.info.stream).or_default();
            figures.viewers += 1;
            if let Some(stats) = sfu
                .as_ref()
                .and_then(|sfu| sfu.session(session.id))
                .filter(|stats| stats.reports > 0)
            {
                figures.loss.record(Some(stats.loss.max(0.0)));
                figures
                    .round_trip
                    .record((stats.rtt_micros > 0).then(|| stats.rtt_micros as f64 / 1_000.0));
            }
        }
        let mut by_http = HashMap::new();
        for audience in &self.streams {
            let figures = all.entry(audience.key().clone()).or_default();
            for player in audience.players.values().filter(|player| player.is_watching()) {
                figures.players += 1;
                figures.latency.record(player.latency);
                figures.kbps.record(player.kbps);
                *by_http.entry(audience.key().clone()).or_default() += u64::from(!player.is_webrtc);
            }
            figures.totals = audience.totals;
            if let Some(earlier) = audience.earlier.front().filter(|_| is_recent) {
                figures.totals.add(earlier, -1.0);
            }
        }
        for stream in self.context.streams.list() {
            // Behind a CDN the reports know more, and without CMCD the estimate.
            let estimate = hls::viewers(&self.context.packager, stream.name()) as u64;
            let count = by_http.entry(stream.name().clone()).or_default();
            *count = estimate.max(*count);
        }
        for (name, count) in by_http.into_iter().filter(|(_, count)| *count > 0) {
            all.entry(name).or_default().viewers += count;
        }
        all
    }
}

impl RequestObserver for Quality {
    fn observe_start(&self, stream: &StreamName, client: IpAddr) {
        if let Some(geo) = self.context.access.geo().filter(|_| self.is_live(stream)) {
            self.clients.note(&geo, stream, client);
        }
    }

    fn observe(&self, request: &MediaRequest<'_>) {
        let Some(report) = Report::of_request(request.query, request.headers) else { return };
        let requested = request.media.and_then(|(rendition, msn, part)| {
            let tracks = self.context.streams.get(request.stream)?.tracks();
            let track = tracks.iter().find(|track| track.name().as_str() == rendition)?;
            let captured = track.group(GroupSeq(msn))?.header().wall;
            let age = self
                .context
                .clock
                .now()
                .plus_micros(track.clock_ahead_micros())
                .micros_since(captured);
            Some(Requested { age: age as f64 / 1_000.0, part })
        });
        self.take_with(request.stream, &report, requested);
    }
}
