//! Unpacks an HLS source's segments: MPEG-TS, fragmented MP4, or packed audio.

use aes::Aes128;
use aes::cipher::{Block, BlockModeDecrypt as _, KeyIvInit as _};
use anyhow::{anyhow, bail};
use bytes::Bytes;
use headwater_live::recode::SourceHeader;
use headwater_media::codec::aac::adts::AdtsHeader;
use headwater_media::codec::{CodecError, ParsedFrame};
use headwater_media::event::{self, Format, SentEvents, id3};
use headwater_media::fmp4::{self, TrackContent, emsg};
use headwater_media::time::widen;
use headwater_media::ts::{self, Event, LostReason, Pes, StreamFormat};
use headwater_media::{ClockRate, Language, MediaKind, MediaTime};

use super::Content;

pub(super) const TIME_BITS: u32 = 33;
/// The demultiplexer gets a segment in pieces, so that its queue stays short.
const PIECE_BYTES: usize = 64 * ts::PACKET_BYTES;
/// The owner of the ID3 frame that has packed audio's first timestamp (RFC 8216 §3.4).
const TIMESTAMP_OWNER: &[u8] = b"com.apple.streaming.transportStreamTimestamp\0";
/// Of a tag with nothing else.
const TIMESTAMP_TAG_BYTES: usize = 28 + TIMESTAMP_OWNER.len();

/// A track that a segment has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Declared {
    /// It comes in PES packets with this PID.
    Packets(u16, StreamFormat, Option<Language>),
    /// It comes in frames with this id.
    Frames(u32, MediaKind, Option<Language>),
    /// With the message.
    Unusable(String),
}

#[derive(Debug)]
pub(super) enum Payload {
    Event(Event),
    Frame(u32, Result<ParsedFrame, CodecError>),
}

#[derive(Default)]
pub(super) struct Unpacked {
    pub(super) tracks: Vec<Declared>,
    /// With their decode times in microseconds, in that order.
    pub(super) payloads: Vec<(i64, Payload)>,
}

impl Unpacked {
    pub(super) fn has_usable_track(&self) -> bool {
        self.tracks.iter().any(|track| !matches!(track, Declared::Unusable(_)))
    }
}

/// AES-128 in CBC mode, with PKCS #7 padding.
pub(super) fn decrypt(bytes: &[u8], key: [u8; 16], iv: [u8; 16]) -> anyhow::Result<Bytes> {
    let mut plain = bytes.to_vec();
    let (blocks, rest) = Block::<Aes128>::slice_as_chunks_mut(&mut plain);
    let is_whole = rest.is_empty();
    cbc::Decryptor::<Aes128>::new(&key.into(), &iv.into()).decrypt_blocks(blocks);
    match plain.last().copied().filter(|padding| is_whole && (1..=16).contains(padding)) {
        Some(padding) => plain.truncate(plain.len() - usize::from(padding)),
        None => bail!("a segment cannot be decrypted with the key that its playlist names"),
    }
    Ok(plain.into())
}

/// Unpacks the segments of one playlist.
#[derive(Default)]
pub(super) struct Unpacker {
    /// An init section of MPEG-TS.
    tables: Bytes,
    mp4: Option<fmp4::Demuxer>,
    /// At 90 kHz: the last timestamp, near which the next is unwrapped.
    ticks: Option<i64>,
    sent_events: SentEvents,
}

fn micros(ticks: i64) -> i64 {
    MediaTime::new(ticks, ClockRate::VIDEO).micros()
}

impl Unpacker {
    /// Sets the init section of the segments that follow.
    pub(super) fn set_init(&mut self, init: Bytes) -> anyhow::Result<()> {
        (self.tables, self.mp4) = (Bytes::new(), None);
        match init.first() {
            None | Some(0x47) => self.tables = init,
            Some(_) => {
                self.mp4 = Some(
                    fmp4::Demuxer::new(&init).map_err(|_| anyhow!("an init section is not MP4"))?,
                )
            }
        }
        Ok(())
    }

    pub(super) fn unpack(&mut self, segment: &Bytes) -> anyhow::Result<Unpacked> {
        let mut unpacked = match Content::of(segment) {
            Content::Mp4 => self.mp4(segment)?,
            _ if self.mp4.is_some() => self.mp4(segment)?,
            Content::MpegTs => self.mpeg_ts(segment),
            Content::Other(name @ ("a web page" | "JSON" | "an empty response")) => {
                bail!("a segment is {name}")
            }
            // Some servers disguise MPEG-TS by putting an image before it.
            _ => self.packed_audio(segment).unwrap_or_else(|| self.mpeg_ts(segment)),
        };
        if unpacked.tracks.is_empty() {
            bail!("a segment is neither MPEG-TS, MP4 nor audio");
        }
        unpacked.payloads.sort_by_key(|(time, _)| *time);
        Ok(unpacked)
    }

