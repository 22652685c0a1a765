//! Init sections and segments: as they are stored, cut short, made to fill a hole, or as their captions.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use headwater_http::body_guard::guarded;
use headwater_http::{Problem, params};
use headwater_media::captions::webvtt;
use headwater_media::fmp4::emsg;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use super::problems::{invalid, storage_failed};
use super::target::split_language;
use super::{Held, Visit};
use crate::filler::Filler;
use crate::index::Track;
use crate::{Archive, RecordingId, StorageError};

pub(super) async fn respond(
    visit: &Visit<'_>,
    archive: &Archive,
    recording: RecordingId,
) -> Result<Response, Problem> {
    let target = &visit.target;
    let (track, name) = target.file.split_once('/').unwrap_or_default();
    let (seq, language) = split_language(name.strip_suffix(".vtt").unwrap_or_default());
    let number = language
        .and(Some(seq))
        .or(name.strip_suffix(".m4s"))
        .or_else(|| name.strip_prefix("init-")?.strip_suffix(".mp4"));
    let track =
        Track::parse(track).filter(|_| number.is_some_and(|digits| digits.parse::<u64>().is_ok()));
    let track = track.ok_or_else(|| storage_failed(StorageError::NotFound))?;
    let turn = visit.limits.turn(visit.client).await?;
    let get = async |file: &str| {
        let _slot = visit.limits.read(&turn).await?;
        archive.get(&target.stream, recording, file).await.map_err(storage_failed)
    };
    let query = |key: &str| params::query(visit.parts, key);
    let bytes = if let Some(language) = language {
        let is_filler = query("at").is_some();
        let media =
            if is_filler { Bytes::new() } else { get(&format!("{track}/{seq}.m4s")).await? };
        webvtt::document(&emsg::read(&media, 0), language, 0).into()
    } else if query("at").is_some() {
        let unfit = || invalid("no still frame or silence can be made from this query");
        let filler = Filler::parse(query).ok_or_else(unfit)?;
        let model = match filler.model() {
            Some(seq) => get(&track.segment_file(seq)).await?,
            None => Bytes::new(),
        };
        filler.make(&model).ok_or_else(unfit)?
    } else if let Some(ticks) = params::number(visit.parts, "ticks", "a whole number")? {
        crate::shorten(&get(target.file).await?, ticks)
            .ok_or_else(|| invalid("this file cannot be cut"))?
    } else {
        get(target.file).await?
    };
    // A shared cache must not answer those who need a pass and have none.
    let cache = if target.pass.is_some() || visit.viewer.is_public() {
        "max-age=86400, immutable"
    } else {
        "private, max-age=86400, immutable"
    };
    let media_type = language
        .map_or_else(|| format!("{}/mp4", track.kind().as_str()), |_| webvtt::MEDIA_TYPE.into());
    let headers = [(CONTENT_TYPE, media_type), (CACHE_CONTROL, cache.into())];
    let body = guarded(Body::from(bytes), Held { _turn: turn, _memory: None });
    Ok((headers, body).into_response())
}
