//! Recordings of the stream `cam`, for tests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_media::fmp4::{Samples, init_section};
use headwater_media::{
    ClockRate, Codec, ConfigVersion, PartPlan, StreamName, TrackConfig, WallTime,
};
use object_store::memory::InMemory;

use crate::archive::{Archive, SelectedFiles};
use crate::index::{
    CHUNK_MICROS, Chunk, Entry, Format, RecordingId, Segment, Track, TrackKind, name_prefix,
};
use crate::sample_file;
use crate::timeline::Selection;

/// 8 frames of video, and 75 of audio.
pub(crate) const SEGMENT_MICROS: i64 = 1_600_000;

pub(crate) struct Stored {
    pub(crate) archive: Arc<Archive>,
    pub(crate) stream: StreamName,
    pub(crate) entries: Vec<Entry>,
    pub(crate) records: Vec<u8>,
}

pub(crate) fn recording() -> RecordingId {
    RecordingId::at(WallTime(0))
}

pub(crate) fn whole() -> Selection {
    Selection::Recording(recording())
}

/// All of [`Stored::eventful`], and a clip that begins and ends within segments.
pub(crate) fn selections() -> [Selection; 2] {
    [whole(), Selection::Clip(WallTime(100_300_000), WallTime(1_801_000_000))]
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
    pub(crate) async fn new(tracks: &[(&str, &[u64])]) -> Self {
        Self::in_archive(Archive::in_store(Arc::new(InMemory::new())), tracks).await
    }

    pub(crate) async fn in_archive(archive: Archive, tracks: &[(&str, &[u64])]) -> Self {
        archive.limit_cache(0);
        let mut stored = Self {
            archive: Arc::new(archive),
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
        stored.put_index().await;
        stored
    }

    /// Half an hour in which tracks begin late, pause and end early, also where index files meet.
    pub(crate) async fn eventful() -> Self {
        let video: Vec<_> =
            [3..180, 190..375, 376..740, 760..1_200].into_iter().flatten().collect();
        let audio: Vec<_> = [0..560, 563..741, 759..1_200].into_iter().flatten().collect();
        let other: Vec<_> = (400..938).collect();
        Self::new(&[("video", &video), ("audio", &audio), ("audio-2", &other)]).await
    }

    async fn put_index(&self) {
        let mut chunks = BTreeMap::new();
        for Entry { format, segment, .. } in &self.entries {
            let chunk = chunks.entry(segment.date - segment.date % CHUNK_MICROS);
            chunk
                .or_insert(Chunk { version: Chunk::VERSION, tracks: Vec::new() })
                .add(format, *segment);
        }
        for (date, chunk) in chunks {
            let file = format!("index/{}-0.json", name_prefix(date));
            self.put(&file, serde_json::to_vec(&chunk).unwrap().into()).await;
        }
    }

    pub(crate) async fn select(&self, selection: Selection) -> SelectedFiles {
        self.archive.select(&self.stream, selection, WallTime(0)).await.unwrap()
    }

    pub(crate) async fn put(&self, file: &str, bytes: Bytes) {
        self.archive.put(&self.stream, recording(), file, bytes).await.unwrap();
    }
}
