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
use str0m::rtp::rtcp::{ReceptionReport, Rtcp, Twcc};

use crate::bandwidth::Estimator;
use crate::batcher::{Batcher, FrameSize};
use crate::config::SfuConfig;
use crate::down_track::DownTrack;
use crate::egress::keys::SrtpKeys;
use crate::egress::playout_delay::{PlayoutDelay, spare_micros};
use crate::egress::stream::{Egress, FrameOut, Sent, Stream};
use crate::egress::{Path, SendQueue, SrtcpOpener, SrtpSender, rtcp};
use crate::error::CloseReason;
use crate::event_feed::{self, EventFeed};
use crate::feedback;
use crate::metrics;
use crate::now::Now;
use crate::pacer::Pacer;
use crate::packetize::LocalPackets;
use crate::repair::{LossSample, Repair};
use crate::rtp_clock::Origin;
use crate::stats::{DropReason, SessionCounters, SessionKind};

/// Timestamp spacing of backlog frames.
const BACKLOG_STEP_MICROS: i64 = 1_000;

/// Packets that are read from one feedback message, which can claim 65,535 in a few bytes.
const REPORTED_PACKETS_MAX: usize = 2_048;

/// Maximum pending retransmissions. The viewer will repeat NACKs that are dropped.
const RESENDS_MAX: usize = 512;

/// How long the first frame waits for the data channel, which takes three round trips to open.
const CHANNEL_WAIT: Duration = Duration::from_millis(700);

/// The playout delay is sent again once the mean hold of batches has changed by this much.
const HOLD_CHANGE_MICROS: i64 = 15_000;

/// A borrowed frame with its packets.
#[derive(Clone, Copy)]
pub(crate) struct FrameView<'a> {
    pub(crate) track_index: usize,
    pub(crate) frame: &'a FrameRef,
    pub(crate) packets: &'a Arc<LocalPackets>,
}

impl FrameView<'_> {
    /// An owned copy for the queue. Frames sent at once avoid these reference count updates.
    fn queued(&self, progress: Progress) -> Queued {
        let (frame, packets) = (self.frame.clone(), Arc::clone(self.packets));
        Queued { track_index: self.track_index, frame, packets, progress }
    }

    /// Adds the frame to a viewer's next batch.
    fn hold(&self, batcher: &mut Batcher<Queued>, now: Instant) {
        let size = FrameSize {
            is_video: !matches!(self.frame.group.header().config.codec, Codec::Opus(_)),
            packets: self.packets.payloads.len(),
            payload_bytes: self.frame.frame().map_or(0, |frame| frame.payload.len()),
        };
        let progress = Progress { held_since: Some(now), ..Progress::default() };
        batcher.push(self.queued(progress), size, now);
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
    compressed: Option<WallTime>,
    /// For a frame of a batch, when it arrived, and the padding that it gets.
    held_since: Option<Instant>,
    padding: u8,
}

struct Queued {
    track_index: usize,
    frame: FrameRef,
    packets: Arc<LocalPackets>,
    progress: Progress,
}

impl Queued {
    fn view(&self) -> FrameView<'_> {
        FrameView { track_index: self.track_index, frame: &self.frame, packets: &self.packets }
    }
}

