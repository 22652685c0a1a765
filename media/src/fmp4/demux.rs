//! Reads the fragmented MP4 of other packagers into frames (ISO/IEC 14496-12 §8.8).

pub(super) mod file;

use bytes::{Buf as _, Bytes};

use super::boxes::{children, find};
use super::fragment::{
    TFHD_DEFAULT_DURATION, TFHD_DEFAULT_SIZE, TRUN_COMPOSITION, TRUN_DATA_OFFSET, TRUN_DURATION,
    TRUN_FIRST_FLAGS, TRUN_FLAGS, TRUN_SIZE,
};
use crate::codec::aac::AacConfig;
use crate::codec::av1::{self, Av1Config};
use crate::codec::h264::{self, H264Config};
use crate::codec::h265::{self, H265Config};
use crate::codec::opus::OpusConfig;
use crate::codec::vp9::Vp9Config;
use crate::codec::{Codec, CodecError, FrameStamp, MediaKind, ParsedFrame};
use crate::language::Language;
use crate::time::{ClockRate, MediaDuration, MediaTime};
use crate::ts::StreamFormat;

const TFHD_BASE_OFFSET: u32 = 1;
const TFHD_DESCRIPTION: u32 = 2;
/// The fixed fields of a sample entry, before its boxes.
const VISUAL_ENTRY_BYTES: usize = 78;
const AUDIO_ENTRY_BYTES: usize = 28;
/// Minutes of media. It bounds a segment of empty samples.
const SAMPLES_MAX: usize = 100_000;

const BAD_INIT: CodecError = CodecError::Truncated("the MP4 init section");
const BAD_SEGMENT: CodecError = CodecError::Truncated("an MP4 segment");

/// What a track's payloads are.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum TrackContent {
    /// Frames in the bus's format. The first has the configuration.
    Frames,
    /// Audio that has to be transcoded.
    Recoded(StreamFormat),
    /// None are returned, for this reason.
    Unusable(String),
}

/// A video or audio track of an init section.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct DemuxedTrack {
    /// Its `track_ID`.
    pub id: u32,
    /// Video or audio.
    pub kind: MediaKind,
    /// The spoken language, if it is stated.
    pub language: Option<Language>,
    /// What its payloads are.
    pub content: TrackContent,
}

enum Parser {
    /// With the size of NAL units' lengths.
    H264(Box<h264::AccessUnits>, u8),
    H265(Box<h265::AccessUnits>, u8),
    Av1(Box<av1::TemporalUnits>),
    Vp9,
    Audio,
}

/// A parser, and the configuration if the sample entry has it.
type Opened = (Parser, Option<Codec>, TrackContent);

struct Reading {
    id: u32,
    parser: Parser,
    /// Until the first frame has reported it.
    config: Option<Codec>,
    rate: ClockRate,
    /// What the edit list adds to all times.
    shift: i64,
    /// Duration and size, from `trex`.
    defaults: (u32, u32),
    next_dts: i64,
}

/// Reads the segments that belong to one init section.
pub struct Demuxer {
    tracks: Vec<DemuxedTrack>,
    readings: Vec<Reading>,
}

/// A frame, or why it is unusable, with its track's id.
type Demuxed = (u32, Result<ParsedFrame, CodecError>);

impl Demuxer {
    /// Reads an init section.
    ///
    /// # Errors
    /// It is none.
    pub fn new(init: &[u8]) -> Result<Self, CodecError> {
        let movie = find(init, &[b"moov"]).ok_or(BAD_INIT)?;
        let mut demuxer = Self { tracks: Vec::new(), readings: Vec::new() };
        for (_, track) in children(movie).filter(|(kind, _)| *kind == b"trak") {
            demuxer.add(movie, track).ok_or(BAD_INIT)?;
        }
        Ok(demuxer)
    }

    /// The video and audio tracks.
    #[must_use]
    pub fn tracks(&self) -> &[DemuxedTrack] {
        &self.tracks
    }

