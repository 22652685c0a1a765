//! Ingests intact and damaged transport streams from our own muxer.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use headwater_live::clock::Clock;
use headwater_live::ownership::Standalone;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use headwater_live::streams::{Streams, StreamsOptions};
use headwater_media::PartPlan;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::ts::{Muxer, PACKET_BYTES};
use headwater_media::upstream::NoUpstream;
use headwater_media::{
    Broadcast, ClockRate, Codec, ConfigVersion, Frame, Item, MediaDuration, MediaTime, Start,
    StreamName, Track, TrackConfig, TrackName,
};

use super::*;

/// High profile, level 3, 640x360.
const SPS: &[u8] = &[
    0x67, 0x64, 0x00, 0x1e, 0xac, 0xd9, 0x40, 0xa0, 0x2f, 0xf9, 0x70, 0x11, 0x00, 0x00, 0x03, 0x00,
    0x01, 0x00, 0x00, 0x03, 0x00, 0x3c, 0x0f, 0x16, 0x2d, 0x96,
];
const PPS: &[u8] = &[0x68, 0xeb, 0xe3, 0xcb, 0x22, 0xc0];
const VIDEO_PID: u16 = 0x100;

struct World {
    streams: Streams,
    name: StreamName,
    _session: SessionHandle,
    ingest: TsIngest,
    muxer: Muxer,
    configs: [TrackConfig; 2],
    now: WallTime,
}

fn track_config(codec: Codec, rate: ClockRate, frame: u32) -> TrackConfig {
    let parts = PartPlan::for_cadence(frame, 1, rate, Duration::from_millis(200));
    TrackConfig { version: ConfigVersion(0), codec, rate, parts }
}

fn h264() -> H264Config {
    H264Config::from_parameter_sets(vec![SPS.into()], vec![PPS.into()]).unwrap()
}

fn aac() -> AacConfig {
    AacConfig::lc(48_000, 2).unwrap()
}

impl World {
    async fn new() -> Self {
        let clock = Clock::start();
        let streams = Streams::new(clock, StreamsOptions::default(), Standalone::new(), NoUpstream);
        let name = StreamName::parse("cam").unwrap();
        let peer = "127.0.0.1:1".parse().unwrap();
        let info =
            SessionInfo { role: Role::Publisher, protocol: "srt", stream: name.clone(), peer };
        let session = Sessions::new(clock, 10).open(info).unwrap();
        let ingest = TsIngest::new(streams.publish(&name, &session).await.unwrap())
            .with_recoder(headwater_transcode::audio::aac_recoder);
        let rate = ClockRate::new(48_000).unwrap();
        let configs = [
            track_config(Codec::H264(h264()), ClockRate::VIDEO, 3_000),
            track_config(Codec::Aac(aac()), rate, 1_024),
        ];
        let muxer = Muxer::new(&configs).unwrap();
        let now = clock.now();
        Self { streams, name, _session: session, ingest, muxer, configs, now }
    }

    fn broadcast(&self) -> Broadcast {
        self.streams.get(&self.name).unwrap()
    }

    fn frame(time: MediaTime, keyframe: bool, payload: Vec<u8>) -> Frame {
        let duration = MediaDuration::new(1, time.rate());
        let payload = Bytes::from(payload);
        Frame { pts: time, dts: time, duration, keyframe, capture: WallTime(0), payload }
    }

    /// TS packets for `seconds` of 30 fps video and audio, with a keyframe every second.
    fn packets(&mut self, seconds: i64) -> Vec<Vec<u8>> {
        let mut out = BytesMut::new();
        let rate = self.configs[1].rate;
        let mut audio = 0;
        for number in 0..seconds * 30 {
            let keyframe = number % 30 == 0;
            let mut unit =
                vec![if keyframe { 0x65 } else { 0x41 }, if keyframe { 0x88 } else { 0x9a }];
            unit.resize(700, 0x80 | number as u8);
            let mut payload = (unit.len() as u32).to_be_bytes().to_vec();
            payload.extend_from_slice(&unit);
            let time = MediaTime::new(number * 3_000, ClockRate::VIDEO);
            let frame = Self::frame(time, keyframe, payload);
            self.muxer.push(0, &frame, &self.configs[0], &mut out).unwrap();
            while audio * 1_024 < number * 1_600 {
                let time = MediaTime::new(audio * 1_024, rate);
                let frame = Self::frame(time, true, vec![0x21; 200]);
                self.muxer.push(1, &frame, &self.configs[1], &mut out).unwrap();
                audio += 1;
            }
        }
        out.chunks(PACKET_BYTES).map(<[u8]>::to_vec).collect()
    }

