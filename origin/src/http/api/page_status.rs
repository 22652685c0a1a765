//! `/play/{stream}/-/status` and `/publish/{stream}/-/status`: what players and pages need to
//! know, for clients that may play or publish the stream but not read the API.

use super::view;
use crate::app::App;
use crate::http::Site;
use headwater_http::api::Json;
use headwater_http::{Problem, params};
use std::net::SocketAddr;

use headwater_access::{Access, Action, Grant, Offer, Protocol};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::NodeRecord;
use headwater_context::meeting::Scenes as _;
use headwater_media::captions::CaptionTracks;
use headwater_media::{Broadcast, MediaKind, StreamName, Track, TrackName};
use headwater_webrtc::WebRtcSection;
use http::request::Parts;
use serde::Serialize;

#[derive(Serialize)]
pub(in crate::http) struct PageStatus {
    /// `live`, `waiting` or `ended`; none if the stream is not on this node.
    state: Option<&'static str>,
    /// The clock of the stream's owner, which dates its frames.
    time: String,
    /// `[play] target_latency`, or what its angles need.
    target_latency_ms: Option<u128>,
    has_video: bool,
    /// Those of the audio tracks, the default first.
    languages: Vec<String>,
    captions: CaptionTracks,
    /// The streams of its `[[angles]]`.
    angles: Vec<StreamName>,
    /// The start of the running recording, back to which a player may rewind.
    recorded_from: Option<String>,
    /// Until the request's credentials expire.
    access_left_ms: Option<i64>,
    /// `[webrtc] standby`, unless a second session would take one of the token's `max_sessions`.
    standby: bool,
    /// Whether `[[ads]]` names the stream.
    has_ads: bool,
    slate: Option<String>,
    preview: Option<Preview>,
    /// Only for publishers.
    publisher: Option<Publisher>,
    /// With `?nodes=1` all. With `?nodes=best` this one, and a few for the client, the best first.
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<Vec<Node>>,
}

#[derive(Serialize)]
struct Preview {
    #[serde(flatten)]
    offer: Offer,
    left_ms: i64,
}

impl Preview {
    fn of(app: &App, grant: &Grant) -> Option<Self> {
        Some(Self { offer: grant.offer()?.clone(), left_ms: left_ms(app, grant)? })
    }
}

fn left_ms(app: &App, grant: &Grant) -> Option<i64> {
    // Grants expire by the system's clock.
    let now_ms = app.clock.now().plus_micros(app.clock.off_by()).micros() / 1_000;
    Some(i64::try_from(grant.expires()?).ok()?.saturating_mul(1_000) - now_ms)
}

fn languages(tracks: &[Track]) -> Vec<String> {
    let mut audio: Vec<_> =
        tracks.iter().filter(|track| track.kind() == MediaKind::Audio).collect();
    // A relay adds tracks in any order.
    audio.sort_by_key(|track| *track.name() != TrackName::audio());
    let mut languages = Vec::new();
    for language in
        audio.into_iter().filter(|track| !track.is_finished()).filter_map(Track::language)
    {
        if !languages.contains(&language) {
            languages.push(language);
        }
    }
    languages.iter().map(ToString::to_string).collect()
}

#[derive(Serialize)]
struct Publisher {
    /// The prefix of its session id.
    id: String,
    /// Whether it has sent a frame; none if it is connected to another node.
    sending: Option<bool>,
}

#[derive(Serialize)]
struct Node {
    /// Whether it is the responding node.
    this: bool,
    name: String,
    role: &'static str,
    region: String,
    state: &'static str,
    /// Base URLs at which viewers reach it.
    http: Vec<String>,
    /// Its place in the list of the best, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    rank: Option<usize>,
}

impl Node {
    fn of(app: &App, node: &NodeRecord, rank: Option<usize>) -> Self {
        Self {
            this: node.info.id == app.cluster.node(),
            name: node.info.name.to_string(),
            role: node.info.role.name(),
            region: node.info.region.to_string(),
            state: node.state().name(),
            http: node.info.http.clone(),
            rank,
        }
    }
}

/// For a client that may do `action` with `stream`.
pub(in crate::http) async fn get(
    site: &Site,
    (peer, parts): (SocketAddr, &Parts),
    action: Action,
    stream: &StreamName,
) -> Result<Json<PageStatus>, Problem> {
    let grant = site.context.authorize((peer, parts), action, stream, Protocol::WebRtc).await?;
    if let Some(named) = site.named() {
        named.observer.take_report(stream, parts);
    }
    let (app, ads) = (&site.app, site.named().and_then(|named| named.ads.rule(stream)));
    let broadcast = app.streams.get(stream);
    let tracks = broadcast.as_ref().map(Broadcast::tracks).unwrap_or_default();
    let owner_ahead_micros = tracks.first().map_or(0, Track::clock_ahead_micros);
    let target = site.context.target_latency(stream);
    let named = site.named().filter(|_| Access::check_recordings(&grant).is_ok());
    let recorded_from = named.and_then(|named| named.recordings.running_since(stream));
    let sports = site.named().map(|named| &named.sports);
    let mut captions = sports.map(|sports| sports.captions_of(stream)).unwrap_or_default();
    captions.merge(&broadcast.as_ref().map(CaptionTracks::of).unwrap_or_default());
    Ok(Json(PageStatus {
        captions,
        angles: sports.map(|sports| sports.angles_of(stream)).unwrap_or_default(),
        languages: languages(&tracks),
        recorded_from: recorded_from.map(|time| time.to_rfc3339_millis()),
        access_left_ms: left_ms(app, &grant),
        time: app.clock.now().plus_micros(owner_ahead_micros).to_rfc3339_millis(),
        target_latency_ms: target.map(|target| target.as_millis()),
        has_video: tracks
            .iter()
            .any(|track| track.kind() == MediaKind::Video && !track.is_finished()),
        standby: app.config.tree().section::<WebRtcSection>().standby && !grant.limits_sessions(),
        has_ads: ads.is_some(),
        slate: ads.and_then(|rule| rule.slate),
        preview: Preview::of(app, &grant),
        state: broadcast.map(|broadcast| view::state_name(broadcast.state())),
        publisher: if action == Action::Publish { publisher(app, stream) } else { None },
        nodes: params::query(parts, "nodes").map(|which| match site.named() {
            Some(named) if which == "best" => {
                let address = params::client(peer, &parts.headers, &app.access).ip();
                ranked_nodes(app, named.placement.rank(action, stream, address))
            }
            _ => all_nodes(app),
        }),
    }))
}

fn publisher(app: &App, stream: &StreamName) -> Option<Publisher> {
    let id = app.streams.snapshot(stream).and_then(|snapshot| snapshot.publisher);
    let session = id.and_then(|id| app.sessions.of(stream).into_iter().find(|one| one.id == id));
    if let Some(session) = session {
        let sending = Some(session.frames_in > 0);
        return Some(Publisher { id: view::short(session.id), sending });
    }
    let id = super::streams::publisher_elsewhere(app, stream)?;
    Some(Publisher { id, sending: None })
}

fn all_nodes(app: &App) -> Vec<Node> {
    let view = app.cluster.view().borrow().clone();
    view.nodes().map(|node| Node::of(app, node, None)).collect()
}

fn ranked_nodes(app: &App, others: Vec<NodeId>) -> Vec<Node> {
    let view = app.cluster.view().borrow().clone();
    let nodes = [app.cluster.node()].into_iter().chain(others).filter_map(|id| view.node(id));
    nodes.enumerate().map(|(rank, node)| Node::of(app, node, Some(rank))).collect()
}
