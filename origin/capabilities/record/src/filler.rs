//! Segments that stand in where a track has none, since players would skip the other tracks too: a
//! still frame, or silence. They are made on request, from what their query says.

use bytes::Bytes;
use headwater_media::codec::silence::Silence;
use headwater_media::fmp4::Samples;
use headwater_media::{ClockRate, MediaTime};

use crate::index::{Entry, Format, TrackKind};

/// Two frames a second, at the 90 kHz of all video.
const STILL_TICKS: u32 = 45_000;
/// They bound the size of a response.
const STILLS_MAX: u32 = 8;
const SILENT_FRAMES_MAX: u32 = 10_000;

/// What fills a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Content {
    /// The first frame of the segment with this number.
    Still(u64),
    Silence(Silence),
}

/// A segment to make. Times are in ticks of its track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Filler {
    content: Content,
    start: u64,
    ticks: u32,
}

/// A frame of silence for audio of this format.
pub(crate) fn silence(format: &Format) -> Option<Silence> {
    Silence::new(&format.codecs, format.shape.1).filter(|_| format.keys.is_empty())
}

/// Whether a filler can stand in beside segments of this format.
pub(crate) fn suits(format: &Format) -> bool {
    match format.track {
        TrackKind::Video => format.keys.is_empty(),
        TrackKind::Audio => silence(format).is_some(),
    }
}

/// The query of a filler like `model`, which [`suits`] it. Times are in microseconds.
pub(crate) fn query(model: &Entry, start: i64, duration: i64) -> String {
    let Entry { format, segment, .. } = model;
    let rate = ClockRate::new(format.rate).unwrap_or(ClockRate::VIDEO);
    let ticks =
        |micros: i64| MediaTime::new(micros.max(0), ClockRate::MICROS).to_rate(rate).ticks();
    let times = format!("at={}&ticks={}", ticks(start), ticks(duration));
    match format.track {
        TrackKind::Video => format!("still={}&{times}", segment.seq),
        TrackKind::Audio => format!("silence={}-{}&{times}", format.codecs, format.shape.1),
    }
}

impl Filler {
    /// Reverses [`query`], whose values `get` gives. `None` if one is missing or wrong.
    pub(crate) fn parse(get: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let content = match get("still") {
            Some(seq) => Content::Still(seq.parse().ok()?),
            None => {
                let named = get("silence")?;
                let (codecs, channels) = named.rsplit_once('-')?;
                Content::Silence(Silence::new(codecs, channels.parse().ok()?)?)
            }
        };
        let start = get("at")?.parse().ok().filter(|start| *start < 1 << 62)?;
        Some(Self { content, start, ticks: get("ticks")?.parse().ok()? })
    }

    /// The number of the stored segment that [`Self::make`] needs.
    pub(crate) fn model(&self) -> Option<u64> {
        if let Content::Still(seq) = self.content { Some(seq) } else { None }
    }

    /// `None` if the `model` is damaged or encrypted, or does not begin with a keyframe.
    pub(crate) fn make(&self, model: &Bytes) -> Option<Bytes> {
        let samples = match self.content {
            Content::Still(_) => {
                let count = self.ticks.div_ceil(STILL_TICKS).clamp(1, STILLS_MAX);
                Samples::parse(model)?.repeat_first(
                    self.start,
                    count as usize,
                    (self.ticks / count).max(1),
                )
            }
            Content::Silence(Silence { payload, samples, .. }) => {
                let count =
                    (self.ticks.saturating_add(samples / 2) / samples).clamp(1, SILENT_FRAMES_MAX);
                Samples::repeat(Bytes::from_static(payload), self.start, count as usize, samples)
            }
        };
        samples?.into_fragment()
    }
}