    fn push(&mut self, packets: &[Vec<u8>]) {
        for packet in packets {
            self.now = self.now.plus_micros(1_000);
            self.ingest.push(packet, self.now).unwrap();
        }
        self.ingest.finish(self.now).unwrap();
    }

    fn frames(&self, name: &str) -> Vec<Frame> {
        let track: Track = self.broadcast().track(&TrackName::parse(name).unwrap()).unwrap();
        let mut cursor = track.read(Start::Oldest);
        let next = || cursor.try_next().filter(|item| !matches!(item, Item::End));
        std::iter::from_fn(next)
            .filter_map(|item| match item {
                Item::Frame(entry) => entry.frame().cloned(),
                _ => None,
            })
            .collect()
    }

    fn warnings(&self) -> String {
        self.streams.snapshot(&self.name).unwrap().warnings.join("; ")
    }
}

#[tokio::test]
async fn every_stream_that_is_left_out_is_named_once() {
    let mut world = World::new().await;
    for (pid, name) in [(257, "AC-3"), (258, "MPEG audio"), (257, "AC-3")] {
        world.ingest.leave_out(pid, name);
    }
    let warnings = world.warnings();
    assert!(warnings.contains("left out: AC-3 (PID 257), MPEG audio (PID 258);"), "{warnings}");
}

#[tokio::test]
async fn video_and_audio_reach_the_bus_with_their_configuration_and_times() {
    let mut world = World::new().await;
    let packets = world.packets(3);
    world.push(&packets);
    let (video, audio) = (world.frames("video"), world.frames("audio"));
    assert!(video.len() >= 88 && video.len() <= 90, "{} video frames", video.len());
    assert!(audio.len() >= 130, "{} audio frames", audio.len());
    for (frames, step) in [(&video, 3_000), (&audio, 1_024)] {
        for pair in frames.windows(2) {
            assert_eq!(pair[1].dts.since(pair[0].dts).ticks(), step);
        }
    }
    assert_eq!(video.iter().filter(|frame| frame.keyframe).count(), 3);
    let config = world.broadcast().track(&TrackName::video()).unwrap().config().unwrap();
    assert_eq!(config.codec, Codec::H264(h264()));
    assert_eq!(world.ingest.counts().dropped, 0);
    assert!(world.warnings().contains("B-frames"), "{}", world.warnings());
}

#[tokio::test]
async fn several_frames_in_a_pes_reach_the_bus_at_their_full_rate() {
    let mut world = World::new().await;
    let mut out = BytesMut::new();
    for number in (0..90u8).step_by(2) {
        let keyframe = number % 30 == 0;
        let slices = [number, number + 1].map(|number| {
            let head = if keyframe && number % 2 == 0 { [0x65, 0x88] } else { [0x41, 0x9a] };
            [&700u32.to_be_bytes()[..], &head, &[0x80 | number; 698]].concat()
        });
        let time = MediaTime::new(i64::from(number) * 3_000, ClockRate::VIDEO);
        let frame = World::frame(time, keyframe, slices.concat());
        world.muxer.push(0, &frame, &world.configs[0], &mut out).unwrap();
    }
    let packets: Vec<_> = out.chunks(PACKET_BYTES).map(<[u8]>::to_vec).collect();
    world.push(&packets);
    let frames = world.frames("video");
    assert!(frames.len() >= 88, "{}", frames.len());
    let steps = frames.windows(2).map(|pair| pair[1].dts.since(pair[0].dts).ticks());
    assert!(steps.into_iter().all(|step| step == 3_000));
}

