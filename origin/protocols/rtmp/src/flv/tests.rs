use super::*;

fn video(body: &[u8]) -> Result<TrackTags<VideoPacket>, FlvError> {
    video_tags(Bytes::copy_from_slice(body))
}

fn audio(body: &[u8]) -> Result<TrackTags<AudioTag>, FlvError> {
    audio_tags(Bytes::copy_from_slice(body))
}

fn frame(codec: VideoCodec, keyframe: bool, composition: i32, nanos: u32) -> VideoPacket {
    VideoPacket::Frame { codec, keyframe, composition, nanos, data: Bytes::from_static(b"data") }
}

fn video_of(parts: &[&[u8]]) -> VideoPacket {
    let [(0, tag)] = &video(&parts.concat()).unwrap()[..] else { panic!("one tag of track 0") };
    tag.clone()
}

fn audio_of(parts: &[&[u8]]) -> AudioTag {
    audio(&parts.concat()).unwrap().pop().unwrap().1
}

#[test]
fn legacy_video_tags_are_read() {
    let record = Bytes::from_static(b"avcC");
    assert_eq!(
        video_of(&[&[0x17, 0, 0, 0, 0], b"avcC"]),
        VideoPacket::Header(VideoCodec::Avc, record.clone())
    );
    assert_eq!(
        video_of(&[&[0x1c, 0, 0, 0, 0], b"avcC"]),
        VideoPacket::Header(VideoCodec::Hevc, record)
    );
    assert_eq!(video_of(&[&[0x17, 1, 0, 0, 80], b"data"]), frame(VideoCodec::Avc, true, 80, 0));
    assert_eq!(
        video_of(&[&[0x27, 1, 0xff, 0xff, 0xd8], b"data"]),
        frame(VideoCodec::Avc, false, -40, 0)
    );
    assert_eq!(video_of(&[&[0x27, 2, 0, 0, 0]]), VideoPacket::End);
    assert_eq!(video_of(&[&[0x12], b"data"]), frame(VideoCodec::Legacy(2), true, 0, 0));
    for ignored in [&[0x57, 0][..], &[0x17, 1, 0, 0, 0]] {
        assert_eq!(video(ignored), Ok(Vec::new()), "{ignored:?}");
    }
}

#[test]
fn enhanced_video_tags_are_read() {
    let config = Bytes::from_static(b"conf");
    for (four_cc, codec) in [
        (b"avc1", VideoCodec::Avc),
        (b"hvc1", VideoCodec::Hevc),
        (b"av01", VideoCodec::Av1),
        (b"vp09", VideoCodec::Vp9),
        (b"vvc1", VideoCodec::FourCc(*b"vvc1")),
    ] {
        let header = VideoPacket::Header(codec, config.clone());
        assert_eq!(video_of(&[&[0x90], four_cc, b"conf"]), header);
        assert_eq!(video_of(&[&[0xa3], four_cc, b"data"]), frame(codec, false, 0, 0));
        assert_eq!(video_of(&[&[0x92], four_cc]), VideoPacket::End);
        assert_eq!(video(&[&[0x94][..], four_cc, b"amf"].concat()), Ok(Vec::new()));
    }
    let composed = video_of(&[&[0x91], b"hvc1", &[0, 0, 33], b"data"]);
    assert_eq!(composed, frame(VideoCodec::Hevc, true, 33, 0));
    assert_eq!(video_of(&[&[0x91], b"av01", b"data"]), frame(VideoCodec::Av1, true, 0, 0));
    assert_eq!(
        video_of(&[&[0x95], b"av01", b"descriptor"]),
        VideoPacket::TsHeader(VideoCodec::Av1)
    );
    assert_eq!(video(&[0xd0, 0]), Ok(Vec::new()), "a seek command");
}

#[test]
fn enhanced_audio_tags_are_read() {
    let config = Bytes::from_static(b"conf");
    let data = Bytes::from_static(b"data");
    for (four_cc, codec) in [
        (b"Opus", AudioCodec::Opus),
        (b"mp4a", AudioCodec::Aac),
        (b"fLaC", AudioCodec::FourCc(*b"fLaC")),
    ] {
        assert_eq!(audio_of(&[&[0x90], four_cc, b"conf"]), AudioTag::Header(codec, config.clone()));
        assert_eq!(
            audio_of(&[&[0x91], four_cc, b"data"]),
            AudioTag::Frame { codec, nanos: 0, data: data.clone() }
        );
        assert_eq!(audio_of(&[&[0x92], four_cc]), AudioTag::End);
        let channels = audio(&[&[0x94][..], four_cc, &[1, 2]].concat());
        assert_eq!(channels, Ok(Vec::new()));
    }
    assert_eq!(audio_of(&[&[0xaf, 0], b"conf"]), AudioTag::Header(AudioCodec::Aac, config));
    assert_eq!(
        audio_of(&[&[0x2f], b"data"]),
        AudioTag::Frame { codec: AudioCodec::Legacy(2), nanos: 0, data }
    );
}

