//! Publishers on loopback sockets: offer, ICE, DTLS, and frames at the sink.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use crate::client::viewer::run_for;
use crate::client::{Client, TIMEOUT, session, sfu, stream, with_audio_repair, without_rtx};
use headwater_media::MediaKind as Kind;
use headwater_sfu::{
    CloseReason, IncomingCodec, IncomingFrame, PatchOutcome, PublisherSink, SfuError, SinkClosed,
};
use str0m::format::Codec;
use str0m::media::{Direction, Frequency, MediaKind, MediaTime};
use str0m::rtp::{RawPacket, rtcp::Rtcp};
use str0m::{Event, Rtc, RtcConfig};

enum SinkEvent {
    Frame(IncomingFrame),
    Connected,
    Closed(CloseReason),
}

struct Sink(Sender<SinkEvent>);

impl PublisherSink for Sink {
    fn frame(&mut self, frame: IncomingFrame) -> Result<(), SinkClosed> {
        self.0.send(SinkEvent::Frame(frame)).map_err(|_| SinkClosed)
    }
    fn wants_keyframe(&mut self, _: Instant) -> bool {
        false
    }
    fn connected(&mut self) {
        self.0.send(SinkEvent::Connected).unwrap();
    }
    fn closed(&mut self, reason: CloseReason) {
        let _ = self.0.send(SinkEvent::Closed(reason));
    }
}

fn sink() -> (Box<Sink>, Receiver<SinkEvent>) {
    let (sender, receiver) = channel();
    (Box::new(Sink(sender)), receiver)
}

fn frames(received: &Receiver<SinkEvent>) -> Vec<IncomingFrame> {
    let frame = |received| match received {
        SinkEvent::Frame(frame) => Some(frame),
        SinkEvent::Connected => None,
        SinkEvent::Closed(reason) => panic!("closed: {reason}"),
    };
    received.try_iter().filter_map(frame).collect()
}

const AV: [(MediaKind, Direction); 2] =
    [(MediaKind::Audio, Direction::SendOnly), (MediaKind::Video, Direction::SendOnly)];

/// A frame of `size` bytes that the codec's packetizer accepts, filled with `n`.
fn encoded(codec: Codec, n: u8, key: bool, size: usize) -> Vec<u8> {
    let mut data = match codec {
        Codec::H264 if key => {
            vec![0, 0, 0, 1, 0x67, 0x42, 0xe0, 0x1f, 0, 0, 0, 1, 0x68, 0xce, 0, 0, 0, 1, 0x65]
        }
        Codec::H264 => vec![0, 0, 0, 1, 0x41],
        // RFC 6386 §9.1: the first bit is 0 in a keyframe.
        Codec::Vp8 => vec![u8::from(!key), 0, 0, 0x9d, 0x01, 0x2a, 0x80, 2, 0x68, 1],
        _ => Vec::new(),
    };
    data.push(0xff);
    data.resize(size, n.max(1));
    data
}

struct Publishing {
    client: Client,
    received: Receiver<SinkEvent>,
    mids: Vec<str0m::media::Mid>,
    sent: u32,
    started: Instant,
}

impl Publishing {
    async fn start(server: &headwater_sfu::Sfu, config: RtcConfig, n: u8) -> Self {
        Self::offering(server, config, n, str::to_owned).await
    }

    /// A publisher whose offer is modified before it is sent.
    async fn offering(
        server: &headwater_sfu::Sfu,
        config: RtcConfig,
        n: u8,
        change: impl Fn(&str) -> String,
    ) -> Self {
        let (sink, received) = sink();
        Box::pin(Self::connect(server, config, n, change, (sink, received))).await
    }

    async fn connect(
        server: &headwater_sfu::Sfu,
        config: RtcConfig,
        n: u8,
        change: impl Fn(&str) -> String,
        (sink, received): (Box<dyn PublisherSink>, Receiver<SinkEvent>),
    ) -> Self {
        let mut client = Client::new(config).await;
        let (mids, offer, pending) = client.offer(&AV);
        let offer = change(&offer.to_sdp_string());
        let answer = server.publish(&offer, session(n), &stream(), sink).await.unwrap();
        assert!(answer.sdp.contains("a=ice-lite") && answer.sdp.contains("a=recvonly"));
        client.answer(pending, &answer.sdp);
        client.run_until("connected", |c| c.rtc.is_connected()).await;
        Self { client, received, mids, sent: 0, started: Instant::now() }
    }

