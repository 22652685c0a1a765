//! What a request below `/vod/` names: its stream, its file, and the media that it selects.

use crate::recordings::Recordings;
use headwater_config::Input;
use headwater_config::Value as _;
use headwater_http::Problem;
use headwater_http::params;
use std::time::Duration;

use crate::{RecordingId, Selection};
use headwater_media::{Language, StreamName, WallTime};
use http::request::Parts;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::problems::{invalid, not_found};

/// A request's path.
pub(super) struct Target<'a> {
    pub(super) stream: StreamName,
    /// The path from its folder to the stream's `-/`; `None` below that.
    pub(super) inward: Option<&'static str>,
    pub(super) pass: Option<&'a str>,
    pub(super) recording: Option<RecordingId>,
    pub(super) file: &'a str,
}

impl<'a> Target<'a> {
    pub(super) fn parse(path: &'a str) -> Result<Self, Problem> {
        if let Some((stream, rest)) = path.split_once("/-/") {
            let (pass, rest) = rest
                .strip_prefix('~')
                .and_then(|span| span.split_once('/'))
                .map_or((None, rest), |(pass, rest)| (Some(pass), rest));
            let (recording, file) = rest
                .split_once('/')
                .map_or((None, rest), |(id, file)| (RecordingId::parse(id), file));
            return Ok(Self {
                stream: params::stream(stream)?,
                inward: None,
                pass,
                recording,
                file,
            });
        }
        let (folder, file) = path
            .rsplit_once('/')
            .ok_or_else(|| not_found("the path is /vod/STREAM/RECORDING/index.m3u8"))?;
        let named = folder.rsplit_once('/').filter(|_| file.starts_with("index."));
        let (stream, recording) =
            named.map_or((folder, None), |(stream, id)| (stream, RecordingId::parse(id)));
        Ok(Self {
            stream: params::stream(stream)?,
            inward: Some(if named.is_some() { "../-/" } else { "-/" }),
            pass: None,
            recording,
            file,
        })
    }

    /// Whether it asks for a whole MP4 file.
    pub(super) fn is_download(&self) -> bool {
        matches!(self.file, "index.mp4" | "clip.mp4")
    }

    /// Whether it asks for a multivariant playlist.
    pub(super) fn is_multivariant(&self) -> bool {
        matches!(self.file, "index.m3u8" | "clip.m3u8" | "dvr.m3u8")
    }
}

/// Splits the language of captions off a name such as `video~en`.
pub(super) fn split_language(name: &str) -> (&str, Option<&str>) {
    let split = name.split_once('~').filter(|(_, language)| Language::parse(language).is_some());
    split.map_or((name, None), |(name, language)| (name, Some(language)))
}

/// What the request selects, and the query that selects the same.
pub(super) fn select(
    recordings: &Recordings,
    target: &Target<'_>,
    parts: &Parts,
) -> Result<(Selection, String), Problem> {
    let recording =
        target.recording.or_else(|| RecordingId::parse(&params::query(parts, "recording")?));
    if let Some(length) = params::query(parts, "dvr") {
        let length = Duration::read(Input::Text(&length))
            .ok_or_else(|| invalid("dvr is a duration such as 2h"))?;
        let id = recording.or_else(|| recordings.running(&target.stream));
        let id = id.ok_or_else(|| not_found("DVR needs a stream that is being recorded"))?;
        return Ok((
            Selection::Dvr(id, length),
            format!("dvr={}s&recording={id}", length.as_secs()),
        ));
    }
    if let Some(id) = recording {
        return Ok((Selection::Recording(id), format!("recording={id}")));
    }
    if !matches!(target.file, "clip.m3u8" | "clip.mp4") && target.inward.is_some() {
        return Err(not_found(
            "a stream has RECORDING/index.m3u8, RECORDING/index.mp4, clip.m3u8 and clip.mp4",
        ));
    }
    // A query turns the `+` of a time zone into a space.
    let time =
        |key| OffsetDateTime::parse(&params::query(parts, key)?.replace(' ', "+"), &Rfc3339).ok();
    let [from, to] = ["from", "to"].map(|key| {
        time(key).map(|moment| WallTime((moment.unix_timestamp_nanos() / 1_000) as i64))
    });
    let dates = from.zip(to).filter(|(from, to)| from < to && from.0 > 0);
    let (from, to) = dates
        .ok_or_else(|| invalid("a clip needs from and a later to, such as 2027-01-31T20:00:00Z"))?;
    Ok((
        Selection::Clip(from, to),
        format!("from={}&to={}", from.to_rfc3339_micros(), to.to_rfc3339_micros()),
    ))
}