/// A viewer's session.
pub(crate) struct Viewer {
    config: Arc<SfuConfig>,
    down_tracks: Vec<DownTrack>,
    /// Frames that wait for their batch, and then video that waits for the pacer.
    batcher: Batcher<Queued>,
    queue: VecDeque<Queued>,
    /// A batch has begun, and an ordinary frame needs nothing but a place in it.
    is_collecting: bool,
    /// The mean hold that the last playout delay allowed for.
    announced_hold_micros: i64,
    /// SSRCs and sequence numbers to retransmit.
    nacked: Vec<(u32, u16)>,
    /// The CNAME of all its tracks.
    cname: String,
    origin: Origin,
    pacer: Pacer,
    /// Set if the viewer sends transport-wide feedback on its video.
    estimator: Option<Box<Estimator>>,
    repair: Repair,
    /// Set once the viewer is connected.
    srtp: Option<SrtpSender>,
    srtcp: Option<SrtcpOpener>,
    /// The viewer is connected and waiting for its backlog.
    needs_backlog: bool,
    /// The session must be closed so that the viewer renegotiates.
    must_renegotiate: bool,
    pub(crate) events: EventFeed,
    /// See [`Self::expect_channel`].
    awaits_channel_until: Option<Instant>,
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
        let down_tracks = tracks.into_iter().enumerate().map(|(index, (track, mid))| {
            // Different bits of the seed for each track.
            DownTrack::new(track, &mid, (seed >> (16 * (index % 4))) as u16)
        });
        Self {
            down_tracks: down_tracks.collect(),
            config,
            batcher: Batcher::default(),
            queue: VecDeque::new(),
            is_collecting: false,
            announced_hold_micros: 0,
            nacked: Vec::new(),
            cname: format!("{seed:016x}"),
            origin: Origin::default(),
            pacer: Pacer::new(now.instant),
            estimator: None,
            repair: Repair::default(),
            srtp: None,
            srtcp: None,
            needs_backlog: false,
            must_renegotiate: false,
            events: EventFeed::default(),
            awaits_channel_until: None,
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
        now: Now,
    ) -> Result<(), CloseReason> {
        let srtp = keys.and_then(|keys| SrtpSender::new(crypto, keys).ok());
        if srtp.is_none() {
            return Err(CloseReason::no_keys());
        }
        (self.srtp, self.srtcp) = (srtp, keys.and_then(|keys| SrtcpOpener::new(crypto, keys)));
        for down_track in &mut self.down_tracks {
            down_track.open(rtc, &self.config, &self.cname);
        }
        let can_probe =
            |it: &DownTrack| it.is_video() && it.stream.as_ref().is_some_and(Stream::can_probe);
        self.estimator =
            self.down_tracks.iter().any(can_probe).then(|| Box::new(Estimator::new(now.instant)));
        self.needs_backlog = true;
        Ok(())
    }

    /// Holds the first frame until the data channel is open, if the stream has state to show with it.
    pub(crate) fn expect_channel(&mut self, now: Now) {
        let has_state =
            self.down_tracks.iter().any(|down_track| event_feed::has_state(&down_track.track));
        self.awaits_channel_until = has_state.then(|| now.instant + CHANNEL_WAIT);
    }

    /// Handles an SRTCP datagram. Returns false if it cannot be opened here; str0m then decides.
    pub(crate) fn receive_rtcp(&mut self, datagram: &[u8], now: Now) -> bool {
        let compound = self.srtcp.as_ref().and_then(|srtcp| srtcp.open(datagram));
        let Some(compound) = compound else { return false };
        feedback::reports(&compound).for_each(|report| self.feedback(report, now));
        true
    }

    /// Whether feedback has left something to send. That of a clean link does not.
    pub(crate) fn has_response(&self, now: Now) -> bool {
        let has_limit = self.estimator.as_ref().is_some_and(|it| it.video_bitrate().is_some());
        !self.nacked.is_empty()
            || self.needs_backlog
            || has_limit
            || self.pacer.is_limited()
            || self.batcher.is_due(now.instant)
    }

    /// Handles RTCP from the viewer.
    pub(crate) fn feedback(&mut self, feedback: Rtcp, now: Now) {
        match feedback {
            Rtcp::Nack(nack) => {
                metrics::feedback(SessionKind::Viewer, 1, 0);
                self.counters.nacks.fetch_add(1, Ordering::Relaxed);
                self.batcher.reported(true, now.instant);
                for entry in nack.reports.iter() {
                    let more = (0..16).filter(|bit| entry.blp >> bit & 1 == 1);
                    let numbers = std::iter::once(0).chain(more.map(|bit| bit + 1));
                    let capacity = RESENDS_MAX.saturating_sub(self.nacked.len());
                    let nacked = numbers.map(|ahead| (*nack.ssrc, entry.pid.wrapping_add(ahead)));
                    self.nacked.extend(nacked.take(capacity));
                }
            }
            Rtcp::Pli(pli) => self.keyframe_requested(*pli.ssrc, now),
            Rtcp::Fir(fir) => {
                fir.reports.iter().for_each(|entry| self.keyframe_requested(*entry.ssrc, now))
            }
            Rtcp::Twcc(report) => self.estimate(report, now.instant),
            Rtcp::ReceiverReport(report) => {
                report.reports.iter().for_each(|block| self.reported(block, now));
            }
            _ => {}
        }
    }