    fn write(rtc: &mut Rtc, mid: str0m::media::Mid, codec: Codec, time: MediaTime, data: Vec<u8>) {
        let writer = rtc.writer(mid).unwrap();
        let fits = |p: &&str0m::format::PayloadParams| p.spec().codec == codec;
        let pt = writer.payload_params().find(fits).unwrap().pt();
        writer.write(pt, Instant::now(), time, data).unwrap();
    }

    /// Sends one video and one audio frame and lets 20 ms pass.
    async fn tick(&mut self, codec: Codec, key: bool, size: usize) {
        let n = self.sent;
        self.sent += 1;
        let video = MediaTime::new(u64::from(n) * 1_800, Frequency::NINETY_KHZ);
        let data = encoded(codec, n as u8, key, size);
        Self::write(&mut self.client.rtc, self.mids[1], codec, video, data);
        self.client.step(Duration::from_millis(1)).await;
        let audio = MediaTime::new(u64::from(n) * 960, Frequency::FORTY_EIGHT_KHZ);
        Self::write(&mut self.client.rtc, self.mids[0], Codec::Opus, audio, vec![0xfc, n as u8, 1]);
        let until = self.started + Duration::from_millis(20) * self.sent;
        while Instant::now() < until {
            self.client.step(Duration::from_millis(2)).await;
        }
    }

    /// How many NACKs have come for video and for audio since the last call. Needs raw packets.
    fn nacks(&mut self) -> [usize; 2] {
        let mut direct = self.client.rtc.direct_api();
        let audio = direct.stream_tx_by_mid(self.mids[0], None).unwrap().ssrc();
        let mut counts = [0, 0];
        for event in self.client.events.drain(..) {
            let Event::RawPacket(packet) = event else { continue };
            let RawPacket::RtcpRx(Rtcp::Nack(request)) = &*packet else { continue };
            counts[usize::from(request.ssrc == audio)] += 1;
        }
        counts
    }

    fn keyframe_requests(&mut self) -> usize {
        let requested =
            self.client.events.iter().filter(|e| matches!(e, Event::KeyframeRequest(_)));
        let count = requested.count();
        self.client.events.clear();
        count
    }
}

#[tokio::test]
async fn h264_vp8_and_opus_frames_arrive_whole_and_on_one_timeline() {
    let server = sfu(|_| {});
    for (n, codec, expected) in
        [(1, Codec::H264, IncomingCodec::H264), (2, Codec::Vp8, IncomingCodec::Vp8)]
    {
        let mut publishing = Publishing::start(&server, RtcConfig::new(), n).await;
        for i in 0..30 {
            publishing.tick(codec, i % 10 == 0, if i % 10 == 0 { 20_000 } else { 3_000 }).await;
        }
        let mut got = Vec::new();
        let end = Instant::now() + TIMEOUT;
        while got.len() < 60 && Instant::now() < end {
            publishing.client.step(Duration::from_millis(5)).await;
            got.extend(frames(&publishing.received));
        }
        let (video, audio): (Vec<_>, Vec<_>) =
            got.into_iter().partition(|f| f.track.kind == Kind::Video);
        assert_eq!((video.len(), audio.len()), (30, 30));
        for (i, frame) in video.iter().enumerate() {
            assert_eq!(frame.codec, expected);
            let key = i % 10 == 0;
            assert_eq!(frame.data, encoded(codec, i as u8, key, if key { 20_000 } else { 3_000 }));
            assert_eq!((frame.keyframe, frame.contiguous), (key, true), "frame {i}");
            assert_eq!((frame.track.line, &frame.track.rid), (1, &None));
        }
        assert_eq!(audio[0].codec, IncomingCodec::Opus { channels: 2 });
        for (v, a) in video.iter().zip(&audio) {
            let apart = v.capture.micros_since(a.capture);
            assert!(apart.abs() < 20_000, "{apart} µs between video and audio");
        }
        let step = video[29].time.since(video[0].time).ticks();
        assert_eq!(step, 29 * 1_800);
        let stats = server.session(session(n)).unwrap();
        assert!(stats.connected && stats.frames == 60 && stats.keyframes == 3, "{stats:?}");
    }
    assert!(server.shutdown(TIMEOUT).await);
}

