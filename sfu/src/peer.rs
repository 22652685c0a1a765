//! One WebRTC peer as a sans-I/O state machine around str0m.
//!
//! str0m requires its output to be drained after every mutation. A viewer's RTP and RTCP are
//! written by `egress`, with the keys from str0m's handshake, on the path that its ICE selected.

mod counters;
mod nomination;
mod path;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_media::bus::FrameRef;
use str0m::change::SdpOffer;
use str0m::config::CryptoProvider;
use str0m::error::RtcError;
use str0m::net::{DatagramSend, Protocol, Receive, Transmit};
use str0m::rtp::RawPacket;
use str0m::{Candidate, Event, IceConnectionState, Input, Output, Rtc};

use self::counters::{BadFrames, FeedbackTotals};
use crate::config::SfuConfig;
use crate::consent::{Consent, Remote};
use crate::egress::{SendQueue, keys};
use crate::engine::Engine;
use crate::error::{CloseReason, SfuError};
use crate::now::Now;
use crate::packetize::LocalPackets;
use crate::publisher::Publisher;
use crate::sdp::{self, Direction, Fragment, Offer};
use crate::ssrc_filter::{NewStream, SRTP_FIRST_BYTES, SsrcFilter};
use crate::stats::{SessionCounters, SessionKind};
use crate::viewer::{FrameView, Viewer};

/// Identifies a peer within its shard.
pub(crate) type PeerKey = u64;

/// Range of the first byte of STUN messages (RFC 7983 §7).
const STUN_FIRST_BYTES: std::ops::RangeInclusive<u8> = 0..=3;

/// A datagram or TCP frame from str0m.
pub(crate) struct Outgoing {
    pub(crate) tcp: bool,
    pub(crate) destination: SocketAddr,
    pub(crate) contents: DatagramSend,
}

/// Collects a peer's output.
pub(crate) struct Out<'a> {
    /// Packets from str0m.
    pub(crate) engine: Vec<Outgoing>,
    /// A viewer's RTP and RTCP.
    pub(crate) send_queue: &'a mut SendQueue,
    /// Looks up the local address from which to send to a remote one.
    pub(crate) from: &'a dyn Fn(bool, SocketAddr) -> Option<IpAddr>,
}

pub(crate) enum Role {
    Publisher(Box<Publisher>),
    Viewer(Box<Viewer>),
}

#[derive(Debug, PartialEq)]
enum State {
    HalfOpen {
        until: Instant,
    },
    Connected,
    /// Closing packets may still be sent.
    Closed(CloseReason),
}

/// One WebRTC peer.
pub(crate) struct Peer {
    /// Boxed because it is 10 kB and peers are stored in a growing table.
    rtc: Box<Rtc>,
    crypto: Arc<CryptoProvider>,
    role: Role,
    /// Never opened for a viewer, which sends no media.
    ssrc_filter: SsrcFilter,
    /// The peer's current address. ICE selects it first; then it follows the source of
    /// authenticated RTCP or media, which ICE may notice only later.
    path: Option<Remote>,
    consent: Consent,
    /// When a viewer's RTCP or a publisher's media last arrived on `path`.
    confirmed_at: Option<Instant>,
    /// The datagram being handled was authenticated by SRTP.
    authenticated: bool,
    counters: Arc<SessionCounters>,
    offer: Offer,
    etag: String,
    state: State,
    idle_timeout: Duration,
    rtc_deadline: Instant,
    last_heard: Instant,
    totals: FeedbackTotals,
    bad_frames: BadFrames,
    /// The first error of the DTLS handshake.
    handshake_error: Option<String>,
}

/// A new peer with its answer.
pub(crate) struct NewPeer {
    pub(crate) peer: Peer,
    pub(crate) sdp: String,
    /// Media that the client will not get, each with a remedy.
    pub(crate) warnings: Vec<String>,
}

/// What [`Peer::receive_report`] has made of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    /// It leaves nothing to send, and brings no deadline forward.
    Quiet,
    /// [`Peer::pump`] must follow.
    NeedsResponse,
    /// It is no usual report.
    Other,
}

