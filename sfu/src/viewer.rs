//! A viewer's session: queues and paces frames, and handles RTCP feedback.
//!
//! Video starts immediately from the newest keyframe. The frames of that backlog get timestamps 1
//! ms apart, ending at the newest frame's, so the player decodes them at full speed and shows the
//! live edge. Audio starts at the live edge.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_media::bus::FrameRef;
use headwater_media::codec::opus::packet_duration_samples;
use headwater_media::{Codec, Track, WallTime};
use str0m::Rtc;
use str0m::crypto::CryptoProvider;
use str0m::rtp::RtpWrite;
use str0m::rtp::rtcp::Rtcp;

use crate::config::SfuConfig;
use crate::egress::keys::SrtpKeys;
use crate::egress::stream::{Egress, FrameOut, Sent};
use crate::egress::{Path, Runs, Sealer, rtcp};
use crate::error::CloseReason;
use crate::metrics;
use crate::outclock::Origin;
use crate::outlet::Outlet;
use crate::pace::Pace;
use crate::packetize::Held;
use crate::peer::Now;
use crate::stats::{DropReason, SessionCounters, SessionKind};

/// Timestamp spacing of backlog frames.
const BACKLOG_STEP_MICROS: i64 = 1_000;

/// Minimum frame interval in keyframe-only mode, since some streams are all keyframes.
const ALONE_MICROS: i64 = 900_000;

/// Maximum pending retransmissions. The viewer will repeat NACKs that are dropped.
const RESENDS_MAX: usize = 512;

/// A borrowed frame with its packets.
#[derive(Clone, Copy)]
pub(crate) struct Fresh<'a> {
    pub(crate) outlet: usize,
    pub(crate) frame: &'a FrameRef,
    pub(crate) packets: &'a Arc<Held>,
}

impl Fresh<'_> {
    /// An owned copy for the queue. Frames sent at once avoid these reference count updates.
    fn queued(&self, progress: Progress) -> Queued {
        let (frame, packets) = (self.frame.clone(), Arc::clone(self.packets));
        Queued { outlet: self.outlet, frame, packets, progress }
    }
}

/// Send progress of a frame.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// Packets sent so far.
    sent: usize,
    /// The RTP timestamp, fixed when the first packet is sent.
    stamp: i64,
    /// For a backlog frame, its compressed time, shortly before the newest frame's.
    squeezed: Option<WallTime>,
}

struct Queued {
    outlet: usize,
    frame: FrameRef,
    packets: Arc<Held>,
    progress: Progress,
}

impl Queued {
    fn fresh(&self) -> Fresh<'_> {
        Fresh { outlet: self.outlet, frame: &self.frame, packets: &self.packets }
    }
}

/// A viewer's session.
pub(crate) struct Viewer {
    config: Arc<SfuConfig>,
    outlets: Vec<Outlet>,
    queue: VecDeque<Queued>,
    /// SSRCs and sequence numbers to retransmit.
    missed: Vec<(u32, u16)>,
    /// The CNAME of all its tracks.
    cname: String,
    origin: Origin,
    pace: Pace,
    /// Set once the viewer is connected.
    sealer: Option<Sealer>,
    /// The viewer is connected and waiting for its backlog.
    wants_start: bool,
    /// The session must be closed so that the viewer renegotiates.
    outdated: bool,
    counters: Arc<SessionCounters>,
}

impl Viewer {
    /// A viewer of `tracks`, each with the MID of its m-line.
    pub(crate) fn new(
        config: Arc<SfuConfig>,
        tracks: Vec<(Track, String)>,
        seed: u64,
        now: Now,
        counters: Arc<SessionCounters>,
    ) -> Self {
        let outlets = tracks.into_iter().enumerate().map(|(index, (track, mid))| {
            // Different bits of the seed for each track.
            Outlet::new(track, &mid, (seed >> (16 * (index % 4))) as u16)
        });
        Self {
            outlets: outlets.collect(),
            config,
            queue: VecDeque::new(),
            missed: Vec::new(),
            cname: format!("{seed:016x}"),
            origin: Origin::default(),
            pace: Pace::new(now.instant),
            sealer: None,
            wants_start: false,
            outdated: false,
            counters,
        }
    }

    /// The CNAME of its tracks in the answer and in RTCP (RFC 7022 §4.2).
    pub(crate) fn cname(&self) -> &str {
        &self.cname
    }

