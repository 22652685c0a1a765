//! Measures this node's load, and what it can still take.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_balancer::{
    Egress, FULL_SHARE, ORIGIN_OFFER_SHARE, StreamKey, Vacancy, full_share, reported_streams_max,
};
use headwater_cluster::command::Role as NodeRole;
use headwater_context::Context;
use headwater_context::meeting::{CurrentSfu, RelayTree, StartObserver};
use headwater_hls::service::{viewer_bitrate, viewers};
use headwater_http::server::Occupancy;
use headwater_live::sessions::Role;
use headwater_media::{StreamName, tick};
use headwater_transcode::video::Transcoder;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::machine::Machine;
use crate::reports::{Advert, Usage};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
const MACHINE_INTERVAL: Duration = Duration::from_secs(10);
/// The weight of a second's CPU time, so that one busy second sends nobody away.
const CPU_SMOOTHING: f64 = 0.3;

/// What placement reads of other capabilities.
pub struct Probes {
    pub sfu: CurrentSfu,
    pub tree: Arc<dyn RelayTree>,
    pub starts: Arc<dyn StartObserver>,
    pub transcoder: Arc<Transcoder>,
}

struct Http {
    sent_bytes: Arc<AtomicU64>,
    listeners: Vec<Occupancy>,
}

#[derive(Default)]
struct Measured {
    egress: Egress,
    cpu: f64,
    viewers: u64,
    /// The most watched first.
    streams: Vec<StreamKey>,
    machine: Machine,
    /// Whether this is an origin of a cluster with relays.
    feeds_relays: bool,
    /// What the other nodes were last told.
    advertised: Vacancy,
}

pub(crate) struct OwnLoad {
    context: Arc<Context>,
    probes: Probes,
    http: OnceLock<Http>,
    measured: Mutex<Measured>,
}

impl OwnLoad {
    pub(crate) fn new(context: &Arc<Context>, probes: Probes) -> Self {
        let (http, measured) = Default::default();
        Self { context: Arc::clone(context), probes, http, measured }
    }

    pub(crate) fn watch_http(&self, sent_bytes: Arc<AtomicU64>, listeners: Vec<Occupancy>) {
        self.http.get_or_init(|| Http { sent_bytes, listeners });
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        let traffic = async {
            let (mut sampled, mut http_bytes) = (Instant::now(), 0);
            loop {
                tick::next(SAMPLE_INTERVAL).await;
                let total = self.http.get().map_or(0, |it| it.sent_bytes.load(Ordering::Relaxed));
                self.sample(total.wrapping_sub(http_bytes), sampled.elapsed());
                (sampled, http_bytes) = (Instant::now(), total);
            }
        };
        let machine = async {
            loop {
                let data = self.context.startup.general.data.clone();
                let read = tokio::task::spawn_blocking(move || Machine::read(&data)).await;
                self.measured.lock().machine = read.unwrap_or_default();
                tick::next(MACHINE_INTERVAL).await;
            }
        };
        tokio::join!(traffic, machine);
    }

    fn sample(&self, http_bytes: u64, duration: Duration) {
        let Context { streams, sessions, packager, cluster, .. } = &*self.context;
        let (mut audiences, mut sessions_bitrate) = (Vec::new(), 0);
        for broadcast in streams.list() {
            let name = broadcast.name();
            let in_sessions = sessions.viewers(name) as u64;
            if in_sessions > 0 {
                sessions_bitrate += in_sessions * self.bitrate_of(name).unwrap_or(0);
            }
            let all = in_sessions + viewers(packager, name) as u64;
            audiences.push((all, StreamKey::of(name.as_str())));
        }
        audiences.sort_unstable_by_key(|(viewers, _)| Reverse(*viewers));
        let view = cluster.view().borrow().clone();
        let (_, nodes) = view.next_node_and_count();
        let has_relays = view.nodes().any(|node| node.info.role == NodeRole::Relay);
        let most_watched = audiences.iter().take(reported_streams_max(nodes));

        // The interface also counts copies for other nodes and other programs, but not loopback.
        let host = self.probes.tree.load();
        let by_interface = host.sent_bytes_per_s as f64 * 8.0 * duration.as_secs_f64();
        let by_viewers = http_bytes as f64 * 8.0 + sessions_bitrate as f64 * duration.as_secs_f64();
        let mut measured = self.measured.lock();
        measured.egress.note_sent(by_interface.max(by_viewers) as u64, duration);
        measured.cpu += CPU_SMOOTHING * (f64::from(host.cpu_permille) / 1_000.0 - measured.cpu);
        let transcoder = &self.probes.transcoder;
        transcoder.note_cpu(measured.cpu);
        metrics::gauge!("headwater_unmet_transcoding_cores").set(transcoder.unmet_cores());
        measured.feeds_relays = has_relays && cluster.role() == NodeRole::Origin;
        measured.viewers = audiences.iter().map(|(viewers, _)| viewers).sum();
        measured.streams = most_watched.map(|(_, stream)| *stream).collect();
    }

