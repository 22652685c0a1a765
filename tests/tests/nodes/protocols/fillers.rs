//! The frames that fill a pause, as ffmpeg decodes them among those of x264 and of its own AAC encoder.

use std::io::Write as _;
use std::process::{Command, Stdio};

use bytes::Bytes;
use headwater_media::Codec;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::{self, H264Config};
use headwater_media::codec::{CodecError, filler, nal};

const REPEATS: usize = 40;

/// Its output, unless it has complained of anything.
fn ffmpeg(arguments: &str, input: Vec<u8>) -> Vec<u8> {
    let mut command = Command::new("ffmpeg");
    command.args("-hide_banner -v error -threads 1".split(' ').chain(arguments.split_whitespace()));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("ffmpeg starts");
    let mut stdin = child.stdin.take().unwrap();
    let writer = std::thread::spawn(move || stdin.write_all(&input));
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "", "{arguments}");
    output.stdout
}

/// The headers, and the frames in the bus's format.
fn encode(size: &str, options: &str) -> (H264Config, Vec<Bytes>) {
    let input = format!("-f lavfi -i testsrc2=size={size},fade=in:0:30 -frames:v 41");
    let output = "-bsf:v h264_metadata=aud=insert -f h264 -";
    let stream =
        ffmpeg(&format!("{input} -c:v libx264 -sc_threshold 0 {options} {output}"), Vec::new());
    let mut frames: Vec<Vec<u8>> = Vec::new();
    for unit in nal::annex_b_units(&stream) {
        match frames.last_mut().filter(|_| h264::unit_type(unit) != h264::nal_type::AUD) {
            Some(frame) => frame.extend([&[0, 0, 0, 1], unit].concat()),
            None => frames.push(Vec::new()),
        }
    }
    let mut reader = h264::AccessUnits::default();
    let units: Vec<_> = frames.iter().map(|frame| reader.annex_b(frame).unwrap()).collect();
    (units[0].config_changed.clone().unwrap(), units.into_iter().map(|unit| unit.payload).collect())
}

/// The checksums of the decoded frames, in display order.
fn decode(config: &H264Config, frames: &[Bytes]) -> Vec<String> {
    let sets = config.sps.iter().chain(&config.pps).map(|set| [&[0, 0, 0, 1], &set[..]].concat());
    let frames = frames.iter().map(|frame| nal::length_prefixed_to_annex_b(frame).unwrap());
    let stream = sets.chain(frames).flatten().collect();
    let arguments =
        "-err_detect explode -f h264 -i - -vf setpts=N -fps_mode passthrough -f framemd5 -";
    let listed = String::from_utf8(ffmpeg(arguments, stream)).unwrap();
    let lines = listed.lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| line.rsplit(' ').next().unwrap().to_owned()).collect()
}

fn repeat_after(config: &H264Config, frames: &[Bytes]) -> Result<Bytes, CodecError> {
    h264::repeat_after(config, frames.iter().map(|frame| &frame[..]))
}

#[test]
fn a_repeat_shows_the_last_frame_and_changes_none_after_it() {
    for (size, options) in [
        ("320x180", "-profile:v baseline"),
        ("16x16", "-bf 0"),
        ("320x180", "-bf 0 -refs 4 -weightp 2 -slices 3"),
        ("320x180", "-bf 0 -coder 0 -weightp 2 -x264-params no-deblock=1"),
        ("320x180", "-x264-params bframes=3:b-adapt=0:b-pyramid=normal"),
        ("1920x1080", "-preset ultrafast -coder 1"),
        ("320x180", "-bf 0 -pix_fmt yuv444p10le"),
    ] {
        let (config, frames) = encode(size, options);
        let mut expected = decode(&config, &frames);
        let mut filled = frames.clone();
        // Where no B-frame is outstanding: after frame_num has wrapped, as it wraps, and after the keyframe.
        for count in [37, 17, 1] {
            let repeat = repeat_after(&config, &frames[..count]).unwrap();
            assert!(h264::is_repeat(&repeat) && repeat.len() < 120, "{} bytes", repeat.len());
            filled.splice(count..count, vec![repeat; REPEATS]);
            expected.splice(count..count, vec![expected[count - 1].clone(); REPEATS]);
        }
        assert!(decode(&config, &filled) == expected, "{size} {options}");
    }
}

#[test]
fn interlaced_and_damaged_video_is_not_repeated() {
    let (config, frames) = encode("320x180", "-flags +ildct -bf 0");
    assert!(matches!(repeat_after(&config, &frames), Err(CodecError::Unsupported(_))));
    let (config, frames) = encode("320x180", "-bf 0");
    assert!(repeat_after(&config, &[]).is_err());
    assert!(repeat_after(&config, &[frames[0].slice(..frames[0].len() - 1)]).is_err());
    assert!(repeat_after(&H264Config { pps: Vec::new(), ..config }, &frames).is_err());
}

#[test]
fn aac_silence_decodes_in_every_channel_configuration() {
    for (configuration, channels) in (1..=7u8).zip([1, 2, 3, 4, 5, 6, 8]) {
        let codec = Codec::Aac(AacConfig::lc(48_000, channels).unwrap());
        let silence = filler::silence(&codec, 1_024).unwrap();
        // ADTS for AAC-LC at 48 kHz.
        let length = u8::try_from(7 + silence.len()).unwrap();
        let layout = [0x4c | configuration >> 2, configuration << 6];
        let header = [0xff, 0xf1, layout[0], layout[1], length >> 3, length << 5 | 0x1f, 0xfc];
        let stream = [&header[..], &silence].concat().repeat(10);
        let samples = ffmpeg("-err_detect explode -f aac -i - -f s16le -", stream);
        assert!(samples == vec![0; 10 * 1_024 * 2 * usize::from(channels)], "{channels} channels");
    }
}