    /// Handles a block of a receiver report.
    fn reported(&mut self, block: &ReceptionReport, now: Now) {
        let has_video = self.down_tracks.iter().any(DownTrack::is_video);
        let Some(down_track) = self.down_track_by_ssrc(*block.ssrc) else { return };
        let (is_video, loss) = (down_track.is_video(), down_track.loss.take(block, now.instant));
        if let Some(stream) = &mut down_track.stream {
            stream.acknowledged();
        }
        self.batcher.reported(block.fraction_lost > 0, now.instant);
        if let Some(loss) = loss.filter(|_| is_video || !has_video) {
            self.counters.loss_per_mille.store(loss, Ordering::Relaxed);
            self.counters.reports.fetch_add(1, Ordering::Relaxed);
            // Transport-wide feedback comes sooner, and shows bursts.
            if !self.estimator.as_ref().is_some_and(|estimator| estimator.has_feedback()) {
                let lost = loss.max(0).cast_unsigned();
                self.repair(
                    LossSample { packets: 1_000, lost, ..LossSample::default() },
                    now.instant,
                );
            }
        }
        if let Some(micros) = round_trip(block.last_sr_time, block.last_sr_delay, now) {
            self.counters.rtt_micros.store(micros, Ordering::Relaxed);
        }
    }

    /// Adapts the repair of both tracks to the link's loss.
    fn repair(&mut self, sample: LossSample, now: Instant) {
        if !self.repair.observe(sample, now) {
            return;
        }
        let room = self.estimator.as_ref().and_then(|estimator| estimator.audio_packet_bytes());
        let bytes_max = room.unwrap_or(usize::MAX).min(self.config.payload_bytes);
        for down_track in &mut self.down_tracks {
            let is_video = down_track.is_video();
            let Some(stream) = &mut down_track.stream else { continue };
            if is_video {
                stream.set_rtx_ratio(self.repair.video_budget().max(self.config.rtx_ratio));
            } else {
                stream.set_redundancy(self.repair.redundancy(bytes_max));
            }
        }
    }

    /// Updates the bandwidth estimate from transport-wide feedback.
    fn estimate(&mut self, report: Twcc, now: Instant) {
        let Some(estimator) = &mut self.estimator else { return };
        // Any instant serves as the zero of the viewer's clock.
        let packets = report.into_iter(now, estimator.next_number().into());
        let micros = |at: Instant| at.saturating_duration_since(now).as_micros() as i64;
        let packets =
            packets.take(REPORTED_PACKETS_MAX).map(|(number, _, at)| (*number, at.map(micros)));
        let wanted = self.counters.video_wanted.load(Ordering::Relaxed);
        let sample = estimator.feedback(packets, wanted, now);
        let estimate = estimator.video_bitrate();
        if *self.counters.video_estimate.borrow() != estimate {
            self.counters.video_estimate.send_replace(estimate);
        }
        self.batcher.reported(sample.lost > 0, now);
        self.repair(sample, now);
    }

    /// Whether more video is queued than the link carries in time. A keyframe does not count against the
    /// frames that follow it: it may be most of a stream that fits.
    fn is_congested(&self, next: &FrameRef) -> bool {
        let is_keyframe = |frame: &FrameRef| frame.frame().is_some_and(|frame| frame.keyframe);
        let counted = self.queue.iter().filter(|it| is_keyframe(next) || !is_keyframe(&it.frame));
        let unsent = counted.flat_map(|it| it.packets.payloads.iter().skip(it.progress.sent));
        self.pacer.is_overloaded_by(|| unsent.map(|payload| payload.len()).sum())
    }

    fn down_track_by_ssrc(&mut self, ssrc: u32) -> Option<&mut DownTrack> {
        self.down_tracks.iter_mut().find(|it| it.has_ssrc(ssrc))
    }

