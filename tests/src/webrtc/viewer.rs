//! A WHEP viewer that counts what it receives and can forward it to a decoder as plain RTP.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rtc::rtp::Packet;
use rtc::rtp_transceiver::rtp_sender::RtpCodecKind;
use rtc::shared::marshal::Marshal as _;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use webrtc::media_stream::track_remote::{TrackRemote, TrackRemoteEvent};
use webrtc::peer_connection::SrtpProtectionProfile;
use webrtc::rtp_transceiver::{RTCRtpTransceiverDirection, RTCRtpTransceiverInit};

use super::{Codec, Peer};
use crate::conformance::client::Client;

/// A missing packet counts as lost once it is this far behind the newest one.
const REORDER_MAX: u64 = 2_000;

/// Receive statistics of one track.
#[derive(Debug, Default)]
pub struct Counts {
    /// RTP packets, excluding duplicates.
    pub packets: AtomicU64,
    /// Frames, by the marker bit.
    pub frames: AtomicU64,
    /// Packets that never arrived.
    pub lost: AtomicU64,
    /// Packets that are missing but may still arrive.
    pub missing: AtomicU64,
    /// The longest interval without a packet, in milliseconds, since it was last reset.
    pub stall_ms: AtomicU64,
    last: Mutex<Option<Instant>>,
    /// The unwrapped RTP timestamps of all frames, in arrival order.
    timestamps: Mutex<Vec<i64>>,
}

impl Counts {
    /// Time since the last packet.
    #[must_use]
    pub fn silent_for(&self) -> Duration {
        self.last.lock().map_or(Duration::MAX, |last| last.elapsed())
    }

    /// For video: the largest step between consecutive frame timestamps, and the number of
    /// duplicate timestamps.
    #[must_use]
    pub fn steps(&self) -> (Duration, usize) {
        let mut timestamps = self.timestamps.lock().clone();
        timestamps.sort_unstable();
        let steps = timestamps.windows(2).map(|pair| pair[1] - pair[0]);
        let longest = steps.clone().max().unwrap_or(0).unsigned_abs();
        // At 90 kHz.
        (Duration::from_micros(longest * 100 / 9), steps.filter(|step| *step == 0).count())
    }

    fn stamp(&self, stamp: u32) {
        let mut timestamps = self.timestamps.lock();
        let last = timestamps.last().copied().unwrap_or(stamp.into());
        // Truncating to 32 bits handles wraparound.
        let step = stamp.wrapping_sub(last as u32).cast_signed();
        timestamps.push(last + i64::from(step));
    }
}

/// A WHEP viewer.
pub struct Viewer {
    /// The connection.
    pub peer: Peer,
    /// Video statistics.
    pub video: Arc<Counts>,
    /// Audio statistics.
    pub audio: Arc<Counts>,
    _readers: JoinSet<()>,
}

impl Viewer {
    /// Plays `stream` with at most one audio and one video codec, forwarding each codec's packets
    /// to its address, if given.
    ///
    /// # Errors
    /// The server refused, or the peers did not connect.
    pub async fn play(
        client: &Client,
        stream: &str,
        codecs: &[(Codec, Option<SocketAddr>)],
    ) -> anyhow::Result<Self> {
        Self::play_with_srtp(client, stream, codecs, &[]).await
    }

    /// Like [`Self::play`], offering these SRTP profiles, or the defaults if there are none.
    ///
    /// # Errors
    /// The server refused, or the peers did not connect.
    pub async fn play_with_srtp(
        client: &Client,
        stream: &str,
        codecs: &[(Codec, Option<SocketAddr>)],
        srtp: &[SrtpProtectionProfile],
    ) -> anyhow::Result<Self> {
        let names: Vec<Codec> = codecs.iter().map(|(codec, _)| *codec).collect();
        let (mut peer, tracks) = Peer::new(client, &names, srtp).await?;
        for codec in &names {
            let init = RTCRtpTransceiverInit {
                direction: RTCRtpTransceiverDirection::Recvonly,
                ..RTCRtpTransceiverInit::default()
            };
            peer.connection().add_transceiver_from_kind(codec.kind(), Some(init)).await?;
        }
        let (video, audio) = (Arc::<Counts>::default(), Arc::<Counts>::default());
        let mut readers = JoinSet::new();
        let socket = Arc::new(UdpSocket::bind("127.0.0.1:0").await?);
        let outlet = |kind| {
            let of_kind = codecs.iter().find(|(codec, _)| codec.kind() == kind);
            of_kind.and_then(|(codec, to)| Some((*codec, (*to)?)))
        };
        let outlets = [outlet(RtpCodecKind::Video), outlet(RtpCodecKind::Audio)];
        let counts = [Arc::clone(&video), Arc::clone(&audio)];
        readers.spawn(read_all(tracks, counts, outlets, socket));
        peer.connect(&format!("/whep/{stream}")).await?;
        Ok(Self { peer, video, audio, _readers: readers })
    }
}

