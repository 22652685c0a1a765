//! One WHEP viewer, from its offer to leaving.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use str0m::media::{Direction, KeyframeRequestKind, MediaKind};
use str0m::rtp::{RtpPacket, Ssrc};
use str0m::{Event, Rtc};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::frames::Frames;
use super::{Endpoint, Shared, Signalling, count};
use crate::clock::now_us;
use crate::counters::{add, sub};
use crate::http::Http;
use crate::janus;
use crate::meter::Meter;
use crate::rtc::{CONNECT_TIMEOUT, ConnectionState, Handler, Peer};

/// Minimum time between two keyframe requests.
const PLI_SPACING: Duration = Duration::from_secs(1);
/// Time without media after which a viewer checks whether its server responds. If it does, further
/// checks become less frequent.
const SILENCE: Duration = Duration::from_millis(400);
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// Maximum time for that response.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// Delay after all endpoints have failed.
const ROUND_PAUSE: Duration = Duration::from_millis(250);
/// Reads of a socket before timers are run.
const READS_MAX: usize = 16;
/// First bytes of RTP and RTCP packets, and the payload types reserved for RTCP (RFC 5761 §4).
const RTP_FIRST: std::ops::RangeInclusive<u8> = 128..=191;
const RTCP_TYPES: std::ops::RangeInclusive<u8> = 64..=95;

/// How a session ended.
enum End {
    /// The viewer had to leave.
    Left,
    /// It had media and was disconnected.
    Lost(String),
    /// It never started.
    Refused(String),
}

/// Views until it has to leave, or until no endpoint serves the stream any more.
pub(super) async fn run(
    shared: Rc<Shared>,
    endpoints: Vec<Endpoint>,
    mut leave: watch::Receiver<bool>,
) {
    let counters = &shared.counters;
    let mut viewer = Viewer::new(&shared);
    let (mut failed, mut lost_at) = (0, None);
    for endpoint in endpoints.iter().cycle() {
        let can_fail_over = endpoints.len() > 1;
        let problem = match Box::pin(viewer.session(endpoint, can_fail_over, &mut leave)).await {
            End::Left => break,
            End::Lost(problem) => {
                (failed, lost_at) = (1, Some(Instant::now()));
                problem
            }
            End::Refused(problem) => {
                failed += 1;
                problem
            }
        };
        if failed == endpoints.len() {
            // A viewer that has had video keeps trying while the cluster recovers.
            let keeps_trying = lost_at.is_some_and(|at: Instant| at.elapsed() < CONNECT_TIMEOUT);
            if !can_fail_over || !keeps_trying {
                counters.fail(problem);
                break;
            }
            tokio::time::sleep(ROUND_PAUSE).await;
            failed = 0;
        }
        add(&counters.moved, 1);
    }
    if viewer.meter.has_joined() {
        counters.tell_begin(&mut viewer.meter);
        if !shared.behaviour.dead {
            viewer.meter.on_leave(viewer.left_at.unwrap_or_else(now_us));
        }
        counters.left(&viewer.meter);
    }
}

/// Resolves when a server has been silent and does not respond to a request either.
async fn silence(http: &Http, server: &str, last_packet: &Cell<Instant>) {
    let (mut asked, mut interval) = (last_packet.get(), SILENCE);
    loop {
        if last_packet.get() > asked {
            interval = SILENCE;
        }
        let quiet = asked.max(last_packet.get()).elapsed();
        if let Some(left) = interval.checked_sub(quiet) {
            tokio::time::sleep(left.max(Duration::from_millis(1))).await;
            continue;
        }
        let answer = tokio::time::timeout(PROBE_TIMEOUT, http.probe(server)).await;
        if !matches!(answer, Ok(Ok(()))) {
            return;
        }
        (asked, interval) = (Instant::now(), (interval * 2).min(SILENCE_MAX));
    }
}

/// A viewer's session at the server.
enum Session {
    /// A WHEP resource, to be deleted.
    Resource(String),
    /// A Janus session, and the task that keeps it alive.
    Janus(String, AbortHandle),
}

impl Session {
    async fn end(self, http: &Http) {
        match self {
            Self::Resource(url) => http.end(&url).await,
            Self::Janus(url, keepalive) => {
                keepalive.abort();
                janus::end(http, &url).await;
            }
        }
    }
}

/// Establishes a session with the server.
async fn join(shared: &Shared, endpoint: &Endpoint) -> Result<(Peer, Option<Session>), String> {
    let config = shared.engine.config().set_rtp_mode(true);
    let mut peer = Peer::new(config, endpoint.local, Instant::now()).map_err(|e| e.to_string())?;
    let session = match endpoint.signalling {
        Signalling::Whep => offer(&mut peer, shared, endpoint).await?.map(Session::Resource),
        Signalling::Janus => {
            let answered = answer(&mut peer, shared, endpoint).await;
            let session = answered.map_err(|error| format!("Janus: {error:#}"))?;
            let (http, kept) = (shared.http.clone(), session.clone());
            let keepalive =
                tokio::task::spawn_local(async move { janus::keep_alive(&http, &kept).await });
            Some(Session::Janus(session, keepalive.abort_handle()))
        }
    };
    Ok((peer, session))
}