#[tokio::test]
async fn a_publisher_without_ssrc_and_mid_is_demultiplexed_by_payload_type() {
    let server = sfu(|_| {});
    let config = RtcConfig::new().clear_extension_map();
    let without_ssrc = |offer: &str| {
        let kept = offer.split_inclusive('\n').filter(|line| !line.starts_with("a=ssrc"));
        kept.collect()
    };
    let mut publishing = Publishing::offering(&server, config, 1, without_ssrc).await;
    let mut got = Vec::new();
    for n in 0..22 {
        // A loss is noticed only when a later packet arrives, so the last frames have none.
        publishing.client.lose_every = if (3..20).contains(&n) { 9 } else { 0 };
        publishing.tick(Codec::H264, n == 0, 4_000).await;
    }
    let Publishing { client, received, .. } = &mut publishing;
    let is_repaired = |_: &mut Client| {
        got.extend(frames(received));
        let of = |kind| got.iter().filter(|frame| frame.track.kind == kind).count();
        of(Kind::Video) == 22 && of(Kind::Audio) > 10
    };
    client.run_until("all video frames, and the audio", is_repaired).await;
    assert!(got[0].keyframe && got.iter().all(|frame| frame.track.rid.is_none()));
}

#[tokio::test]
async fn a_publisher_is_asked_for_a_keyframe_at_the_interval() {
    let server = sfu(|c| c.keyframe_interval = Duration::from_millis(300));
    let mut publishing = Publishing::start(&server, RtcConfig::new(), 1).await;
    let (mut requested, mut key) = (Vec::new(), true);
    while requested.len() < 8 {
        publishing.tick(Codec::Vp8, key, 500).await;
        key = publishing.keyframe_requests() > 0;
        requested.extend(key.then(Instant::now));
    }
    let mut pauses: Vec<_> =
        requested.windows(2).map(|pair| (pair[1] - pair[0]).as_millis()).collect();
    pauses.sort_unstable();
    assert!((200..450).contains(&pauses[pauses.len() / 2]), "requested after {pauses:?} ms");
}

#[tokio::test]
async fn a_publisher_whose_port_changes_is_followed_there() {
    let server = sfu(|c| c.keyframe_interval = Duration::from_millis(300));
    let mut publishing = Publishing::start(&server, RtcConfig::new(), 1).await;
    // ICE alone would keep the old address for 15 s.
    for (target, timeout) in [("at the old port", TIMEOUT), ("at the new port", TIMEOUT / 2)] {
        let end = Instant::now() + timeout;
        while publishing.keyframe_requests() == 0 {
            assert!(Instant::now() < end, "no keyframe request arrived {target}");
            publishing.tick(Codec::Vp8, publishing.sent == 0, 500).await;
        }
        publishing.client.rebind().await;
    }
}

#[tokio::test]
async fn lost_packets_are_recovered_by_nack() {
    let server = sfu(|_| {});
    let mut publishing = Publishing::start(&server, RtcConfig::new(), 1).await;
    for i in 0..100 {
        publishing.client.lose_every = 9;
        publishing.tick(Codec::H264, i == 0, 8_000).await;
    }
    publishing.client.lose_every = 0;
    let mut got = 0;
    let end = Instant::now() + TIMEOUT;
    while got < 95 && Instant::now() < end {
        publishing.client.step(Duration::from_millis(5)).await;
        got += frames(&publishing.received).iter().filter(|f| f.track.kind == Kind::Video).count();
    }
    assert!(publishing.client.lost > 20, "{} packets lost", publishing.client.lost);
    assert!(got >= 95, "{got} of 100 frames arrived");
}

#[tokio::test]
async fn a_publishers_lost_audio_is_recovered_from_red() {
    let server = sfu(|_| {});
    let mut publishing = Publishing::start(&server, with_audio_repair(true, false), 1).await;
    let mut got = Vec::new();
    for i in 0..110 {
        // Only audio is sent, so that each loss is one of its packets or a report.
        publishing.client.lose_every = if (5..100).contains(&i) { 5 } else { 0 };
        let time = MediaTime::new(u64::from(i) * 960, Frequency::FORTY_EIGHT_KHZ);
        let Publishing { client, mids, .. } = &mut publishing;
        Publishing::write(&mut client.rtc, mids[0], Codec::Opus, time, vec![0xfc, i, 1]);
        run_for(client, Duration::from_millis(5)).await;
    }
    let Publishing { client, received, .. } = &mut publishing;
    let has_all = |_: &mut Client| {
        got.extend(frames(received).iter().map(|frame| frame.data[1]));
        got.contains(&109)
    };
    client.run_until("the last packet", has_all).await;
    assert!(client.lost > 15, "{} packets lost", client.lost);
    assert_eq!(got, (0..110).collect::<Vec<u8>>());
}

