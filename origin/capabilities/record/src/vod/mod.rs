//! `/vod/`: recordings as playlists, segments and MP4 files.
//!
//! As in `/hls/`, a first request is authorized, and what it leads to lies below `{stream}/-/`, or below
//! `{stream}/-/~PASS/` if the stream needs credentials.

mod download;
mod layouts;
mod limits;
mod playlist;
mod problems;
mod progress;
mod segment;
mod target;
mod versions;

use crate::config::RecordLimits;
use crate::recordings::Recordings;
use headwater_context::Context;
use headwater_http::Problem;
use headwater_http::cors::{ANY_ORIGIN, preflight};
use headwater_http::errors;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::archive::{SelectedFiles, Windows};
use crate::{Archive, Selection};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use headwater_access::request::HttpRequest;
use headwater_access::shares::{Claim, ClientId, Turn};
use headwater_access::{Action, Protocol, Refusal, Viewer};
use http::request::Parts;

use self::limits::{Limits, Memory};
use self::problems::{not_found, storage_failed};
use self::target::Target;
pub(crate) use self::versions::Versions;
use headwater_http::Peer;
use headwater_http::body_guard::Guard;
use headwater_http::params::{self, PathParam};

pub(crate) fn router() -> Router<Arc<Recordings>> {
    let route = get(respond).options(preflight).layer(Extension(Arc::new(Limits::new())));
    Router::new().route("/vod/{*path}", route)
}

async fn respond(
    State(recordings): State<Arc<Recordings>>,
    Extension(limits): Extension<Arc<Limits>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Response {
    let answer = async {
        let path = params::path(path)?;
        let target = Target::parse(&path)?;
        let visit = Visit::authorize(&recordings, &limits, (peer, &parts), target).await?;
        Box::pin(visit.answer()).await
    };
    (ANY_ORIGIN, answer.await).into_response()
}

/// The request of a client that may get the stream's recordings.
struct Visit<'a> {
    context: &'a Context,
    recordings: &'a Recordings,
    limits: &'a Limits,
    parts: &'a Parts,
    http: HttpRequest<'a>,
    target: Target<'a>,
    viewer: Viewer,
    client: ClientId,
}

/// What a response holds of the limits until it is sent.
struct Held {
    _turn: Turn,
    _memory: Option<Claim>,
}

impl Guard for Held {}

impl<'a> Visit<'a> {
    async fn authorize(
        recordings: &'a Recordings,
        limits: &'a Limits,
        (peer, parts): (SocketAddr, &'a Parts),
        target: Target<'a>,
    ) -> Result<Self, Problem> {
        let context = &*recordings.context;
        let (access, http) = (&context.access, params::for_access(peer, parts));
        let question = http.question(access, Action::Play, Some(&target.stream), Protocol::Hls);
        let viewer = access.authorize_recordings(question, target.pass).await;
        let viewer = viewer.map_err(|refusal| errors::refused(&refusal, http, access))?;
        let client = viewer.client(params::client(peer, &parts.headers, access).ip());
        Ok(Self { context, recordings, limits, parts, http, target, viewer, client })
    }

    fn refused(&self, refusal: &Refusal) -> Problem {
        errors::refused(refusal, self.http, &self.context.access)
    }

    async fn answer(&self) -> Result<Response, Problem> {
        let archive = self.recordings.archives.of(&self.target.stream);
        let archive = archive.map_err(storage_failed)?;
        let archive =
            archive.ok_or_else(|| not_found("no [[record]] of this node matches the stream"))?;
        if self.target.is_download() {
            return download::respond(self, archive).await;
        }
        if self.target.inward.is_none() {
            self.context
                .access
                .continue_playback(&self.viewer)
                .map_err(|refusal| self.refused(&refusal))?;
        }
        match self.target.recording.filter(|_| self.target.file.contains('/')) {
            Some(recording) => segment::respond(self, &archive, recording).await,
            None => playlist::respond(self, archive).await,
        }
    }

    fn memory(&self) -> Memory {
        Memory(self.context.startup.section::<RecordLimits>().playlist_memory.0)
    }

    /// The index files that the selection needs.
    async fn select(
        &self,
        archive: &Archive,
        selection: Selection,
        turn: &Turn,
    ) -> Result<SelectedFiles, Problem> {
        archive.limit_cache(
            self.memory().for_indexes() / self.recordings.archives.count().max(1) as u64,
        );

        let _slot = self.limits.read(turn).await?;
        let files = archive.select(&self.target.stream, selection, self.context.clock.now());
        files.await.map_err(storage_failed)
    }

    /// Reserves the memory to read one window after another, and at least `bytes_min`.
    async fn claim(&self, windows: &Windows, bytes_min: u64) -> Result<Claim, Problem> {
        let bytes = windows.memory().saturating_add(windows.memory_to_read());
        let share = self.memory().for_requests().share;
        if bytes <= share {
            self.limits.memory(self.client, bytes.max(bytes_min), self.memory()).await
        } else if self.target.is_download() {
            Err(problems::too_long_for_a_file(windows.minutes_within(share)))
        } else {
            Err(problems::too_long(Some(windows.minutes_within(share))))
        }
    }
}