#[test]
fn a_nanosecond_offset_refines_the_timestamp() {
    let offset = [0x97, 2, 0x07, 0xa1, 0x20, 0x01];
    assert_eq!(video_of(&[&offset, b"av01", b"data"]), frame(VideoCodec::Av1, true, 0, 500_000));
    let AudioTag::Frame { nanos, .. } = audio_of(&[&offset, b"Opus", b"data"]) else {
        panic!("no frame")
    };
    assert_eq!(nanos, 500_000);
    // An unknown modifier with a long body is skipped.
    let mut long = vec![0x97, 255, 1, 0];
    long.extend([0; 257]);
    long.push(0x13);
    assert_eq!(video_of(&[&long, b"vp09", b"data"]), frame(VideoCodec::Vp9, true, 0, 0));
    let absurd = [0x97, 2, 0xff, 0xff, 0xff, 0x01];
    assert_eq!(video_of(&[&absurd, b"av01", b"data"]), frame(VideoCodec::Av1, true, 0, 999_999));
}

#[test]
fn multitrack_packets_are_split() {
    let one = video(b"\x96\x01hvc1\x00\x00\x00\x05data").unwrap();
    assert_eq!(one, [(0, frame(VideoCodec::Hevc, true, 5, 0))]);
    let other = video(b"\x96\x03hvc1\x01data").unwrap();
    assert_eq!(other, [(1, frame(VideoCodec::Hevc, true, 0, 0))]);
    let many = video(b"\x96\x13av01\x01\0\0\x04data\x00\0\0\x04data").unwrap();
    assert_eq!(many, [1, 0].map(|id| (id, frame(VideoCodec::Av1, true, 0, 0))));
    let codecs = audio(b"\x95\x21Opus\x00\0\0\x04datamp4a\x02\0\0\x01x").unwrap();
    let frame = |codec, data| AudioTag::Frame { codec, nanos: 0, data: Bytes::from_static(data) };
    assert_eq!(codecs, [(0, frame(AudioCodec::Opus, b"data")), (2, frame(AudioCodec::Aac, b"x"))]);
    let too_many = [&b"\x96\x13av01"[..], &b"\x01\0\0\0".repeat(TRACKS_MAX + 1)].concat();
    assert_eq!(video(&too_many), Err(FlvError::TooManyTracks));
}

#[test]
fn the_colour_of_a_metadata_packet_is_read() {
    use crate::amf0::{Value, encode};
    let packet = |info: Value| {
        let mut body = bytes::BytesMut::from(&b"\x94hvc1"[..]);
        encode(&Value::text("colorInfo"), &mut body);
        encode(&info, &mut body);
        video(&body).unwrap()
    };
    let transfer = Value::object([("transferCharacteristics", Value::Number(16.0))]);
    let hdr = Value::object([("colorConfig", transfer)]);
    assert_eq!(packet(hdr), [(0, VideoPacket::Transfer(Some(16)))]);
    assert_eq!(packet(Value::Undefined), [(0, VideoPacket::Transfer(None))]);
    assert_eq!(video(b"\x94hvc1\x02\0\x01x\x05"), Ok(Vec::new()));
}

#[test]
fn bad_tags_end_in_clear_errors() {
    let modifiers = [&[0x97][..], &[0, 0, 0x07].repeat(MODIFIERS_MAX + 1)].concat();
    for (case, body, expected) in [
        ("nothing", &b""[..], FlvError::Truncated),
        ("no packet type", b"\x17", FlvError::Truncated),
        ("no composition time", b"\x17\x01\0\0", FlvError::Truncated),
        ("unknown AVC packet", b"\x17\x09\0\0\0", FlvError::PacketType(9)),
        ("no FourCC", b"\x90hv", FlvError::Truncated),
        ("no enhanced composition time", b"\x91hvc1\0\0", FlvError::Truncated),
        ("unknown enhanced packet", b"\x9ahvc1", FlvError::PacketType(10)),
        ("a modifier longer than the tag", b"\x97\xff\xff\xff\0", FlvError::Truncated),
        ("modifiers without end", &modifiers, FlvError::TooManyModifiers),
        ("tracks in tracks", b"\x96\x16hvc1\0", FlvError::Multitrack(6)),
        ("an unknown multitrack", b"\x96\x31hvc1\0", FlvError::Multitrack(3)),
        ("a track longer than the tag", b"\x96\x11hvc1\x00\xff\xff\xffx", FlvError::Truncated),
    ] {
        assert_eq!(video(body), Err(expected), "{case}");
    }
    for (case, body, expected) in [
        ("nothing", &b""[..], FlvError::Truncated),
        ("no packet type", b"\xaf", FlvError::Truncated),
        ("unknown AAC packet", b"\xaf\x02", FlvError::PacketType(2)),
        ("no FourCC", b"\x91Op", FlvError::Truncated),
        ("unknown enhanced packet", b"\x93Opus", FlvError::PacketType(3)),
    ] {
        assert_eq!(audio(body), Err(expected), "{case}");
    }
}
