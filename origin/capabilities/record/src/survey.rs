//! What must be known of all of a selection before the first byte of its playlists or its MP4 file.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_media::captions::CaptionTracks;

use crate::archive::{Archive, Windows};
use crate::download::DownloadError;
use crate::index::{Entry, Format, Track};
use crate::timeline::Timeline;

/// The tracks that have segments, video first.
#[derive(Default)]
pub(crate) struct Survey(pub(crate) BTreeMap<Track, TrackSurvey>);

pub(crate) struct TrackSurvey {
    pub(crate) first: Entry,
    /// The first that begins with a keyframe.
    pub(crate) first_independent: Option<Entry>,
    pub(crate) newest_format: Arc<Format>,
    pub(crate) captions: CaptionTracks,
    /// In bits per second.
    pub(crate) peak_bitrate: u64,
    /// Of its longest segment, in microseconds.
    pub(crate) duration_max: i64,
}

impl Survey {
    pub(crate) fn of(timeline: &Timeline) -> Self {
        let mut survey = Self::default();
        survey.add(timeline);
        survey
    }

    pub(crate) async fn read(archive: &Archive, windows: &Windows) -> Result<Self, DownloadError> {
        let mut survey = Self::default();
        for number in 0..windows.count() {
            survey.add(&windows.read(archive, number).await?);
        }
        Ok(survey)
    }

    /// Adds the selection's next window.
    pub(crate) fn add(&mut self, timeline: &Timeline) {
        for track in timeline.tracks() {
            for entry in timeline.entries(track) {
                self.0.entry(track).or_insert_with(|| TrackSurvey::new(entry)).add(entry);
            }
        }
    }
}

impl TrackSurvey {
    fn new(first: &Entry) -> Self {
        Self {
            first: first.clone(),
            first_independent: None,
            newest_format: Arc::clone(&first.format),
            captions: CaptionTracks::default(),
            peak_bitrate: 0,
            duration_max: 0,
        }
    }

    fn add(&mut self, entry: &Entry) {
        let Entry { format, segment, .. } = entry;
        if segment.independent && self.first_independent.is_none() {
            self.first_independent = Some(entry.clone());
        }
        if let Some(captions) = format.captions.as_deref().filter(|new| **new != self.captions) {
            self.captions.merge(captions);
        }
        self.newest_format = Arc::clone(format);
        let bitrate = segment.bytes * 8_000_000 / segment.duration.max(500_000).unsigned_abs();
        self.peak_bitrate = self.peak_bitrate.max(bitrate);
        self.duration_max = self.duration_max.max(segment.duration);
    }
}