    fn add(&mut self, movie: &[u8], track: &[u8]) -> Option<()> {
        let kind = match find(track, &[b"mdia", b"hdlr"])?.get(8..12)? {
            b"vide" => MediaKind::Video,
            b"soun" => MediaKind::Audio,
            _ => return Some(()),
        };
        let id = after_dates(find(track, &[b"tkhd"])?)?.try_get_u32().ok()?;
        let media = find(track, &[b"mdia", b"mdhd"])?;
        let rate = ClockRate::new(after_dates(media)?.try_get_u32().ok()?)?;
        let packed = u16::from_be_bytes(*media.last_chunk::<4>()?.first_chunk()?);
        let letters = [10, 5, 0].map(|shift| char::from(0x60 + (packed >> shift & 31) as u8));
        let language = Language::parse(&String::from_iter(letters));
        let entries = find(track, &[b"mdia", b"minf", b"stbl", b"stsd"])?.get(8..)?;
        let (name, entry) = children(entries).next()?;
        let content = match open(name, entry, kind) {
            Ok((parser, config, content)) => {
                let shift = edit_shift(movie, track, rate).unwrap_or(0);
                let defaults = defaults(movie, id).unwrap_or_default();
                self.readings.push(Reading {
                    id,
                    parser,
                    config,
                    rate,
                    shift,
                    defaults,
                    next_dts: 0,
                });
                content
            }
            Err(reason) => TrackContent::Unusable(reason),
        };
        self.tracks.push(DemuxedTrack { id, kind, language, content });
        Some(())
    }

    /// The frames of a segment, in each track's decode order, with their tracks' ids.
    ///
    /// # Errors
    /// The segment has no fragment, or is damaged.
    pub fn segment(&mut self, segment: &Bytes) -> Result<Vec<Demuxed>, CodecError> {
        let (mut frames, mut rest, mut has_fragment) = (Vec::new(), segment.clone(), false);
        while let Some(size) = box_size(&rest) {
            if let Some((b"moof", fragment)) = children(&rest).next() {
                has_fragment = true;
                for (_, part) in children(fragment).filter(|(kind, _)| *kind == b"traf") {
                    self.track_fragment(part, &rest, &mut frames).ok_or(BAD_SEGMENT)?;
                }
            }
            rest.advance(size);
        }
        if has_fragment { Ok(frames) } else { Err(BAD_SEGMENT) }
    }

    /// `base` begins at the fragment's `moof`.
    fn track_fragment(&mut self, part: &[u8], base: &Bytes, out: &mut Vec<Demuxed>) -> Option<()> {
        let mut header = find(part, &[b"tfhd"])?;
        let (flags, id) = (header.try_get_u32().ok()?, header.try_get_u32().ok()?);
        let Some(track) = self.readings.iter_mut().find(|track| track.id == id) else {
            return Some(());
        };
        // Writers that name the base name the `moof`.
        header = header.get(if flags & TFHD_BASE_OFFSET == 0 { 0 } else { 8 }..)?;
        field(&mut header, flags & TFHD_DESCRIPTION, 0)?;
        let duration = field(&mut header, flags & TFHD_DEFAULT_DURATION, track.defaults.0)?;
        let size = field(&mut header, flags & TFHD_DEFAULT_SIZE, track.defaults.1)?;
        if let Some(time) = find(part, &[b"tfdt"]) {
            track.next_dts = take_time(&mut time.get(4..)?, time[0] == 1, false)?;
        }
        let mut at = 0_usize;
        for (_, mut rows) in children(part).filter(|(kind, _)| *kind == b"trun") {
            let (columns, count) = (rows.try_get_u32().ok()?, rows.try_get_u32().ok()?);
            at = field(&mut rows, columns & TRUN_DATA_OFFSET, at.try_into().ok()?)? as usize;
            field(&mut rows, columns & TRUN_FIRST_FLAGS, 0)?;
            if out.len() + count as usize > SAMPLES_MAX {
                return None;
            }
            for _ in 0..count {
                let duration = field(&mut rows, columns & TRUN_DURATION, duration)?;
                let size = field(&mut rows, columns & TRUN_SIZE, size)? as usize;
                field(&mut rows, columns & TRUN_FLAGS, 0)?;
                let composition = field(&mut rows, columns & TRUN_COMPOSITION, 0)?.cast_signed();
                let payload = base.slice_ref(base.get(at..at.checked_add(size)?)?);
                out.push((id, track.frame(&payload, duration, composition)));
                at += size;
            }
        }
        Some(())
    }
}