    fn unwrap(&mut self, ticks: i64) -> i64 {
        *self.ticks.insert(widen(
            ticks.rem_euclid(1 << TIME_BITS).cast_unsigned(),
            TIME_BITS,
            self.ticks,
        ))
    }

    /// Each segment gets a new demultiplexer, since many packagers restart their counters.
    fn mpeg_ts(&mut self, segment: &[u8]) -> Unpacked {
        let (mut demuxer, mut events) =
            (ts::Demuxer::with_all_formats(Default::default()), Vec::new());
        for piece in self.tables.chunks(PIECE_BYTES).chain(segment.chunks(PIECE_BYTES)) {
            demuxer.push(piece);
            events.extend(std::iter::from_fn(|| demuxer.poll()));
        }
        demuxer.finish();
        events.extend(std::iter::from_fn(|| demuxer.poll()));
        let (mut unpacked, mut order) = (Unpacked::default(), Order::default());
        for event in events {
            let (track, time, event) = match event {
                Event::Stream { pid, format, language } => {
                    unpacked.tracks.push(Declared::Packets(pid, format, language));
                    continue;
                }
                Event::Unsupported { name, .. } => {
                    unpacked
                        .tracks
                        .push(Declared::Unusable(format!("the source's {name} is not supported")));
                    continue;
                }
                Event::Pes(pes) => {
                    let [pts, dts] =
                        [pes.pts, pes.dts].map(|ticks| ticks.map(|ticks| self.unwrap(ticks)));
                    (Some(pes.pid), dts.or(pts).map(micros), Event::Pes(Pes { pts, dts, ..pes }))
                }
                // That reason's advice is about SRT.
                Event::Lost { pid: pid @ Some(_), reason: LostReason::Continuity } => {
                    (pid, None, Event::Lost { pid, reason: LostReason::Truncated })
                }
                Event::Lost { pid: pid @ Some(_), .. } => (pid, None, event),
                Event::Metadata(pts, content) => {
                    let pts = pts.map(|ticks| {
                        widen(
                            ticks.rem_euclid(1 << TIME_BITS).cast_unsigned(),
                            TIME_BITS,
                            self.ticks,
                        )
                    });
                    (None, None, Event::Metadata(pts, content))
                }
                Event::Cues(_) => (None, None, event),
                _ => continue,
            };
            unpacked.payloads.push((order.next(track.map(u32::from), time), Payload::Event(event)));
        }
        Order::fill_in(&mut unpacked.payloads);
        unpacked
    }

    fn mp4(&mut self, segment: &Bytes) -> anyhow::Result<Unpacked> {
        // A segment may be its own init section.
        let mut own = fmp4::Demuxer::new(segment).ok();
        let Some(demuxer) = own.as_mut().or(self.mp4.as_mut()) else {
            bail!("a segment is MP4, but its playlist names no init section");
        };
        let (mut unpacked, mut order) = (Unpacked::default(), Order::default());
        for track in demuxer.tracks() {
            let (kind, language) = (track.kind, track.language.clone());
            let name = if kind == MediaKind::Video { "video" } else { "audio" };
            unpacked.tracks.push(match &track.content {
                TrackContent::Recoded(format) => {
                    Declared::Packets(track.id as u16, *format, language)
                }
                TrackContent::Unusable(why) => {
                    Declared::Unusable(format!("the source's {name} is left out: {why}"))
                }
                _ => Declared::Frames(track.id, kind, language),
            });
        }
        for (id, frame) in demuxer
            .segment(segment)
            .map_err(|_| anyhow!("a segment is not the MP4 that it should be"))?
        {
            let dts = frame.as_ref().ok().and_then(|frame| frame.stamp).map(|stamp| stamp.dts);
            let is_recoded =
                |track: &Declared| matches!(track, Declared::Packets(pid, ..) if *pid == id as u16);
            let payload = match frame {
                Ok(frame) if unpacked.tracks.iter().any(is_recoded) => packet(
                    id as u16,
                    dts.map(|dts| dts.to_rate(ClockRate::VIDEO).ticks()),
                    frame.payload,
                ),
                frame => Payload::Frame(id, frame),
            };
            unpacked.payloads.push((order.next(Some(id), dts.map(MediaTime::micros)), payload));
        }
        Order::fill_in(&mut unpacked.payloads);
        self.add_events(segment, &mut unpacked);
        Ok(unpacked)
    }