#[tokio::test]
async fn a_publisher_is_asked_for_lost_audio_only_if_it_offers_that() {
    let server = sfu(|_| {});
    for (n, nack) in [(1, true), (2, false)] {
        let config = with_audio_repair(false, nack).enable_raw_packets(true);
        let mut publishing = Publishing::start(&server, config, n).await;
        let mut requested = [0, 0];
        let end = Instant::now() + TIMEOUT;
        while requested[0] < 20 || (nack && requested[1] == 0) {
            assert!(Instant::now() < end, "{requested:?} requests for video and audio");
            publishing.client.lose_every = 4 + publishing.sent % 2;
            publishing.tick(Codec::H264, publishing.sent == 0, 2_000).await;
            let [video, audio] = publishing.nacks();
            requested = [requested[0] + video, requested[1] + audio];
        }
        assert_eq!(requested[1] > 0, nack);
    }
}

#[tokio::test]
async fn the_audio_of_an_outage_is_not_requested_but_later_loss_is() {
    let server = sfu(|_| {});
    let config = with_audio_repair(false, true).enable_raw_packets(true);
    let mut publishing = Publishing::start(&server, config, 1).await;
    for (lose_every, ticks) in [(0, 25), (1, 100), (0, 125)] {
        publishing.client.lose_every = lose_every;
        for _ in 0..ticks {
            publishing.tick(Codec::H264, publishing.sent == 0, 200).await;
        }
    }
    let [video, audio] = publishing.nacks();
    assert!(video > 0 && audio == 0, "{video} requests for video, {audio} for audio");
    let end = Instant::now() + TIMEOUT;
    while publishing.nacks()[1] == 0 {
        assert!(Instant::now() < end, "lost audio is not requested again");
        publishing.client.lose_every = 4 + publishing.sent % 2;
        publishing.tick(Codec::H264, false, 200).await;
    }
}

#[tokio::test]
async fn a_publisher_without_rtx_gets_nacks_too() {
    let server = sfu(|_| {});
    let config = without_rtx().enable_raw_packets(true);
    let mut publishing = Publishing::start(&server, config, 1).await;
    let mut requested = Vec::new();
    let end = Instant::now() + TIMEOUT;
    while requested.is_empty() {
        assert!(Instant::now() < end, "{} packets lost", publishing.client.lost);
        publishing.client.lose_every = 9;
        publishing.tick(Codec::H264, publishing.sent == 0, 8_000).await;
        requested.extend(publishing.client.events.drain(..).filter(|event| {
            let Event::RawPacket(packet) = event else { return false };
            matches!(&**packet, RawPacket::RtcpRx(Rtcp::Nack(_)))
        }));
    }
}