/// Answers an offer from Janus.
async fn answer(peer: &mut Peer, shared: &Shared, endpoint: &Endpoint) -> anyhow::Result<String> {
    let offered = janus::watch(&shared.http, &endpoint.url).await?;
    let answered = async {
        let offer = str0m::change::SdpOffer::from_sdp_string(&offered.offer)?;
        let answer = peer.rtc.sdp_api().accept_offer(offer)?;
        janus::start(&shared.http, &offered, &answer.to_sdp_string()).await
    };
    match answered.await {
        Ok(()) => Ok(offered.session),
        Err(error) => {
            janus::end(&shared.http, &offered.session).await;
            Err(error)
        }
    }
}

/// Sends a WHEP offer and applies the answer.
async fn offer(
    peer: &mut Peer,
    shared: &Shared,
    endpoint: &Endpoint,
) -> Result<Option<String>, String> {
    let mut api = peer.rtc.sdp_api();
    for kind in [MediaKind::Video, MediaKind::Audio] {
        api.add_media(kind, Direction::RecvOnly, None, None, None);
    }
    let (offer, pending) = api.apply().ok_or("cannot create an offer")?;
    let accepted = shared.http.offer(&endpoint.url, offer.to_sdp_string()).await;
    let accepted = accepted.map_err(|error| format!("WHEP: {error:#}"))?;
    let answer = str0m::change::SdpAnswer::from_sdp_string(&accepted.answer)
        .map_err(|error| format!("invalid answer: {error}"))?;
    peer.rtc
        .sdp_api()
        .accept_answer(pending, answer)
        .map_err(|error| format!("the answer does not match the offer: {error}"))?;
    Ok(accepted.session)
}

/// State of a viewer beside its peer.
struct Viewer<'a> {
    meter: Meter,
    frames: Frames,
    video: Option<Ssrc>,
    keyframe_requested_at: Option<Instant>,
    random: u64,
    /// When the packet being read reached the socket: a busy generator reads it much later.
    arrived_us: u64,
    /// When the last packet arrived.
    last_packet: Rc<Cell<Instant>>,
    /// When it started to leave.
    left_at: Option<u64>,
    shared: &'a Shared,
}

impl<'a> Viewer<'a> {
    fn new(shared: &'a Shared) -> Self {
        Self {
            meter: Meter::new(shared.frame_interval_us),
            frames: Frames::default(),
            video: None,
            keyframe_requested_at: None,
            random: now_us() | 1,
            arrived_us: 0,
            last_packet: Rc::new(Cell::new(Instant::now())),
            left_at: None,
            shared,
        }
    }

    /// Runs one session at one endpoint. With `can_fail_over`, it ends when the server becomes
    /// silent.
    async fn session(
        &mut self,
        endpoint: &Endpoint,
        can_fail_over: bool,
        leave: &mut watch::Receiver<bool>,
    ) -> End {
        let shared = self.shared;
        if !self.meter.has_joined() {
            // Start-up time includes the wait for earlier viewers' handshakes.
            add(&shared.counters.started, 1);
            self.meter.on_join(now_us());
        }
        let permit = tokio::select! {
            biased;
            _ = leave.wait_for(|leave| *leave) => return End::Left,
            permit = shared.joining.acquire() => permit,
        };
        let Ok(permit) = permit else { return End::Left };
        if !self.meter.has_frames() {
            self.meter.on_request(now_us());
        }
        (self.frames, self.video, self.keyframe_requested_at) = (Frames::default(), None, None);
        let (mut peer, session) = match join(shared, endpoint).await {
            Ok(joined) => joined,
            Err(problem) => return End::Refused(problem),
        };
        let connect = self.play(&mut peer, |state| state != ConnectionState::Connecting);
        let connected = tokio::select! {
            biased;
            _ = leave.wait_for(|leave| *leave) => None,
            result = tokio::time::timeout(CONNECT_TIMEOUT, connect) => Some(result.is_ok()),
        };
        drop(permit);
        let end = match connected {
            Some(true) if peer.state == ConnectionState::Connected => {
                add(&shared.counters.active, 1);
                let end = self.watch(endpoint, can_fail_over, &mut peer, leave).await;
                sub(&shared.counters.active, 1);
                end
            }
            None => End::Left,
            _ => End::Refused(format!("not connected within {} s", CONNECT_TIMEOUT.as_secs())),
        };
        peer.rtc.disconnect();
        if let Some(session) = session {
            let http = shared.http.clone();
            let end_session = async move { session.end(&http).await };
            match end {
                End::Left => {
                    // Ending the session may take a while.
                    self.left_at = Some(now_us());
                    end_session.await;
                }
                // The server may be down; do not delay the next one.
                _ => drop(tokio::task::spawn_local(end_session)),
            }
        }
        end
    }

