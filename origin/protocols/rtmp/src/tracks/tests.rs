use headwater_media::codec::h264::H264Config;
use headwater_media::codec::nal::length_prefixed_units;

use super::*;
use crate::session::Event;
use crate::testing::{RECORDED, RECORDED_AV1, RECORDED_H265, recorded_events};

const VIDEO: TrackKey = TrackKey { kind: MediaKind::Video, id: 0 };

/// Flushes and returns all events.
fn drain(tracks: &mut Demuxer) -> Vec<DemuxEvent> {
    tracks.finish();
    std::iter::from_fn(|| tracks.poll()).collect()
}

fn frames(events: &[DemuxEvent]) -> Vec<&DemuxedFrame> {
    let frames = events.iter().filter_map(|event| match event {
        DemuxEvent::Frame(frame) => Some(frame),
        _ => None,
    });
    frames.collect()
}

/// The recording's video tags: the header, then the frames.
fn video_tags() -> Vec<(u32, Bytes)> {
    let tags = recorded_events(RECORDED).into_iter().filter_map(|event| match event {
        Event::Video(time, body) => Some((time, body)),
        _ => None,
    });
    tags.collect()
}

fn audio_tags() -> Vec<(u32, Bytes)> {
    let tags = recorded_events(RECORDED).into_iter().filter_map(|event| match event {
        Event::Audio(time, body) => Some((time, body)),
        _ => None,
    });
    tags.collect()
}

/// Rewrites a legacy video tag as an Enhanced RTMP tag.
fn enhanced(body: &Bytes, packet_type: u8, extra: &[u8]) -> Bytes {
    let mut tag = vec![0x80 | body[0] & 0x70 | packet_type];
    tag.extend_from_slice(extra);
    tag.extend_from_slice(b"avc1");
    tag.extend_from_slice(if packet_type == 1 { &body[2..] } else { &body[5..] });
    tag.into()
}

#[test]
fn metadata_announces_supported_codecs() {
    let number = |four_cc: &[u8; 4]| Value::Number(f64::from(u32::from_be_bytes(*four_cc)));
    for (video, audio, expected) in [
        (Value::Number(7.0), Value::Number(10.0), 2),
        (number(b"hvc1"), number(b"Opus"), 2),
        (Value::text("avc1"), Value::text("mp4a"), 2),
        (Value::Number(12.0), Value::Number(2.0), 1),
        (Value::Number(2.0), Value::Null, 0),
        (Value::Number(-1.0), Value::Number(f64::NAN), 0),
        (Value::text("h264"), Value::text("a long name"), 0),
    ] {
        let mut tracks = Demuxer::default();
        let metadata = Value::object([("videocodecid", video.clone()), ("audiocodecid", audio)]);
        tracks.metadata(&metadata);
        tracks.metadata(&metadata);
        assert_eq!(drain(&mut tracks).len(), expected, "{video:?}");
    }
}

#[test]
fn b_frames_keep_their_composition_times() {
    let mut tracks = Demuxer::default();
    for (time, body) in video_tags() {
        tracks.video(time, body).unwrap();
    }
    let events = drain(&mut tracks);
    assert_eq!(events[0], DemuxEvent::Announce(MediaKind::Video));
    assert!(matches!(events[1], DemuxEvent::Configure(VIDEO, Codec::H264(_))));
    let frames = frames(&events);
    assert_eq!(frames.len(), 30);
    assert!(frames[0].keyframe && !frames[1].keyframe);
    let mut shown: Vec<_> = frames.iter().map(|frame| frame.pts.micros() / 1_000).collect();
    assert!(!shown.is_sorted(), "B-frames are reordered");
    shown.sort_unstable();
    for pair in shown.windows(2) {
        assert!((66..=67).contains(&(pair[1] - pair[0])), "15 fps: {pair:?}");
    }
    assert!(frames.is_sorted_by_key(|frame| frame.dts.micros()));
}

/// Demuxes a recording.
fn tracks_of(recording: &[u8]) -> Vec<DemuxEvent> {
    let mut tracks = Demuxer::default();
    for event in recorded_events(recording) {
        match event {
            Event::Metadata(metadata) => tracks.metadata(&metadata),
            Event::Video(time, body) => tracks.video(time, body).unwrap(),
            Event::Audio(time, body) => tracks.audio(time, body).unwrap(),
            _ => {}
        }
    }
    drain(&mut tracks)
}

