//! Valid connections, descriptions and packets of cameras.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::BufMut as _;

use crate::fuzz::samples::{AAC, AC3, ADTS, KLV, OPUS, h264, h265, mp3, with_length};

/// A track's `m=` section, and the payloads of its packets, frame by frame.
struct Track {
    section: String,
    frame_ticks: u32,
    frames: Vec<Vec<Vec<u8>>>,
}

impl Track {
    fn new(kind: &str, map: &str, parameters: &str, frame_ticks: u32) -> Self {
        let section = format!(
            "m={kind} 0 RTP/AVP 96\r\na=rtpmap:96 {map}\r\na=fmtp:96 {parameters}\r\n\
             a=control:{kind}\r\n"
        );
        Self { section, frame_ticks, frames: Vec::new() }
    }

    /// Adds frames of one packet each.
    fn repeating(mut self, payload: &[u8]) -> Self {
        self.frames.extend(std::iter::repeat_n(vec![payload.to_vec()], 4));
        self
    }
}

/// With parameter sets in the description and in an aggregate, and a keyframe in fragments.
fn h264_track() -> Track {
    let sets = [h264::SPS, h264::PPS].map(|set| BASE64_STANDARD.encode(set)).join(",");
    let mut track =
        Track::new("video", "H264/90000", &format!("sprop-parameter-sets={sets}"), 3_600);
    track.frames.push(vec![
        [vec![0x78], with_length::<2>(h264::SPS), with_length::<2>(h264::PPS)].concat(),
        [b"\x7c\x85", &h264::KEYFRAME[1..4]].concat(),
        [b"\x7c\x45", &h264::KEYFRAME[4..]].concat(),
    ]);
    track.repeating(h264::DELTA_FRAME)
}

fn h265_track() -> Track {
    let vps = BASE64_STANDARD.encode(h265::VPS);
    let mut track = Track::new("video", "H265/90000", &format!("sprop-vps={vps}"), 3_600);
    track.frames.push(vec![
        [vec![0x60, 1], with_length::<2>(h265::SPS), with_length::<2>(h265::PPS)].concat(),
        [b"\x62\x01\x94", &h265::KEYFRAME[2..6]].concat(),
        [b"\x62\x01\x54", &h265::KEYFRAME[6..]].concat(),
    ]);
    track.repeating(h265::DELTA_FRAME)
}

fn aac_track() -> Track {
    let parameters = "mode=AAC-hbr;config=1408;sizelength=13;indexlength=3";
    let payload = [b"\0\x10\0\x20", AAC].concat();
    Track::new("audio", "MPEG4-GENERIC/16000", parameters, 1_024).repeating(&payload)
}

/// The tracks of each camera.
fn cameras() -> Vec<Vec<Track>> {
    let audio = |map, parameters, frame_ticks, payload: &[u8]| {
        vec![Track::new("audio", map, parameters, frame_ticks).repeating(payload)]
    };
    let klv = Track::new("application", "SMPTE336M/90000", "", 3_600).repeating(KLV);
    vec![
        vec![h264_track(), aac_track()],
        vec![h265_track(), klv],
        audio("AAC/16000", "", 1_024, ADTS),
        audio("MP4A-LATM/16000", "cpresent=0;config=40002810", 1_024, &with_length::<1>(AAC)),
        audio("opus/48000/2", "", 960, OPUS),
        audio("PCMU/8000", "", 200, &[0xff; 200]),
        audio("MPA/90000", "", 2_160, &[vec![0; 4], mp3()].concat()),
        audio("AC3/48000", "", 1_536, &[b"\0\x01", AC3].concat()),
    ]
}

fn describe(tracks: &[Track]) -> String {
    let sections: String = tracks.iter().map(|track| track.section.as_str()).collect();
    format!("v=0\r\na=control:*\r\n{sections}")
}

pub(super) fn descriptions() -> Vec<Vec<u8>> {
    let mut all: Vec<_> = cameras().iter().map(|tracks| describe(tracks)).collect();
    all.push(
        "v=0\nm=audio 9 UDP/TLS/RTP/SAVPF 111\na=rtpmap:111 opus/48000/2\na=sendonly\na=msid:a b\n\
         m=audio 0 RTP/AVP 8\na=lang:de\na=control:rtsp://camera.example/2\n"
            .into(),
    );
    all.into_iter().map(String::into_bytes).collect()
}

fn sender_report(ssrc: u32) -> Vec<u8> {
    let mut report = b"\x80\xc8\0\x06".to_vec();
    report.put_u32(ssrc);
    // The NTP time.
    report.put_u64(4_000_000_000 << 32);
    // The RTP timestamp, and the counts of packets and bytes.
    report.put_bytes(0, 12);
    report
}

fn packets(track: &Track, ssrc: u32) -> Vec<Vec<u8>> {
    let mut packets = vec![sender_report(ssrc)];
    for (number, payloads) in (0..).zip(&track.frames) {
        for (at, payload) in payloads.iter().enumerate() {
            let marker = if at + 1 == payloads.len() { 0x80 } else { 0 };
            let mut packet = vec![0x80, marker | 96];
            packet.put_u16(packets.len() as u16);
            packet.put_u32(number * track.frame_ticks);
            packet.put_u32(ssrc);
            packet.put_slice(payload);
            packets.push(packet);
        }
    }
    packets
}

pub(super) fn sessions() -> Vec<Vec<u8>> {
    const MILLISECONDS_APART: u8 = 30;
    let session = |tracks: &Vec<Track>| {
        let mut bytes = describe(tracks).into_bytes();
        bytes.push(0);
        for packet in (0..).zip(tracks).flat_map(|(ssrc, track)| packets(track, ssrc)) {
            bytes.push(MILLISECONDS_APART);
            bytes.extend(with_length::<1>(&packet));
        }
        bytes
    };
    cameras().iter().map(session).collect()
}

pub(super) fn connections() -> Vec<Vec<u8>> {
    let tracks = [h264_track(), aac_track()];
    let sdp = describe(&tracks);
    let length = sdp.len();
    let early_packet = [&b"$\0"[..], &with_length::<2>(&packets(&tracks[0], 0)[1])].concat();
    let connection = |challenge: &str| {
        let responses = format!(
            "RTSP/1.0 401 Unauthorized\r\nWWW-Authenticate: {challenge}\r\n\r\n\
             RTSP/1.0 200 OK\r\nContent-Base: /main/\r\nContent-Length: {length}\r\n\r\n{sdp}\
             RTSP/1.0 404 Not Found\r\n\r\n\
             RTSP/1.0 200 OK\r\nSession: 7;timeout=60\r\nTransport: RTP/AVP/TCP;interleaved=0-1\r\n\r\n\
             OPTIONS * RTSP/1.0\r\nCSeq: 1\r\n\r\n\
             RTSP/1.0 200 OK\r\nSession: 7\r\n\r\n"
        );
        [responses.as_bytes(), &early_packet, b"RTSP/1.0 200 OK\r\n\r\n"].concat()
    };
    ["Basic realm=\"a\"", "Digest realm=\"a\", nonce=\"b\", qop=\"auth\","].map(connection).into()
}