    /// Plays until it has to leave or is disconnected.
    async fn watch(
        &mut self,
        endpoint: &Endpoint,
        can_fail_over: bool,
        peer: &mut Peer,
        leave: &mut watch::Receiver<bool>,
    ) -> End {
        let last_packet = Rc::clone(&self.last_packet);
        last_packet.set(Instant::now());
        let shared = self.shared;
        let dead = shared.behaviour.dead;
        let play = async {
            if dead {
                std::future::pending::<()>().await
            }
            self.play(peer, |state| state == ConnectionState::Lost).await;
        };
        let silence = async {
            if dead || !can_fail_over {
                std::future::pending::<()>().await
            }
            silence(&shared.http, &endpoint.server, &last_packet).await;
        };
        let end = tokio::select! {
            biased;
            _ = leave.wait_for(|leave| *leave) => End::Left,
            () = play => End::Lost("the server ended the session".to_owned()),
            () = silence => End::Lost("the server stopped responding".to_owned()),
        };
        if !dead {
            // What arrived while other viewers were leaving is no gap.
            let ended_us = now_us();
            while peer.read(Instant::now(), self) && self.arrived_us < ended_us {}
        }
        end
    }

    /// Reads and runs timers until `done` returns true.
    async fn play(&mut self, peer: &mut Peer, done: impl Fn(ConnectionState) -> bool) {
        self.tick(peer);
        while !done(peer.state) {
            peer.flush();
            let deadline = peer.deadline.into();
            tokio::select! {
                biased;
                () = peer.readable() => self.read(peer),
                () = tokio::time::sleep_until(deadline) => self.tick(peer),
            }
        }
        peer.flush();
    }

    fn read(&mut self, peer: &mut Peer) {
        for _ in 0..READS_MAX {
            if !peer.read(Instant::now(), self) {
                break;
            }
        }
        if peer.deadline <= Instant::now() {
            self.tick(peer);
        }
    }

    fn tick(&mut self, peer: &mut Peer) {
        let now = Instant::now();
        if self.frames.drop_late(now_us())
            && self.keyframe_requested_at.is_none_or(|at| at + PLI_SPACING <= now)
            && let Some(video) = self.video
            && let Some(stream) = peer.rtc.direct_api().stream_rx(&video)
        {
            stream.request_keyframe(KeyframeRequestKind::Pli);
            self.keyframe_requested_at = Some(now);
        }
        peer.tick(now, self);
    }

    fn is_video(&mut self, rtc: &mut Rtc, packet: &RtpPacket) -> bool {
        let ssrc = packet.header.ssrc;
        if self.video.is_none() {
            let mid = rtc.direct_api().stream_rx(&ssrc).map(|stream| stream.mid());
            let media = mid.and_then(|mid| rtc.media(mid));
            if media.is_some_and(|media| media.kind() == MediaKind::Video) {
                self.video = Some(ssrc);
            }
        }
        self.video == Some(ssrc)
    }

    /// Whether to drop a packet, at random (xorshift).
    fn drops(&mut self) -> bool {
        let share = self.shared.behaviour.drop;
        if share <= 0.0 {
            return false;
        }
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        ((self.random >> 11) as f64 / (1_u64 << 53) as f64) < share
    }
}

impl Handler for Viewer<'_> {
    fn admits(&mut self, datagram: &[u8], arrived: Option<Duration>) -> bool {
        if !is_rtp(datagram) {
            return true;
        }
        self.arrived_us = arrived.map_or_else(now_us, |at| at.as_micros() as u64);
        self.last_packet.set(Instant::now());
        count(&self.shared.tally.packets, 1);
        count(&self.shared.tally.bytes, datagram.len() as u64);
        let drops = self.drops();
        count(&self.shared.tally.dropped, u64::from(drops));
        !drops
    }

    fn event(&mut self, rtc: &mut Rtc, event: Event) {
        let Event::RtpPacket(packet) = event else { return };
        if !self.is_video(rtc, &packet) {
            return;
        }
        let (number, time, marker) = (*packet.seq_no, packet.time.numer(), packet.header.marker);
        let whole = self.frames.packet(number, time, marker, &packet.payload, self.arrived_us);
        let Some(stamp) = whole else { return };
        count(&self.shared.tally.frames, 1);
        self.shared.counters.tell_begin(&mut self.meter);
        if let Some(latency) = self.meter.on_frame(stamp, self.arrived_us) {
            self.shared.tally.latency.borrow_mut().record(latency);
        }
    }
}

fn is_rtp(datagram: &[u8]) -> bool {
    match datagram {
        [first, kind, ..] => RTP_FIRST.contains(first) && !RTCP_TYPES.contains(&(kind & 0x7f)),
        _ => false,
    }
}
