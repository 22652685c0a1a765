//! The tracks that a fallback must feed to continue a stream.

use headwater_context::shared_map::SharedMap;
use headwater_live::ingest::{Publisher, PushError, TrackId};
use headwater_media::codec::Resolution;
use headwater_media::{Broadcast, Codec, Labels, Language, MediaKind, Track, TrackName};
use headwater_transcode::video::clip::{ClipFormat, MediaFile};
use serde::{Deserialize, Serialize};

use super::config::FirstAudio;
use crate::redundancy::published_tracks;

const USUAL_OPUS: ClipFormat =
    ClipFormat::Opus { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };

/// The owner stores it, so that every origin has the fallback ready if the owner dies.
pub(super) static FORMATS: SharedMap<StreamFormat> = SharedMap::new("fallback-formats/");

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct StreamFormat {
    /// In the order in which a publisher must announce them to get these names. Video is first.
    pub(super) tracks: Vec<TrackFormat>,
    pub(super) target_duration_s: Option<u32>,
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct TrackFormat {
    name: TrackName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    language: Option<String>,
    /// Above 0 if the publisher has B-frames.
    #[serde(default)]
    reorder_frames: u8,
    pub(super) format: ClipFormat,
}

impl TrackFormat {
    /// A clip's codec as the stream gets it. It admits B-frames if the publisher had them, so that WebRTC
    /// viewers stay on the repair rendition, and need not connect again at the publisher's return.
    pub(super) fn declared(&self, mut codec: Codec) -> Codec {
        if let Codec::H264(config) = &mut codec {
            config.reorder_frames = self.reorder_frames;
        }
        codec
    }
}

/// What decides a fallback's format.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Basis {
    /// The publisher that it follows.
    Stream(StreamFormat),
    /// Its file, since the stream has had no publisher.
    File(FirstAudio),
}

impl Basis {
    pub(super) fn format(&self, file: &MediaFile) -> StreamFormat {
        match self {
            Self::Stream(format) => format.clone(),
            Self::File(audio) => StreamFormat::of_file(file, *audio),
        }
    }
}

impl StreamFormat {
    /// `None` before the broadcast's first frame.
    pub(super) fn of(broadcast: &Broadcast) -> Option<Self> {
        let is_published_layer = |track: &Track| {
            let is_layer = track.name().as_str() != track.name().source_name();
            is_layer && broadcast.rendition(track.name().as_str()).is_none()
        };
        let mut tracks = published_tracks(broadcast);
        tracks.sort_by_key(|track| {
            let name = track.name().as_str();
            (track.kind() != MediaKind::Video, name.len(), name.to_owned())
        });
        tracks.extend(broadcast.tracks().iter().filter(|track| is_published_layer(track)).cloned());
        let describe = |track: &Track| {
            let config = track.config()?;
            let reorder_frames = match &config.codec {
                Codec::H264(h264) => h264.reorder_frames,
                _ => 0,
            };
            Some(TrackFormat {
                reorder_frames,
                name: track.name().clone(),
                language: track.language().map(|language| language.to_string()),
                format: ClipFormat::closest_to(&config),
            })
        };
        let newest = tracks.iter().filter_map(Track::newest);
        let target_duration_s = newest.filter_map(|group| group.header().target_duration_s).max();
        let tracks: Vec<_> = tracks.iter().filter_map(describe).collect();
        (!tracks.is_empty()).then_some(Self { tracks, target_duration_s })
    }

    fn of_file(file: &MediaFile, audio: FirstAudio) -> Self {
        let track = |name, format| TrackFormat { name, language: None, reorder_frames: 0, format };
        let audio = match audio {
            FirstAudio::Aac => Some(ClipFormat::usual_audio()),
            FirstAudio::Opus => Some(USUAL_OPUS),
            FirstAudio::None => None,
        };
        let mut tracks = vec![track(TrackName::video(), file.video_format())];
        tracks.extend(audio.map(|format| track(TrackName::audio(), format)));
        Self { tracks, target_duration_s: None }
    }

    /// Adds the tracks to a publisher, and returns their ids in order.
    pub(super) fn announce(&self, publisher: &mut Publisher) -> Result<Vec<TrackId>, PushError> {
        let mut ids: Vec<TrackId> = Vec::new();
        for track in &self.tracks {
            let is_source = |other: &TrackFormat| other.name.as_str() == track.name.source_name();
            let source = self.tracks.iter().position(is_source).and_then(|at| ids.get(at));
            let id = match (source, layer_size(&track.name), &track.format) {
                (Some(source), Some(size), _) => publisher.add_layer(*source, size)?,
                (.., ClipFormat::H264 { .. }) => publisher.add_track(MediaKind::Video)?,
                _ => publisher.add_track(MediaKind::Audio)?,
            };
            let language = track.language.as_deref().and_then(Language::parse);
            publisher.label(id, Labels { language, ..Labels::default() });
            ids.push(id);
        }
        Ok(ids)
    }
}

/// A size for which a layer gets this name. Its frames may have changed their size since.
fn layer_size(name: &TrackName) -> Option<Resolution> {
    let suffix = name.as_str().strip_prefix(name.source_name())?.strip_prefix('-')?;
    let lines = suffix.split_once('p')?.0.parse().ok()?;
    Some(Resolution { width: lines, height: lines })
}
