//! A viewer's session: decides which frames it gets, and passes its RTCP feedback to the parts that
//! act on it.
//!
//! A frame goes from here to the [`Outbox`], which decides when it is sent, and on to the
//! [`writer`], which stamps it. Video starts at once, with a [`Backlog`]; audio at the live edge.

mod backlog;
mod frame;
mod link;
mod outbox;
mod resends;
mod start_gate;
mod tracks;
mod visit;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_media::Track;
use headwater_media::bus::FrameRef;
use str0m::Rtc;
use str0m::crypto::CryptoProvider;
use str0m::rtp::rtcp::Rtcp;

use self::backlog::Backlog;
pub(crate) use self::frame::FrameView;
use self::link::LinkQuality;
use self::outbox::Outbox;
use self::resends::Resends;
use self::start_gate::StartGate;
use self::tracks::{DownTracks, codec_changed};
use self::visit::Visit;
use self::writer::age_on_arrival;
use crate::config::SfuConfig;
use crate::egress::keys::SrtpKeys;
use crate::egress::playout_delay::spare_micros;
use crate::egress::stream::{Egress, Sent};
use crate::egress::{Path, SendQueue, SrtcpOpener, SrtpSender, rtcp};
use crate::error::CloseReason;
use crate::event_feed::{self, EventFeed};
use crate::feedback;
use crate::metrics;
use crate::now::Now;
use crate::packetize::LocalPackets;
use crate::stats::{DropReason, SessionCounters, SessionKind};

/// A viewer's session.
pub(crate) struct Viewer {
    config: Arc<SfuConfig>,
    tracks: DownTracks,
    outbox: Outbox,
    resends: Resends,
    link: LinkQuality,
    gate: StartGate,
    /// The CNAME of all its tracks.
    cname: String,
    /// Set once the viewer is connected.
    srtp: Option<SrtpSender>,
    srtcp: Option<SrtcpOpener>,
    /// The session must be closed so that the viewer renegotiates.
    must_renegotiate: bool,
    pub(crate) events: EventFeed,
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
        Self {
            tracks: DownTracks::new(tracks, seed),
            outbox: Outbox::new(now.instant),
            resends: Resends::default(),
            link: LinkQuality::new(Arc::clone(&config), Arc::clone(&counters)),
            gate: StartGate::default(),
            cname: format!("{seed:016x}"),
            srtp: None,
            srtcp: None,
            must_renegotiate: false,
            events: EventFeed::default(),
            config,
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
        let keys = keys.ok_or_else(CloseReason::no_keys)?;
        let srtp = SrtpSender::new(crypto, keys).map_err(|_| CloseReason::no_keys())?;
        self.srtp = Some(srtp);
        self.srtcp = SrtcpOpener::new(crypto, keys);
        for down_track in self.tracks.iter_mut() {
            down_track.open(rtc, &self.config, &self.cname);
        }
        self.link.connected(&self.tracks, now.instant);
        self.request_backlog();
        Ok(())
    }

    /// Holds the first frame until the data channel is open, if the stream has state to show with it.
    pub(crate) fn expect_channel(&mut self, now: Now) {
        if self.tracks.iter().any(|down_track| event_feed::has_state(&down_track.track)) {
            self.gate.await_channel(now.instant);
        }
    }

    /// Handles an SRTCP datagram. Returns false if it cannot be opened here; str0m then decides.
    pub(crate) fn receive_rtcp(&mut self, datagram: &[u8], now: Now) -> bool {
        let compound = self.srtcp.as_ref().and_then(|srtcp| srtcp.open(datagram));
        let Some(compound) = compound else { return false };
        for report in feedback::reports(&compound) {
            self.feedback(report, now);
        }
        true
    }

    /// Whether feedback has left something to send. That of a clean link does not.
    pub(crate) fn has_response(&self, now: Now) -> bool {
        !self.resends.is_empty()
            || self.gate.needs_backlog()
            || self.link.is_limited()
            || self.outbox.pacer.is_limited()
            || self.outbox.is_batch_due(now.instant)
    }

    /// Handles RTCP from the viewer.
    pub(crate) fn feedback(&mut self, feedback: Rtcp, now: Now) {
        match feedback {
            Rtcp::Nack(nack) => {
                metrics::feedback(SessionKind::Viewer, 1, 0);
                self.counters.nacks.fetch_add(1, Ordering::Relaxed);
                self.outbox.reported(true, now.instant);
                for entry in nack.reports.iter() {
                    self.resends.request(*nack.ssrc, entry.pid, entry.blp);
                }
            }
            Rtcp::Pli(pli) => self.keyframe_requested(*pli.ssrc, now),
            Rtcp::Fir(fir) => {
                for entry in fir.reports.iter() {
                    self.keyframe_requested(*entry.ssrc, now);
                }
            }
            Rtcp::Twcc(report) => {
                let sample = self.link.handle_twcc(report, &mut self.tracks, now.instant);
                if let Some(sample) = sample {
                    self.outbox.reported(sample.lost > 0, now.instant);
                }
            }
            Rtcp::ReceiverReport(report) => {
                for block in report.reports.iter() {
                    let is_ours = self.link.handle_report(block, &mut self.tracks, now);
                    if is_ours {
                        self.outbox.reported(block.fraction_lost > 0, now.instant);
                    }
                }
            }
            _ => {}
        }
    }

