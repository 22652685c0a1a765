//! Sends an offer on to another node, if this one is full, draining or far from the client.

use axum::response::Response;
use headwater_access::Grant;
use headwater_http::{Problem, Tls, params};
use headwater_live::placer::{Placer, Start, StartKind};
use headwater_media::StreamName;
use http::Version;

use crate::signalling::{Protocol, Request};
use crate::{reply, standby};

/// Refusals that another node may not have.
const LACKS_OF_ROOM: [&str; 3] = ["limit-reached", "draining", "shutting-down"];

/// An offer that may be sent on.
pub(crate) struct Newcomer<'a> {
    request: &'a Request,
    placer: &'a dyn Placer,
    start: Start<'a>,
}

impl<'a> Newcomer<'a> {
    /// `None` for a standby session, whose player has chosen this node.
    pub(crate) fn of(request: &'a Request, stream: &'a StreamName) -> Option<Self> {
        let placer =
            request.service.placer.as_deref().filter(|_| !standby::is_requested(request))?;
        let start = Start {
            kind: match request.protocol {
                Protocol::Whip => StartKind::Whip,
                Protocol::Whep => StartKind::Whep,
            },
            stream,
            http: params::for_access(request.peer, &request.parts),
            is_tls: request.parts.extensions.get::<Tls>().is_some(),
            is_http_1_0: request.parts.version < Version::HTTP_11,
        };
        Some(Self { request, placer, start })
    }

    /// The redirect, if a better node is known. It takes none of the token's sessions here.
    pub(crate) async fn redirect(&self) -> Result<Option<Response>, Problem> {
        if !self.placer.is_misplaced(&self.start) {
            return Ok(None);
        }
        let question = self.request.question(self.start.stream).for_start();
        let grant = self.request.context.access.authorize(&question).await;
        let grant = grant.map_err(|refusal| self.request.refused(&refusal))?;
        Ok(self.placer.send_on(&self.start, Some(&grant)).map(|url| reply::redirect(&url)))
    }

    /// The answer to an offer that this node has tried to take. `grant` is known if it was admitted.
    pub(crate) fn conclude(
        &self,
        answer: Result<Response, Problem>,
        grant: Option<&Grant>,
    ) -> Result<Response, Problem> {
        match &answer {
            Ok(_) => self.placer.note_start(&self.start),
            Err(problem) if LACKS_OF_ROOM.contains(&problem.slug()) => {
                match grant.and_then(|grant| self.placer.send_on_refused(&self.start, grant)) {
                    Some(url) => return Ok(reply::redirect(&url)),
                    None => self.placer.note_refusal(&self.start),
                }
            }
            Err(_) => {}
        }
        answer
    }
}
