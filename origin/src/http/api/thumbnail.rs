//! `GET /api/v1/streams/{stream}/-/thumbnail.jpg`.

use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use headwater_access::{Action, Protocol};
use headwater_http::api::{Call, Scope};
use headwater_http::{Problem, errors, params};
use headwater_media::{Broadcast, MediaKind};
use headwater_transcode::video::ThumbnailError;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::{Method, StatusCode};

use crate::http::Site;

/// Maximum wait for the first keyframe of a stream that is new on this node, and its polling interval.
const KEYFRAME_WAIT: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(50));

pub(super) fn add(api: &mut Scope<'_, Site>) {
    let route = (Method::GET, "/api/v1/streams/{stream}/-/thumbnail.jpg");
    let summary = "The newest keyframe, at 360p or less; for operators, and for those who may play";
    api.add(route, "getThumbnail", summary, get)
        .checks_access_itself()
        .sends("image/jpeg")
        .fails(&[404]);
}

/// A thumbnail shows the video, so reading the API is not enough: the client must be an operator or
/// be allowed to play the stream.
async fn get(site: Arc<Site>, call: Call) -> Result<Response, Problem> {
    let (app, peer, parts, stream) = (&site.app, call.peer, &call.parts, &call.stream()?);
    let services =
        site.services.as_ref().ok_or_else(|| errors::not_found("this node makes no thumbnails"))?;
    let http = params::for_access(peer, parts);
    // Only a likely operator is asked about first: every refusal is counted.
    let may_operate =
        peer.ip().to_canonical().is_loopback() || parts.headers.contains_key(AUTHORIZATION);
    if !may_operate || call.allow(Action::Admin).await.is_err() {
        let question = http.question(&app.access, Action::Play, Some(stream), Protocol::Hls);
        app.access
            .authorize_beside_session(&question)
            .await
            .and_then(|()| app.access.check_clear(stream))
            .map_err(|refusal| errors::refused(&refusal, http, &app.access))?;
    }
    let broadcast = app.streams.find(stream).ok_or_else(|| errors::no_such_stream(stream))?;
    let arrived = async {
        while awaits_video(&broadcast) {
            tokio::time::sleep(KEYFRAME_WAIT.1).await;
        }
    };
    // Without a keyframe, the error below says so.
    let _ = tokio::time::timeout(KEYFRAME_WAIT.0, arrived).await;
    let jpeg = services.thumbnails.get(&broadcast).await.map_err(|error| {
        let status = match error {
            ThumbnailError::NoKeyframe => StatusCode::NOT_FOUND,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Problem::new(status, "no-thumbnail", "No thumbnail", error.to_string())
    })?;
    let headers = [
        (CONTENT_TYPE, "image/jpeg"),
        (CACHE_CONTROL, "private, max-age=2"),
        (ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
    ];
    Ok((headers, jpeg).into_response())
}

fn awaits_video(broadcast: &Broadcast) -> bool {
    let tracks = broadcast.tracks();
    let video = tracks.iter().find(|track| track.kind() == MediaKind::Video);
    tracks.is_empty()
        || video.is_some_and(|track| track.window().iter().all(|group| group.is_empty()))
}
