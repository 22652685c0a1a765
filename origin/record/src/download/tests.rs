use std::time::Duration;

use futures_util::TryStreamExt as _;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_media::fmp4::init_section;
use headwater_media::{ClockRate, Codec, ConfigVersion, PartPlan, TrackConfig};
use object_store::memory::InMemory;

use super::*;
use crate::filler::{self, Filler};
use crate::index::{Entries, Entry, Format, RecordingId, Segment, Track, TrackKind};
use crate::sample_file;
use crate::timeline::Selection;

/// 8 frames of video, and 75 of audio.
const SEGMENT_MICROS: i64 = 1_600_000;
const SILENCE: &[u8] = &[0x21, 0x10, 0x04, 0x60, 0x8c, 0x1c];

struct Stored {
    archive: Arc<Archive>,
    stream: StreamName,
    entries: Vec<Entry>,
    records: Vec<u8>,
}

fn recording() -> RecordingId {
    RecordingId::at(WallTime(0))
}

fn init(format: &Format) -> Bytes {
    let sps = b"\x67\x42\xc0\x0a\xd9\x04\x26\xc0\x44\0\0\x03\0\x04\0\0\x03\0\xc8\x3c\x48\x99\x20";
    let [sps, pps] = [&sps[..], b"\x68\xcb\x83\xcb\x20"].map(|set| vec![Bytes::from_static(set)]);
    let codec = match format.track {
        TrackKind::Video => Codec::H264(H264Config::from_parameter_sets(sps, pps).unwrap()),
        TrackKind::Audio => Codec::Aac(AacConfig::lc(48_000, 2).unwrap()),
    };
    let rate = ClockRate::new(format.rate).unwrap();
    let parts = PartPlan::for_cadence(1_024, 1, rate, Duration::ZERO);
    init_section(&TrackConfig { version: ConfigVersion(0), codec, rate, parts }).unwrap()
}

impl Stored {
    /// Each frame is its track's name and its segment's number.
    async fn new(tracks: &[(&str, &[u64])]) -> Self {
        let archive = Arc::new(Archive::in_store(Arc::new(InMemory::new())));
        let mut stored = Self {
            archive,
            stream: "cam".parse().unwrap(),
            entries: Vec::new(),
            records: Vec::new(),
        };
        for (name, numbers) in tracks {
            let language = (*name == "audio-2").then(|| "de".into());
            let format =
                Arc::new(Format { language, ..Format::example(Track::parse(name).unwrap()) });
            stored.put(&format.init_file(), init(&format)).await;
            let (count, ticks) = if *name == "video" { (8, 18_000) } else { (75, 1_024) };
            for &seq in *numbers {
                let frames = Samples::repeat(
                    format!("<{name} {seq}>").into(),
                    seq * count * ticks,
                    count as usize,
                    ticks as u32,
                );
                let (media, date) =
                    (frames.unwrap().into_fragment().unwrap(), seq as i64 * SEGMENT_MICROS);
                let segment = Segment {
                    seq,
                    discontinuity: 0,
                    date,
                    start: date,
                    lead: 0,
                    duration: SEGMENT_MICROS,
                    bytes: media.len() as u64,
                    independent: true,
                };
                stored.records.extend(sample_file::record(&format, &segment, &media));
                stored.put(&format.segment_file(&segment), media).await;
                stored.entries.push(Entry {
                    recording: recording(),
                    format: Arc::clone(&format),
                    segment,
                });
            }
        }
        stored
    }

    async fn put(&self, file: &str, bytes: Bytes) {
        self.archive.put(&self.stream, recording(), file, bytes).await.unwrap();
    }

    async fn layout(&self, bytes_max: u64) -> Result<Arc<Layout>, DownloadError> {
        let timeline = Timeline::new(
            &[Entries::new(self.entries.clone())],
            Selection::Recording(recording()),
            0..i64::MAX,
        );
        Layout::new(&self.archive, &self.stream, &timeline, |bytes| bytes <= bytes_max)
            .await
            .map(Arc::new)
    }

    async fn read(&self, layout: &Arc<Layout>, range: Range<u64>) -> Result<Vec<u8>, StorageError> {
        let pieces =
            read(Arc::clone(&self.archive), self.stream.clone(), Arc::clone(layout), range);
        Ok(pieces.try_collect::<Vec<_>>().await?.concat())
    }

    async fn file(&self) -> Vec<u8> {
        let layout = self.layout(u64::MAX).await.unwrap();
        self.read(&layout, 0..layout.length()).await.unwrap()
    }
}

fn count(file: &[u8], part: impl AsRef<[u8]>) -> usize {
    file.windows(part.as_ref().len()).filter(|window| *window == part.as_ref()).count()
}