type Outlet = Option<(Codec, SocketAddr)>;

async fn read_all(
    mut tracks: mpsc::UnboundedReceiver<Arc<dyn TrackRemote>>,
    [video, audio]: [Arc<Counts>; 2],
    [video_outlet, audio_outlet]: [Outlet; 2],
    socket: Arc<UdpSocket>,
) {
    let mut readers = JoinSet::new();
    while let Some(track) = tracks.recv().await {
        let (counts, outlet) = match track.kind().await {
            RtpCodecKind::Audio => (&audio, audio_outlet),
            _ => (&video, video_outlet),
        };
        readers.spawn(read(track, Arc::clone(counts), outlet, Arc::clone(&socket)));
    }
    while readers.join_next().await.is_some() {}
}

async fn read(
    track: Arc<dyn TrackRemote>,
    counts: Arc<Counts>,
    outlet: Outlet,
    socket: Arc<UdpSocket>,
) {
    let mut sequence_state = Sequence::default();
    while let Some(event) = track.poll().await {
        let TrackRemoteEvent::OnRtpPacket(packet) = event else { continue };
        let now = Instant::now();
        if let Some(last) = counts.last.lock().replace(now) {
            let stall = u64::try_from((now - last).as_millis()).unwrap_or(u64::MAX);
            counts.stall_ms.fetch_max(stall, Ordering::Relaxed);
        }
        if !sequence_state.take(packet.header.sequence_number) {
            continue;
        }
        counts.packets.fetch_add(1, Ordering::Relaxed);
        counts.frames.fetch_add(u64::from(packet.header.marker), Ordering::Relaxed);
        counts.lost.store(sequence_state.lost, Ordering::Relaxed);
        counts.missing.store(sequence_state.missing.len() as u64, Ordering::Relaxed);
        if packet.header.marker {
            counts.stamp(packet.header.timestamp);
        }
        if let Some((codec, to)) = outlet {
            forward(packet, codec, to, &socket).await;
        }
    }
}

async fn forward(mut packet: Packet, codec: Codec, to: SocketAddr, socket: &UdpSocket) {
    packet.header.payload_type = codec.payload_type();
    packet.payload = codec.for_ffmpeg(packet.payload);
    packet.header.extension = false;
    packet.header.extensions.clear();
    if let Ok(bytes) = packet.marshal() {
        // The decoder may have exited.
        let _ = socket.send_to(&bytes, to).await;
    }
}

/// Tracks received sequence numbers.
#[derive(Default)]
struct Sequence {
    newest: Option<u64>,
    missing: BTreeSet<u64>,
    lost: u64,
}

impl Sequence {
    /// Records a packet; returns false for a duplicate.
    fn take(&mut self, sequence: u16) -> bool {
        let Some(newest) = self.newest else {
            // Leave room below for packets that the first one overtook.
            self.newest = Some(0x1_0000 + u64::from(sequence));
            return true;
        };
        let step = sequence.wrapping_sub(newest as u16).cast_signed();
        let extended = newest.saturating_add_signed(i64::from(step));
        if extended <= newest {
            return self.missing.remove(&extended);
        }
        self.missing.extend(newest + 1..extended);
        self.newest = Some(extended);
        while self.missing.first().is_some_and(|oldest| oldest + REORDER_MAX < extended) {
            self.missing.pop_first();
            self.lost += 1;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{REORDER_MAX, Sequence};

    #[test]
    fn a_late_packet_is_not_lost_and_a_repeated_one_counts_once() {
        let mut sequence_state = Sequence::default();
        assert!(
            sequence_state.take(65_534) && sequence_state.take(65_535) && sequence_state.take(1)
        );
        assert!(sequence_state.take(0), "late, across the wrap");
        assert!(!sequence_state.take(0) && !sequence_state.take(1), "repeated");
        assert_eq!(sequence_state.lost, 0);
    }

    #[test]
    fn a_packet_that_never_arrives_is_lost() {
        let mut sequence_state = Sequence::default();
        sequence_state.take(10);
        for n in 0..=REORDER_MAX {
            sequence_state.take(12 + u16::try_from(n).unwrap());
        }
        assert_eq!(sequence_state.lost, 1);
    }
}