impl Reading {
    fn frame(
        &mut self,
        payload: &Bytes,
        duration: u32,
        composition: i32,
    ) -> Result<ParsedFrame, CodecError> {
        let dts = MediaTime::new(self.next_dts.saturating_add(self.shift), self.rate);
        let pts = dts.plus(MediaDuration::new(composition.into(), self.rate));
        self.next_dts = self.next_dts.saturating_add(duration.into());
        let as_it_is = |keyframe, config| ParsedFrame {
            payload: payload.clone(),
            keyframe,
            config,
            stamp: None,
        };
        let frame = match &mut self.parser {
            Parser::H264(units, size) => {
                ParsedFrame::new(units.length_prefixed(payload, *size)?, Codec::H264)
            }
            Parser::H265(units, size) => {
                ParsedFrame::new(units.length_prefixed(payload, *size)?, Codec::H265)
            }
            Parser::Av1(units) => ParsedFrame::new(units.take(payload)?, Codec::Av1),
            Parser::Vp9 => {
                let config = Vp9Config::from_keyframe(payload)?;
                as_it_is(config.is_some(), config.map(Codec::Vp9))
            }
            Parser::Audio => as_it_is(true, None),
        };
        let config = frame.config.or(self.config.take());
        Ok(ParsedFrame { config, stamp: Some(FrameStamp { pts, dts }), ..frame })
    }
}

/// The parser for a sample entry, or why there is none.
fn open(name: &[u8; 4], entry: &[u8], kind: MediaKind) -> Result<Opened, String> {
    let fixed = if kind == MediaKind::Video { VISUAL_ENTRY_BYTES } else { AUDIO_ENTRY_BYTES };
    let record = |name| {
        let in_mp4 = entry.get(fixed..).and_then(|boxes| find(boxes, &[name]));
        in_mp4.or_else(|| quicktime_record(entry, name)).unwrap_or_default()
    };
    let frames = |parser, config| Ok((parser, config, TrackContent::Frames));
    let recoded = |format| Ok((Parser::Audio, None, TrackContent::Recoded(format)));
    let bad_header = |error: CodecError| format!("its header is unusable ({error})");
    // Without a usable record, the keyframes may have the configuration.
    let length_size = |record: &[u8], at: usize| record.get(at).map_or(4, |byte| (byte & 3) + 1);
    match name {
        b"avc1" | b"avc3" => {
            let (mut units, record) = (Box::<h264::AccessUnits>::default(), record(b"avcC"));
            let config = H264Config::from_avcc(record).ok().map(|(config, _)| config);
            let config = config.filter(|config| units.set_config(config.clone()).is_ok());
            frames(Parser::H264(units, length_size(record, 4)), config.map(Codec::H264))
        }
        b"hvc1" | b"hev1" => {
            let (mut units, record) = (Box::<h265::AccessUnits>::default(), record(b"hvcC"));
            let config = H265Config::from_hvcc(record).ok().map(|(config, _)| config);
            let config = config.filter(|config| units.set_config(config.clone()).is_ok());
            frames(Parser::H265(units, length_size(record, 21)), config.map(Codec::H265))
        }
        b"av01" => {
            let mut units = Box::<av1::TemporalUnits>::default();
            let config = Av1Config::from_av1c(record(b"av1C")).ok();
            config.iter().for_each(|config| units.set_config(config.clone()));
            frames(Parser::Av1(units), config.map(Codec::Av1))
        }
        b"vp09" => frames(Parser::Vp9, None),
        b"mp4a" => match decoder_config(record(b"esds")).ok_or_else(|| bad_header(BAD_INIT))? {
            (0x69 | 0x6b, _) => recoded(StreamFormat::MpegAudio),
            (_, specific) => {
                let config = AacConfig::from_asc(specific).map_err(bad_header)?;
                frames(Parser::Audio, Some(Codec::Aac(config)))
            }
        },
        b"Opus" => match *record(b"dOps") {
            [_, channels @ (1 | 2), high, low, ..] => {
                let pre_skip = u16::from_be_bytes([high, low]);
                let config = OpusConfig { channels, pre_skip, input_sample_rate: 48_000 };
                frames(Parser::Audio, Some(Codec::Opus(config)))
            }
            _ => Err("Opus is supported only in mono or stereo".into()),
        },
        b"ac-3" | b"ec-3" => recoded(StreamFormat::Ac3),
        b".mp3" => recoded(StreamFormat::MpegAudio),
        b"encv" | b"enca" => Err("it is protected by DRM".into()),
        _ => Err(format!("its codec, {}, is not supported", name.escape_ascii())),
    }
}

