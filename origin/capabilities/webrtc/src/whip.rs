//! `POST /whip/{stream}`: creates a publisher session (RFC 9725). Its frames go to a [`WhipSink`].

use crate::WebRtcSessions;
use headwater_context::Context;
use headwater_http::Problem;
use headwater_http::errors;
use headwater_whip::WhipSink;
use std::sync::{Arc, Weak};

use axum::response::Response;
use headwater_access::Ticket;
use headwater_live::ingest::{EndReason, PublisherControl};
use headwater_live::ownership::ClaimError;
use headwater_live::sessions::{Role, SessionHandle};
use headwater_live::streams::{Admission, IngestRole, PublishError};
use headwater_media::{SessionId, StreamName};
use headwater_sfu::{CloseReason, Sfu};
use http::StatusCode;
use tokio::sync::oneshot;

use crate::signalling::{Request, sfu_problem};

/// Answers a publisher's offer.
pub(crate) async fn publish(
    request: &Request,
    stream: &StreamName,
    offer: &str,
    ticket: Ticket,
) -> Result<Response, Problem> {
    let context = &request.context;
    let sfu = request.sfu()?;
    // An early check, before the SFU creates a session. The claim checks again.
    let role = request.parts.uri.query().and_then(IngestRole::in_query);
    let availability = context.streams.may_publish_as(stream, role).map_err(refused)?;
    let info = request.session_info(Role::Publisher, stream);
    let session = context.sessions.open_admitted(info, ticket).map_err(errors::session_limit)?;
    let id = session.id();
    let sink = WhipSink::new(context.clock, offer);
    // Claim the stream only after the offer is accepted: under the "replace" policy, a broken offer
    // must not evict the current publisher.
    let answer =
        sfu.publish(offer, id, stream, Box::new(sink.clone())).await.map_err(sfu_problem)?;
    for warning in &answer.warnings {
        tracing::warn!(%stream, session = %id, "{warning}");
    }
    let supervisor = Supervisor {
        context: Arc::clone(context),
        sessions: request.service.sessions.clone(),
        sfu: Arc::downgrade(&sfu),
        id,
        closed: answer.closed,
    };
    let pending =
        PendingClaim { stream: stream.clone(), role, session, sink, sdp: answer.sdp.clone() };
    match availability {
        Admission::Free => match pending.claim(context).await {
            Ok(publisher) => {
                request.service.sessions.insert(id, stream.clone(), "whip", None);
                tokio::spawn(supervisor.run(publisher));
            }
            Err(error) => {
                sfu.close(id, CloseReason::Requested).await;
                return Err(refused(error));
            }
        },
        Admission::GivesWay => {
            request.service.sessions.insert(id, stream.clone(), "whip", None);
            tokio::spawn(supervisor.claim_on_first_frame(pending));
        }
    }
    request.created(stream, id, answer.sdp, &answer.etag)
}

/// A session that has yet to claim its stream.
struct PendingClaim {
    stream: StreamName,
    role: Option<IngestRole>,
    session: SessionHandle,
    sink: WhipSink,
    sdp: String,
}

impl PendingClaim {
    /// Claims the stream. The returned handle signals when and why the publisher must stop.
    async fn claim(self, context: &Context) -> Result<PublisherControl, PublishError> {
        let publisher = context.streams.publish_as(&self.stream, &self.session, self.role).await?;
        self.session.connected();
        let control = publisher.control();
        self.sink.begin(publisher, self.session, &self.sdp);
        Ok(control)
    }
}

/// Supervises a session until it ends. Holds the SFU weakly so as not to block shutdown.
struct Supervisor {
    context: Arc<Context>,
    sessions: WebRtcSessions,
    sfu: Weak<Sfu>,
    id: SessionId,
    closed: oneshot::Receiver<CloseReason>,
}

impl Supervisor {
    /// Replaces the current publisher, but only once this session delivers media.
    async fn claim_on_first_frame(mut self, pending: PendingClaim) {
        let kicked = pending.session.kicked();
        let stream = pending.stream.clone();
        let claimed = tokio::select! {
            () = pending.sink.first_frame() => pending.claim(&self.context).await,
            () = kicked.cancelled() => Err(PublishError::Busy(stream.clone())),
            _ = &mut self.closed => {
                self.sessions.remove(self.id);
                return;
            }
        };
        match claimed {
            Ok(publisher) => self.run(publisher).await,
            Err(error) => {
                tracing::warn!(%stream, session = %self.id, %error, "cannot take over the stream");
                self.end().await;
            }
        }
    }

    /// Closes the session when its publisher is ended, and unregisters it when it closes.
    async fn run(mut self, publisher: PublisherControl) {
        tokio::select! {
            biased;
            () = publisher.ended.cancelled() => {
                // Record this before closing: the client then asks whether it may reconnect.
                if publisher.reason() == Some(EndReason::Replaced) {
                    self.context.sessions.replaced(self.id);
                }
                self.end().await;
            }
            _ = &mut self.closed => self.sessions.remove(self.id),
        }
    }

    async fn end(self) {
        if let Some(sfu) = self.sfu.upgrade() {
            sfu.close(self.id, CloseReason::Requested).await;
        }
        self.sessions.remove(self.id);
    }
}

fn refused(error: PublishError) -> Problem {
    let detail = error.to_string();
    let unavailable = StatusCode::SERVICE_UNAVAILABLE;
    match error {
        PublishError::Busy(_) | PublishError::Claim(ClaimError::Busy { .. }) => {
            Problem::new(StatusCode::CONFLICT, "stream-busy", "Stream has a publisher", detail)
        }
        PublishError::Claim(ClaimError::Relay(_)) => {
            let title = "Relays do not accept publishers";
            Problem::new(StatusCode::FORBIDDEN, "relay-takes-no-publishers", title, detail)
        }
        PublishError::Claim(ClaimError::NoQuorum) => {
            Problem::new(unavailable, "no-quorum", "No quorum", detail).retry_after(1)
        }
        PublishError::Draining | PublishError::Claim(ClaimError::NotHere(_)) => {
            Problem::new(unavailable, "draining", "Not accepting publishers", detail).retry_after(2)
        }
        PublishError::TooManyStreams(_) | PublishError::Claim(ClaimError::TooManyStreams(_)) => {
            errors::limit_reached(detail, 2)
        }
    }
}