    /// Adds the events of `emsg` boxes after the first frame; they wait for theirs in the stream.
    fn add_events(&mut self, segment: &[u8], unpacked: &mut Unpacked) {
        let Some(start) = unpacked.payloads.iter().map(|(time, _)| *time).min() else { return };
        for event::Event { id, due, content, .. } in emsg::read(segment, start) {
            if content.format != Format::Screen && self.sent_events.insert(id) {
                let ticks =
                    MediaTime::new(due, ClockRate::MICROS).to_rate(ClockRate::VIDEO).ticks();
                unpacked
                    .payloads
                    .push((start, Payload::Event(Event::Metadata(Some(ticks), content))));
            }
        }
    }

    /// AAC, MP3 or AC-3 after ID3 tags; `None` if it is something else.
    fn packed_audio(&mut self, segment: &Bytes) -> Option<Unpacked> {
        let (mut rest, mut start) = (segment.clone(), self.ticks.unwrap_or(0));
        let mut tags = Vec::new();
        while let Some(size) = id3::tag_bytes(&rest) {
            let tag = rest.split_to(size.min(rest.len()));
            if let Some(at) =
                tag.windows(TIMESTAMP_OWNER.len()).position(|part| part == TIMESTAMP_OWNER)
            {
                start = self
                    .unwrap(i64::from_be_bytes(*tag[at + TIMESTAMP_OWNER.len()..].first_chunk()?));
                if tag.len() <= TIMESTAMP_TAG_BYTES {
                    continue;
                }
            }
            tags.extend(event::Content::recognize(tag));
        }
        let formats = [StreamFormat::AacAdts, StreamFormat::Ac3, StreamFormat::MpegAudio];
        let format = formats.into_iter().find(|format| audio_frame(*format, &rest).is_some())?;
        let mut unpacked =
            Unpacked { tracks: vec![Declared::Packets(0, format, None)], payloads: Vec::new() };
        let (mut samples, mut ticks) = (0, start);
        while let Some((bytes, length, rate)) = audio_frame(format, &rest) {
            unpacked.payloads.push((micros(ticks), packet(0, Some(ticks), rest.split_to(bytes))));
            samples += length;
            ticks = start + MediaTime::new(samples, rate).to_rate(ClockRate::VIDEO).ticks();
        }
        self.ticks = Some(ticks);
        let tags = tags.into_iter().map(|tag| Payload::Event(Event::Metadata(Some(start), tag)));
        unpacked.payloads.extend(tags.map(|tag| (micros(start), tag)));
        Some(unpacked)
    }
}

fn packet(pid: u16, ticks: Option<i64>, data: Bytes) -> Payload {
    Payload::Event(Event::Pes(Pes { pid, pts: ticks, dts: ticks, data, random_access: true }))
}

/// The size, the samples and the sample rate of the frame with which `data` begins.
fn audio_frame(format: StreamFormat, data: &[u8]) -> Option<(usize, i64, ClockRate)> {
    let (bytes, (samples, rate)) = if format == StreamFormat::AacAdts {
        let header = AdtsHeader::parse(data).ok()?;
        (header.frame_bytes, (1_024, header.sample_rate))
    } else {
        let header = SourceHeader::parse(format, data).ok()?;
        (header.frame_bytes(), header.length())
    };
    let rate = ClockRate::new(rate)?;
    (1..=data.len()).contains(&bytes).then_some((bytes, samples.into(), rate))
}

/// Times by which to sort a segment's payloads, so that each track keeps its order.
#[derive(Default)]
struct Order {
    latest: Vec<(u32, i64)>,
}

impl Order {
    /// A payload without a time gets that of the one before it.
    fn next(&mut self, track: Option<u32>, time: Option<i64>) -> i64 {
        let known =
            self.latest.iter().position(|(known, _)| track.is_none_or(|track| track == *known));
        match (known, track.zip(time)) {
            (Some(at), _) => {
                let latest = &mut self.latest[at].1;
                *latest = time.unwrap_or(*latest).max(*latest);
                *latest
            }
            (None, Some((track, time))) => {
                self.latest.push((track, time));
                time
            }
            (None, None) => i64::MIN,
        }
    }

    /// Puts those that came before any time at the start.
    fn fill_in(payloads: &mut Vec<(i64, Payload)>) {
        let Some(first) =
            payloads.iter().map(|(time, _)| *time).filter(|time| *time > i64::MIN).min()
        else {
            return payloads.clear();
        };
        payloads.iter_mut().for_each(|(time, _)| *time = first.max(*time));
    }
}