#[tokio::test]
async fn ice_restarts_by_patch_and_a_stale_tag_is_refused() {
    let server = sfu(|_| {});
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, pending) = client.offer(&AV);
    let (sink, received) = sink();
    let offer = offer.to_sdp_string();
    let answer = server.publish(&offer, session(1), &stream(), sink).await.unwrap();
    client.answer(pending, &answer.sdp);
    client.run_until("connected", |c| c.rtc.is_connected()).await;

    let value = |sdp: &str, name: &str| {
        let line = sdp.lines().find(|l| l.starts_with(name)).unwrap();
        line.split_once(':').unwrap().1.trim().to_owned()
    };
    let trickle = format!(
        "a=ice-ufrag:{}\r\na=ice-pwd:{}\r\nm=audio 9 UDP/TLS/RTP/SAVPF 111\r\na=mid:0\r\n\
         a=candidate:1 1 udp 1 192.0.2.1 9 typ host\r\n",
        value(&offer, "a=ice-ufrag"),
        value(&offer, "a=ice-pwd")
    );
    let trickled = server.patch(session(1), &trickle, Some(&answer.etag)).await.unwrap();
    assert_eq!(trickled, PatchOutcome::NoContent);
    server.trickle(session(1), &trickle).await.unwrap();
    let other = server.trickle(session(1), &trickle.replace("ice-ufrag:", "ice-ufrag:x")).await;
    assert!(matches!(other, Err(SfuError::TagRequired)), "{other:?}");
    let json = server.trickle(session(1), "{\"candidate\": \"candidate:1 1 udp 1\"}").await;
    assert!(matches!(json, Err(SfuError::MalformedFragment(_))), "{json:?}");
    let stale = server.patch(session(1), &trickle, Some("other")).await;
    assert!(matches!(stale, Err(SfuError::StaleEtag { .. })));

    let mut api = client.rtc.sdp_api();
    let creds = api.ice_restart(true);
    let (_, pending) = api.apply().unwrap();
    let restart = format!("a=ice-ufrag:{}\r\na=ice-pwd:{}\r\n", creds.ufrag, creds.pass);
    let outcome = server.patch(session(1), &restart, None).await.unwrap();
    let PatchOutcome::Restarted { fragment, etag } = outcome else { panic!("{outcome:?}") };
    assert_ne!(etag, answer.etag);
    assert_eq!(value(&fragment, "a=ice-ufrag"), etag);
    let renewed = answer
        .sdp
        .replace(&value(&answer.sdp, "a=ice-ufrag"), &etag)
        .replace(&value(&answer.sdp, "a=ice-pwd"), &value(&fragment, "a=ice-pwd"));
    client.answer(pending, &renewed);
    client.events.clear();
    client
        .run_until("ICE to reconnect", |c| {
            c.events.iter().any(
                |e| matches!(e, Event::IceConnectionStateChange(state) if state.is_connected()),
            )
        })
        .await;
    assert!(received.try_iter().all(|received| !matches!(received, SinkEvent::Closed(_))));
    assert!(server.session(session(1)).unwrap().connected);
}

#[tokio::test]
async fn sessions_that_have_not_connected_count_against_the_limit() {
    let server = sfu(|c| c.half_open_max = 2);
    let mut client = Client::new(RtcConfig::new()).await;
    let offer = client.offer(&AV).1.to_sdp_string();
    server.publish(&offer, session(1), &stream(), sink().0).await.unwrap();
    let same = server.publish(&offer, session(1), &stream(), sink().0).await;
    assert!(matches!(same, Err(SfuError::SessionExists)));
    server.publish(&offer, session(2), &stream(), sink().0).await.unwrap();
    let third = server.publish(&offer, session(3), &stream(), sink().0).await;
    assert!(matches!(third, Err(SfuError::LimitReached { limit: 2, .. })));
}

#[tokio::test]
async fn a_session_that_never_connects_times_out_and_frees_its_slot() {
    let server = sfu(|c| {
        c.half_open_max = 1;
        c.handshake_timeout = Duration::from_millis(400);
    });
    let mut client = Client::new(RtcConfig::new()).await;
    let offer = client.offer(&AV).1.to_sdp_string();
    let (first, received) = sink();
    let answer = server.publish(&offer, session(1), &stream(), first).await.unwrap();
    let reason = tokio::time::timeout(TIMEOUT, answer.closed).await.unwrap().unwrap();
    assert_eq!(reason, CloseReason::HandshakeTimeout);
    assert!(matches!(received.try_recv(), Ok(SinkEvent::Closed(CloseReason::HandshakeTimeout))));
    let end = Instant::now() + TIMEOUT;
    while !server.stats().is_empty() {
        assert!(Instant::now() < end);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    server.publish(&offer, session(3), &stream(), sink().0).await.unwrap();
}

#[tokio::test]
async fn the_oldest_half_open_session_is_evicted_at_the_limit() {
    let server = sfu(|c| c.half_open_max = 2);
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, _) = client.offer(&AV);
    let offer = offer.to_sdp_string();
    let first = server.publish(&offer, session(1), &stream(), sink().0).await.unwrap();
    let second = server.publish(&offer, session(2), &stream(), sink().0).await.unwrap();
    let end = Instant::now() + TIMEOUT;
    let mut third = server.publish(&offer, session(3), &stream(), sink().0).await;
    while let Err(SfuError::LimitReached { .. }) = third {
        assert!(Instant::now() < end, "the oldest session was not evicted");
        tokio::time::sleep(Duration::from_millis(20)).await;
        third = server.publish(&offer, session(3), &stream(), sink().0).await;
    }
    third.unwrap();
    assert_eq!(first.closed.await.unwrap(), CloseReason::HandshakeTimeout);
    assert_eq!(server.stats().len(), 2);
    drop(second);
}