/// A box of a QuickTime sound description of version 1 or 2, which is longer and may wrap it.
fn quicktime_record<'a>(entry: &'a [u8], name: &[u8; 4]) -> Option<&'a [u8]> {
    let further = match entry.get(8..10)? {
        [0, 1] => 16,
        [0, 2] => 36,
        _ => return None,
    };
    let boxes = entry.get(AUDIO_ENTRY_BYTES + further..)?;
    find(boxes, &[b"wave", name]).or_else(|| find(boxes, &[name]))
}

/// The object type and the decoder's own configuration in an `esds` (ISO/IEC 14496-1 §7.2.6).
fn decoder_config(esds: &[u8]) -> Option<(u8, &[u8])> {
    let stream = descriptor(esds.get(4..)?, 3)?;
    let (flags, mut rest) = (*stream.get(2)?, stream.get(3..)?);
    rest = rest.get(if flags & 0x80 == 0 { 0 } else { 2 }..)?;
    rest = rest.get(if flags & 0x40 == 0 { 0 } else { 1 + usize::from(*rest.first()?) }..)?;
    rest = rest.get(if flags & 0x20 == 0 { 0 } else { 2 }..)?;
    let decoder = descriptor(rest, 4)?;
    Some((*decoder.first()?, descriptor(decoder.get(13..)?, 5).unwrap_or_default()))
}

/// The body of the descriptor with which `bytes` begin.
fn descriptor(bytes: &[u8], tag: u8) -> Option<&[u8]> {
    let (mut rest, mut length) = (bytes.strip_prefix(&[tag])?, 0);
    for _ in 0..4 {
        let byte = *rest.split_off_first()?;
        length = length << 7 | usize::from(byte & 0x7f);
        if byte < 0x80 {
            break;
        }
    }
    rest.get(..length.min(rest.len()))
}

/// The size of the box with which `bytes` begin; `None` at the end.
fn box_size(bytes: &[u8]) -> Option<usize> {
    let size = match u32::from_be_bytes(*bytes.first_chunk()?) {
        1 => usize::try_from(bytes.get(8..)?.try_get_u64().ok()?).ok()?,
        size => size as usize,
    };
    (8..=bytes.len()).contains(&size).then_some(size)
}

/// The next number if its `flag` is set, or else the default.
fn field(bytes: &mut &[u8], flag: u32, default: u32) -> Option<u32> {
    if flag == 0 { Some(default) } else { bytes.try_get_u32().ok() }
}

fn take_time(bytes: &mut &[u8], is_wide: bool, is_signed: bool) -> Option<i64> {
    match (is_wide, is_signed) {
        (true, _) => bytes.try_get_i64().ok(),
        (false, true) => bytes.try_get_i32().ok().map(i64::from),
        (false, false) => bytes.try_get_u32().ok().map(i64::from),
    }
}

/// A `mvhd`, `tkhd` or `mdhd` from its first field after the two dates.
fn after_dates(header: &[u8]) -> Option<&[u8]> {
    header.get(if *header.first()? == 1 { 20 } else { 12 }..)
}

fn defaults(movie: &[u8], id: u32) -> Option<(u32, u32)> {
    let mut all = children(find(movie, &[b"mvex"])?).filter(|(kind, _)| *kind == b"trex");
    let (_, own) = all.find(|(_, body)| body.get(4..8) == Some(&id.to_be_bytes()))?;
    let mut fields = own.get(12..)?;
    Some((fields.try_get_u32().ok()?, fields.try_get_u32().ok()?))
}

fn edit_shift(movie: &[u8], track: &[u8], rate: ClockRate) -> Option<i64> {
    let movie_rate = ClockRate::new(after_dates(find(movie, &[b"mvhd"])?)?.try_get_u32().ok()?)?;
    let list = find(track, &[b"edts", b"elst"])?;
    let (mut rows, is_wide, mut wait) = (list.get(8..)?, list[0] == 1, 0_i64);
    loop {
        let duration = take_time(&mut rows, is_wide, false)?;
        let start = take_time(&mut rows, is_wide, true)?;
        if start >= 0 {
            return Some(wait.saturating_sub(start));
        }
        wait = wait.saturating_add(MediaTime::new(duration, movie_rate).to_rate(rate).ticks());
        rows = rows.get(4..)?;
    }
}
