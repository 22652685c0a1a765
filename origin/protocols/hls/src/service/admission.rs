//! Decides who gets a response under `/hls/`, and whether caches may share it.
//!
//! Credentials are checked at the multivariant playlist or the manifest, whose URIs then carry a pass.

use headwater_access::request::{HttpRequest, nearness};
use headwater_access::{Access, AccessRequest, Action, Grant, Protocol, Refusal};
use http::StatusCode;
use http::header::WWW_AUTHENTICATE;

use super::path::{Resource, Target};
use super::reply::{Problem, Reply};

/// A client that is allowed because of who it is, not because of the URL.
pub(super) struct Identified {
    request: AccessRequest,
    grant: Grant,
}

/// Whether the URL alone entitles the client to the response. Never waits or counts.
pub(super) fn is_entitled(access: &Access, target: &Target, http: HttpRequest<'_>) -> bool {
    let is_public =
        || access.is_public(&target.stream, http.peer, || nearness(http.headers, http.uri, access));
    target.pass.as_ref().is_some_and(|pass| access.check_pass(&target.stream, pass).is_ok())
        || is_public()
}

/// Decides a request that [`is_entitled`] does not allow. The error is the response.
pub(super) async fn identify(
    access: &Access,
    target: &Target,
    http: HttpRequest<'_>,
) -> Result<Identified, Reply> {
    if let Some(Err(refusal)) =
        target.pass.as_ref().map(|pass| access.check_pass(&target.stream, pass))
    {
        access.count_pass_refusal(&refusal);
        return Err(refused(&refusal));
    }
    let mut request = http.question(access, Action::Play, Some(&target.stream), Protocol::Hls);
    if matches!(target.resource, Resource::Multivariant | Resource::Manifest) {
        request = request.for_start();
    }
    let grant = access.authorize(&request).await;
    let grant =
        grant.map_err(|it| refused(&it).with_header(&WWW_AUTHENTICATE, http.challenge(access)))?;
    if grant.limits_sessions()
        && !matches!(
            target.resource,
            Resource::Multivariant | Resource::Manifest | Resource::ReplayPlaylist
        )
    {
        let why =
            format!("a token with max_sessions must start at /hls/{}/index.m3u8", target.stream);
        return Err(
            Problem::new(StatusCode::FORBIDDEN, "not-allowed", "Not allowed", why).into_reply()
        );
    }
    Ok(Identified { request, grant })
}

impl Identified {
    pub(super) fn grant(&self) -> &Grant {
        &self.grant
    }

    /// The client's pass, unless the stream needs none.
    pub(super) async fn pass(&self, access: &Access) -> Result<Option<String>, Problem> {
        access.issue_pass(&self.request, &self.grant).await.map_err(|it| problem(&it))
    }

    /// Puts the client's pass into the URIs of a multivariant playlist.
    pub(super) async fn add_pass(
        &self,
        access: &Access,
        playlist: String,
    ) -> Result<String, Problem> {
        Ok(with_pass(playlist, self.pass(access).await?))
    }

    /// The same with a pass that is part of the client's session.
    pub(super) async fn add_pass_beside(
        &self,
        access: &Access,
        playlist: String,
    ) -> Result<String, Problem> {
        let pass = access.issue_pass_beside(&self.request, &self.grant).await;
        Ok(with_pass(playlist, pass.map_err(|refusal| problem(&refusal))?))
    }
}

fn with_pass(playlist: String, pass: Option<String>) -> String {
    pass.map(|pass| relative_to(&playlist, &format!("-/~{pass}/"))).unwrap_or(playlist)
}

/// Replaces the `-/` with which a multivariant playlist's URIs start.
pub(super) fn relative_to(playlist: &str, folder: &str) -> String {
    playlist.replace("URI=\"-/", &format!("URI=\"{folder}")).replace("\n-/", &format!("\n{folder}"))
}

pub(super) fn refused(refusal: &Refusal) -> Reply {
    problem(refusal).into_reply()
}

fn problem(refusal: &Refusal) -> Problem {
    let status = StatusCode::from_u16(refusal.status()).unwrap_or(StatusCode::FORBIDDEN);
    let (slug, title) = refusal.problem();
    Problem {
        retry_after: refusal.retry_after(),
        ..Problem::new(status, slug, title, refusal.to_string())
    }
}