    /// Handles a PLI or FIR.
    fn keyframe_requested(&mut self, ssrc: u32, now: Now) {
        let is_congested = self.estimator.as_ref().is_some_and(|it| it.pace(now.instant).is_some());
        let Some(down_track) = self.down_track_by_ssrc(ssrc) else { return };
        if !down_track.keyframes_only {
            down_track.track.request_keyframe();
        }
        // On a congested link a backlog would only be dropped again.
        if down_track.is_video() && down_track.replay.requested(now.instant) && !is_congested {
            // The encoder ignores requests, but its last keyframe is still on the bus.
            down_track.restart = true;
            self.needs_backlog = self.srtp.is_some();
        }
        metrics::feedback(SessionKind::Viewer, 0, 1);
        self.counters.plis.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether the viewer needs its backlog. Clears the flag. A standby keeps it, and so is sent nothing.
    pub(crate) fn take_needs_backlog(&mut self) -> bool {
        self.needs_backlog
            && self.awaits_channel_until.is_none()
            && !self.counters.is_standby.load(Ordering::Relaxed)
            && std::mem::take(&mut self.needs_backlog)
    }

    /// Switches a down track to another track, starting at its newest group.
    pub(crate) fn switch_track(&mut self, track_index: usize, track: Track) {
        let Some(down_track) = self.down_tracks.get_mut(track_index) else { return };
        down_track.switch_track(track);
        self.drop_unsent(track_index);
        self.needs_backlog = self.srtp.is_some();
    }

    /// Drops a track's waiting frames. One that is partly sent must be completed.
    fn drop_unsent(&mut self, track_index: usize) {
        self.batcher.retain(|held| held.track_index != track_index);
        self.queue.retain(|queued| queued.track_index != track_index || queued.progress.sent > 0);
    }

    /// Turns keyframe-only mode on from the next keyframe, or off from the last one.
    pub(crate) fn set_keyframes_only(&mut self, track_index: usize, keyframes_only: bool) {
        let Some(down_track) = self.down_tracks.get_mut(track_index) else { return };
        if std::mem::replace(&mut down_track.keyframes_only, keyframes_only) == keyframes_only {
            return;
        }
        down_track.waits_for_keyframe = true;
        if !keyframes_only {
            down_track.restart = true;
            self.needs_backlog = self.srtp.is_some();
        }
        self.drop_unsent(track_index);
    }

    /// Queues the backlog: the frames from the newest independent group to the live edge. Requests
    /// a keyframe instead if it is empty or too long.
    pub(crate) fn start(
        &mut self,
        track_index: usize,
        mut backlog: Vec<(FrameRef, Arc<LocalPackets>)>,
    ) {
        let Some(down_track) = self.down_tracks.get_mut(track_index) else { return };
        if let Some((newest, _)) = backlog.last() {
            self.events.pass(down_track, newest);
        }
        if down_track.keyframes_only {
            backlog.truncate(1);
        }
        let restart = std::mem::take(&mut down_track.restart);
        if backlog.is_empty() || backlog.len() > self.config.viewer_queue_frames / 2 {
            // A viewer that is already playing continues, even with artifacts.
            down_track.track.request_keyframe();
            return;
        }
        if restart {
            down_track.clock.change_track();
        }
        down_track.waits_for_keyframe = down_track.keyframes_only;
        down_track.replay.backlog_sent();
        tracing::debug!(track = %down_track.track.name(), frames = backlog.len(),
            "a viewer starts with the newest group");
        if restart {
            self.drop_unsent(track_index);
        }
        let newest = backlog.last().and_then(|(frame, _)| wall_time(frame));
        let oldest = backlog.first().and_then(|(frame, _)| wall_time(frame));
        let micros = newest.zip(oldest).map_or(0, |(newest, oldest)| newest.micros_since(oldest));
        let span = Duration::from_micros(micros.max(0).unsigned_abs());
        let sizes = backlog.iter().filter_map(|(frame, _)| Some(frame.frame()?.payload.len()));
        self.pacer.catch_up(sizes.sum(), span);
        for (remaining, (frame, packets)) in (0..backlog.len()).rev().zip(backlog) {
            let offset = (remaining as i64).saturating_neg() * BACKLOG_STEP_MICROS;
            let compressed = newest.filter(|_| remaining > 0).map(|w| w.plus_micros(offset));
            let progress = Progress { compressed, ..Progress::default() };
            self.queue.push_back(Queued { track_index, frame, packets, progress });
        }
    }

    /// Whether to send a new frame. Video starts at a keyframe, also after a viewer fell behind.
    fn admits(&mut self, view: &FrameView<'_>) -> bool {
        let is_congested = self.is_congested(view.frame);
        let Some(down_track) = self.down_tracks.get_mut(view.track_index) else { return false };
        if self.srtp.is_none() || self.needs_backlog {
            down_track.events.is_current = false;
            return false;
        }
        self.events.pass(down_track, view.frame);
        if view.frame.frame().is_some_and(|frame| frame.keyframe) {
            down_track.replay.keyframe_sent();
        }
        if down_track.waits_for_keyframe {
            let keyframe = view.frame.frame().filter(|frame| frame.keyframe);
            if keyframe.is_none_or(|frame| down_track.is_too_soon(frame.pts.micros())) {
                return false;
            }
            down_track.waits_for_keyframe = down_track.keyframes_only;
        }
        if is_congested && down_track.is_video() {
            down_track.waits_for_keyframe = true;
            self.counters.count_drop(DropReason::SlowViewer, 1);
            metrics::dropped(DropReason::SlowViewer, 1);
            return false;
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
        // They would follow a gap.
        self.batcher.retain(|held| {
            !self.down_tracks.get(held.track_index).is_some_and(DownTrack::is_video)
        });
        for down_track in &mut self.down_tracks {
            if down_track.is_video() && !down_track.waits_for_keyframe {
                down_track.waits_for_keyframe = true;
                down_track.track.request_keyframe();
            }
        }
        self.counters.count_drop(DropReason::SlowViewer, dropped);
        metrics::dropped(DropReason::SlowViewer, dropped);
    }

    /// Handles groups that were evicted from the bus before they were read.
    pub(crate) fn gap(&mut self, track_index: usize) {
        if let Some(down_track) = self.down_tracks.get_mut(track_index)
            && down_track.is_video()
        {
            down_track.waits_for_keyframe = true;
        }
    }

    /// A track changed to an unsupported codec. A new session may get another rendition of it.
    pub(crate) fn renegotiate(&mut self) {
        self.must_renegotiate = true;
    }

    /// Marks a track as ended.
    pub(crate) fn end(&mut self, track_index: usize) {
        if let Some(down_track) = self.down_tracks.get_mut(track_index) {
            down_track.ended = true;
        }
    }

    /// Adds an ordinary frame to the batch that has begun. If this returns false, the frame must go
    /// to [`Self::pump`]. It touches little of the viewer's state, which is rarely in the cache.
    pub(crate) fn try_hold(&mut self, view: FrameView<'_>, now: Instant) -> bool {
        let is_ordinary = |frame: &FrameRef| {
            let is_audio = matches!(frame.group.header().config.codec, Codec::Opus(_));
            let is_delta = frame.frame().is_some_and(|frame| !frame.keyframe);
            (is_audio || is_delta) && frame.index > 0 && !frame.group.has_events()
        };
        let holds = self.is_collecting && !self.batcher.is_due(now) && is_ordinary(view.frame);
        if holds {
            view.hold(&mut self.batcher, now);
        }
        holds
    }

    /// Holds a new frame if the viewer's target leaves time for a batch, or else returns it.
    fn unless_held<'a>(&mut self, view: FrameView<'a>, now: Now) -> Option<FrameView<'a>> {
        let target = self.counters.target_latency_micros.load(Ordering::Relaxed);
        if target == 0 && !self.batcher.is_holding() {
            return Some(view);
        }
        let down_track = self.down_tracks.get(view.track_index)?;
        let is_limited = self.estimator.as_ref().is_some_and(|it| it.video_bitrate().is_some());
        let spare = wall_time(view.frame).filter(|_| !is_limited).map(|wall| {
            // The first loss must leave time for two retransmissions.
            let repair = 2 * self.counters.rtt_micros.load(Ordering::Relaxed).cast_signed();
            spare_micros(target, age_on_arrival(down_track, wall, &self.counters, now)) - repair
        });
        let spare = Duration::from_micros(spare.unwrap_or(0).max(0).unsigned_abs());
        self.batcher.set_spare(spare, now.instant);
        if self.batcher.is_holding() {
            view.hold(&mut self.batcher, now.instant);
            return None;
        }
        if down_track.is_video() {
            self.batcher.count_hold(Duration::ZERO);
        }
        Some(view)
    }