    /// Sets up SRTP and the RTP streams after the handshake.
    ///
    /// # Errors
    /// [`CloseReason::Protocol`] if the keys are unusable.
    pub(crate) fn connected(
        &mut self,
        rtc: &mut Rtc,
        crypto: &CryptoProvider,
        keys: Option<&SrtpKeys>,
    ) -> Result<(), CloseReason> {
        let sealer = keys.and_then(|keys| Sealer::new(crypto, keys).ok());
        if sealer.is_none() {
            return Err(CloseReason::no_keys());
        }
        self.sealer = sealer;
        for outlet in &mut self.outlets {
            outlet.open(rtc, &self.config, &self.cname);
        }
        self.wants_start = true;
        Ok(())
    }

    /// Handles RTCP from the viewer.
    pub(crate) fn feedback(&mut self, feedback: &Rtcp, now: Now) {
        match feedback {
            Rtcp::Nack(nack) => {
                metrics::feedback(SessionKind::Viewer, 1, 0);
                self.counters.nacks.fetch_add(1, Ordering::Relaxed);
                for entry in nack.reports.iter() {
                    let more = (0..16).filter(|bit| entry.blp >> bit & 1 == 1);
                    let numbers = std::iter::once(0).chain(more.map(|bit| bit + 1));
                    let room = RESENDS_MAX.saturating_sub(self.missed.len());
                    let missed = numbers.map(|ahead| (*nack.ssrc, entry.pid.wrapping_add(ahead)));
                    self.missed.extend(missed.take(room));
                }
            }
            Rtcp::Pli(pli) => self.wish(*pli.ssrc, now),
            Rtcp::Fir(fir) => fir.reports.iter().for_each(|entry| self.wish(*entry.ssrc, now)),
            Rtcp::ReceiverReport(report) => {
                for block in report.reports.iter() {
                    let Some(outlet) = self.outlet_of(*block.ssrc) else { continue };
                    let (is_video, loss) =
                        (outlet.is_video(), outlet.losses.take(block, now.instant));
                    if let Some(stream) = &mut outlet.stream {
                        stream.acknowledged();
                    }
                    // Keyframe-only video has too few packets, so audio loss counts as well.
                    let tells = is_video || self.outlets.iter().all(Outlet::is_thin_or_sound);
                    if let Some(loss) = loss.filter(|_| tells) {
                        self.counters.loss_per_mille.store(loss, Ordering::Relaxed);
                        self.counters.reports.fetch_add(1, Ordering::Relaxed);
                    }
                    if let Some(micros) = round_trip(block.last_sr_time, block.last_sr_delay, now) {
                        self.counters.rtt_micros.store(micros, Ordering::Relaxed);
                    }
                }
            }
            _ => {}
        }
    }

    fn outlet_of(&mut self, ssrc: u32) -> Option<&mut Outlet> {
        self.outlets.iter_mut().find(|outlet| outlet.has_ssrc(ssrc))
    }