#[tokio::test]
async fn closing_notifies_the_peer_and_the_sink() {
    let server = sfu(|_| {});
    let mut publishing = Publishing::start(&server, RtcConfig::new(), 1).await;
    assert!(server.close(session(1), CloseReason::Requested).await);
    assert!(!server.close(session(1), CloseReason::Requested).await);
    publishing
        .client
        .run_until("the peer's close event", |c| {
            c.events.iter().any(|e| matches!(e, Event::Closed))
        })
        .await;
    let received: Vec<_> = publishing.received.try_iter().collect();
    assert!(matches!(received.last(), Some(SinkEvent::Closed(CloseReason::Requested))));
    assert!(received.iter().any(|h| matches!(h, SinkEvent::Connected)));
}

/// Panics at a frame, and again once it has passed on the session's end.
struct PanickingSink(Box<Sink>);

impl PublisherSink for PanickingSink {
    fn frame(&mut self, _: IncomingFrame) -> Result<(), SinkClosed> {
        panic!("planted")
    }
    fn wants_keyframe(&mut self, _: Instant) -> bool {
        false
    }
    fn closed(&mut self, reason: CloseReason) {
        self.0.closed(reason);
        panic!("planted")
    }
}

#[tokio::test]
async fn a_panic_ends_only_its_own_session() {
    let server = sfu(|_| {});
    let mut other = Publishing::start(&server, RtcConfig::new(), 1).await;
    let (sink, received) = sink();
    let sink = Box::new(PanickingSink(sink));
    let mut failing =
        Publishing::connect(&server, RtcConfig::new(), 2, str::to_owned, (sink, received)).await;
    let end = Instant::now() + TIMEOUT;
    while server.session(session(2)).is_some() {
        assert!(Instant::now() < end, "the session stays");
        failing.tick(Codec::H264, true, 1_000).await;
    }
    let events: Vec<_> = failing.received.try_iter().collect();
    assert!(matches!(events[..], [SinkEvent::Closed(CloseReason::Protocol(_))]));

    let end = Instant::now() + TIMEOUT;
    while frames(&other.received).is_empty() {
        assert!(Instant::now() < end, "the other session gets no frame");
        other.tick(Codec::H264, true, 1_000).await;
    }
    assert!(!server.has_failed());
}

#[tokio::test]
async fn garbage_creates_no_state_and_disturbs_no_session() {
    let server = sfu(|_| {});
    let mut publishing = Publishing::start(&server, RtcConfig::new(), 1).await;
    let target = server.addresses()[0];
    let attacker = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut seed = 7u64;
    for n in 0..2_000usize {
        let mut datagram: Vec<u8> = (0..n % 200)
            .map(|_| {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (seed >> 56) as u8
            })
            .collect();
        // Every third one is a STUN request with an unknown user name.
        if n % 3 == 0 {
            datagram = vec![0, 1, 0, 12, 0x21, 0x12, 0xa4, 0x42];
            datagram.extend([n as u8; 12]);
            datagram.extend([0, 6, 0, 8]);
            datagram.extend(b"abcd:efg");
        }
        attacker.send_to(&datagram, target).await.unwrap();
    }
    for i in 0..20 {
        publishing.tick(Codec::Vp8, i == 0, 2_000).await;
    }
    let mut video = 0;
    let end = Instant::now() + TIMEOUT;
    while video < 20 && Instant::now() < end {
        publishing.client.step(Duration::from_millis(5)).await;
        video +=
            frames(&publishing.received).iter().filter(|f| f.track.kind == Kind::Video).count();
    }
    assert_eq!(video, 20);
    assert_eq!(server.stats().len(), 1);
    let mut answer = [0; 100];
    assert!(attacker.try_recv(&mut answer).is_err(), "garbage was answered");
}

#[tokio::test]
async fn offers_that_cannot_be_used_are_refused() {
    let server = sfu(|_| {});
    let bad = server.publish("v=0\r\nnonsense", session(1), &stream(), sink().0).await;
    assert!(matches!(bad, Err(SfuError::MalformedSdp(_))));
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, _) = client.offer(&[(MediaKind::Video, Direction::RecvOnly)]);
    let none = server.publish(&offer.to_sdp_string(), session(1), &stream(), sink().0).await;
    assert!(matches!(none, Err(SfuError::NotAcceptable(_))));
    assert!(server.stats().is_empty());
}

