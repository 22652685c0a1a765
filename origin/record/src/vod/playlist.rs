//! The playlists of recordings, clips and DVR.

use crate::Archive;
use crate::index::Track;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_http::Problem;
use http::Method;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};

use super::problems::{not_made, nothing_stored};
use super::progress::Progress;
use super::{Held, Visit, target};
use headwater_http::body_guard::guarded;

const PLAYLIST: &str = "application/vnd.apple.mpegurl";

pub(super) async fn respond(visit: &Visit<'_>, archive: &Archive) -> Result<Response, Problem> {
    let target = &visit.target;
    let (selection, query) = target::select(visit.recordings, target, visit.parts)?;
    let track = match target.file.strip_suffix(".m3u8").and_then(Track::parse) {
        _ if target.is_multivariant() => None,
        Some(track) if target.inward.is_none() => Some(track),
        _ => return Err(nothing_stored()),
    };
    let folder = folder(visit).await?;
    let turn = visit.limits.turn(visit.client).await?;
    let progress = Progress::of(visit, selection);
    let (timeline, mut claim) = visit.timeline(archive, selection, &turn).await?;
    let memory = visit.memory();
    let render = move || -> Result<_, Problem> {
        // For the first playlist too, so that a player is refused at once.
        memory.resize(&mut claim, timeline.memory() + timeline.playlist_bytes_max())?;
        let text = match track {
            Some(track) => timeline.playlist_of(track, progress.is_complete(&timeline)),
            None => timeline.multivariant_of(&timeline.tracks(), |track| {
                format!("{folder}{track}.m3u8?{query}")
            }),
        };
        drop(timeline);
        let text = text.ok_or_else(nothing_stored)?;
        claim.shrink_to(text.len() as u64);
        Ok(guarded(Body::from(text), Held { _turn: turn, _memory: Some(claim) }))
    };
    let body = tokio::task::spawn_blocking(render).await.map_err(|error| not_made(&error))??;
    Ok(([(CONTENT_TYPE, PLAYLIST), (CACHE_CONTROL, "no-store")], body).into_response())
}

/// The folder for the URIs of a multivariant playlist, with the viewer's pass.
async fn folder(visit: &Visit<'_>) -> Result<String, Problem> {
    let Some(inward) = visit.target.inward else { return Ok(String::new()) };
    // A pass may take one of the token's sessions, which `HEAD` must not.
    if visit.parts.method == Method::HEAD {
        return Ok(inward.into());
    }
    let pass = visit.context.access.start_playback(&visit.viewer).await;
    let pass = pass.map_err(|refusal| visit.refused(&refusal))?;
    Ok(pass.map_or(inward.into(), |pass| format!("{inward}~{pass}/")))
}
