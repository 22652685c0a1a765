//! The offering side of one WebRTC session, to play from or publish to another server. It has a socket of its
//! own and runs on the caller's task.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use headwater_media::{ClockRate, MediaKind, MediaTime, WallTime};
use str0m::change::{SdpAnswer, SdpPendingOffer};
use str0m::format::{Codec, PayloadParams};
use str0m::media::{Direction, Frequency, KeyframeRequestKind, MediaData, Mid};
use str0m::net::{Protocol, Receive};
use str0m::{Candidate, Event, IceConnectionState, Input, Output, Rtc, RtcConfig};
use tokio::net::UdpSocket;

use crate::event_channel::EventChannel;
use crate::frames::{IncomingCodec, IncomingFrame, TrackSlot};

const DATAGRAM_BYTES_MAX: usize = 2_000;
/// A keyframe arrives in one burst.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The first frames wait this long at most for sender reports, which give lip sync.
const SYNC_WAIT: Duration = Duration::from_millis(1_500);
/// A server answers ICE's checks every three seconds. ICE itself gives up only after half a minute.
const SILENCE_MAX: Duration = Duration::from_secs(8);
const EARLY_FRAMES_MAX: usize = 512;
const EARLY_MESSAGES_MAX: usize = 1_024;

/// What an offer has besides video and Opus.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extra {
    None,
    G711,
    Events,
}

/// Why a session has failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ClientError(String);

fn failed(cause: impl ToString) -> ClientError {
    ClientError(cause.to_string())
}

/// One session. Video comes first in its arrays.
pub struct Client {
    rtc: Rtc,
    socket: UdpSocket,
    mids: [Mid; 2],
    pending: Option<SdpPendingOffer>,
    is_connected: bool,
    has_dropped_g711: bool,
    wake_at: Instant,
    /// When the server's last datagram came.
    heard: Instant,
    received: VecDeque<MediaData>,
    channel: EventChannel,
    messages: VecDeque<Vec<u8>>,
    /// What each track's RTP time is behind the capture time, in microseconds, once that is decided.
    offsets: [Option<i64>; 2],
    /// An instant and its wall-clock time.
    origin: (Instant, WallTime),
}

impl Client {
    /// A session from the address `local`, and its offer. It `sends` H.264 and Opus, or else receives.
    ///
    /// # Errors
    /// There is no socket.
    pub async fn offer(
        local: IpAddr,
        sends: bool,
        now: WallTime,
    ) -> Result<(Self, String), ClientError> {
        Self::new(local, sends, Extra::None, now).await
    }

    /// Like [`Self::offer`], with the data channel for events.
    #[doc(hidden)]
    pub async fn offer_with_events(
        local: IpAddr,
        sends: bool,
        now: WallTime,
    ) -> Result<(Self, String), ClientError> {
        Self::new(local, sends, Extra::Events, now).await
    }

    /// Queues a message for that channel.
    #[doc(hidden)]
    pub fn send_message(&mut self, message: Vec<u8>) {
        self.channel.queue(message);
    }

    /// The next message that has arrived on it, once the frames before it have been polled.
    #[doc(hidden)]
    pub fn poll_message(&mut self) -> Option<Vec<u8>> {
        self.messages.pop_front_if(|_| self.received.is_empty())
    }

    /// Like [`Self::offer`] to receive, for a server that insists on G.711. That audio is dropped.
    ///
    /// # Errors
    /// There is no socket.
    pub async fn offer_with_g711(
        local: IpAddr,
        now: WallTime,
    ) -> Result<(Self, String), ClientError> {
        Self::new(local, false, Extra::G711, now).await
    }

    /// Whether audio has arrived in G.711.
    #[must_use]
    pub fn has_dropped_g711(&self) -> bool {
        self.has_dropped_g711
    }

