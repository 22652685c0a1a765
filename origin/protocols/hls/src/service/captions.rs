//! Declares a stream's captions, and answers requests for its WebVTT renditions.

use headwater_media::MediaKind;
use headwater_media::captions::{CaptionTracks, webvtt};
use http::header::{CONTENT_TYPE, HeaderValue};

use super::errors::media_not_found;
use super::path::Query;
use super::renditions::NEAR_BACKLOG;
use super::reply::{self, Problem, Reply};
use super::serve::{HlsService, RequestParts, has_complete_segment};
use crate::packager::multivariant::{self, AudioChoice, Labelled};
use crate::packager::snapshot::Snapshot;
use crate::packager::subtitles::{self, SEPARATOR};
use crate::packager::{Rope, StreamRenditions};

const SEGMENTS_PROBED: usize = 3;

/// The multivariant playlist with the stream's captions.
///
/// Unless it declares or rules out closed captions, Shaka looks for them in three segments, and fails to start
/// if one of them is still open. But they may begin later, so they are ruled out only while a playlist is that
/// short, or has just had a gap, which Shaka passes over.
pub(super) fn multivariant(
    stream: &StreamRenditions,
    entries: &[Labelled],
    audio: AudioChoice,
) -> Option<String> {
    let is_short = |entry: &Labelled| {
        let version = stream.get(entry.name.as_str()).map(|rendition| rendition.version());
        version.is_none_or(|version| may_probe_open_segment(version.snapshot()))
    };
    let tracks = CaptionTracks::of(stream.broadcast());
    let are_ruled_out = tracks.channels.is_empty()
        && entries.iter().any(|entry| entry.codec.kind() == MediaKind::Video && is_short(entry));
    let text = multivariant::render_labelled(entries, audio, are_ruled_out)?;
    let first = &entries.first()?.name;
    Some(tracks.add_to_playlist(text, true, |language| {
        let carrier = subtitles::carrier(stream);
        format!(
            "-/{}{SEPARATOR}{language}/index.m3u8",
            carrier.as_ref().map_or(first, |carrier| carrier.name())
        )
    }))
}

fn may_probe_open_segment(snapshot: &Snapshot) -> bool {
    let whole = || snapshot.listed().iter().filter(|segment| snapshot.lists_whole(segment));
    whole().filter(|segment| !segment.is_gap()).count() < SEGMENTS_PROBED
        || whole().rev().take(SEGMENTS_PROBED - 1).any(|segment| segment.is_gap())
}

/// The carrier's name and the language.
fn split(folder: &str) -> Result<(&str, &str), Problem> {
    folder.split_once(SEPARATOR).ok_or_else(|| media_not_found("WebVTT rendition"))
}

impl HlsService {
    pub(super) async fn subtitle_playlist(
        &self,
        stream: &StreamRenditions,
        folder: &str,
        query: &Query,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let carrier = self.rendition(stream, split(folder)?.0, NEAR_BACKLOG).await?;
        self.playlist(stream, (&carrier, true), query, parts).await
    }

    pub(super) async fn subtitles(
        &self,
        stream: &StreamRenditions,
        (folder, msn, part): (&str, u64, Option<u32>),
        query: &Query,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let (carrier, language) = split(folder)?;
        let text = if query.gap {
            webvtt::document(&[], language, 0)
        } else {
            let carrier = self
                .media_source(stream, carrier, |snapshot| has_complete_segment(snapshot, msn))
                .await?;
            let find = |snapshot: &_| subtitles::find(snapshot, language, msn, part.map(u64::from));
            self.media(stream, &carrier, ("segment", msn), find).await?
        };
        let reply = reply::media(
            &Rope::new([text.into()]),
            &msn.to_string(),
            MediaKind::Video,
            parts.headers,
        );
        let reply = if query.gap { reply::private(reply) } else { reply };
        Ok(match reply.status().is_client_error() {
            true => reply,
            false => reply.with_header(&CONTENT_TYPE, HeaderValue::from_static(webvtt::MEDIA_TYPE)),
        })
    }
}