    /// Whether [`Self::admits`] would pass a delta frame without events, and change nothing.
    fn admits_all(&self) -> bool {
        let is_steady = |down_track: &DownTrack| {
            !down_track.waits_for_keyframe
                && (down_track.events.is_current || !self.events.channel.is_open())
        };
        !self.needs_backlog && !self.pacer.is_limited() && self.down_tracks.iter().all(is_steady)
    }

    /// Sends what the pacer allows: queued frames first, then the new one.
    ///
    /// # Errors
    /// The session is over: all tracks have ended or none can be sent.
    pub(crate) fn pump(
        &mut self,
        rtc: &Rtc,
        path: Path,
        send_queue: &mut SendQueue,
        view: Option<FrameView<'_>>,
        now: Now,
    ) -> Result<(), CloseReason> {
        self.awaits_channel_until
            .take_if(|until| self.events.channel.is_open() || *until <= now.instant);
        let view = view.filter(|view| self.admits(view));
        let view = view.and_then(|view| self.unless_held(view, now));
        let Some(mut srtp) = self.srtp.take() else { return Ok(()) };
        let mut estimator = self.estimator.take();
        self.pacer.set_limit(estimator.as_ref().and_then(|it| it.pace(now.instant)));
        let mut out =
            Egress { srtp: &mut srtp, send_queue, path, estimator: estimator.as_deref_mut() };
        let mut sent = self.resend(&mut out, now);
        let outcome = self.send(rtc, &mut out, view, &mut sent, now);
        sent += self.pad(&mut out, now);
        // Reports go last, so that the first one follows the first frame.
        for stream in self.down_tracks.iter_mut().filter_map(|it| it.stream.as_mut()) {
            sent += stream.report(&mut out, now.instant, now.wall);
        }
        (self.srtp, self.estimator) = (Some(srtp), estimator);
        if sent.bytes > 0 && self.counters.target_latency_micros.load(Ordering::Relaxed) > 0 {
            self.batcher.sent(sent.bytes as usize, now.instant);
        }
        self.is_collecting = !self.batcher.is_empty() && self.admits_all();
        self.counters.packets_out.fetch_add(sent.packets, Ordering::Relaxed);
        self.counters.bytes_out.fetch_add(sent.bytes, Ordering::Relaxed);
        outcome
    }