#[tokio::test]
async fn simulcast_layers_arrive_by_their_rids() {
    use str0m::media::{Simulcast, SimulcastLayer};
    let server = sfu(|_| {});
    let mut client = Client::new(RtcConfig::new()).await;
    let mut layers = Simulcast::new();
    for rid in ["l", "h"] {
        layers.add_send_layer(SimulcastLayer::new(rid));
    }
    let mut api = client.rtc.sdp_api();
    let direction = Direction::SendOnly;
    let mid = api.add_media(MediaKind::Video, direction, None, None, Some(layers));
    let (offer, pending) = api.apply().unwrap();
    let (sink, received) = sink();
    let answer = server.publish(&offer.to_sdp_string(), session(1), &stream(), sink).await.unwrap();
    assert!(answer.sdp.contains("a=simulcast:recv"), "{}", answer.sdp);
    client.answer(pending, &answer.sdp);
    client.run_until("connected", |c| c.rtc.is_connected()).await;
    let mut got = Vec::new();
    for n in 0..30u8 {
        for (rid, size) in [("l", 500), ("h", 4_000)] {
            let writer = client.rtc.writer(mid).unwrap().rid(rid.into());
            let vp8 = |p: &&str0m::format::PayloadParams| p.spec().codec == Codec::Vp8;
            let pt = writer.payload_params().find(vp8).unwrap().pt();
            let time = MediaTime::new(u64::from(n) * 3_000, Frequency::NINETY_KHZ);
            let data = encoded(Codec::Vp8, n, n == 0, size);
            writer.write(pt, Instant::now(), time, data).unwrap();
            client.step(Duration::from_millis(5)).await;
        }
        got.extend(frames(&received));
    }
    let end = Instant::now() + TIMEOUT;
    while got.len() < 60 && Instant::now() < end {
        client.step(Duration::from_millis(5)).await;
        got.extend(frames(&received));
    }
    for (rid, size) in [("l", 500), ("h", 4_000)] {
        let of = got.iter().filter(|f| f.track.rid.as_deref() == Some(rid));
        let sizes: Vec<usize> = of.map(|f| f.data.len()).collect();
        assert_eq!(sizes, [size; 30], "layer {rid}");
    }
    let requests = client.events.iter().filter_map(|event| match event {
        Event::KeyframeRequest(request) => Some(request.rid),
        _ => None,
    });
    let rids: Vec<_> = requests.collect();
    assert!(rids.iter().all(Option::is_some), "{rids:?}");
}

#[tokio::test]
async fn mangled_offers_are_refused_and_never_harm_the_worker() {
    let server = sfu(|c| c.half_open_max = 10_000);
    let mut client = Client::new(RtcConfig::new()).await;
    let (_, offer, _) = client.offer(&AV);
    let good = offer.to_sdp_string();
    let lines: Vec<&str> = good.lines().collect();
    let mut seed = 99u64;
    let mut random = move |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) as usize % below
    };
    let mut refused = 0;
    for n in 0..400u32 {
        let mut mangled: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
        for _ in 0..=random(3) {
            let at = random(mangled.len());
            match random(4) {
                0 => {
                    mangled.remove(at);
                }
                1 => {
                    let line = mangled[at].clone();
                    let to = random(mangled.len());
                    mangled.insert(to, line);
                }
                2 => {
                    let digit = char::from(b'0' + random(10) as u8);
                    mangled[at] =
                        mangled[at].replace(|c: char| c.is_ascii_digit(), &digit.to_string());
                }
                _ => {
                    let keep = random(mangled[at].len().max(1));
                    mangled[at].truncate(keep);
                }
            }
        }
        let id = headwater_media::SessionId::from_random(u128::from(n).to_be_bytes());
        let text = mangled.join("\r\n") + "\r\n";
        match server.publish(&text, id, &stream(), sink().0).await {
            Ok(_) => assert!(server.close(id, CloseReason::Requested).await),
            Err(SfuError::MalformedSdp(_) | SfuError::NotAcceptable(_)) => refused += 1,
            Err(other) => panic!("{other}\n{text}"),
        }
    }
    assert!((50..400).contains(&refused), "{refused} refused");
    assert!(server.stats().is_empty());
    server.publish(&good, session(1), &stream(), sink().0).await.unwrap();
}
