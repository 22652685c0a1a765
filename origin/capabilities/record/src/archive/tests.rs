use object_store::memory::InMemory;

use super::*;
use crate::index::{Format, Segment, TrackKind};

const START: i64 = 1_800_000_000_000_000;
const SEGMENT_MICROS: i64 = 2_000_000;
const SEGMENTS_PER_FILE: i64 = CHUNK_MICROS / SEGMENT_MICROS;

/// One recording, whose index files list five minutes each.
struct Stored {
    archive: Archive,
    stream: StreamName,
    id: RecordingId,
}

fn chunk(file: i64, tracks: &[TrackKind]) -> Chunk {
    let segment = |seq: i64| Segment {
        seq: 60_000_000 + seq as u64,
        discontinuity: 0,
        date: START + seq * SEGMENT_MICROS,
        start: seq * SEGMENT_MICROS,
        lead: 0,
        duration: SEGMENT_MICROS,
        bytes: 20_000,
        independent: true,
    };
    let track = |track: &TrackKind| {
        let format = Format::example(*track);
        let numbers = file * SEGMENTS_PER_FILE..(file + 1) * SEGMENTS_PER_FILE;
        (format, numbers.map(segment).collect())
    };
    Chunk { version: Chunk::VERSION, tracks: tracks.iter().map(track).collect() }
}

fn file_name(file: i64) -> String {
    format!("index/{}-0.json", (START + file * CHUNK_MICROS) / 1_000)
}

fn date(file: i64) -> WallTime {
    WallTime(START + file * CHUNK_MICROS)
}

impl Stored {
    async fn new(files: i64, tracks: &[TrackKind]) -> Self {
        let archive = Archive::in_store(Arc::new(InMemory::new()));
        let stored = Self {
            archive,
            stream: StreamName::parse("cam").unwrap(),
            id: RecordingId::at(date(0)),
        };
        for file in 0..files {
            stored.put(&file_name(file), serde_json::to_vec(&chunk(file, tracks)).unwrap()).await;
        }
        stored
    }

    async fn put(&self, file: &str, bytes: impl Into<Bytes>) {
        self.archive.put(&self.stream, self.id, file, bytes.into()).await.unwrap();
        self.archive.listings.lock().clear();
    }

    async fn has(&self, file: &str) -> bool {
        self.archive.get(&self.stream, self.id, file).await.is_ok()
    }

    async fn timeline(&self, selection: Selection) -> Result<Timeline, StorageError> {
        self.archive.timeline(&self.stream, selection, date(100)).await
    }
}

/// Ways in which the index file with this number can be unreadable.
fn damaged(file: i64) -> Vec<Vec<u8>> {
    let changed = |change: fn(&mut Chunk)| {
        let mut chunk = chunk(file, &TrackKind::ALL);
        change(&mut chunk);
        serde_json::to_vec(&chunk).unwrap()
    };
    vec![
        Vec::new(),
        changed(|_| {})[..1_000].to_vec(),
        changed(|chunk| chunk.version += 1),
        changed(|chunk| chunk.tracks.clear()),
        changed(|chunk| chunk.tracks[0].0.rate = 0),
        changed(|chunk| chunk.tracks[0].1[3].bytes = u64::MAX),
        changed(|chunk| chunk.tracks[0].1[3].duration = i64::MAX),
        changed(|chunk| chunk.tracks[0].1[3].lead = i64::MIN),
        changed(|chunk| chunk.tracks[1].1[3].date = i64::MIN),
    ]
}

#[tokio::test]
async fn a_damaged_index_file_refuses_what_needs_it_until_it_is_restored() {
    for bytes in damaged(2) {
        let stored = Stored::new(6, &TrackKind::ALL).await;
        stored.put(&file_name(2), bytes).await;
        let whole = Selection::Recording(stored.id);
        for selection in [whole, Selection::Clip(date(1), date(4))] {
            let error = stored.timeline(selection).await.unwrap_err().to_string();
            assert!(error.contains(&date(2).to_rfc3339_millis()), "{error}");
        }
        let later = stored.timeline(Selection::Clip(date(4), date(5))).await.unwrap();
        assert_eq!(later.slots.len() as i64, SEGMENTS_PER_FILE);

        stored.put(&file_name(2), serde_json::to_vec(&chunk(2, &TrackKind::ALL)).unwrap()).await;
        assert_eq!(stored.timeline(whole).await.unwrap().slots.len() as i64, 6 * SEGMENTS_PER_FILE);
    }
}

#[tokio::test]
async fn an_index_file_without_a_date_is_damaged_and_other_files_are_ignored() {
    let stored = Stored::new(1, &TrackKind::ALL).await;
    for file in ["index/._1-0.json", "index/1-0.json.bak"] {
        stored.put(file, "anything").await;
    }
    assert!(stored.timeline(Selection::Recording(stored.id)).await.is_ok());
    stored.put("index/x-0.json", serde_json::to_vec(&chunk(1, &TrackKind::ALL)).unwrap()).await;
    assert!(stored.timeline(Selection::Recording(stored.id)).await.is_err());
    assert_eq!(stored.archive.expire(&stored.stream, date(100), None).await.unwrap(), 1);
    assert!(stored.has("index/x-0.json").await);
}