    /// Retransmits the packets that the viewer requested.
    fn resend(&mut self, out: &mut Egress<'_>, now: Now) -> Sent {
        let mut sent = Sent::default();
        let round_trip = Duration::from_micros(self.counters.rtt_micros.load(Ordering::Relaxed));
        let has_room = !self.pacer.is_limited();
        for (ssrc, sequence) in std::mem::take(&mut self.nacked) {
            let is_allowed = self.pacer.allows_resend();
            let Some(down_track) = self.down_track_by_ssrc(ssrc) else { continue };
            let is_video = down_track.is_video();
            let stream = down_track.stream.as_mut().filter(|_| is_allowed || !is_video);
            let Some(stream) = stream else { continue };
            let resent = stream.resend(out, sequence, now.instant, round_trip, has_room);
            if is_video {
                self.pacer.resent(resent.bytes);
            }
            sent += resent;
        }
        metrics::resent(sent.packets);
        sent
    }

    /// Sends the padding that a probe needs. While video is queued, that is the probe.
    fn pad(&mut self, out: &mut Egress<'_>, now: Now) -> Sent {
        let mut sent = Sent::default();
        while out.estimator.as_mut().is_some_and(|it| it.needs_padding(now.instant))
            && self.queue.is_empty()
        {
            let video = self
                .down_tracks
                .iter_mut()
                .find(|it| it.is_video())
                .and_then(|it| it.stream.as_mut());
            match video.map(|stream| stream.pad(out, now.instant)) {
                Some(padding) if padding.packets > 0 => sent += padding,
                _ => break,
            }
        }
        sent
    }