fn codecs(events: &[DemuxEvent]) -> Vec<&Codec> {
    let codecs = events.iter().filter_map(|event| match event {
        DemuxEvent::Configure(_, codec) => Some(codec),
        _ => None,
    });
    codecs.collect()
}

fn count(frames: &[&DemuxedFrame], kind: MediaKind) -> usize {
    frames.iter().filter(|frame| frame.track.kind == kind).count()
}

#[test]
fn av1_and_opus_work_over_enhanced_rtmp() {
    let events = tracks_of(RECORDED_AV1);
    // The av1C and the in-band sequence header differ in their colour fields.
    let codecs = codecs(&events);
    let [Codec::Av1(first), Codec::Opus(opus), Codec::Av1(second)] = &codecs[..] else {
        panic!("{codecs:?}")
    };
    assert_eq!((first.resolution, first.resolution.width), (second.resolution, 96));
    assert_eq!(opus.channels, 1);
    let frames = frames(&events);
    assert_eq!(count(&frames, MediaKind::Video), 10);
    assert_eq!(count(&frames, MediaKind::Audio), 51);
    assert!(frames.iter().find(|frame| frame.track.kind == MediaKind::Video).unwrap().keyframe);
}

#[test]
fn h265_with_b_frames_works_over_enhanced_rtmp_and_the_legacy_id() {
    let events = tracks_of(RECORDED_H265);
    let codecs = codecs(&events);
    let [Codec::H265(config), Codec::Opus(_)] = &codecs[..] else { panic!("{codecs:?}") };
    assert_eq!((config.resolution.width, config.resolution.height), (96, 64));
    let frames = frames(&events);
    assert_eq!(count(&frames, MediaKind::Video), 15);
    let mut shown: Vec<_> = frames
        .iter()
        .filter(|frame| frame.track.kind == MediaKind::Video)
        .map(|frame| frame.pts.micros())
        .collect();
    assert!(!shown.is_sorted(), "there are B-frames");
    shown.sort_unstable();
    assert!(shown.windows(2).all(|pair| pair[1] - pair[0] == 100_000), "{shown:?}");

    let mut tracks = Demuxer::default();
    for event in recorded_events(RECORDED_H265) {
        let Event::Video(time, body) = event else { continue };
        // Legacy layout: frame type, then packet type 0 or 1 with a composition time.
        let (packet_type, rest) = match body[0] & 0x0f {
            0 => (0, [&[0; 3], &body[5..]].concat()),
            1 => (1, body[5..].to_vec()),
            3 => (1, [&[0; 3], &body[5..]].concat()),
            _ => continue,
        };
        let head = [body[0] & 0x70 | 12, packet_type];
        tracks.video(time, [&head[..], &rest].concat().into()).unwrap();
    }
    let legacy = drain(&mut tracks);
    assert_eq!(self::frames(&legacy).len(), 15);
}

#[test]
fn vp9_is_configured_by_its_keyframes() {
    // A keyframe header (profile 0, 96x64), then an inter frame.
    let key = b"\x91vp09\x82\x49\x83\x42\x00\x05\xf0\x03\xf0\x00";
    let other = b"\xa3vp09\x86\x00\x00";
    let mut tracks = Demuxer::default();
    assert_eq!(tracks.video(0, Bytes::from_static(other)), Err(TagError::NoHeader));
    tracks.video(0, Bytes::from_static(b"\x90vp09\x01\0\0\0\0\x0a\x80\x02\x02\x02\0\0")).unwrap();
    for (time, body) in [(0, &key[..]), (33, &other[..]), (66, &key[..])] {
        tracks.video(time, Bytes::copy_from_slice(body)).unwrap();
    }
    let events = drain(&mut tracks);
    assert!(matches!(&codecs(&events)[..], [Codec::Vp9(vp9)] if vp9.resolution.width == 96));
    let keys: Vec<_> = frames(&events).iter().map(|frame| frame.keyframe).collect();
    assert_eq!(keys, [true, false, true]);
    let broken = Bytes::from_static(b"\x91vp09\x00");
    assert!(matches!(tracks.video(99, broken), Err(TagError::Codec(_))));
}