#[tokio::test]
async fn interlaced_video_with_b_frames_gets_both_warnings() {
    /// SPS from x264: 320x180, interlaced, two B-frames.
    const INTERLACED: &[u8] = &[
        0x67, 0x64, 0x00, 0x15, 0xac, 0xd9, 0x41, 0x43, 0x3f, 0x26, 0x02, 0x20, 0x00, 0x00, 0x03,
        0x00, 0x20, 0x00, 0x00, 0x06, 0x43, 0xe2, 0x85, 0x32, 0xc0,
    ];
    let mut world = World::new().await;
    let config = H264Config::from_parameter_sets(vec![INTERLACED.into()], vec![PPS.into()]);
    let track = world.ingest.publisher.add_track(MediaKind::Video).unwrap();
    world.ingest.publisher.configure(track, Codec::H264(config.unwrap())).unwrap();
    let warnings = world.warnings();
    assert!(warnings.contains("interlaced") && warnings.contains("B-frames"), "{warnings}");
}

#[tokio::test]
async fn a_lost_packet_drops_only_its_own_frame() {
    let mut world = World::new().await;
    let mut packets = world.packets(3);
    // Lose a middle packet of a four-packet video frame in the second group.
    let of_video =
        |packet: &Vec<u8>| u16::from(packet[1] & 0x1f) << 8 | u16::from(packet[2]) == VIDEO_PID;
    let starts: Vec<_> = (0..packets.len())
        .filter(|&at| of_video(&packets[at]) && packets[at][1] & 0x40 != 0)
        .collect();
    assert!(of_video(&packets[starts[45] + 1]) && packets[starts[45] + 1][1] & 0x40 == 0);
    packets.remove(starts[45] + 1);
    world.push(&packets);
    let counts = world.ingest.counts();
    assert_eq!(counts.dropped, 1);
    assert_eq!(counts.frames as usize, starts.len() - 1 + world.frames("audio").len());
}

#[tokio::test]
async fn a_track_continues_after_a_codec_change() {
    let mut world = World::new().await;
    let packets = world.packets(3);
    world.push(&packets);
    let before = world.frames("audio").len();
    let opus = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    world.configs[1] = track_config(Codec::Opus(opus), ClockRate::OPUS, 960);
    world.muxer.change(&world.configs).unwrap();
    let packets = world.packets(3);
    world.push(&packets);
    let track = world.broadcast().track(&TrackName::audio()).unwrap();
    assert!(matches!(track.config().unwrap().codec, Codec::Opus(_)), "{:?}", track.config());
    assert!(world.frames("audio").len() > before + 50);
    assert_eq!(world.broadcast().tracks().len(), 2, "no extra track");
}

#[tokio::test]
async fn bytes_without_frames_count_towards_the_bitrate() {
    let mut world = World::new().await;
    let packets = world.packets(1);
    let headers = packets.iter().take_while(|packet| packet[1] & 0x1f != 1).cloned();
    headers.for_each(|packet| world.ingest.push(&packet, world.now).unwrap());
    // Only parameter sets: each packet is one PES full of them.
    let mut packet =
        vec![0x47, 0x41, 0, 0x10, 0, 0, 1, 0xe0, 0, 178, 0x80, 0x80, 5, 0x21, 0, 1, 0, 1];
    while packet.len() + PPS.len() + 3 <= PACKET_BYTES {
        packet.extend([0, 0, 1]);
        packet.extend(PPS);
    }
    packet.resize(PACKET_BYTES, 0);
    let mut taken = 0;
    let refused = loop {
        packet[3] = 0x10 | (taken % 16) as u8;
        match world.ingest.push(&packet, world.now) {
            Ok(()) => taken += 1,
            Err(error) => break error,
        }
        assert!(taken * PACKET_BYTES < 50 << 20, "no limit");
    };
    assert!(matches!(refused, PushError::Bitrate { .. }), "{refused}");
}

#[tokio::test]
async fn garbage_makes_no_stream_and_no_error() {
    let mut world = World::new().await;
    let mut state = 1u64;
    let garbage: Vec<Vec<u8>> = (0..500)
        .map(|round| {
            let mut bytes = vec![0u8; 1_316];
            for byte in &mut bytes {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                *byte = (state >> 56) as u8;
            }
            if round % 2 == 0 {
                bytes.iter_mut().step_by(PACKET_BYTES).for_each(|byte| *byte = 0x47);
            }
            bytes
        })
        .collect();
    world.push(&garbage);
    assert!(world.broadcast().tracks().is_empty());
    assert_eq!(world.ingest.counts(), TsCounts::default());
}