    async fn new(
        local: IpAddr,
        sends: bool,
        extra: Extra,
        now: WallTime,
    ) -> Result<(Self, String), ClientError> {
        let (socket, started) =
            (UdpSocket::bind((local, 0)).await.map_err(failed)?, Instant::now());
        headwater_system::buffers::grow_receive(&socket, SOCKET_BUFFER_BYTES).map_err(failed)?;
        let config =
            RtcConfig::new().set_crypto_provider(Arc::new(str0m::crypto::from_feature_flags()));
        let config = config.clear_codecs().enable_h264(true).enable_opus(true, false);
        let with_g711 = extra == Extra::G711;
        let config = config.enable_pcmu(with_g711, false).enable_pcma(with_g711, false);
        let mut rtc =
            config.enable_vp8(!sends).enable_vp9(!sends).enable_av1(!sends).build(started);
        rtc.add_local_candidate(
            Candidate::host(socket.local_addr().map_err(failed)?, "udp").map_err(failed)?,
        );
        let (mut changes, direction) =
            (rtc.sdp_api(), if sends { Direction::SendOnly } else { Direction::RecvOnly });
        let kinds = [str0m::media::MediaKind::Video, str0m::media::MediaKind::Audio];
        let mids = kinds.map(|kind| changes.add_media(kind, direction, None, None, None));
        if extra == Extra::Events {
            changes.add_channel(headwater_media::event::CHANNEL_LABEL.into());
        }
        let (offer, pending) = changes.apply().ok_or_else(|| failed("cannot create an offer"))?;
        let client = Self {
            rtc,
            socket,
            mids,
            pending: Some(pending),
            is_connected: false,
            has_dropped_g711: false,
            wake_at: started,
            heard: started,
            received: VecDeque::new(),
            channel: EventChannel::default(),
            messages: VecDeque::new(),
            offsets: [None; 2],
            origin: (started, now),
        };
        Ok((client, offer.to_sdp_string()))
    }

    /// Takes the server's answer, and connects. The caller limits the time.
    ///
    /// # Errors
    /// The answer is unusable, or the connection fails.
    pub async fn connect(&mut self, answer: &str) -> Result<(), ClientError> {
        let answer =
            SdpAnswer::from_sdp_string(answer).map_err(|_| failed("the answer is not SDP"))?;
        let pending =
            self.pending.take().ok_or_else(|| failed("the session has an answer already"))?;
        self.rtc.sdp_api().accept_answer(pending, answer).map_err(failed)?;
        while !self.is_connected {
            self.turn().await?;
        }
        Ok(())
    }

    /// Handles one datagram or timer. Cancel-safe.
    ///
    /// # Errors
    /// The session has ended.
    pub async fn turn(&mut self) -> Result<(), ClientError> {
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        let received =
            tokio::time::timeout_at(self.wake_at.into(), self.socket.recv_from(&mut buffer)).await;
        let (now, local) = (Instant::now(), self.socket.local_addr().map_err(failed)?);
        // An ICMP error or a stray datagram counts as a timer.
        let datagram = received.ok().and_then(Result::ok).and_then(|(size, from)| {
            Receive::new(Protocol::Udp, from, local, &buffer[..size]).ok()
        });
        let input = datagram.map_or(Input::Timeout(now), |datagram| Input::Receive(now, datagram));
        let is_timer = matches!(input, Input::Timeout(_));
        if is_timer || self.rtc.accepts(&input) {
            self.heard = if is_timer { self.heard } else { now };
            self.rtc.handle_input(input).map_err(failed)?;
        }
        if self.is_connected && now - self.heard > SILENCE_MAX {
            return Err(failed("the server no longer answers"));
        }
        self.drain()
    }

    fn drain(&mut self) -> Result<(), ClientError> {
        self.channel.flush(&mut self.rtc);
        loop {
            match self.rtc.poll_output().map_err(failed)? {
                Output::Timeout(at) => {
                    self.wake_at = at;
                    return if self.rtc.is_alive() {
                        Ok(())
                    } else {
                        Err(failed("the server has ended the session"))
                    };
                }
                // A failed send is packet loss.
                Output::Transmit(out) => {
                    drop(self.socket.try_send_to(&out.contents, out.destination))
                }
                Output::Event(Event::Connected) => self.is_connected = true,
                Output::Event(Event::MediaData(data)) => match data.params.spec().codec {
                    Codec::PCMU | Codec::PCMA => self.has_dropped_g711 = true,
                    _ => self.received.push_back(data),
                },
                Output::Event(
                    Event::Closed
                    | Event::IceConnectionStateChange(IceConnectionState::Disconnected),
                ) => {
                    return Err(failed("the WebRTC connection is lost"));
                }
                Output::Event(event) => {
                    let message = self
                        .channel
                        .handle(&event)
                        .filter(|_| self.messages.len() < EARLY_MESSAGES_MAX);
                    self.messages.extend(message.map(<[u8]>::to_vec));
                }
            }
        }
    }