impl Peer {
    /// Accepts an offer whose directions have already been planned.
    ///
    /// # Errors
    /// str0m rejects the offer.
    pub(crate) fn accept(
        engine: &Engine,
        config: &SfuConfig,
        candidates: &[SocketAddr],
        offer: Offer,
        role: Role,
        counters: Arc<SessionCounters>,
        now: Now,
    ) -> Result<NewPeer, SfuError> {
        let mut rtc = Box::new(match role {
            Role::Publisher(_) => engine.publisher(&offer, now.instant),
            Role::Viewer(_) => engine.viewer(&offer, now.instant),
        });
        for address in candidates {
            let udp = Candidate::host(*address, "udp").ok();
            let tcp = config.tcp.then(|| tcp_candidate(*address)).flatten();
            for candidate in udp.into_iter().chain(tcp) {
                rtc.add_local_candidate(candidate);
            }
        }
        let mut peer = Self {
            rtc,
            crypto: Arc::clone(&engine.crypto),
            role,
            ssrc_filter: SsrcFilter::default(),
            path: None,
            consent: Consent::default(),
            confirmed_at: None,
            authenticated: false,
            counters,
            offer,
            etag: String::new(),
            state: State::HalfOpen { until: now.instant + config.handshake_timeout },
            idle_timeout: config.idle_timeout,
            rtc_deadline: now.instant,
            last_heard: now.instant,
            totals: FeedbackTotals::default(),
            bad_frames: BadFrames::new(now.instant),
            handshake_error: None,
        };
        let sdp = peer.answer()?;
        if matches!(peer.role, Role::Publisher(_)) {
            // If packets carry transport-wide sequence numbers but the offer did not ask for
            // feedback, str0m would otherwise record them forever.
            peer.rtc.direct_api().enable_twcc_feedback();
        }
        let warnings = peer.check_answer(&sdp)?;
        Ok(NewPeer { peer, sdp, warnings })
    }

    /// Checks that str0m, which also matches codec profiles, accepted the planned m-lines. Returns
    /// warnings for those that it rejected.
    fn check_answer(&self, answer: &str) -> Result<Vec<String>, SfuError> {
        let accepted = sdp::accepted(answer);
        let planned = self.offer.lines.iter().zip(accepted).filter(|(line, _)| {
            line.is_media() && !line.rejected && line.direction != Direction::Inactive
        });
        let (taken, refused): (Vec<_>, Vec<_>) = planned.partition(|(_, accepted)| *accepted);
        let refused = refused.into_iter().map(|(line, _)| {
            format!(
                "m-line {} offers no known profile of its codecs: offer H.264 Baseline, Main or \
                 High up to level 5.2, VP8, VP9, AV1 or Opus",
                line.mid
            )
        });
        let refused: Vec<String> = refused.collect();
        let publishes = matches!(self.role, Role::Publisher(_));
        if taken.is_empty() || publishes && !refused.is_empty() {
            Err(SfuError::NotAcceptable(refused.join("; ")))
        } else {
            Ok(refused)
        }
    }

    /// Passes the current offer to str0m and returns the answer.
    fn answer(&mut self) -> Result<String, SfuError> {
        let refused = |error: &dyn std::fmt::Display| SfuError::MalformedSdp(error.to_string());
        let offer = SdpOffer::from_sdp_string(&self.offer.render()).map_err(|e| refused(&e))?;
        let answer = self.rtc.sdp_api().accept_offer(offer).map_err(|e| refused(&e))?;
        let answer = sdp::move_candidates(&answer.to_sdp_string());
        let mut sdp = sdp::with_stereo(&sdp::as_offered(&answer, &self.offer.lines));
        if !self.offer.bundled {
            sdp = sdp::unbundled(&sdp);
        }
        if let Role::Viewer(viewer) = &self.role {
            sdp = sdp::with_cname(&sdp, viewer.cname());
        }
        self.etag = sdp::attribute(&sdp, "ice-ufrag").unwrap_or_default().to_owned();
        Ok(sdp)
    }

    /// The local ICE ufrag, which is also the entity tag of the ICE generation.
    pub(crate) fn etag(&self) -> &str {
        &self.etag
    }

