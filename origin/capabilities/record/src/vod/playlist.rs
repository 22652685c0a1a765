//! The playlists of recordings, clips and DVR.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::TryStreamExt as _;
use headwater_access::shares::Turn;
use headwater_http::body_guard::guarded;
use headwater_http::{Problem, params};
use headwater_media::captions::webvtt;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{Method, StatusCode};

use super::problems::{not_made, not_preloaded, not_served, nothing_stored, too_long};
use super::progress::Progress;
use super::{Held, Visit, target};
use crate::archive::{LISTING_CACHE, SelectedFiles, Windows};
use crate::index::Track;
use crate::playlist::{LongPlaylist, multivariant};
use crate::survey::Survey;
use crate::{Archive, Selection};

const PLAYLIST: &str = "application/vnd.apple.mpegurl";

/// The playlist that a request asks for.
struct Wanted {
    /// `None` for the multivariant playlist.
    track: Option<Track>,
    /// For the playlist of the captions that the track carries.
    language: Option<String>,
    /// What that puts before and after the names of the media playlists.
    folder: String,
    query: String,
    is_video_only: bool,
    progress: Progress,
    turn: Turn,
}

impl Wanted {
    fn multivariant(&self, mut survey: Survey) -> Option<String> {
        survey.0.retain(|track, _| *track == Track::VIDEO || !self.is_video_only);
        let uri =
            |name: &dyn std::fmt::Display| format!("{}{name}.m3u8?{}", self.folder, self.query);
        let (leader, found) = survey.0.first_key_value()?;
        let text = multivariant(&survey, |track| uri(&track))?;
        Some(
            found
                .captions
                .add_to_playlist(text, false, |language| uri(&format!("{leader}~{language}"))),
        )
    }
}

/// Whole lines of a media playlist, or with a language those of its captions.
fn in_language(lines: String, language: Option<&str>) -> String {
    language.map(|language| webvtt::playlist(&lines, &format!("~{language}.vtt"))).unwrap_or(lines)
}

/// A player may continue a clip from a segment that it knows from another node's newer listing. So a
/// clip's track is missing only if the next listing lacks it too.
pub(super) async fn respond(visit: &Visit<'_>, archive: Arc<Archive>) -> Result<Response, Problem> {
    let target = &visit.target;
    let (selection, _) = target::select(visit.recordings, target, visit.parts)?;
    let is_track_of_clip = matches!(selection, Selection::Clip(..)) && !target.is_multivariant();
    match respond_as_listed(visit, Arc::clone(&archive)).await {
        Err(problem) if is_track_of_clip && problem.status() == StatusCode::NOT_FOUND => {
            tokio::time::sleep(LISTING_CACHE).await;
            respond_as_listed(visit, archive).await
        }
        answer => answer,
    }
}

async fn respond_as_listed(visit: &Visit<'_>, archive: Arc<Archive>) -> Result<Response, Problem> {
    let target = &visit.target;
    let (selection, query) = target::select(visit.recordings, target, visit.parts)?;
    let (name, language) =
        target::split_language(target.file.strip_suffix(".m3u8").unwrap_or_default());
    let track = match Track::parse(name) {
        _ if target.is_multivariant() => None,
        Some(track) if target.inward.is_none() => Some(track),
        _ => return Err(nothing_stored()),
    };
    let folder = folder(visit).await?;
    let turn = visit.limits.turn(visit.client).await?;
    let language = language.map(str::to_owned);
    let wanted = Wanted {
        track,
        language,
        folder,
        query,
        is_video_only: is_beside(visit),
        progress: Progress::of(visit, selection),
        turn,
    };
    let files = visit.select(&archive, selection, &wanted.turn).await?;
    let share = visit.memory().for_requests().share;
    let body = match selection {
        Selection::Dvr(..) if files.memory() > share => {
            return Err(too_long(Some(files.minutes_within(share))));
        }
        // A player asks for video and audio together, and others need memory too.
        Selection::Recording(_) | Selection::Clip(..) if files.memory() > share / 4 => {
            by_windows(visit, archive, Windows::new(files), wanted).await?
        }
        _ => at_once(visit, &archive, files, wanted).await?,
    };
    Ok(([(CONTENT_TYPE, PLAYLIST), (CACHE_CONTROL, "no-store")], body).into_response())
}