    fn send(
        &mut self,
        rtc: &Rtc,
        out: &mut Egress<'_>,
        view: Option<FrameView<'_>>,
        sent: &mut Sent,
        now: Now,
    ) -> Result<(), CloseReason> {
        if self.must_renegotiate {
            return Err(codec_changed());
        }
        self.pacer.refill(now.instant);
        *sent += self.release_batch(rtc, out, now)?;
        while self.pacer.budget > 0
            && let Some(mut queued) = self.queue.pop_front()
        {
            let mut progress = queued.progress;
            *sent += self.write(rtc, out, &queued.view(), &mut progress, now)?;
            if progress.sent < queued.packets.payloads.len() {
                queued.progress = progress;
                self.queue.push_front(queued);
            }
        }
        if self.queue.is_empty() {
            self.pacer.caught_up();
        }
        if let Some(view) = view {
            let mut progress = Progress::default();
            let is_video = self.down_tracks.get(view.track_index).is_some_and(DownTrack::is_video);
            if !is_video || self.queue.is_empty() && self.pacer.budget > 0 {
                *sent += self.write(rtc, out, &view, &mut progress, now)?;
            }
            if progress.sent < view.packets.payloads.len() {
                self.queue.push_back(view.queued(progress));
            }
        }
        let is_drained = self.queue.is_empty() && self.batcher.is_empty();
        if is_drained && self.down_tracks.iter().all(|it| it.ended) {
            return Err(CloseReason::Ended);
        }
        Ok(())
    }

    /// Sends the audio of a batch that is due, and queues its video for the pacer.
    fn release_batch(
        &mut self,
        rtc: &Rtc,
        out: &mut Egress<'_>,
        now: Now,
    ) -> Result<Sent, CloseReason> {
        let (mut audio, mut sent) = (Vec::new(), Sent::default());
        self.batcher.release(now.instant, |held, padding| {
            match self.down_tracks.get(held.track_index).is_some_and(DownTrack::is_video) {
                true => self.queue.push_back(held),
                false => audio.push((Progress { padding, ..held.progress }, held)),
            }
        });
        for (mut progress, held) in audio {
            sent += self.write(rtc, out, &held.view(), &mut progress, now)?;
        }
        Ok(sent)
    }