    pub(crate) fn kind(&self) -> SessionKind {
        match self.role {
            Role::Publisher(_) => SessionKind::Publisher,
            Role::Viewer(_) => SessionKind::Viewer,
        }
    }

    pub(crate) fn is_half_open(&self) -> bool {
        matches!(self.state, State::HalfOpen { .. })
    }

    /// The close reason, once the session has ended.
    pub(crate) fn closed(&self) -> Option<&CloseReason> {
        match &self.state {
            State::Closed(reason) => Some(reason),
            _ => None,
        }
    }

    /// Whether a fragment belongs to the current ICE generation.
    pub(crate) fn is_current(&self, fragment: &Fragment) -> bool {
        self.offer.credentials() == (fragment.ufrag.as_str(), fragment.password.as_str())
    }

    /// Handles trickled candidates or an ICE restart (RFC 9725 §4.4). Returns the answer fragment
    /// for a restart.
    ///
    /// # Errors
    /// str0m rejects the new ICE generation.
    pub(crate) fn patch(
        &mut self,
        fragment: &Fragment,
        now: Now,
        out: &mut Out<'_>,
    ) -> Result<Option<String>, SfuError> {
        if self.is_current(fragment) {
            return Ok(None);
        }
        let before = self.offer.clone();
        self.offer.restart(&fragment.ufrag, &fragment.password);
        // Roll back on failure, so that a retry counts as a restart again.
        let answer = self.answer().inspect_err(|_| self.offer = before)?;
        // The peer may have moved, so the old path is no longer confirmed.
        self.confirmed_at = None;
        self.drain(now, out);
        Ok(Some(sdp::answer_fragment(&answer)))
    }

    /// Handles a datagram; invalid ones are ignored. Returns whether it was authenticated:
    /// decrypted media or RTCP, or the response to a consent check.
    pub(crate) fn receive(
        &mut self,
        now: Now,
        tcp: bool,
        source: SocketAddr,
        local: SocketAddr,
        data: &[u8],
        out: &mut Out<'_>,
    ) -> bool {
        let protocol = if tcp { Protocol::Tcp } else { Protocol::Udp };
        if !self.ssrc_filter.admits(data) {
            crate::metrics::stray("unsealed", 1);
            return false;
        }
        if let Some(stream) = self.ssrc_filter.take_new() {
            self.declare_stream(stream);
        }
        let Ok(receive) = Receive::new(protocol, source, local, data) else { return false };
        self.counters.packets_in.fetch_add(1, Ordering::Relaxed);
        self.counters.bytes_in.fetch_add(data.len() as u64, Ordering::Relaxed);
        let remote = (tcp, source);
        // Checks from another address must not keep media flowing to one that the viewer has left.
        if !self.is_viewer() || self.is_half_open() || self.path == Some(remote) {
            self.last_heard = now.instant;
        }
        if self.consent.is_response(remote, data) {
            let confirmed_at = (!self.is_viewer()).then_some(now.instant);
            (self.path, self.confirmed_at, self.last_heard) =
                (Some(remote), confirmed_at, now.instant);
            self.pump(now, out);
            return true;
        }
        self.nominate_by_handshake((protocol, source, local), data, now, out);
        self.authenticated = false;
        self.input(Input::Receive(now.instant, receive), now, out);
        if self.authenticated && self.state == State::Connected {
            self.follow(remote, now, out);
        }
        let check = data.first().is_some_and(|first| STUN_FIRST_BYTES.contains(first));
        if check && self.path.is_some_and(|path| path != remote) && !self.is_path_fresh(now) {
            self.probe_ice_path(now, out);
        }
        self.retry_consent(now, out);
        self.pump(now, out);
        self.authenticated
    }

    /// Handles RTCP that a viewer sends on its path, twenty times a second, without waking str0m.
    /// Other RTCP is left for [`Self::receive`].
    pub(crate) fn receive_report(&mut self, now: Now, remote: Remote, data: &[u8]) -> Report {
        let Role::Viewer(viewer) = &mut self.role else { return Report::Other };
        let is_usual = self.path == Some(remote) && self.state == State::Connected;
        if !is_usual || !viewer.receive_rtcp(data, now) {
            return Report::Other;
        }
        self.counters.packets_in.fetch_add(1, Ordering::Relaxed);
        self.counters.bytes_in.fetch_add(data.len() as u64, Ordering::Relaxed);
        (self.last_heard, self.confirmed_at) = (now.instant, Some(now.instant));
        if viewer.has_response(now) { Report::NeedsResponse } else { Report::Quiet }
    }