    /// Handles a PLI or FIR.
    fn keyframe_requested(&mut self, ssrc: u32, now: Now) {
        let Some(down_track) = self.tracks.by_ssrc(ssrc) else { return };
        if !down_track.keyframes_only {
            down_track.track.request_keyframe();
        }
        // The encoder ignores requests, but its last keyframe is still on the bus.
        let needs_replay = down_track.is_video() && down_track.replay.requested(now.instant);
        // On a congested link a backlog would only be dropped again.
        let is_congested = self.link.pace(now.instant).is_some();
        if needs_replay && !is_congested {
            down_track.restart = true;
            self.request_backlog();
        }
        metrics::feedback(SessionKind::Viewer, 0, 1);
        self.counters.plis.fetch_add(1, Ordering::Relaxed);
    }

    /// A viewer that is not connected yet asks once it is.
    fn request_backlog(&mut self) {
        if self.srtp.is_some() {
            self.gate.request_backlog();
        }
    }

    /// Whether the viewer needs its backlog. Clears the flag. A standby keeps it, and so is sent nothing.
    pub(crate) fn take_needs_backlog(&mut self) -> bool {
        self.gate.take_request(|| self.counters.is_standby.load(Ordering::Relaxed))
    }

    /// Switches a down track to another track, starting at its newest group.
    pub(crate) fn switch_track(&mut self, track_index: usize, track: Track) {
        let Some(down_track) = self.tracks.get_mut(track_index) else { return };
        down_track.switch_track(track);
        self.outbox.drop_unsent(track_index);
        self.request_backlog();
    }

    /// Turns keyframe-only mode on from the next keyframe, or off from the last one.
    pub(crate) fn set_keyframes_only(&mut self, track_index: usize, keyframes_only: bool) {
        let Some(down_track) = self.tracks.get_mut(track_index) else { return };
        if down_track.keyframes_only == keyframes_only {
            return;
        }
        down_track.keyframes_only = keyframes_only;
        down_track.waits_for_keyframe = true;
        if !keyframes_only {
            down_track.restart = true;
            self.request_backlog();
        }
        self.outbox.drop_unsent(track_index);
    }

    /// Queues the frames from the newest independent group to the live edge. Requests a keyframe
    /// instead if there are none, or too many.
    pub(crate) fn start(
        &mut self,
        track_index: usize,
        mut frames: Vec<(FrameRef, Arc<LocalPackets>)>,
    ) {
        let Some(down_track) = self.tracks.get_mut(track_index) else { return };
        if let Some((newest, _)) = frames.last() {
            self.events.pass(down_track, newest);
        }
        if down_track.keyframes_only {
            frames.truncate(1);
        }
        let is_restart = std::mem::take(&mut down_track.restart);
        if frames.is_empty() || frames.len() > self.config.viewer_queue_frames / 2 {
            // A viewer that is already playing continues, even with artifacts.
            down_track.track.request_keyframe();
            return;
        }
        if is_restart {
            down_track.clock.change_track();
            self.outbox.drop_unsent(track_index);
        }
        down_track.waits_for_keyframe = down_track.keyframes_only;
        down_track.replay.backlog_sent();
        tracing::debug!(track = %down_track.track.name(), frames = frames.len(),
            "a viewer starts with the newest group");
        self.outbox.push_backlog(Backlog { track_index, frames });
    }

    /// Drops the queue and resumes at the next keyframe, to keep latency low.
    pub(crate) fn skip(&mut self) {
        let dropped = self.outbox.drop_video(&self.tracks);
        self.tracks.resume_at_keyframe();
        self.count_slow_drops(dropped as u64);
    }

    fn count_slow_drops(&self, frames: u64) {
        self.counters.count_drop(DropReason::SlowViewer, frames);
        metrics::dropped(DropReason::SlowViewer, frames);
    }

    /// Handles groups that were evicted from the bus before they were read.
    pub(crate) fn gap(&mut self, track_index: usize) {
        if let Some(down_track) = self.tracks.get_mut(track_index)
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
        if let Some(down_track) = self.tracks.get_mut(track_index) {
            down_track.ended = true;
        }
    }

    /// Adds an ordinary frame to the batch that has begun. If this returns false, the frame must go
    /// to [`Self::pump`]. It touches little of the viewer's state, which is rarely in the cache.
    pub(crate) fn try_hold(&mut self, view: FrameView<'_>, now: Instant) -> bool {
        self.outbox.try_hold(view, now)
    }

