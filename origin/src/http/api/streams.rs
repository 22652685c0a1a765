//! `/api/v1/streams`: each stream, with what the capabilities know of it.

use std::sync::Arc;

use headwater_hls::service as hls;
use headwater_http::api::{Call, Json, Scope};
use headwater_http::{Problem, errors};
use headwater_live::fallback::is_fallback;
use headwater_live::sessions::{Role, SessionSnapshot};
use headwater_media::{Broadcast, PlannedRendition, SessionId, StreamName};
use headwater_observe::{HealthView, QualityView};
use headwater_record::RecordingStatus;
use headwater_sources::RedundancyView;
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::HashMap;

use super::view::{self, ResolutionView, SessionView, StreamView, TrackView};
use crate::app::App;
use crate::http::Site;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    api.add((Method::GET, "/api/v1/streams"), "listStreams", "All streams, by name", list);
    // A publishing page that failed over to this node must learn which session has its stream.
    api.add((Method::GET, "/api/v1/streams/{stream}"), "getStream", "One stream", get)
        .any_origin()
        .fails(&[404]);
}

#[derive(Serialize, JsonSchema)]
struct StreamList {
    streams: Vec<Stream>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Stream {
    #[serde(flatten)]
    pub(super) stream: StreamView,
    /// Whether its fallback feeds it, in place of a publisher.
    pub(super) fallback: bool,
    renditions: Vec<RenditionView>,
    pub(super) quality: Option<QualityView>,
    /// Null unless the publisher is connected to this node.
    pub(super) health: Option<HealthView>,
    redundancy: Option<RedundancyView>,
    pub(super) recording: Option<RecordingStatus>,
}

/// A video rendition that the stream's owner can transcode.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Rendition")]
struct RenditionView {
    name: String,
    /// `ladder`, or `repair` for one that only WebRTC viewers get.
    #[schemars(extend("enum" = ["ladder", "repair"]))]
    purpose: &'static str,
    /// `running`, `idle`, or its problem.
    state: &'static str,
    resolution: ResolutionView,
    bitrate: u32,
}

impl RenditionView {
    fn of(plan: &PlannedRendition, broadcast: &Broadcast) -> Self {
        let state = if broadcast.track(&plan.name).is_some() { "running" } else { "idle" };
        Self {
            name: plan.name.to_string(),
            purpose: if plan.is_listed { "ladder" } else { "repair" },
            state: plan.problem.map_or(state, |problem| problem.as_str()),
            resolution: ResolutionView {
                width: plan.resolution.width,
                height: plan.resolution.height,
            },
            bitrate: plan.bitrate,
        }
    }
}

async fn list(site: Arc<Site>, call: Call) -> Result<Json<StreamList>, Problem> {
    let names = site.app.streams.list().iter().map(|broadcast| broadcast.name().clone()).collect();
    Ok(Json(StreamList { streams: several(&site, names, call.is_operator()).await }))
}

async fn get(site: Arc<Site>, call: Call) -> Result<Json<Stream>, Problem> {
    let (app, name) = (&site.app, call.stream()?);
    one(&site, &name, call.is_operator()).await.map(Json).ok_or_else(|| {
        let publisher = publisher_elsewhere(app, &name);
        match app.streams.is_published_elsewhere(&name) {
            true if app.cluster.origin_version().is_none() => errors::without_origin(&name),
            true => errors::published_elsewhere(&name).published_by(publisher),
            false => errors::no_such_stream(&name),
        }
    })
}

/// The public part of its session's id. A fallback is no publisher, and a relay without an origin knows none.
pub(super) fn publisher_elsewhere(app: &App, name: &StreamName) -> Option<String> {
    app.cluster.origin_version()?;
    app.streams.publisher_elsewhere(name).filter(|id| !is_fallback(*id)).map(view::short)
}

pub(super) async fn several(site: &Site, names: Vec<StreamName>, is_operator: bool) -> Vec<Stream> {
    let sessions = SessionIndex::of(site.app.sessions.list());
    let describe =
        |name| view_of(&site.app, &name, &sessions, is_operator).map(|view| (name, view));
    let mut views: Vec<_> = names.into_iter().filter_map(describe).collect();
    complete(site, &mut views).await;
    views.into_iter().map(|(_, view)| view).collect()
}

pub(super) async fn one(site: &Site, name: &StreamName, is_operator: bool) -> Option<Stream> {
    let app = &site.app;
    // Players poll this after a stream ends, so skip the session lookup then.
    let is_here = app.streams.get(name).is_some();
    let sessions = SessionIndex::of(if is_here { app.sessions.of(name) } else { Vec::new() });
    let mut views = [(name.clone(), view_of(app, name, &sessions, is_operator)?)];
    complete(site, &mut views).await;
    let [(_, view)] = views;
    Some(view)
}

/// Fills in what the capabilities know.
async fn complete(site: &Site, views: &mut [(StreamName, Stream)]) {
    let Some(named) = site.named().filter(|_| !views.is_empty()) else { return };
    let quality = named.observer.quality().await;
    for (name, view) in views {
        view.stream
            .warnings
            .extend(named.all.iter().flat_map(|capability| capability.warnings(name)));
        view.quality = Some(quality.of(name));
        view.health = named.observer.health_of(name);
        view.redundancy = named.standbys.describe(name);
        view.recording = named.recordings.describe(name);
    }
}

/// Viewer counts by stream, and publishers by session id.
struct SessionIndex {
    viewers: HashMap<StreamName, usize>,
    publishers: HashMap<SessionId, SessionSnapshot>,
}

impl SessionIndex {
    fn of(sessions: Vec<SessionSnapshot>) -> Self {
        let mut viewers = HashMap::new();
        let mut publishers = HashMap::new();
        for session in sessions {
            match session.info.role {
                // It may never connect.
                Role::Viewer if !session.connected => {}
                Role::Viewer => {
                    *viewers.entry(session.info.stream).or_insert(0) += 1;
                }
                Role::Publisher => {
                    publishers.insert(session.id, session);
                }
            }
        }
        Self { viewers, publishers }
    }
}

fn view_of(
    app: &App,
    name: &StreamName,
    sessions: &SessionIndex,
    is_operator: bool,
) -> Option<Stream> {
    let snapshot = app.streams.snapshot(name)?;
    let publisher = snapshot.publisher.and_then(|id| sessions.publishers.get(&id)).cloned();
    let planned = snapshot.broadcast.renditions();
    let problems = planned.iter().filter_map(|plan| {
        Some(format!("the rendition {} is unavailable: {}", plan.name, plan.problem?.advice()))
    });
    let fallback = app.streams.is_on_fallback(name);
    // They advise a publisher.
    let warnings = if fallback { Vec::new() } else { snapshot.warnings };
    let stream = StreamView {
        name: name.to_string(),
        state: view::state_name(snapshot.broadcast.state()),
        since: snapshot.since.to_rfc3339_millis(),
        publisher: publisher.map(|one| SessionView::of(one, is_operator)),
        publisher_elsewhere: publisher_elsewhere(app, name),
        viewers: sessions.viewers.get(name).copied().unwrap_or(0),
        hls_viewers: hls::viewers(&app.packager, name),
        tracks: snapshot.broadcast.tracks().iter().map(TrackView::of).collect(),
        warnings: warnings.into_iter().chain(problems).collect(),
    };
    let renditions =
        planned.iter().map(|plan| RenditionView::of(plan, &snapshot.broadcast)).collect();
    Some(Stream {
        stream,
        fallback,
        renditions,
        quality: None,
        health: None,
        redundancy: None,
        recording: None,
    })
}