#[test]
fn negative_composition_times_put_pts_before_dts() {
    let mut tracks = Demuxer::default();
    let tags = video_tags();
    tracks.video(0, tags[0].1.clone()).unwrap();
    let mut body = tags[1].1.to_vec();
    body[2..5].copy_from_slice(&[0xff, 0xff, 0xd8]);
    tracks.video(100, body.into()).unwrap();
    let events = drain(&mut tracks);
    let frames = frames(&events);
    assert_eq!((frames[0].dts.micros(), frames[0].pts.micros()), (100_000, 60_000));
}

#[test]
fn enhanced_tags_lead_to_the_same_frames_as_legacy_ones() {
    let (mut legacy, mut modern) = (Demuxer::default(), Demuxer::default());
    for (time, body) in video_tags() {
        match body[1] {
            0 => modern.video(time, enhanced(&body, 0, &[])).unwrap(),
            1 => modern.video(time, enhanced(&body, 1, &[])).unwrap(),
            _ => {}
        }
        legacy.video(time, body).unwrap();
    }
    assert_eq!(drain(&mut legacy), drain(&mut modern));
}

#[test]
fn nanoseconds_refine_a_frames_time() {
    let mut tracks = Demuxer::default();
    let tags = video_tags();
    tracks.video(0, tags[0].1.clone()).unwrap();
    // ModEx of 3 bytes, 500,000 ns, then the packet type of a frame without composition time.
    let frame = enhanced(&tags[1].1, 7, &[2, 0x07, 0xa1, 0x20, 0x03]);
    tracks.video(33, frame).unwrap();
    assert_eq!(frames(&drain(&mut tracks))[0].dts.micros(), 33_500);
}

#[test]
fn a_repeated_header_is_ignored() {
    let mut tracks = Demuxer::default();
    let header = &video_tags()[0].1;
    let audio_header = &audio_tags()[0].1;
    for _ in 0..3 {
        tracks.video(0, header.clone()).unwrap();
        tracks.audio(0, audio_header.clone()).unwrap();
    }
    let events = drain(&mut tracks);
    assert_eq!(events.len(), 4, "two announcements, two configurations: {events:?}");
}

#[test]
fn an_unsupported_codec_is_omitted_and_the_rest_continues() {
    let mut tracks = Demuxer::default();
    for body in [&[0x2fu8, 1, 2][..], &[0x2f, 3, 4], &[0xb2, 1]] {
        tracks.audio(0, Bytes::copy_from_slice(body)).unwrap();
    }
    for (time, body) in video_tags() {
        tracks.video(time, body).unwrap();
    }
    let events = drain(&mut tracks);
    let DemuxEvent::Omit(key, text) = &events[0] else { panic!("{events:?}") };
    assert_eq!(*key, "rtmp_audio_codec");
    assert!(text.contains("MP3") && text.contains("AAC or Opus"), "{text}");
    assert_eq!(events.iter().filter(|event| matches!(event, DemuxEvent::Omit(..))).count(), 1);
    assert_eq!(frames(&events).len(), 30);

    let mut tracks = Demuxer::default();
    tracks.video(0, Bytes::from_static(&[0x12, 1])).unwrap();
    tracks.video(0, Bytes::from_static(b"\x90vvc1conf")).unwrap();
    let events = drain(&mut tracks);
    assert!(matches!(&events[..], [DemuxEvent::Omit("rtmp_video_codec", text)]
        if text.contains("Sorenson")));
}

#[test]
fn a_header_of_an_unsupported_kind_leaves_its_track_out() {
    let mut tracks = Demuxer::default();
    // AAC Main at 44.1 kHz.
    tracks.audio(0, Bytes::from_static(&[0xaf, 0, 0x0a, 0x10])).unwrap();
    tracks.audio(0, audio_tags()[1].1.clone()).unwrap();
    let events = drain(&mut tracks);
    assert!(matches!(&events[..], [DemuxEvent::Omit("rtmp_audio_header", text)]
        if text.contains("AAC-LC")));
    tracks.audio(0, audio_tags()[0].1.clone()).unwrap();
    tracks.audio(0, audio_tags()[1].1.clone()).unwrap();
    assert_eq!(frames(&drain(&mut tracks)).len(), 1, "a supported header restores the track");
}