    /// Sends what the pacer allows: retransmissions, queued frames, and then the new one.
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
        self.gate.update(|| self.events.channel.is_open(), now.instant);
        let view = view.filter(|view| self.admits(view));
        let view = view.and_then(|view| self.unless_held(view, now));
        let Some(srtp) = &mut self.srtp else { return Ok(()) };
        self.outbox.pacer.set_limit(self.link.pace(now.instant));
        let mut visit = Visit {
            rtc,
            egress: Egress { srtp, send_queue, path, estimator: self.link.estimator() },
            tracks: &mut self.tracks,
            counters: &self.counters,
            now,
            sent: Sent::default(),
        };
        self.resends.send(&mut visit, &mut self.outbox.pacer);
        let outcome = match self.must_renegotiate {
            true => Err(codec_changed()),
            false => self.outbox.send(&mut visit, view),
        };
        visit.send_padding(self.outbox.queued_frames());
        // Reports go last, so that the first one follows the first frame.
        visit.send_reports();
        let sent = visit.sent;

        if sent.bytes > 0 && self.target_latency_micros() > 0 {
            self.outbox.count_sent(sent.bytes, now.instant);
        }
        self.outbox.is_collecting = self.outbox.has_batch() && self.admits_all();
        self.counters.packets_out.fetch_add(sent.packets, Ordering::Relaxed);
        self.counters.bytes_out.fetch_add(sent.bytes, Ordering::Relaxed);
        outcome
    }

    /// Whether to send a new frame. Video starts at a keyframe, also after a viewer fell behind.
    fn admits(&mut self, view: &FrameView<'_>) -> bool {
        let Some(down_track) = self.tracks.get_mut(view.track_index) else { return false };
        if self.srtp.is_none() || self.gate.needs_backlog() {
            down_track.events.is_current = false;
            return false;
        }
        self.events.pass(down_track, view.frame);
        if !down_track.admits(view.frame) {
            return false;
        }
        if self.outbox.is_congested(view) && down_track.is_video() {
            down_track.waits_for_keyframe = true;
            self.count_slow_drops(1);
            return false;
        }
        if self.outbox.queued_frames() >= self.config.viewer_queue_frames {
            self.skip();
            return false;
        }
        true
    }

    /// Whether [`Self::admits`] would pass a delta frame without events, and change nothing.
    fn admits_all(&self) -> bool {
        if self.gate.needs_backlog() || self.outbox.pacer.is_limited() {
            return false;
        }
        self.tracks.iter().all(|down_track| {
            let owes_events = !down_track.events.is_current && self.events.channel.is_open();
            !down_track.waits_for_keyframe && !owes_events
        })
    }

    /// Holds a new frame if the viewer's target leaves time for a batch, or else returns it.
    fn unless_held<'a>(&mut self, view: FrameView<'a>, now: Now) -> Option<FrameView<'a>> {
        let target_micros = self.target_latency_micros();
        if target_micros == 0 && !self.outbox.is_holding() {
            return Some(view);
        }
        let down_track = self.tracks.get(view.track_index)?;
        let spare_micros = match view.wall_time() {
            Some(wall) if !self.link.is_limited() => {
                let age = age_on_arrival(down_track, wall, &self.counters, now);
                // The first loss must leave time for two retransmissions.
                let repair = 2 * self.counters.rtt_micros.load(Ordering::Relaxed).cast_signed();
                spare_micros(target_micros, age) - repair
            }
            _ => 0,
        };
        let spare = Duration::from_micros(spare_micros.max(0).unsigned_abs());
        self.outbox.unless_held(view, down_track.is_video(), spare, now.instant)
    }

    /// 0 without a target.
    fn target_latency_micros(&self) -> u32 {
        self.counters.target_latency_micros.load(Ordering::Relaxed)
    }

    /// Sends RTCP BYE.
    pub(crate) fn send_bye(&mut self, path: Path, send_queue: &mut SendQueue) {
        let sources: Vec<u32> = self.tracks.streams().map(|stream| stream.ssrc()).collect();
        if let Some(srtp) = &mut self.srtp
            && !sources.is_empty()
        {
            send_queue.push(path, &srtp.rtcp(&rtcp::bye(&sources)));
        }
    }

    /// See [`DownTracks::probe_path`].
    pub(crate) fn probe_path(&self, rtc: &mut Rtc, now: Now) -> bool {
        self.tracks.probe_path(rtc, now.instant)
    }

    /// The deadline for calling [`Self::pump`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.srtp.as_ref()?;
        let report = self.tracks.streams().filter_map(|stream| stream.report_at()).min();
        let probe = self.link.probe_deadline(self.outbox.pacer.refilled_at());
        [report, probe, self.outbox.deadline(), self.gate.deadline()].into_iter().flatten().min()
    }
}