    /// Writes as many of a frame's packets as the pacer allows. A frame that cannot be sent at all
    /// is marked as sent.
    fn write(
        &mut self,
        rtc: &Rtc,
        out: &mut Egress<'_>,
        view: &FrameView<'_>,
        progress: &mut Progress,
        now: Now,
    ) -> Result<Sent, CloseReason> {
        let from = std::mem::replace(&mut progress.sent, view.packets.payloads.len());
        let nothing = Ok(Sent::default());
        let Some(down_track) = self.down_tracks.get_mut(view.track_index) else { return nothing };
        let (group, Some(frame)) = (&view.frame.group, view.frame.frame()) else {
            return nothing;
        };
        let header = group.header();
        let Some(types) = down_track.payload_types(rtc, &header.config) else {
            self.counters.count_drop(DropReason::Codec, 1);
            metrics::dropped(DropReason::Codec, 1);
            return self.all_refused().map(|()| Sent::default());
        };
        let Some(wall) = progress.compressed.or_else(|| wall_time(view.frame)) else {
            return nothing;
        };
        if from == 0 {
            progress.stamp = match progress.compressed {
                Some(wall) => down_track.clock.stamp_by_wall(wall),
                None => {
                    let samples = match header.config.codec {
                        Codec::Opus(_) => packet_duration_samples(&frame.payload).ok(),
                        _ => None,
                    };
                    let clock = &mut down_track.clock;
                    let (pts, discontinuity) = (frame.pts, header.discontinuity);
                    match samples {
                        None => clock.stamp(pts, wall, discontinuity),
                        Some(samples) => {
                            clock.stamp_audio(pts, wall, discontinuity, samples.into())
                        }
                    }
                }
            };
        }
        let ahead = down_track.track.clock_ahead_micros();
        let is_real = !down_track.clock.catches_up();
        let capture_at = is_real.then(|| self.origin.instant_of(wall, ahead, now));
        let video = down_track.is_video();
        let mean_hold = self.batcher.mean_hold_micros();
        let is_outdated = (mean_hold - self.announced_hold_micros).abs() >= HOLD_CHANGE_MICROS;
        let playout_delay = (video && (frame.keyframe || is_outdated)).then(|| {
            let own_hold = progress.held_since.map_or(Duration::ZERO, |since| now.instant - since);
            let age = age_on_arrival(down_track, wall, &self.counters, now);
            let age = age.saturating_add(mean_hold - own_hold.as_micros() as i64);
            PlayoutDelay::towards(self.counters.target_latency_micros.load(Ordering::Relaxed), age)
        });
        let Some(stream) = &mut down_track.stream else { return nothing };
        let frame_out = FrameOut {
            packets: view.packets,
            from,
            // The low 32 bits are the RTP timestamp.
            time: progress.stamp as u32,
            video,
            playout_delay,
            padding: progress.padding,
        };
        let budget = &mut self.pacer.budget;
        let (next, sent) = stream.send(out, &frame_out, types, capture_at, now.instant, budget);
        progress.sent = next;
        if next == view.packets.payloads.len() {
            self.counters.frames.fetch_add(1, Ordering::Relaxed);
            if playout_delay.is_some() {
                self.announced_hold_micros = mean_hold;
            }
            if frame.keyframe && video {
                self.counters.keyframes.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(sent)
    }

    /// An unsendable track is dropped. The viewer must reconnect if no track is left, or if no
    /// player can receive the video: a new session is notified when that is fixed.
    fn all_refused(&self) -> Result<(), CloseReason> {
        let video_unsupported =
            self.down_tracks.iter().any(|it| it.is_video() && it.is_unsupported());
        if video_unsupported || self.down_tracks.iter().all(DownTrack::is_refused) {
            Err(codec_changed())
        } else {
            Ok(())
        }
    }

    /// Sends RTCP BYE.
    pub(crate) fn send_bye(&mut self, path: Path, send_queue: &mut SendQueue) {
        let streams = self.down_tracks.iter().filter_map(|it| it.stream.as_ref());
        let sources: Vec<u32> = streams.map(|stream| stream.ssrc()).collect();
        if let Some(srtp) = &mut self.srtp
            && !sources.is_empty()
        {
            send_queue.push(path, &srtp.rtcp(&rtcp::bye(&sources)));
        }
    }

    /// Makes str0m write a dummy packet, which is never sent; its destination reveals the path that
    /// ICE selected. Returns false if no media has been sent yet.
    pub(crate) fn probe_path(&mut self, rtc: &mut Rtc, now: Now) -> bool {
        let Some((mid, payload_type)) =
            self.down_tracks.iter().find_map(|o| Some((o.mid, o.current_payload_type()?)))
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
        self.srtp.as_ref()?;
        let streams = self.down_tracks.iter().filter_map(|it| it.stream.as_ref());
        let report = streams.filter_map(|stream| stream.report_at()).min();
        let pacer = (!self.queue.is_empty()).then(|| self.pacer.ready());
        let probe = self.estimator.as_ref().and_then(|it| it.deadline(self.pacer.refilled_at()));
        [report, pacer, probe, self.batcher.deadline(), self.awaits_channel_until]
            .into_iter()
            .flatten()
            .min()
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

/// How old a frame of this wall-clock time is at the viewer if it is sent now, in microseconds.
fn age_on_arrival(
    down_track: &DownTrack,
    wall: WallTime,
    counters: &SessionCounters,
    now: Now,
) -> i64 {
    let link = counters.rtt_micros.load(Ordering::Relaxed).cast_signed() / 2;
    let ahead = down_track.track.clock_ahead_micros();
    now.wall.micros_since(wall).saturating_add(ahead).saturating_add(link)
}

/// A frame's wall-clock time.
fn wall_time(frame: &FrameRef) -> Option<WallTime> {
    let header = frame.group.header();
    let first = frame.group.frame(0);
    let first = first.map_or(header.start, |first| header.config.shown_from(first));
    Some(header.wall.plus_micros(frame.frame()?.pts.since(first).micros()))
}