    /// What a viewer of the stream is sent, if this node has the stream.
    pub(crate) fn bitrate_of(&self, stream: &StreamName) -> Option<u64> {
        viewer_bitrate(&self.context.packager, stream)
    }

    /// Counts a new viewer. Returns whether the other nodes should soon hear of the load.
    pub(crate) fn note_viewer(&self, stream: &StreamName) -> bool {
        let bitrate = self.bitrate_of(stream).unwrap_or(0);
        self.measured.lock().egress.note_start(bitrate);
        let vacancy = self.offer();
        vacancy.differs_much_from(self.measured.lock().advertised)
    }

    fn capacity(&self) -> f64 {
        self.context.startup.cluster.capacity.0.max(1) as f64
    }

    /// The highest of the shares of the uplink, the cores and the HTTP connections that are in use.
    fn busiest_share(&self) -> f64 {
        let listeners = self.http.get().into_iter().flat_map(|http| &http.listeners);
        let measured = self.measured.lock();
        let uplink = measured.egress.bitrate() as f64 / self.capacity();
        listeners.map(Occupancy::share).fold(uplink.max(measured.cpu), f64::max)
    }

    pub(crate) fn has_webrtc(&self) -> bool {
        (self.probes.sfu)().is_some()
    }

    /// Further WebRTC sessions of a role.
    fn free_sessions(&self, role: Role) -> u32 {
        let Some(sfu) = (self.probes.sfu)() else { return 0 };
        let sessions = &self.context.sessions;
        let mut free = sessions.free_slots(role) as f64;
        let share = sfu.load_share();
        if role == Role::Viewer && share > 0.0 && self.context.config().limits.webrtc_load > 0 {
            free = free.min(sessions.count() as f64 * (1.0 - share) / share);
        }
        // The cast saturates.
        free.ceil() as u32
    }

    /// What it takes of clients that have come after so many redirects.
    pub(crate) fn vacancy(&self, redirects: u8) -> Vacancy {
        self.vacancy_up_to(full_share(redirects))
    }

    /// What it invites other nodes to send.
    fn offer(&self) -> Vacancy {
        if !self.context.health.ready().is_ok() {
            return Vacancy::default();
        }
        let is_spared = self.measured.lock().feeds_relays;
        self.vacancy_up_to(if is_spared { ORIGIN_OFFER_SHARE } else { FULL_SHARE })
    }

    fn vacancy_up_to(&self, share: f64) -> Vacancy {
        let starts = &self.probes.starts;
        if self.context.is_draining() || starts.lacks_memory() {
            return Vacancy::default();
        }
        let free_streams = self.context.streams.free_slots().try_into().unwrap_or(u32::MAX);
        let publishers = self.free_sessions(Role::Publisher).min(free_streams);
        if starts.is_uplink_full() {
            return Vacancy { publishers, ..Vacancy::default() };
        }
        let full_share = match self.context.config().limits.uplink_load {
            0 => share,
            percent => share.min(f64::from(percent) / 100.0),
        };
        let uplink = self.measured.lock().egress.bitrate() as f64 / self.capacity();
        let spare_share = (full_share - uplink).min(share - self.busiest_share());
        Vacancy {
            kilobits: (spare_share * self.capacity() / 1_000.0) as u32,
            sessions: self.free_sessions(Role::Viewer),
            publishers,
            serves_http: true,
        }
    }

    /// What the other nodes are told now.
    pub(crate) fn advertise(&self) -> Advert {
        let vacancy = self.offer();
        let is_helper = self.context.startup.transcode.for_others && !self.context.is_draining();
        let transcoding =
            is_helper.then(|| self.probes.transcoder.offer(Instant::now().into_std()));
        let mut measured = self.measured.lock();
        measured.advertised = vacancy;
        Advert {
            vacancy,
            streams: measured.streams.clone(),
            admission: self.context.access.admission_id(),
            has_stated_url: !self.context.startup.cluster.http.is_empty(),
            transcoding,
        }
    }

    pub(crate) fn usage(&self) -> Usage {
        let (sessions, limits) = (&self.context.sessions, &self.context.startup.limits);
        let shares = [
            self.busiest_share(),
            sessions.count() as f64 / f64::from(limits.sessions).max(1.0),
            (self.probes.sfu)().map_or(0.0, |sfu| sfu.load_share()),
        ];
        let measured = self.measured.lock();
        Usage {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            load: rounded(shares.into_iter().fold(0.0, f64::max)),
            cpu: rounded(measured.cpu),
            bitrate: measured.egress.bitrate(),
            viewers: measured.viewers,
            memory_bytes: measured.machine.memory,
            memory_total_bytes: measured.machine.memory_total,
            disk_free_bytes: measured.machine.disk_free,
            disk_total_bytes: measured.machine.disk_total,
        }
    }
}

fn rounded(share: f64) -> f64 {
    (share * 1_000.0).round() / 1_000.0
}