#[test]
fn ts_headers_are_warned_about() {
    let mut tracks = Demuxer::default();
    tracks.video(0, Bytes::from_static(b"\x95av01descriptor")).unwrap();
    let events = drain(&mut tracks);
    let keys: Vec<_> = events
        .iter()
        .filter_map(|event| match event {
            DemuxEvent::Warn(key, _) => Some(*key),
            _ => None,
        })
        .collect();
    assert_eq!(keys, ["rtmp_video_ts_header"]);
}

#[test]
fn frames_without_their_codecs_header_are_refused() {
    let mut tracks = Demuxer::default();
    let frame = &video_tags()[1].1;
    assert_eq!(tracks.video(0, frame.clone()), Err(TagError::NoHeader));
    assert_eq!(tracks.audio(0, audio_tags()[1].1.clone()), Err(TagError::NoHeader));
    let opus = Bytes::from_static(b"\x91Opusdata");
    tracks.audio(0, audio_tags()[0].1.clone()).unwrap();
    assert_eq!(tracks.audio(0, opus), Err(TagError::NoHeader), "AAC's header is not Opus's");
    assert!(frames(&drain(&mut tracks)).is_empty());
}

#[test]
fn headers_and_access_units_that_cannot_be_used_are_refused() {
    let mut tracks = Demuxer::default();
    for body in [
        &b"\x17\0\0\0\0"[..],
        b"\x17\0\0\0\0\x01\x64",
        b"\x1c\0\0\0\0\x01",
        b"\x90av01",
        b"\x90hvc1\x01\x02",
    ] {
        let refused = tracks.video(0, Bytes::copy_from_slice(body));
        assert!(matches!(refused, Err(TagError::Codec(_))), "{body:?}: {refused:?}");
    }
    for body in [&b"\xaf\0"[..], b"\xaf\0\0", b"\x90Opus", b"\x90OpusHead"] {
        let refused = tracks.audio(0, Bytes::copy_from_slice(body));
        assert!(matches!(refused, Err(TagError::Codec(_))), "{body:?}: {refused:?}");
    }
    tracks.video(0, video_tags()[0].1.clone()).unwrap();
    let cut = Bytes::from_static(b"\x17\x01\0\0\0\0\0\0\xffshort");
    assert!(matches!(tracks.video(0, cut), Err(TagError::Codec(_))));
}

#[test]
fn a_stream_without_a_record_begins_with_the_parameter_sets_of_its_keyframe() {
    let tags = video_tags();
    let (config, _) = H264Config::from_avcc(&tags[0].1[5..]).unwrap();
    let (head, data) = tags[1].1.split_at(5);
    let mut keyframe = head.to_vec();
    for unit in config.sps.iter().chain(&config.pps) {
        keyframe.extend(u32::try_from(unit.len()).unwrap().to_be_bytes());
        keyframe.extend(unit);
    }
    keyframe.extend(data);
    let shown = |beginning: &[Bytes]| {
        let mut tracks = Demuxer::default();
        let rest = tags[2..].iter().map(|(time, body)| (*time, body));
        for (time, body) in beginning.iter().map(|body| (0, body)).chain(rest) {
            tracks.video(time, body.clone()).unwrap();
        }
        let events = drain(&mut tracks);
        assert!(events.iter().any(|event| matches!(event, DemuxEvent::Configure(..))));
        frames(&events).iter().map(|frame| (frame.pts, frame.keyframe)).collect::<Vec<_>>()
    };
    assert_eq!(shown(&[keyframe.into()]), shown(&[tags[0].1.clone(), tags[1].1.clone()]));
}

/// The five header bytes of `body`, followed by length-prefixed `units`.
fn of_units<'a>(body: &Bytes, units: impl IntoIterator<Item = &'a [u8]>) -> Bytes {
    let mut tag = body[..5].to_vec();
    for unit in units {
        tag.extend(u32::try_from(unit.len()).unwrap().to_be_bytes());
        tag.extend(unit);
    }
    tag.into()
}

#[test]
fn start_codes_inside_a_length_prefixed_unit_are_split() {
    let tags = video_tags();
    let played = |joined: bool| {
        let mut tracks = Demuxer::default();
        for (at, (time, body)) in tags.iter().enumerate() {
            let units = length_prefixed_units(&body[5..], 4);
            let body = match units {
                // Android encoders write one length, then units separated by start codes.
                Ok(units) if joined && at > 0 => {
                    of_units(body, [units.join(&[0, 0, 0, 1][..]).as_slice()])
                }
                _ => body.clone(),
            };
            tracks.video(*time, body).unwrap();
        }
        drain(&mut tracks)
    };
    let (usual, joined) = (played(false), played(true));
    assert!(frames(&usual).iter().any(|frame| frame.keyframe));
    assert_eq!(joined, usual);
}

