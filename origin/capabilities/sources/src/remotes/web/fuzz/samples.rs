//! Valid headers, playlists and segments of HLS sources.

use std::io::Read as _;

use bytes::BytesMut;
use flate2::read::GzEncoder;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_media::event::{Content, Event, id3};
use headwater_media::fmp4::{self, emsg};
use headwater_media::{
    ClockRate, Codec, ConfigVersion, Frame, MediaDuration, MediaTime, PartPlan, TrackConfig,
    WallTime, ts,
};

use crate::fuzz::samples::{AAC, AC3, ADTS, KLV, h264, mp3, with_length};

const MULTIVARIANT: &str = r#"#EXTM3U
#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID="a",NAME="de",LANGUAGE="de",DEFAULT=YES,FORCED=NO,URI="de.m3u8"
#EXT-X-STREAM-INF:BANDWIDTH=900000,RESOLUTION=640x360,CODECS="avc1.42c01e,ac-3"
small.m3u8
#EXT-X-STREAM-INF:BANDWIDTH=2000000,RESOLUTION=1280x720,FRAME-RATE=29.97,AUDIO="a"
//other.example/large.m3u8?token=1
"#;
const LIVE: &str = r#"#EXTM3U
#EXT-X-TARGETDURATION:2
#EXT-X-MEDIA-SEQUENCE:7
#EXT-X-MAP:URI="all.mp4",BYTERANGE="10@0"
#EXT-X-KEY:METHOD=AES-128,URI="key",IV=0x01
#EXTINF:2.002,
#EXT-X-BYTERANGE:20@10
all.mp4
#EXT-X-DISCONTINUITY
#EXT-X-KEY:METHOD=NONE
#EXT-X-GAP
#EXTINF:1.5,Title
8.ts
"#;
const FILE: &str = "#EXTM3U\n#EXT-X-PLAYLIST-TYPE:VOD\n#EXTINF:6\n0.ts\n#EXT-X-ENDLIST\n";

pub(super) fn headers() -> Vec<Vec<u8>> {
    vec![
        "../other?a=1\nid=1; Domain=.live.example; Secure\nid=2\nid=3; Path=/".into(),
        "rtsp://user:p%40ss@[2001:db8::1]:554/a@b".into(),
    ]
}

pub(super) fn playlists() -> Vec<Vec<u8>> {
    let mut compressed = Vec::new();
    GzEncoder::new(FILE.as_bytes(), Default::default()).read_to_end(&mut compressed).unwrap();
    vec![MULTIVARIANT.into(), LIVE.into(), FILE.into(), compressed]
}

pub(super) fn segments() -> Vec<Vec<u8>> {
    let tracks = [video(), audio()];
    let mut all = vec![(Vec::new(), mpeg_ts(&tracks))];
    all.extend(tracks.iter().map(mp4));
    all.extend([ADTS, AC3, &mp3()].map(|frame| (Vec::new(), packed_audio(frame))));
    all.iter().map(|(init, segment)| [&with_length::<2>(init)[..], segment].concat()).collect()
}

struct Track {
    config: TrackConfig,
    frames: Vec<Frame>,
}

impl Track {
    fn new(codec: Codec, rate: ClockRate, frame_ticks: u32, payloads: [Vec<u8>; 2]) -> Self {
        let frame = |(number, payload): (i64, Vec<u8>)| {
            let pts = MediaTime::new(number * i64::from(frame_ticks), rate);
            let duration = MediaDuration::new(frame_ticks.into(), rate);
            let (keyframe, capture) = (number == 0, WallTime(0));
            Frame { pts, dts: pts, duration, keyframe, capture, payload: payload.into() }
        };
        let parts = PartPlan { target_ticks: frame_ticks, frame_ticks };
        let config = TrackConfig { version: ConfigVersion(0), codec, rate, parts };
        Self { config, frames: (0..).zip(payloads).map(frame).collect() }
    }
}

fn video() -> Track {
    let config = H264Config::from_parameter_sets(vec![h264::SPS.into()], vec![h264::PPS.into()]);
    let payloads = [h264::KEYFRAME, h264::DELTA_FRAME].map(with_length::<4>);
    Track::new(Codec::H264(config.unwrap()), ClockRate::VIDEO, 3_600, payloads)
}

fn audio() -> Track {
    let codec = Codec::Aac(AacConfig::lc(48_000, 1).unwrap());
    Track::new(codec, ClockRate::new(48_000).unwrap(), 1_024, [AAC.into(), AAC.into()])
}

fn mpeg_ts(tracks: &[Track]) -> Vec<u8> {
    let mut muxer = ts::Muxer::new(tracks.iter().map(|track| &track.config)).unwrap();
    let mut segment = BytesMut::new();
    for (index, track) in tracks.iter().enumerate() {
        for frame in &track.frames {
            muxer.push(index, frame, &track.config, &mut segment).unwrap();
        }
    }
    segment.into()
}

/// The init section, and a segment with an event.
fn mp4(track: &Track) -> (Vec<u8>, Vec<u8>) {
    let content = Content::recognize(KLV.into()).unwrap();
    let event = Event { id: 1, at: WallTime(0), due: 0, is_repeat: false, content };
    let mut segment = BytesMut::new();
    emsg::write(&[event], track.config.rate, &mut segment);
    segment.extend(fmp4::fragment(1, &track.frames, &track.config).unwrap().to_bytes());
    (fmp4::init_section(&track.config).unwrap().into(), segment.into())
}

fn packed_audio(frame: &[u8]) -> Vec<u8> {
    let timestamp = b"ID3\x04\0\0\0\0\0\x3fPRIV\0\0\0\x35\0\0\
        com.apple.streaming.transportStreamTimestamp\0\0\0\0\0\0\x01\x5f\x90";
    [timestamp, &id3::user_text("lot", b"7")[..], frame, frame].concat()
}