    /// Declares a stream that str0m cannot map to an m-line itself, as it uses only SSRC and MID.
    fn declare_stream(&mut self, NewStream { ssrc, payload_type }: NewStream) {
        let Some(line) = self.offer.line_by_payload_type(payload_type) else { return };
        let mid = line.engine_mid();
        if self.rtc.media(mid).is_none() {
            return;
        }
        let mut direct = self.rtc.direct_api();
        if !line.is_rtx(payload_type) {
            // `Publisher::enable_nack` enables NACKs if they were offered.
            direct.expect_stream_rx(ssrc.into(), None, mid, None).suppress_nack(true);
        } else if let Some(main) = direct.stream_rx_by_mid(mid, None).map(|stream| stream.ssrc()) {
            direct.expect_stream_rx(main, Some(ssrc.into()), mid, None);
        }
    }

    fn is_viewer(&self) -> bool {
        matches!(self.role, Role::Viewer(_))
    }

    /// Handles expired timers.
    pub(crate) fn timeout(&mut self, now: Now, out: &mut Out<'_>) {
        match self.state {
            State::HalfOpen { until } if until <= now.instant => {
                let failed = self.handshake_error.take().map(CloseReason::HandshakeFailed);
                self.close(failed.unwrap_or(CloseReason::HandshakeTimeout), now, out);
                return;
            }
            State::Connected if self.last_heard + self.idle_timeout <= now.instant => {
                self.close(CloseReason::IdleTimeout, now, out);
                return;
            }
            _ => {}
        }
        if self.rtc_deadline <= now.instant {
            self.input(Input::Timeout(now.instant), now, out);
        }
        if let Role::Publisher(publisher) = &mut self.role
            && publisher.timeout(&mut self.rtc, now)
        {
            // str0m sends what was written only on a timeout.
            self.input(Input::Timeout(now.instant), now, out);
        }
        self.retry_consent(now, out);
        self.pump(now, out);
    }

    /// Applies a change to the viewer, then lets it send.
    pub(crate) fn with_viewer(
        &mut self,
        now: Now,
        out: &mut Out<'_>,
        change: impl FnOnce(&mut Viewer),
    ) {
        let Role::Viewer(viewer) = &mut self.role else { return };
        change(viewer);
        // A viewer who starts gets the state ahead of the keyframe.
        if viewer.events.channel.flush(&mut self.rtc) {
            self.input(Input::Timeout(now.instant), now, out);
        }
        self.pump(now, out);
    }

    /// See [`Viewer::try_hold`].
    pub(crate) fn try_hold(&mut self, view: FrameView<'_>, now: Now) -> bool {
        let Role::Viewer(viewer) = &mut self.role else { return false };
        viewer.try_hold(view, now.instant)
    }

    /// Passes a new frame of one of its tracks to the viewer.
    pub(crate) fn push_frame(
        &mut self,
        now: Now,
        out: &mut Out<'_>,
        track_index: usize,
        frame: &FrameRef,
        packets: &Arc<LocalPackets>,
    ) {
        let view = FrameView { track_index, frame, packets };
        self.pump_with(Some(view), now, out);
    }

    /// Lets the viewer send what is due.
    pub(crate) fn pump(&mut self, now: Now, out: &mut Out<'_>) {
        self.pump_with(None, now, out);
    }

    fn pump_with(&mut self, view: Option<FrameView<'_>>, now: Now, out: &mut Out<'_>) {
        if let Some(path) = self.media_path(out)
            && let Role::Viewer(viewer) = &mut self.role
            && let Err(reason) = viewer.pump(&self.rtc, path, out.send_queue, view, now)
        {
            return self.close(reason, now, out);
        }
        let channel = match &mut self.role {
            Role::Viewer(viewer) => &mut viewer.events.channel,
            Role::Publisher(publisher) => &mut publisher.channel,
        };
        if channel.flush(&mut self.rtc) {
            self.input(Input::Timeout(now.instant), now, out);
        }
    }