#[test]
fn slices_in_tags_of_their_own_are_one_frame() {
    let times = |in_pieces: bool| {
        let mut tracks = Demuxer::default();
        for (time, body) in video_tags() {
            // A slice that begins with the second macroblock.
            let piece = of_units(&body, [&[0x41, 0x58, 0x80, 0x80][..]]);
            let is_frame = body[1] == 1;
            tracks.video(time, body).unwrap();
            if in_pieces && is_frame {
                tracks.video(time, piece).unwrap();
            }
        }
        let events = drain(&mut tracks);
        let frames = frames(&events);
        let times = frames.iter().map(|frame| (frame.pts, frame.dts, frame.keyframe));
        (times.collect::<Vec<_>>(), frames.iter().map(|frame| frame.payload.len()).sum::<usize>())
    };
    let ((usual, bytes), (in_pieces, more)) = (times(false), times(true));
    assert_eq!(in_pieces, usual);
    assert_eq!(more, bytes + 30 * 8, "all slices are there");
}

#[test]
fn multiple_tracks_are_demuxed() {
    let (video, audio) = (video_tags(), audio_tags());
    // Adds track 2 of each kind after the default tracks.
    let further = |body: &Bytes, kind: u8, four_cc: &[u8], skip: usize| {
        let head = [0x90 | kind, body[1]];
        Bytes::from([&head, four_cc, &[2], &body[skip..]].concat())
    };
    let mut tracks = Demuxer::default();
    let info = Value::object([("language", Value::text("fra"))]);
    let map = Value::object([("2", info)]);
    tracks.metadata(&Value::object([("audioTrackIdInfoMap", map)]));
    for at in 0..3 {
        tracks.video(0, video[at].1.clone()).unwrap();
        tracks.audio(0, audio[at].1.clone()).unwrap();
        // A sequence start has no composition time.
        let skip = if at == 0 { 5 } else { 2 };
        tracks.video(0, further(&video[at].1, 6, b"avc1", skip)).unwrap();
        tracks.audio(0, further(&audio[at].1, 5, b"mp4a", 2)).unwrap();
    }
    let events = drain(&mut tracks);
    for kind in [MediaKind::Video, MediaKind::Audio] {
        for id in [0, 2] {
            let key = TrackKey { kind, id };
            let its = |frame: &&&DemuxedFrame| frame.track == key;
            assert_eq!(frames(&events).iter().filter(its).count(), 2, "{key:?}");
        }
    }
    let labels = events.iter().filter_map(|event| match event {
        DemuxEvent::Label(key, labels) => Some((key.id, labels.language.as_ref()?.as_str())),
        _ => None,
    });
    assert_eq!(labels.collect::<Vec<_>>(), [(2, "fr")]);
}

#[test]
fn aac_without_a_sequence_header_is_configured_from_adts() {
    use headwater_media::codec::aac::AacConfig;
    use headwater_media::codec::aac::adts::write_adts_header;
    let config = AacConfig::lc(44_100, 2).unwrap();
    let tags = audio_tags();
    let mut tracks = Demuxer::default();
    for (time, body) in &tags[1..] {
        let header = write_adts_header(&config, body.len() - 2).unwrap();
        tracks.audio(*time, [&body[..2], &header, &body[2..]].concat().into()).unwrap();
    }
    let events = drain(&mut tracks);
    assert_eq!(codecs(&events), [&Codec::Aac(config)]);
    let frames = frames(&events);
    assert_eq!(frames.len(), tags.len() - 1);
    assert!(frames.iter().zip(&tags[1..]).all(|(frame, (_, body))| frame.payload == body[2..]));
    // With neither header, a warning explains the missing audio.
    let mut tracks = Demuxer::default();
    for _ in 0..MISSING_HEADER_FRAMES {
        assert_eq!(tracks.audio(0, tags[1].1.clone()), Err(TagError::NoHeader));
    }
    assert!(matches!(drain(&mut tracks)[..], [DemuxEvent::Warn("rtmp_no_audio_header", _)]));
}