#[tokio::test]
async fn every_range_is_that_of_the_whole_file_whose_index_comes_first() {
    let stored = Stored::new(&[("video", &[0, 1, 2, 3]), ("audio", &[0, 2, 3])]).await;
    let (file, layout) = (stored.file().await, stored.layout(u64::MAX).await.unwrap());
    assert_eq!((&file[28..32], file.len() as u64), (&b"moov"[..], layout.length()));
    for (start, length) in (0..file.len()).step_by(37).zip([1, 2, 700, 5_000].into_iter().cycle()) {
        let end = file.len().min(start + length);
        assert_eq!(stored.read(&layout, start as u64..end as u64).await.unwrap(), file[start..end]);
    }
}

#[tokio::test]
async fn a_file_has_the_audio_of_a_pause_every_language_and_silence_for_a_hole() {
    let all = &[0, 1, 2, 3, 4];
    let file = Stored::new(&[("video", &[0, 4]), ("audio", all), ("audio-2", &[0, 1, 4])])
        .await
        .file()
        .await;
    assert!(all.iter().all(|seq| count(&file, format!("<audio {seq}>")) == 75));
    assert_eq!(
        [count(&file, "<video 4>"), count(&file, "<audio-2 4>"), count(&file, SILENCE)],
        [8, 75, 150]
    );
    // The tracks' durations of 8 s, each before its packed language: `und` and `deu`.
    assert_eq!(
        [[0, 5, 0xdc, 0, 0x55, 0xc4], [0, 5, 0xdc, 0, 0x10, 0xb5]]
            .map(|fields| count(&file, fields)),
        [1, 1]
    );
}

#[tokio::test]
async fn the_index_needs_no_segment_while_the_sample_tables_are_whole() {
    let stored = Stored::new(&[("video", &[0, 1]), ("audio", &[0, 1])]).await;
    let (tag, tables) =
        (stored.layout(u64::MAX).await.unwrap().tag(), sample_file::encode(&stored.records));
    for damaged in [Bytes::new(), tables.slice(1..), [&[0], &tables[1..]].concat().into()] {
        stored.put(&sample_file::path("0-0"), damaged).await;
        assert_eq!(stored.layout(u64::MAX).await.unwrap().tag(), tag);
    }
    stored.put("video/1.m4s", "damaged".into()).await;
    assert!(matches!(stored.layout(u64::MAX).await, Err(DownloadError::Storage(_))));

    stored.put(&sample_file::path("0-0"), tables).await;
    let layout = stored.layout(u64::MAX).await.unwrap();
    assert_eq!(layout.tag(), tag);
    assert!(stored.read(&layout, 0..layout.length()).await.is_err());
}

#[tokio::test]
async fn a_file_may_be_longer_than_a_day_as_long_as_its_index_fits() {
    let numbers: Vec<_> = (0..25 * 3_600_000_000 / SEGMENT_MICROS as u64).collect();
    let stored = Stored::new(&[("video", &numbers)]).await;
    assert!(stored.layout(16 << 20).await.unwrap().memory() < 8 << 20);
    let too_long = stored.layout(1 << 20).await;
    assert!(matches!(too_long, Err(DownloadError::TooLong { minutes_max: 60..1_500 })));
}

#[tokio::test]
async fn a_filler_is_made_from_its_query_within_bounds() {
    let stored = Stored::new(&[("video", &[7]), ("audio", &[7])]).await;
    let model = stored.archive.get(&stored.stream, recording(), "video/7.m4s").await.unwrap();
    let make = |query: &str| {
        let value = |key: &str| {
            query
                .split('&')
                .find_map(|pair| Some(pair.strip_prefix(key)?.strip_prefix('=')?.to_owned()))
        };
        Samples::parse(&Filler::parse(value)?.make(&model)?)
    };
    let [still, silence] = [0, 1]
        .map(|at| make(&filler::query(&stored.entries[at], 1_000_000, SEGMENT_MICROS)).unwrap());
    assert_eq!(
        (still.shown().next(), still.duration(), &still.payloads()[0][..]),
        (Some(90_000), 144_000, &b"<video 7>"[..])
    );
    assert_eq!(
        (silence.shown().next(), silence.duration(), &silence.payloads()[0][..]),
        (Some(48_000), 76_800, SILENCE)
    );
    assert_eq!(make("still=7&at=0&ticks=4294967295").unwrap().payloads().len(), 8);
    for wrong in ["still=7&at=-1&ticks=1", "silence=ac-3-2&at=0&ticks=1", "at=0&ticks=1"] {
        assert!(make(wrong).is_none(), "{wrong}");
    }
}
