//! A media playlist that is too long for memory, written window by window as it is sent.

use std::sync::Arc;

use futures_util::{Stream, stream};

use super::segment_list::SegmentList;
use crate::archive::{Archive, Windows};
use crate::download::DownloadError;
use crate::index::Track;
use crate::survey::Survey;

/// Of a recording or a clip.
pub(crate) struct LongPlaylist {
    windows: Windows,
    list: SegmentList,
    target: i64,
    is_complete: bool,
    has_header: bool,
}

impl LongPlaylist {
    /// `None` if the track has no segments.
    pub(crate) fn new(
        windows: Windows,
        survey: &Survey,
        track: Track,
        is_complete: bool,
    ) -> Option<Self> {
        let own = survey.0.get(&track)?;
        let listed = [Track::VIDEO, Track::AUDIO, track].map(|track| survey.0.get(&track));
        let target = listed.iter().flatten().map(|track| track.duration_max).max()?;
        let model = own.first_independent.as_ref().unwrap_or(&own.first);
        let list = SegmentList::new(model.clone(), target);
        Some(Self { windows, list, target, is_complete, has_header: false })
    }

    pub(crate) fn read(
        self,
        archive: Arc<Archive>,
    ) -> impl Stream<Item = Result<String, DownloadError>> + Send + 'static {
        stream::try_unfold((self, archive, 0), |(mut playlist, archive, number)| async move {
            if number == playlist.windows.count() {
                return Ok(None);
            }
            let text = playlist.text_of(&archive, number).await?;
            Ok(Some((text, (playlist, archive, number + 1))))
        })
    }

    async fn text_of(&mut self, archive: &Archive, number: usize) -> Result<String, DownloadError> {
        let (timeline, mut out) = (self.windows.read(archive, number).await?, String::new());
        // Retention may have emptied the first windows.
        if !self.has_header
            && let Some(header) = timeline.header(&timeline.slots, self.target, self.is_complete)
        {
            (out, self.has_header) = (header, true);
        }
        self.list.extend(&mut out, &timeline, &timeline.slots);
        if number + 1 == self.windows.count() {
            self.list.finish(&mut out, &timeline, self.is_complete);
        }
        Ok(out)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt as _;
    use headwater_media::WallTime;

    use super::*;
    use crate::examples::{Stored, selections, whole};
    use crate::index::CHUNK_MICROS;
    use crate::timeline::Selection;

    async fn playlist(stored: &Stored, selection: Selection, track: Track) -> LongPlaylist {
        let windows = Windows::of_length(stored.select(selection).await, CHUNK_MICROS);
        let survey = Survey::read(&stored.archive, &windows).await.unwrap();
        LongPlaylist::new(windows, &survey, track, true).unwrap()
    }

    async fn text(stored: &Stored, playlist: LongPlaylist) -> Result<String, DownloadError> {
        playlist.read(Arc::clone(&stored.archive)).try_collect().await
    }

    #[tokio::test]
    async fn it_is_the_playlist_of_the_whole_timeline() {
        let stored = Stored::eventful().await;
        for selection in selections() {
            let timeline = stored.archive.timeline(&stored.stream, selection, WallTime(0));
            let timeline = timeline.await.unwrap();
            for track in timeline.tracks() {
                let long = text(&stored, playlist(&stored, selection, track).await).await;
                assert_eq!(long.ok(), timeline.playlist_of(track, true));
            }
        }
    }

    #[tokio::test]
    async fn it_outlasts_retention_and_fails_at_damage() {
        let stored = Stored::eventful().await;
        let first = playlist(&stored, whole(), Track::VIDEO).await;
        let second = playlist(&stored, whole(), Track::VIDEO).await;
        stored.archive.expire(&stored.stream, WallTime(CHUNK_MICROS * 3 / 2), None).await.unwrap();
        let rest = text(&stored, first).await.unwrap();
        assert!(rest.starts_with("#EXTM3U") && rest.ends_with("1199.m4s\n#EXT-X-ENDLIST\n"));
        stored.put("index/0000000900000-0.json", "{".into()).await;
        assert!(matches!(text(&stored, second).await, Err(DownloadError::DamagedIndex { .. })));
    }
}