    /// Sends a frame: H.264 with start codes, or Opus. Frames of a kind that the server has declined are dropped.
    ///
    /// # Errors
    /// The session has ended.
    pub fn write(
        &mut self,
        kind: MediaKind,
        (time, captured): (MediaTime, WallTime),
        data: Vec<u8>,
    ) -> Result<(), ClientError> {
        let (line, codec, frequency) = match kind {
            MediaKind::Video => (0, Codec::H264, Frequency::NINETY_KHZ),
            MediaKind::Audio => (1, Codec::Opus, Frequency::FORTY_EIGHT_KHZ),
        };
        let Some(writer) = self.rtc.writer(self.mids[line]) else { return Ok(()) };
        let fits = |it: &&PayloadParams| {
            it.spec().codec == codec
                && (line == 1 || it.spec().format.packetization_mode == Some(1))
        };
        let Some(payload_type) = writer.payload_params().find(fits).map(PayloadParams::pt) else {
            return Ok(());
        };
        let time = str0m::media::MediaTime::from_micros(time.micros().max(0).unsigned_abs())
            .rebase(frequency);
        let captured = self.origin.0
            + Duration::from_micros(captured.micros_since(self.origin.1).max(0).unsigned_abs());
        writer.write(payload_type, captured, time, data).map_err(failed)?;
        self.rtc.handle_input(Input::Timeout(Instant::now())).map_err(failed)?;
        self.drain()
    }

    /// Asks the server for a keyframe.
    pub fn request_keyframe(&mut self) {
        if let Some(mut writer) = self.rtc.writer(self.mids[0]) {
            // It fails if no video has arrived yet; that starts with a keyframe anyway.
            let _ = writer.request_keyframe(None, KeyframeRequestKind::Pli);
        }
    }

    /// The next frame that has arrived.
    pub fn poll_frame(&mut self) -> Option<IncomingFrame> {
        if self.offsets == [None; 2] {
            self.synchronize()?;
        }
        let data = self.received.pop_front()?;
        let (line, micros) = (usize::from(data.mid != self.mids[0]), data.time.as_micros() as i64);
        let arrival = self.arrival(&data);
        let codec = match data.params.spec().codec {
            Codec::H264 => IncomingCodec::H264,
            Codec::Vp8 => IncomingCodec::Vp8,
            Codec::Vp9 => IncomingCodec::Vp9,
            Codec::Av1 => IncomingCodec::Av1,
            _ => IncomingCodec::Opus { channels: 2 },
        };
        Some(IncomingFrame {
            track: TrackSlot { kind: [MediaKind::Video, MediaKind::Audio][line], line, rid: None },
            codec,
            time: MediaTime::new(micros, ClockRate::MICROS),
            capture: WallTime(micros + *self.offsets[line].get_or_insert(arrival - micros)),
            synced: data.last_sender_info.is_some(),
            keyframe: data.is_keyframe(),
            contiguous: data.contiguous,
            data: Bytes::from_owner(data.data),
            received: data.network_time,
        })
    }

    fn arrival(&self, data: &MediaData) -> i64 {
        self.origin.1.micros()
            + data.network_time.saturating_duration_since(self.origin.0).as_micros() as i64
    }

    /// Sets the offsets, once both tracks have a sender report or the wait is over.
    fn synchronize(&mut self) -> Option<()> {
        let newest = self.mids.map(|mid| self.received.iter().rfind(|data| data.mid == mid));
        let by_arrival =
            newest.map(|data| data.map(|data| self.arrival(data) - data.time.as_micros() as i64));
        let by_report = newest.map(|data| {
            let report = data?.last_sender_info?;
            Some(
                report.ntp_time.duration_since(UNIX_EPOCH).ok()?.as_micros() as i64
                    - report.rtp_time.as_micros() as i64,
            )
        });
        let has_waited = self.received.front()?.network_time.elapsed() >= SYNC_WAIT
            || self.received.len() >= EARLY_FRAMES_MAX;
        self.offsets = match (by_report, by_arrival) {
            ([Some(video), Some(audio)], [_, Some(arrived)]) => {
                [Some(arrived + video - audio), Some(arrived)]
            }
            _ => has_waited.then_some(by_arrival)?,
        };
        Some(())
    }
}
