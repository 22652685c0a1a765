//! What listeners read of a sale by HTTP: its pages, its catalogue, its log, and the receipts' keys.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_http::{Problem, errors, params};
use http::StatusCode;
use http::header::{
    ACCESS_CONTROL_EXPOSE_HEADERS, CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH,
};

use super::Visit;
use crate::export::{Edition, send_log};
use crate::hub::{PAGE_LOTS_MAX, Query};
use crate::message::{Reason, Refused};
use crate::service::RoomService;

const PAGES: [&str; 3] = ["clerk", "sale", "board"];

pub(super) async fn keys(rooms: &RoomService) -> Result<Response, Problem> {
    let keys = rooms.hub.decisions.key_set().await;
    let keys = keys.map_err(|why| Problem::from(Refused::unreadable(why)).retry_after(1))?;
    Ok(([(CONTENT_TYPE, "application/jwk-set+json"), (CACHE_CONTROL, "no-cache")], keys)
        .into_response())
}

impl Visit<'_> {
    /// Answers `GET` for what follows the room's `/-/`.
    pub(super) async fn read(&self, resource: &str) -> Result<Response, Problem> {
        let page = Some(resource).filter(|page| PAGES.contains(page));
        if let Some(page) = page.and_then(|page| (self.rooms.pages)(page, &self.parts.headers)) {
            return Ok(page.map(Body::from));
        }
        match resource.split_once('/').unwrap_or((resource, "")) {
            ("log", "") => self.log().await,
            ("lots", "") => {
                let limit = params::number(self.parts, "limit", "a whole number")?;
                let (after, limit) =
                    (params::query(self.parts, "after"), limit.unwrap_or(PAGE_LOTS_MAX));
                self.catalogue(Query::Lots { after, limit, as_clerk: false }).await
            }
            ("lots", name) => {
                self.catalogue(Query::Lot { name: name.to_owned(), as_clerk: false }).await
            }
            _ => Err(errors::not_found(
                "after /-/ comes one of events, lots, log, sale, clerk, board",
            )),
        }
    }

    async fn log(&self) -> Result<Response, Problem> {
        let visitor = self.authorize().await?;
        if !(visitor.is_clerk || visitor.client.rights.bid && visitor.client.subject.is_some()) {
            let detail = "the log is for bidders: it needs a token with a subject, and \"bid\" in its room claim";
            return Err(Refused::because(Reason::NotAllowed, detail).into());
        }
        self.rooms.hub.intake.gate.admit_read(&visitor.client).map_err(Refused::from)?;
        send_log(&self.rooms.hub, self.caller.room.clone(), Edition::Bidders).await
    }

    async fn catalogue(&self, query: Query) -> Result<Response, Problem> {
        let visitor = self.authorize().await?;
        self.rooms.hub.intake.gate.admit_read(&visitor.client).map_err(Refused::from)?;
        let (digest, text) = self.rooms.hub.queries.ask_public(&self.caller.room, &query).await?;
        let tag = format!("\"{:016x}\"", digest.short());
        let known = self.parts.headers.get(IF_NONE_MATCH).and_then(|tags| tags.to_str().ok());
        let is_known = known.is_some_and(|tags| tags.contains(&tag));
        let headers =
            [(CACHE_CONTROL, "private, no-cache"), (ACCESS_CONTROL_EXPOSE_HEADERS, "ETag")];
        Ok(match is_known {
            true => (StatusCode::NOT_MODIFIED, headers, [(ETAG, tag)]).into_response(),
            false => {
                (headers, [(ETAG, tag)], [(CONTENT_TYPE, "application/json")], text).into_response()
            }
        })
    }
}
