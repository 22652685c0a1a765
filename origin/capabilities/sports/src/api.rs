//! `/api/v1/streams/{stream}/-/events` and `…/captions`, on any node.

use std::sync::Arc;
use std::time::Duration;

use headwater_access::{Action, Protocol};
use headwater_context::values::{Length, Time};
use headwater_http::Problem;
use headwater_http::api::{Accepted, Api, Call, Operation};
use headwater_http::errors::{self, invalid};
use headwater_live::events::{self, EventReceipt, EventRefusal};
use headwater_media::event::{Content, Event, Format, Message};
use headwater_media::{Language, StreamName, WallTime};
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::Sports;
use crate::calls::{self, CallError};

pub(crate) fn add(sports: Arc<Sports>, api: &mut Api) {
    const EVENTS: &str = "/api/v1/streams/{stream}/-/events";
    const CAPTIONS: &str = "/api/v1/streams/{stream}/-/captions";
    let for_publishers = |operation: &mut Operation| {
        // Events and captions are media.
        operation.audited(false);
        operation.checks_access_itself().any_origin().preflight().fails(&[404, 409, 413, 429, 503]);
    };
    let mut api = api.with(sports);
    let summary = "Ties data to a frame. Needs the right to publish the stream";
    for_publishers(api.add((Method::POST, EVENTS), "addEvent", summary, add_event));
    let summary = "Shows a caption. Needs the right to publish the stream";
    for_publishers(api.add((Method::POST, CAPTIONS), "addCaption", summary, add_caption));
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct EventBody {
    /// A name of your choice, such as `score`.
    track: String,
    /// Any JSON of up to 8 KiB.
    #[schemars(with = "serde_json::Value")]
    data: Box<RawValue>,
    /// The capture time of its frame. By default now.
    at: Option<Time>,
    /// Whether it holds until the track's next event, also for viewers who join later. `null` as its `data`
    /// clears the track.
    state: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct CaptionBody {
    /// One that `[[captions]]` declares for the stream.
    language: String,
    /// Plain text.
    text: String,
    /// The capture time from which it is shown. By default now.
    at: Option<Time>,
    /// A minute at most. By default 3 to 7 s, by its length.
    duration: Option<Length>,
}

type Posted = Result<Accepted<EventReceipt>, Problem>;

async fn authorize<B>(sports: &Sports, call: &Call<B>) -> Result<StreamName, Problem> {
    let stream = call.stream()?;
    sports
        .context
        .authorize((call.peer, &call.parts), Action::Publish, &stream, Protocol::Api)
        .await?;
    Ok(stream)
}

async fn add_event(sports: Arc<Sports>, call: Call<EventBody>) -> Posted {
    let stream = authorize(&sports, &call).await?;
    let EventBody { track, data, at, state } = call.body().await?;
    let content = Content {
        is_state: state == Some(true),
        ..Content::new(&track, Format::Json, data.get().to_owned())
    };
    post(&sports, stream, content, at).await
}

async fn add_caption(sports: Arc<Sports>, call: Call<CaptionBody>) -> Posted {
    let stream = authorize(&sports, &call).await?;
    let CaptionBody { language, text, at, duration } = call.body().await?;
    let (declared, language) = (sports.captions_of(&stream).languages, Language::parse(&language));
    let language = language
        .and_then(|given| declared.iter().find(|tag| tag.eq_ignore_ascii_case(given.as_str())));
    let language = language.ok_or_else(|| {
        invalid(format!("`language` must be one that [[captions]] declares for {stream}, and those are {declared:?}"))
    })?;
    let mut content = Content::caption(language, &text);
    if let Some(duration) = duration {
        content.duration_ms =
            duration.at_most("duration", (Duration::from_secs(60), "a minute"))?.as_millis() as u32;
    }
    post(&sports, stream, content, at).await
}

/// Passes an event to the stream's owner.
async fn post(
    Sports { context, .. }: &Sports,
    stream: StreamName,
    content: Content,
    at: Option<Time>,
) -> Posted {
    let at = at.map(|at| at.rounded_milliseconds("at")).transpose()?.map(|at| at as i64 * 1_000);
    let refused = |refusal| problem(&stream, &refusal);
    events::check(&content).map_err(refused)?;
    let view = context.cluster.view().borrow().clone();
    let owner = view.stream(&stream).and_then(|record| view.node(record.owner()?.node));
    let Some(owner) =
        owner.map(|owner| &owner.info).filter(|owner| owner.id != context.cluster.node())
    else {
        return context
            .streams
            .post_event(&stream, content, at.map(WallTime))
            .map(Accepted)
            .map_err(refused);
    };
    let event = Message::of(&Event { id: 0, at: WallTime(0), due: 0, is_repeat: false, content });
    let call = calls::Call::Post { stream: stream.clone(), event, at };
    let why = match calls::ask(context, owner.id, &call).await {
        Ok(Ok(receipt)) => return Ok(Accepted(receipt)),
        Ok(Err(EventRefusal::NotLive)) => "the stream is moving or ending".to_owned(),
        Ok(Err(refusal)) => return Err(refused(refusal)),
        Err(CallError::Unknown) => {
            return Err(refused(EventRefusal::OlderNode(owner.name.to_string())));
        }
        Err(CallError::NoAnswer(why)) => why,
    };
    let detail =
        format!("the stream's owner {} has not confirmed the event ({why}): try again", owner.name);
    Err(Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "owner-unavailable",
        "Owner unavailable",
        detail,
    )
    .retry_after(1))
}

fn problem(stream: &StreamName, refusal: &EventRefusal) -> Problem {
    let (status, slug) = refusal.problem();
    let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
    let problem =
        Problem::new(status, slug, "Event refused", format!("the event is refused: {refusal}"));
    match refusal {
        EventRefusal::NotLive => errors::no_such_stream(stream),
        EventRefusal::Invalid(why) => invalid(why),
        EventRefusal::TooFast | EventRefusal::TooManyWaiting(_) => problem.retry_after(1),
        _ => problem,
    }
}
