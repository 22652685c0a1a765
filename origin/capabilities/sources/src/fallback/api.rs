//! Ends a stream's fallback, from any node.

use std::sync::Arc;

use headwater_context::calls::CallKind;
use headwater_http::Problem;
use headwater_http::api::{Api, Call, NoContent};
use headwater_live::fallback::is_fallback;
use headwater_media::StreamName;
use http::{Method, StatusCode};

use super::Fallbacks;
use super::config::Fallback;

/// What a stream's owner answers, as one byte.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Ending {
    Ended = 0,
    NotOn = 1,
    /// It would start again at once.
    Standing = 2,
}

pub(super) fn add(fallbacks: Arc<Fallbacks>, api: &mut Api) {
    let route = (Method::DELETE, "/api/v1/streams/{stream}/-/fallback");
    let summary = "Ends the stream's fallback, and with it the stream";
    api.with(fallbacks).add(route, "endFallback", summary, end).fails(&[409]);
}

impl Fallbacks {
    pub(super) fn end_here(&self, stream: &StreamName) -> Ending {
        let (streams, config) = (&self.context.streams, self.context.config());
        let section = Fallback::of(&config, stream);
        if streams.is_on_fallback(stream) && section.is_some_and(|(it, _)| it.is_standing(stream)) {
            return Ending::Standing;
        }
        if streams.end_fallback(stream) { Ending::Ended } else { Ending::NotOn }
    }
}

async fn end(fallbacks: Arc<Fallbacks>, call: Call) -> Result<NoContent, Problem> {
    let (cluster, stream) = (&fallbacks.context.cluster, call.stream()?);
    let record = cluster.view().borrow().stream(&stream).cloned();
    let owner = record.filter(|record| is_fallback(record.session)).and_then(|it| it.owner());
    let answer = match owner.filter(|owner| owner.node != cluster.node()) {
        Some(owner) => {
            let question = CallKind::EndFallback.with_body(stream.as_str().as_bytes());
            cluster.call_node(owner.node, question).await.map_err(unavailable)?
        }
        None => vec![fallbacks.end_here(&stream) as u8],
    };
    if answer == [Ending::Ended as u8] {
        return Ok(NoContent);
    }
    if answer == [Ending::Standing as u8] {
        let detail = "its fallback names this stream and has the duration \"always\", so it would \
                      start again: set `enabled` to false in that entry, or give it a duration";
        return Err(Problem::new(StatusCode::CONFLICT, "fallback-always", "Always on", detail));
    }
    let detail = "the stream does not show a fallback now";
    Err(Problem::new(StatusCode::CONFLICT, "no-fallback", "No fallback", detail))
}

fn unavailable(why: String) -> Problem {
    let detail = format!("the stream's owner does not answer ({why})");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", "Owner unavailable", detail)
        .retry_after(1)
}