#[tokio::test]
async fn retention_keeps_a_damaged_index_file_with_its_media_and_goes_on() {
    for bytes in damaged(1) {
        let stored = Stored::new(3, &TrackKind::ALL).await;
        stored.put(&file_name(1), bytes).await;
        let media = [
            "video/init-0.mp4",
            "video/60000150.m4s",
            "video/60000300.m4s",
            &file_name(2).replace("index", "samples").replace("json", "bin"),
        ];
        for file in media {
            stored.put(file, "media").await;
        }
        assert_eq!(stored.archive.expire(&stored.stream, date(100), None).await.unwrap(), 2);
        for file in [&file_name(1), media[0], media[1]] {
            assert!(stored.has(file).await, "{file}");
        }
        assert!(
            !stored.has(&file_name(2)).await
                && !stored.has(media[2]).await
                && !stored.has(media[3]).await
        );
    }
}

#[tokio::test]
async fn a_summary_says_that_its_end_is_damaged() {
    let stored = Stored::new(3, &TrackKind::ALL).await;
    stored.put(&file_name(2), "{").await;
    let summary = stored.archive.summary(&stored.stream, stored.id).await.unwrap().unwrap();
    assert_eq!((summary.start, summary.end, summary.is_damaged), (date(0), date(3), true));
}

#[tokio::test]
async fn the_length_that_fits_some_memory_is_known_unread() {
    const MEMORY: u64 = 3 << 20;
    let stored = Stored::new(48, &TrackKind::ALL).await;
    let select = |selection| stored.archive.select(&stored.stream, selection, date(100));
    let minutes_max = select(Selection::Recording(stored.id)).await.unwrap().minutes_within(MEMORY);
    let first_file = index::path(&stored.stream, stored.id, &file_name(0));
    assert!(stored.archive.cache.lock().get(&first_file, 0).is_none());
    let end = date(10).plus_micros(minutes_max * 60_000_000);
    let clip = select(Selection::Clip(date(10), end)).await.unwrap();
    assert!((61..180).contains(&minutes_max) && clip.memory() <= MEMORY);
}

#[tokio::test]
async fn the_memory_that_is_announced_suffices() {
    let stored = Stored::new(288, &TrackKind::ALL).await;
    let whole = Selection::Recording(stored.id);
    let files = stored.archive.select(&stored.stream, whole, date(0)).await.unwrap();
    let announced = files.memory();
    let timeline = files.read(&stored.archive).await.unwrap().into_timeline();
    let playlist = timeline.playlist(TrackKind::Video, true).unwrap();
    assert!(playlist.len() as u64 <= timeline.playlist_bytes_max());
    assert!(timeline.memory() + timeline.playlist_bytes_max() <= announced);

    let morning = Selection::Clip(date(0), date(143));
    let half = stored.archive.select(&stored.stream, morning, date(0)).await.unwrap();
    let week = announced + 12 * (announced - half.memory());
    assert!(week < 128 << 20, "a week must fit the default share, but takes {week}");
}

#[tokio::test]
async fn gaps_and_keys_count_towards_a_playlists_size() {
    let stored = Stored::new(0, &[]).await;
    let mut chunk = chunk(0, &[TrackKind::Video]);
    let (format, segments) = chunk.tracks.remove(0);
    for (at, segment) in (0..).zip(segments) {
        let format = Format { init: at, keys: format!("#EXT-X-KEY:{at:500}\n"), ..format.clone() };
        let steps = u64::from(at) * 900;
        chunk.add(&format, Segment { seq: steps, discontinuity: steps, ..segment });
    }
    stored.put(&file_name(0), serde_json::to_vec(&chunk).unwrap()).await;
    for selection in
        [Selection::Recording(stored.id), Selection::Dvr(stored.id, Duration::from_secs(86_400))]
    {
        let timeline = stored.timeline(selection).await.unwrap();
        let playlist = timeline.playlist(TrackKind::Video, true).unwrap();
        assert!(playlist.len() as u64 <= timeline.playlist_bytes_max(), "{selection:?}");
    }
}

#[tokio::test]
async fn dvr_lists_only_the_end_of_a_long_recording() {
    let stored = Stored::new(100, &TrackKind::ALL).await;
    let timeline = stored.timeline(Selection::Dvr(stored.id, Duration::from_secs(600))).await;
    assert_eq!(timeline.unwrap().slots.len() as i64, 2 * SEGMENTS_PER_FILE);
    let listings = stored.archive.listings.lock();
    assert_eq!(listings.values().map(|listing| listing.get().unwrap().1.len()).sum::<usize>(), 4);
}