    /// Whether the viewer needs its backlog now. Clears the flag.
    pub(crate) fn take_needs_backlog(&mut self) -> bool {
        match &mut self.role {
            Role::Viewer(viewer) => self.path.is_some() && viewer.take_needs_backlog(),
            Role::Publisher(_) => false,
        }
    }

    fn input(&mut self, input: Input<'_>, now: Now, out: &mut Out<'_>) {
        if let Err(error) = self.rtc.handle_input(input) {
            // One bad packet does not end a session; `drain` detects fatal errors.
            tracing::debug!(%error, "str0m rejected an input");
            if let (RtcError::Dtls(error), true) = (error, self.is_half_open()) {
                self.handshake_error.get_or_insert_with(|| error.to_string());
            }
        }
        self.drain(now, out);
    }

    fn drain(&mut self, now: Now, out: &mut Out<'_>) {
        // Discard keys left by another peer whose session ended during its handshake.
        drop(keys::take());
        let mut outcome = Ok(());
        loop {
            match self.rtc.poll_output() {
                Ok(Output::Timeout(at)) => {
                    self.rtc_deadline = at;
                    break;
                }
                Ok(Output::Transmit(transmit)) => self.transmit(transmit, now, out),
                Ok(Output::Event(event)) => {
                    let result = self.event(event, now);
                    outcome = outcome.and(result);
                }
                Err(RtcError::Packet(mid, _, error)) if self.bad_frames.count(now.instant) => {
                    tracing::debug!(%mid, %error, "cannot depacketize a frame");
                    crate::metrics::bad_frame();
                    if let Role::Publisher(publisher) = &mut self.role {
                        publisher.frame_lost();
                    }
                }
                Err(error) => {
                    outcome = outcome.and(Err(CloseReason::Protocol(error.to_string())));
                    break;
                }
            }
        }
        match outcome {
            Err(reason) => self.close(reason, now, out),
            Ok(()) if !self.rtc.is_alive() => self.finish(CloseReason::PeerClosed),
            Ok(()) => {}
        }
    }

    /// Queues a packet from str0m, except SRTP for a viewer, which `egress` writes instead.
    fn transmit(&mut self, transmit: Transmit, now: Now, out: &mut Out<'_>) {
        let first = transmit.contents.first().copied().unwrap_or_default();
        let mut remote = (transmit.proto != Protocol::Udp, transmit.destination);
        // STUN responses go to the request's source; all else shows the path that ICE selected.
        if !STUN_FIRST_BYTES.contains(&first) && !self.is_path_confirmed(now) {
            self.use_path(remote, now, out);
        }
        if SRTP_FIRST_BYTES.contains(&first) {
            if self.is_viewer() {
                return;
            }
            // RTCP for a publisher goes to the source of its media.
            remote = self.path.unwrap_or(remote);
        }
        self.counters.packets_out.fetch_add(1, Ordering::Relaxed);
        self.counters.bytes_out.fetch_add(transmit.contents.len() as u64, Ordering::Relaxed);
        let (tcp, destination) = remote;
        out.engine.push(Outgoing { tcp, destination, contents: transmit.contents });
    }