async fn at_once(
    visit: &Visit<'_>,
    archive: &Archive,
    files: SelectedFiles,
    wanted: Wanted,
) -> Result<Body, Problem> {
    let memory = visit.memory();
    let mut claim = visit.limits.memory(visit.client, files.memory(), memory).await?;
    let slot = visit.limits.read(&wanted.turn).await?;
    let entries = files.read(archive).await.map_err(not_served)?;
    drop(slot);
    // The claim goes along, since the task outlives a client that disconnects.
    let render = move || {
        let timeline = entries.into_timeline();
        // For the first playlist too, so that a player is refused at once.
        memory.resize(&mut claim, timeline.memory() + timeline.playlist_bytes_max())?;
        let text = match wanted.track {
            Some(track) => timeline.playlist_of(track, wanted.progress.is_complete(&timeline)),
            None => wanted.multivariant(Survey::of(&timeline)),
        };
        drop(timeline);
        let text = in_language(text.ok_or_else(nothing_stored)?, wanted.language.as_deref());
        claim.shrink_to(text.len() as u64);
        Ok(guarded(Body::from(text), Held { _turn: wanted.turn, _memory: Some(claim) }))
    };
    tokio::task::spawn_blocking(render).await.map_err(|error| not_made(&error))?
}

/// Reads the index twice: for the playlist's header, and while its segments are sent.
async fn by_windows(
    visit: &Visit<'_>,
    archive: Arc<Archive>,
    mut windows: Windows,
    wanted: Wanted,
) -> Result<Body, Problem> {
    // Each takes seconds of CPU, so one client gets only a few at once.
    let claim = visit.claim(&windows, visit.memory().for_requests().share / 4).await?;
    let _slot = visit.limits.read(&wanted.turn).await?;
    let end = windows.read_last(&archive).await.map_err(not_served)?;
    let is_complete = wanted.progress.is_complete(&end);
    if let Some(last) = end.settled().last().filter(|_| !is_complete) {
        windows.end_after(last.leader.segment.date);
    }
    drop(end);
    let survey = Survey::read(&archive, &windows).await.map_err(not_served)?;
    let body = match wanted.track {
        Some(track) => LongPlaylist::new(windows, &survey, track, is_complete).map(|playlist| {
            let language = wanted.language.clone();
            let text =
                playlist.read(archive).map_ok(move |lines| in_language(lines, language.as_deref()));
            Body::from_stream(text.inspect_err(|error| {
                tracing::warn!(%error, "a playlist ends early: its recording cannot be read");
            }))
        }),
        None => wanted.multivariant(survey).map(Body::from),
    };
    Ok(guarded(body.ok_or_else(nothing_stored)?, Held { _turn: wanted.turn, _memory: Some(claim) }))
}

/// Whether a player asks for the video alone, to show it beside its stream.
fn is_beside(visit: &Visit<'_>) -> bool {
    params::flag(visit.parts, "replay")
}

/// The folder for the URIs of a multivariant playlist, with the viewer's pass.
async fn folder(visit: &Visit<'_>) -> Result<String, Problem> {
    let Some(inward) = visit.target.inward else { return Ok(String::new()) };
    // A pass may take one of the token's sessions, which `HEAD` must not.
    if visit.parts.method == Method::HEAD {
        return Ok(inward.into());
    }
    // Nor must a player that nobody has started: it would replace the one that is playing.
    if visit.viewer.has_counted_sessions() && params::query(visit.parts, "preload").is_some() {
        return Err(not_preloaded());
    }
    let pass = match is_beside(visit) {
        true => visit.context.access.start_playback_beside(&visit.viewer).await,
        false => visit.context.access.start_playback(&visit.viewer).await,
    };
    let pass = pass.map_err(|refusal| visit.refused(&refusal))?;
    Ok(pass.map_or(inward.into(), |pass| format!("{inward}~{pass}/")))
}
