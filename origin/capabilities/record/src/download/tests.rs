use std::ops::Range;

use futures_util::TryStreamExt as _;

use super::*;
use crate::examples::{SEGMENT_MICROS, Stored, recording, selections, whole};
use crate::filler::{self, Filler};
use crate::index::CHUNK_MICROS;
use crate::sample_file;
use crate::timeline::Selection;

const SILENCE: &[u8] = &[0x21, 0x10, 0x04, 0x60, 0x8c, 0x1c];

impl Stored {
    /// It keeps no section that it can do without.
    async fn lay_out(&self, windows: Windows) -> Result<Mp4File, DownloadError> {
        Mp4File::new(&self.archive, self.stream.clone(), windows, &mut |_| false).await
    }

    async fn layout(&self) -> Result<Mp4File, DownloadError> {
        self.lay_out(Windows::new(self.select(whole()).await)).await
    }

    async fn read(&self, file: &Mp4File, range: Range<u64>) -> Result<Vec<u8>, StorageError> {
        let pieces = file.clone().read(Arc::clone(&self.archive), range, |bytes| bytes < 100_000);
        Ok(pieces.try_collect::<Vec<_>>().await?.concat())
    }

    async fn file(&self) -> Vec<u8> {
        let timeline = self.archive.timeline(&self.stream, whole(), WallTime(0)).await.unwrap();
        let pieces = mp4(Arc::clone(&self.archive), self.stream.clone(), timeline).await.unwrap();
        pieces.try_collect::<Vec<_>>().await.unwrap().concat()
    }
}

fn count(file: &[u8], part: impl AsRef<[u8]>) -> usize {
    file.windows(part.as_ref().len()).filter(|window| *window == part.as_ref()).count()
}

#[tokio::test]
async fn every_range_is_that_of_the_whole_file_whose_index_comes_first() {
    let stored = Stored::new(&[("video", &[0, 1, 2, 3]), ("audio", &[0, 2, 3])]).await;
    let (file, layout) = (stored.file().await, stored.layout().await.unwrap());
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
        (stored.layout().await.unwrap().tag(), sample_file::encode(&stored.records));
    for damaged in [Bytes::new(), tables.slice(1..), [&[0], &tables[1..]].concat().into()] {
        stored.put(&sample_file::path("0000000000000-0"), damaged).await;
        assert_eq!(stored.layout().await.unwrap().tag(), tag);
    }
    stored.put("video/1.m4s", "damaged".into()).await;
    let rest = stored.file().await;
    assert_eq!(
        ["<video 0>", "<video 1>", "<audio 1>"].map(|frame| count(&rest, frame)),
        [8, 0, 75]
    );

    stored.put(&sample_file::path("0000000000000-0"), tables).await;
    let layout = stored.layout().await.unwrap();
    assert_eq!(layout.tag(), tag);
    let error = stored.read(&layout, 0..layout.length()).await.unwrap_err();
    assert!(error.to_string().contains("video/1.m4s"), "{error}");
}

#[tokio::test]
async fn a_day_more_takes_little_more_memory() {
    let memory = async |hours: u64| {
        let numbers: Vec<_> = (0..hours * 3_600_000_000 / SEGMENT_MICROS as u64).collect();
        Stored::new(&[("video", &numbers)]).await.layout().await.unwrap().memory_to_read()
    };
    let (short, long) = (memory(3).await, memory(27).await);
    assert!(short < 2 << 20 && long < short + (200 << 10), "{short} and {long}");
}

#[tokio::test]
async fn a_file_is_the_same_wherever_its_windows_end() {
    let stored = Stored::eventful().await;
    for selection in selections() {
        let one = stored.lay_out(Windows::new(stored.select(selection).await)).await.unwrap();
        let expected = stored.read(&one, 0..one.length()).await.unwrap();
        let windows = Windows::of_length(stored.select(selection).await, CHUNK_MICROS);
        assert!(windows.count() > 2);
        let file = stored.lay_out(windows).await.unwrap();
        assert_eq!(file.tag(), one.tag());
        let step = expected.len() / 7 + 1;
        for (start, part) in (0..).step_by(step).zip(expected.chunks(step)) {
            assert!(stored.read(&file, start..start + part.len() as u64).await.unwrap() == part);
        }
    }
}

#[tokio::test]
async fn a_download_fails_rather_than_mix_two_versions_of_a_recording() {
    let stored = Stored::eventful().await;
    let windows = Windows::of_length(stored.select(whole()).await, CHUNK_MICROS);
    let file = stored.lay_out(windows).await.unwrap();
    stored.archive.expire(&stored.stream, WallTime(CHUNK_MICROS * 3 / 2), None).await.unwrap();
    let error = stored.read(&file, 0..file.length()).await.unwrap_err();
    assert!(error.to_string().contains("has changed"), "{error}");
    assert!(stored.read(&file, file.length() / 2..file.length()).await.is_ok());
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

#[tokio::test]
async fn a_clip_may_begin_milliseconds_from_a_segment_and_span_an_outage() {
    let stored = Stored::new(&[("video", &[186, 187, 188, 189, 400, 401])]).await;
    // The first of an index file.
    let border = 188 * SEGMENT_MICROS;
    for from in [-11_000, -1_000, 0, 1_000, 11_000].map(|micros| WallTime(border + micros)) {
        let clip = Selection::Clip(from, WallTime(401 * SEGMENT_MICROS));
        let layout = stored.lay_out(Windows::new(stored.select(clip).await)).await.unwrap();
        let file = stored.read(&layout, 0..layout.length()).await.unwrap();
        let frames = [186, 188, 189, 400, 401].map(|seq| count(&file, format!("<video {seq}>")));
        assert_eq!(frames, [0, 8, 8, 8, 0], "{from:?}");
    }
}
