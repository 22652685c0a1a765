//! Which requests wait with others: those for the next playlist or part, which thousands make at a
//! time, and nothing about which is out of the ordinary.
//!
//! Not here: waiting (`crowd`), every other request, and these where they need not wait (`serve`).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use headwater_access::request::bearer;
use headwater_access::{Caller, Nearness};
use http::header::{IF_NONE_MATCH, IF_RANGE, RANGE};
use http::{Method, Request};

use super::crowd::Want;
use super::path::{Query, Resource, Target};
use super::refusals::unanswered;
use super::reply::{self, Reply};
use super::serve::{BLOCKED_TARGETS, HlsService, TARGET_GUESS_S};
use super::wait::Unanswered;
use crate::service::Seat;

impl HlsService {
    /// Queues a blocking playlist or part request, to be answered through `seat` in a batch, and
    /// returns its timeout. Returns `None` if the request need not wait or is unusual (conditional,
    /// ranged, invalid): call [`Self::reply`] then.
    pub fn park(&self, request: &Request<()>, peer: IpAddr, seat: &Arc<Seat>) -> Option<Duration> {
        let headers = request.headers();
        let conditions = [RANGE, IF_RANGE, IF_NONE_MATCH];
        if request.method() != Method::GET
            || conditions.iter().any(|name| headers.contains_key(name))
        {
            return None;
        }
        let target = Target::parse(request.uri().path()).ok()?;
        let query = Query::parse(request.uri().query().unwrap_or("")).ok()?;
        let (rendition, want) = match &target.resource {
            Resource::Playlist { rendition } => {
                let encoding = reply::accepted(headers);
                let (msn, part, skip) = (query.msn?, Some(query.part?), query.skip);
                (rendition, Want::Playlist { msn, part, skip, encoding })
            }
            Resource::Part { rendition, msn, part } => {
                (rendition, Want::Part { msn: *msn, part: *part })
            }
            Resource::Multivariant | Resource::Init { .. } | Resource::Segment { .. } => {
                return None;
            }
        };
        let token = bearer(headers).or(query.token.as_deref());
        // An open node lets any client play, so skip the header inspection.
        let nearness = match self.access.is_open() {
            true => Nearness::Proxied,
            false => headwater_access::request::nearness(headers, request.uri(), &self.access),
        };
        self.allow(Caller { peer, token, nearness }, &target.stream).ok()?;
        let stream = self.stream(&target).ok()?;
        let rendition = match want {
            // This signals demand; waiting for a transcode to start is left to `reply`.
            Want::Playlist { .. } => self.rendition(&stream, rendition).now_or_never()?.ok()?,
            Want::Part { .. } => stream.get(rendition)?,
        };
        let targets = rendition.version().snapshot().target_duration_s.unwrap_or(TARGET_GUESS_S);
        let waits = self.crowds.join(&stream, &rendition, want, seat);
        waits.then(|| Duration::from_secs(u64::from(targets.saturating_mul(BLOCKED_TARGETS))))
    }

    /// The response to a queued request that timed out.
    pub fn late(&self) -> Reply {
        unanswered(Unanswered::TimedOut).into_reply()
    }
}