    fn event(&mut self, event: Event, now: Now) -> Result<(), CloseReason> {
        match &event {
            Event::Connected if self.is_half_open() => {
                (self.state, self.last_heard) = (State::Connected, now.instant);
                self.counters.connected.store(1, Ordering::Relaxed);
                let keys = keys::take();
                match &mut self.role {
                    Role::Viewer(viewer) => {
                        viewer.connected(&mut self.rtc, &self.crypto, keys.as_ref(), now)?;
                        if self.offer.lines.iter().any(|line| !line.is_media() && !line.rejected) {
                            viewer.expect_channel(now);
                        }
                        self.path = self
                            .path
                            .filter(|(tcp, _)| *tcp || self.consent.is_handshake_verified());
                    }
                    Role::Publisher(_) if self.ssrc_filter.open(&self.crypto, keys.as_ref()) => {}
                    Role::Publisher(_) => return Err(CloseReason::no_keys()),
                }
            }
            Event::Closed => return Err(CloseReason::PeerClosed),
            Event::IceConnectionStateChange(IceConnectionState::Disconnected) => {
                tracing::debug!("ICE lost its last candidate pair");
            }
            Event::PeerStats(stats) if self.kind() == SessionKind::Publisher => {
                let loss = stats.egress_loss_fraction.or(stats.ingress_loss_fraction);
                if let Some(loss) = loss {
                    let per_mille = (loss.clamp(0.0, 1.0) * 1_000.0) as i32;
                    self.counters.loss_per_mille.store(per_mille, Ordering::Relaxed);
                }
                if let Some(rtt) = stats.rtt {
                    let micros = u64::try_from(rtt.as_micros()).unwrap_or(u64::MAX);
                    self.counters.rtt_micros.store(micros, Ordering::Relaxed);
                }
            }
            Event::MediaIngressStats(stats) => {
                let track = format!("{}{:?}", stats.mid, stats.rid);
                self.count_feedback(track, stats.nacks, stats.plis + stats.firs);
            }
            _ => {}
        }
        self.authenticated |= match &event {
            Event::RawPacket(packet) => matches!(**packet, RawPacket::RtcpRx(_)),
            Event::MediaData(_) | Event::SenderFeedback(_) => true,
            _ => false,
        };
        match &mut self.role {
            Role::Publisher(publisher) => {
                publisher.event(&mut self.rtc, event, &self.counters, now)
            }
            Role::Viewer(viewer) => {
                // A viewer has nothing to say on it.
                viewer.events.channel.handle(&event);
                if let Event::RawPacket(packet) = event
                    && let RawPacket::RtcpRx(feedback) = *packet
                {
                    viewer.feedback(feedback, now);
                }
                Ok(())
            }
        }
    }

    fn count_feedback(&mut self, track: String, nacks: u64, plis: u64) {
        let (nacks, plis) = self.totals.update(track, nacks, plis);
        self.counters.nacks.fetch_add(nacks, Ordering::Relaxed);
        self.counters.plis.fetch_add(plis, Ordering::Relaxed);
        crate::metrics::feedback(self.kind(), nacks, plis);
    }

    /// Sends RTCP BYE and DTLS `close_notify`, and ends the session.
    pub(crate) fn close(&mut self, reason: CloseReason, now: Now, out: &mut Out<'_>) {
        if self.closed().is_some() {
            return;
        }
        if let Some(path) = self.media_path(out)
            && let Role::Viewer(viewer) = &mut self.role
        {
            viewer.send_bye(path, out.send_queue);
        }
        self.finish(reason);
        if self.rtc.close().is_ok() && self.rtc.handle_input(Input::Timeout(now.instant)).is_ok() {
            while let Ok(output) = self.rtc.poll_output() {
                match output {
                    Output::Transmit(transmit) => self.transmit(transmit, now, out),
                    Output::Event(_) => {}
                    Output::Timeout(_) => break,
                }
            }
        }
        self.rtc.disconnect();
    }

    /// Ends the session without notifying the peer.
    pub(crate) fn finish(&mut self, reason: CloseReason) {
        if self.closed().is_some() {
            return;
        }
        if let Role::Publisher(publisher) = &mut self.role {
            publisher.closed(reason.clone());
        }
        self.counters.connected.store(0, Ordering::Relaxed);
        self.state = State::Closed(reason);
    }

    /// The deadline for calling [`Self::timeout`].
    pub(crate) fn deadline(&self) -> Instant {
        let own = match &self.state {
            State::HalfOpen { until } => *until,
            State::Connected => self.last_heard + self.idle_timeout,
            State::Closed(_) => return self.rtc_deadline,
        };
        let role = match &self.role {
            Role::Publisher(publisher) => publisher.deadline(),
            Role::Viewer(_) if self.needs_path() => self.consent.retry_at(),
            Role::Viewer(viewer) => viewer.deadline(),
        };
        role.into_iter().fold(own.min(self.rtc_deadline), Instant::min)
    }
}

fn tcp_candidate(address: SocketAddr) -> Option<Candidate> {
    Candidate::builder().tcp().host(address).tcptype(str0m::net::TcpType::Passive).build().ok()
}