    /// Handles a PLI or FIR.
    fn wish(&mut self, ssrc: u32, now: Now) {
        let Some(outlet) = self.outlet_of(ssrc) else { return };
        // A keyframe-only viewer asks constantly, and extra keyframes cost all other viewers.
        if !outlet.keyframes_only {
            outlet.track.request_keyframe();
        }
        if outlet.is_video() && outlet.thirst.asks(now.instant) {
            // The encoder ignores requests, but its last keyframe is still on the bus.
            outlet.again = true;
            self.wants_start = self.sealer.is_some();
        }
        metrics::feedback(SessionKind::Viewer, 0, 1);
        self.counters.plis.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether the viewer needs its backlog. Clears the flag.
    pub(crate) fn take_wants_start(&mut self) -> bool {
        std::mem::take(&mut self.wants_start)
    }

    /// Switches a down track to another track, starting at its newest group.
    pub(crate) fn change(&mut self, at: usize, track: Track) {
        let Some(outlet) = self.outlets.get_mut(at) else { return };
        outlet.change(track);
        // A partly sent frame must be completed.
        self.queue.retain(|queued| queued.outlet != at || queued.progress.sent > 0);
        self.wants_start = self.sealer.is_some();
    }

    /// Turns keyframe-only mode on from the next keyframe, or off from the last one.
    pub(crate) fn thin(&mut self, at: usize, keyframes_only: bool) {
        let Some(outlet) = self.outlets.get_mut(at) else { return };
        if std::mem::replace(&mut outlet.keyframes_only, keyframes_only) == keyframes_only {
            return;
        }
        if let Some(stream) = &mut outlet.stream {
            stream.resend_more(keyframes_only);
        }
        (outlet.waits_for_keyframe, outlet.alone) = (true, None);
        self.queue.retain(|queued| queued.outlet != at || queued.progress.sent > 0);
        if !keyframes_only {
            outlet.again = true;
            self.wants_start = self.sealer.is_some();
        }
    }

    /// Queues the backlog: the frames from the newest independent group to the live edge. Requests
    /// a keyframe instead if it is empty or too long.
    pub(crate) fn start(&mut self, at: usize, mut backlog: Vec<(FrameRef, Arc<Held>)>) {
        let Some(outlet) = self.outlets.get_mut(at) else { return };
        if outlet.keyframes_only {
            backlog.truncate(1);
        }
        let again = std::mem::take(&mut outlet.again);
        if backlog.is_empty() || backlog.len() > self.config.viewer_queue_frames / 2 {
            // A viewer that is already playing continues, even with artifacts.
            outlet.track.request_keyframe();
            return;
        }
        if again {
            outlet.clock.change_track();
            self.queue.retain(|queued| queued.outlet != at || queued.progress.sent > 0);
        }
        outlet.waits_for_keyframe = outlet.keyframes_only;
        outlet.thirst.begin();
        tracing::debug!(track = %outlet.track.name(), frames = backlog.len(),
            "a viewer starts with the newest group");
        let newest = backlog.last().and_then(|(frame, _)| wall_time(frame));
        let oldest = backlog.first().and_then(|(frame, _)| wall_time(frame));
        let micros = newest.zip(oldest).map_or(0, |(newest, oldest)| newest.micros_since(oldest));
        let span = Duration::from_micros(micros.max(0).unsigned_abs());
        let sizes = backlog.iter().filter_map(|(frame, _)| Some(frame.frame()?.payload.len()));
        match outlet.keyframes_only {
            true => self.pace.trickle(sizes.sum()),
            false => self.pace.catch_up(sizes.sum(), span),
        }
        for (places, (frame, packets)) in (0..backlog.len()).rev().zip(backlog) {
            let squeeze = (places as i64).saturating_neg() * BACKLOG_STEP_MICROS;
            let squeezed = newest.filter(|_| places > 0).map(|w| w.plus_micros(squeeze));
            let progress = Progress { squeezed, ..Progress::default() };
            self.queue.push_back(Queued { outlet: at, frame, packets, progress });
        }
    }

    /// Whether to send a new frame. Video starts at a keyframe, also after a viewer fell behind.
    fn admits(&mut self, fresh: &Fresh<'_>) -> bool {
        let Some(outlet) = self.outlets.get_mut(fresh.outlet) else { return false };
        if self.sealer.is_none() || self.wants_start {
            return false;
        }
        if fresh.frame.frame().is_some_and(|frame| frame.keyframe) {
            outlet.thirst.quench();
        }
        if outlet.waits_for_keyframe {
            if !fresh.frame.frame().is_some_and(|frame| frame.keyframe) {
                return false;
            }
            outlet.waits_for_keyframe = outlet.keyframes_only;
        }
        if outlet.keyframes_only {
            let wall = wall_time(fresh.frame);
            let since = wall.zip(outlet.alone).map(|(wall, last)| wall.micros_since(last));
            let soon = since.is_some_and(|since| (0..ALONE_MICROS).contains(&since));
            // The previous keyframe may still be queued.
            if soon || self.queue.iter().any(|queued| queued.outlet == fresh.outlet) {
                return false;
            }
            outlet.alone = wall;
        }
        if self.queue.len() >= self.config.viewer_queue_frames {
            self.skip();
            return false;
        }
        true
    }

    /// Drops the queue and resumes at the next keyframe, to keep latency low.
    pub(crate) fn skip(&mut self) {
        let dropped = self.queue.len() as u64;
        self.queue.clear();
        for outlet in &mut self.outlets {
            if outlet.is_video() && !outlet.waits_for_keyframe {
                outlet.waits_for_keyframe = true;
                outlet.track.request_keyframe();
            }
        }
        self.counters.count_drop(DropReason::SlowViewer, dropped);
        metrics::dropped(DropReason::SlowViewer, dropped);
    }

    /// Handles groups that were evicted from the bus before they were read.
    pub(crate) fn gap(&mut self, at: usize) {
        if let Some(outlet) = self.outlets.get_mut(at)
            && outlet.is_video()
        {
            outlet.waits_for_keyframe = true;
        }
    }

    /// A track changed to an unsupported codec. A new session may get another rendition of it.
    pub(crate) fn renegotiate(&mut self) {
        self.outdated = true;
    }

    /// Marks a track as ended.
    pub(crate) fn end(&mut self, at: usize) {
        if let Some(outlet) = self.outlets.get_mut(at) {
            outlet.ended = true;
        }
    }

    /// Sends what the pacer allows: queued frames first, then the new one.
    ///
    /// # Errors
    /// The session is over: all tracks have ended or none can be sent.
    pub(crate) fn pump(
        &mut self,
        rtc: &Rtc,
        path: Path,
        runs: &mut Runs,
        fresh: Option<Fresh<'_>>,
        now: Now,
    ) -> Result<(), CloseReason> {
        let fresh = fresh.filter(|fresh| self.admits(fresh));
        let Some(mut sealer) = self.sealer.take() else { return Ok(()) };
        let mut out = Egress { sealer: &mut sealer, runs, path };
        let mut sent = self.resend(&mut out, now);
        let verdict = self.send(rtc, &mut out, fresh, &mut sent, now);
        // Reports go last, so that the first one follows the first frame.
        for stream in self.outlets.iter_mut().filter_map(|outlet| outlet.stream.as_mut()) {
            sent += stream.report(&mut out, now.instant, now.wall);
        }
        self.sealer = Some(sealer);
        self.counters.packets_out.fetch_add(sent.packets, Ordering::Relaxed);
        self.counters.bytes_out.fetch_add(sent.bytes, Ordering::Relaxed);
        verdict
    }

    /// Retransmits the packets that the viewer requested.
    fn resend(&mut self, out: &mut Egress<'_>, now: Now) -> Sent {
        let mut sent = Sent::default();
        let round_trip = Duration::from_micros(self.counters.rtt_micros.load(Ordering::Relaxed));
        for (ssrc, sequence) in std::mem::take(&mut self.missed) {
            if let Some(stream) = self.outlet_of(ssrc).and_then(|outlet| outlet.stream.as_mut()) {
                sent += stream.resend(out, sequence, now.instant, round_trip);
            }
        }
        metrics::resent(sent.packets);
        sent
    }

    fn send(
        &mut self,
        rtc: &Rtc,
        out: &mut Egress<'_>,
        fresh: Option<Fresh<'_>>,
        sent: &mut Sent,
        now: Now,
    ) -> Result<(), CloseReason> {
        if self.outdated {
            return Err(codec_changed());
        }
        self.pace.refill(now.instant);
        while self.pace.budget > 0
            && let Some(mut queued) = self.queue.pop_front()
        {
            let mut progress = queued.progress;
            *sent += self.write(rtc, out, &queued.fresh(), &mut progress, now)?;
            if progress.sent < queued.packets.payloads.len() {
                queued.progress = progress;
                self.queue.push_front(queued);
            }
        }
        if self.queue.is_empty() {
            self.pace.caught_up();
        }
        if let Some(fresh) = fresh {
            let mut progress = Progress::default();
            let is_video = self.outlets.get(fresh.outlet).is_some_and(Outlet::is_video);
            if !is_video || self.queue.is_empty() && self.pace.budget > 0 {
                *sent += self.write(rtc, out, &fresh, &mut progress, now)?;
            }
            if progress.sent < fresh.packets.payloads.len() {
                if self.outlets.get(fresh.outlet).is_some_and(|outlet| outlet.keyframes_only) {
                    self.pace.trickle(fresh.frame.frame().map_or(0, |frame| frame.payload.len()));
                }
                self.queue.push_back(fresh.queued(progress));
            }
        }
        if self.queue.is_empty() && self.outlets.iter().all(|outlet| outlet.ended) {
            return Err(CloseReason::Ended);
        }
        Ok(())
    }

    /// Writes as many of a frame's packets as the pacer allows. A frame that cannot be sent at all
    /// is marked as sent.
    fn write(
        &mut self,
        rtc: &Rtc,
        out: &mut Egress<'_>,
        fresh: &Fresh<'_>,
        progress: &mut Progress,
        now: Now,
    ) -> Result<Sent, CloseReason> {
        let from = std::mem::replace(&mut progress.sent, fresh.packets.payloads.len());
        let nothing = Ok(Sent::default());
        let Some(outlet) = self.outlets.get_mut(fresh.outlet) else { return nothing };
        let (group, Some(frame)) = (&fresh.frame.group, fresh.frame.frame()) else {
            return nothing;
        };
        let header = group.header();
        let Some(types) = outlet.payload_types(rtc, &header.config) else {
            self.counters.count_drop(DropReason::Codec, 1);
            metrics::dropped(DropReason::Codec, 1);
            return self.all_refused().map(|()| Sent::default());
        };
        let Some(wall) = progress.squeezed.or_else(|| wall_time(fresh.frame)) else {
            return nothing;
        };
        if from == 0 {
            progress.stamp = match progress.squeezed {
                Some(wall) => outlet.clock.stamp_by_wall(&mut self.origin, wall),
                None => {
                    let samples = match header.config.codec {
                        Codec::Opus(_) => packet_duration_samples(&frame.payload).ok(),
                        _ => None,
                    };
                    let (clock, origin) = (&mut outlet.clock, &mut self.origin);
                    let (pts, discontinuity) = (frame.pts, header.discontinuity);
                    match samples {
                        None => clock.stamp(origin, pts, wall, discontinuity),
                        Some(samples) => {
                            clock.stamp_sound(origin, pts, wall, discontinuity, samples.into())
                        }
                    }
                }
            };
        }
        let ahead = outlet.track.clock_ahead_micros();
        let own = !outlet.clock.catches_up();
        let moment = own.then(|| self.origin.moment(wall, ahead, now));
        let video = outlet.is_video();
        let Some(stream) = &mut outlet.stream else { return nothing };
        let frame_out = FrameOut {
            packets: fresh.packets,
            from,
            // The low 32 bits are the RTP timestamp.
            time: progress.stamp as u32,
            marked: video,
            keyframe: frame.keyframe,
        };
        // Audio is not paced: it is small and would be delayed behind video.
        let mut unpaced = i64::MAX;
        let budget = if video { &mut self.pace.budget } else { &mut unpaced };
        let (next, sent) = stream.send(out, &frame_out, types, moment, now.instant, budget);
        progress.sent = next;
        if next == fresh.packets.payloads.len() {
            self.counters.frames.fetch_add(1, Ordering::Relaxed);
            if frame.keyframe && video {
                self.counters.keyframes.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(sent)
    }

    /// An unsendable track is dropped. The viewer must reconnect if no track is left, or if no
    /// player can receive the video: a new session is notified when that is fixed.
    fn all_refused(&self) -> Result<(), CloseReason> {
        let is_dark = self.outlets.iter().any(|outlet| outlet.is_video() && outlet.is_uncarried());
        if is_dark || self.outlets.iter().all(Outlet::is_refused) {
            Err(codec_changed())
        } else {
            Ok(())
        }
    }

    /// Sends RTCP BYE.
    pub(crate) fn goodbye(&mut self, path: Path, runs: &mut Runs) {
        let streams = self.outlets.iter().filter_map(|outlet| outlet.stream.as_ref());
        let sources: Vec<u32> = streams.map(|stream| stream.ssrc()).collect();
        if let Some(sealer) = &mut self.sealer
            && !sources.is_empty()
        {
            runs.push(path, &sealer.rtcp(&rtcp::goodbye(&sources)));
        }
    }

    /// Makes str0m write a dummy packet, which is never sent; its destination reveals the path that
    /// ICE selected. Returns false if no media has been sent yet.
    pub(crate) fn probe_path(&mut self, rtc: &mut Rtc, now: Now) -> bool {
        let Some((mid, payload_type)) =
            self.outlets.iter().find_map(|o| Some((o.mid, o.current_payload_type()?)))
        else {
            return false;
        };
        let mut direct = rtc.direct_api();
        let Some(stream) = direct.stream_tx_by_mid(mid, None) else { return false };
        let nothing: Arc<[u8]> = Arc::default();
        stream.write_rtp(RtpWrite::new(payload_type.into(), 0.into(), 0, now.instant, nothing));
        true
    }

    /// The deadline for calling [`Self::pump`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.sealer.as_ref()?;
        let streams = self.outlets.iter().filter_map(|outlet| outlet.stream.as_ref());
        let report = streams.filter_map(|stream| stream.report_at()).min();
        let pace = (!self.queue.is_empty()).then(|| self.pace.ready());
        report.into_iter().chain(pace).min()
    }
}

fn codec_changed() -> CloseReason {
    CloseReason::Renegotiate(String::from(
        "the stream's codec changed to one this player did not negotiate; connect again",
    ))
}

/// The round-trip time in microseconds from a receiver report (RFC 3550 §6.4.1), if it refers to a
/// sender report.
fn round_trip(last_report: u32, delay: u32, now: Now) -> Option<u64> {
    if last_report == 0 {
        return None;
    }
    let units = rtcp::ntp_middle(now.wall).wrapping_sub(last_report).wrapping_sub(delay);
    // Negative after a clock step.
    let units = u64::try_from(units.cast_signed()).ok()?;
    Some(units * 1_000_000 / 65_536)
}

/// A frame's wall-clock time.
fn wall_time(frame: &FrameRef) -> Option<WallTime> {
    let header = frame.group.header();
    let first = frame.group.frame(0);
    let first = first.map_or(header.start, |first| header.config.shown_from(first));
    Some(header.wall.plus_micros(frame.frame()?.pts.since(first).micros()))
}
