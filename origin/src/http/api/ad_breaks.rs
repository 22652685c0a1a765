//! `/api/v1/streams/{stream}/-/interstitials`, and `/play/{stream}/-/breaks` for the player library.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_media::ad_break::Ad;
use headwater_media::{AdBreak, StreamName, WallTime};
use headwater_room::message::Refused;
use http::StatusCode;
use http::request::Parts;
use serde::Deserialize;
use serde_json::{Value, json};

use super::rooms::{duration, time};
use super::stream_actions::{change_problem, unreadable_problem};
use super::{invalid, json, request};
use crate::ads::{Breaks, is_web_url};
use crate::http::{App, NodeServices, Problem, errors, params};

/// How far ahead a break begins by default, so that players learn of it and load its ads in time.
const LEAD: Duration = Duration::from_secs(3);
const AHEAD_MAX_MICROS: i64 = 86_400_000_000;
const DURATION_MAX: Duration = Duration::from_secs(3_600);
/// How long a player's request waits for a change. Proxies commonly allow a minute.
const WAIT: Duration = Duration::from_secs(25);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BreakBody {
    #[serde(alias = "uri")]
    url: Option<String>,
    mp4: Option<String>,
    duration: Value,
    start: Option<Value>,
}

impl BreakBody {
    fn span(&self, now: WallTime) -> Result<(WallTime, Duration), Refused> {
        let length = Duration::from_millis(duration(&self.duration, "duration")?);
        if length.is_zero() || length > DURATION_MAX {
            return Err(Refused::invalid("`duration` must be above zero, and an hour at most"));
        }
        let start = self.start.as_ref().map(|it| time(it, "start")).transpose()?;
        let start = start
            .map_or(now.plus_micros(LEAD.as_micros() as i64), |ms| WallTime(ms as i64 * 1_000));
        if !(-(length.as_micros() as i64)..AHEAD_MAX_MICROS).contains(&start.micros_since(now)) {
            return Err(Refused::invalid("`start` must be within the next day"));
        }
        Ok((start, length))
    }

    fn ad(self, length: Duration) -> Result<Option<Ad>, Problem> {
        if ![&self.url, &self.mp4].into_iter().flatten().all(|url| is_web_url(url)) {
            return Err(invalid("`url` and `mp4` must be http:// or https:// URLs".into()));
        }
        let is_mp4 =
            |url: &String| url.split('?').next().is_some_and(|path| path.ends_with(".mp4"));
        let mut ad = Ad::default();
        ad.duration_ms = length.as_millis() as u64;
        (ad.mp4, ad.hls) =
            (self.mp4.or(self.url.clone().filter(is_mp4)), self.url.filter(|url| !is_mp4(url)));
        Ok((ad.hls.is_some() || ad.mp4.is_some()).then_some(ad))
    }
}

fn describe(one: &AdBreak) -> Value {
    json!({
        "id": one.id(), "start": WallTime(one.start).to_rfc3339_millis(), "end": one.end().to_rfc3339_millis(),
        "ads": one.ads,
    })
}

fn describe_all(breaks: &Breaks, stream: &StreamName) -> Value {
    breaks.get(stream).map(Arc::as_ref).into_iter().flatten().map(describe).collect()
}

pub(super) fn list(services: &NodeServices, stream: &StreamName) -> Result<Response, Problem> {
    services.ads.check(stream).map_err(unreadable_problem)?;
    Ok(json(json!({ "breaks": describe_all(&services.ads.breaks.borrow(), stream) })))
}

pub(super) async fn add(
    app: &App,
    services: &NodeServices,
    stream: &StreamName,
    (parts, body): (&Parts, Body),
) -> Result<Response, Problem> {
    let body: BreakBody = request(app, parts, body).await?;
    let span = body.span(app.clock.now()).map_err(|refused| invalid(refused.detail))?;
    let ad = body.ad(span.1)?;
    if app.streams.get(stream).is_none() && !app.streams.is_published_elsewhere(stream) {
        return Err(errors::no_such_stream(stream));
    }
    let added =
        services.ads.insert(stream, span, ad).await.map_err(change_problem)?.ok_or_else(|| {
            let detail =
                "this break would overlap another, or the stream has 16 to come: end one, or choose another `start`";
            Problem::new(StatusCode::CONFLICT, "break-overlaps", "Breaks overlap", detail)
        })?;
    Ok((StatusCode::CREATED, json(describe(&added))).into_response())
}

pub(super) async fn end(
    services: &NodeServices,
    stream: &StreamName,
    id: &str,
) -> Result<Response, Problem> {
    match services.ads.end(stream, id).await.map_err(change_problem)? {
        true => Ok(StatusCode::NO_CONTENT.into_response()),
        false => Err(Problem::new(
            StatusCode::NOT_FOUND,
            "not-found",
            "Not found",
            "the stream has no such break",
        )),
    }
}

/// A stream's breaks with a version. If that is the one in `?after=`, it waits for another.
pub(super) async fn watch(
    services: &NodeServices,
    stream: &StreamName,
    parts: &Parts,
) -> Result<Response, Problem> {
    services.ads.check(stream).map_err(unreadable_problem)?;
    let versioned = |breaks: &Breaks| {
        let (described, mut hasher) = (describe_all(breaks, stream), DefaultHasher::new());
        described.hash(&mut hasher);
        json!({ "version": hasher.finish().to_string(), "breaks": described })
    };
    let mut breaks = services.ads.breaks.subscribe();
    let (known, current) = {
        let all = breaks.borrow_and_update();
        (all.get(stream).cloned(), versioned(&all))
    };
    if current["version"].as_str() == params::query(parts, "after").as_deref() {
        let changed =
            async { breaks.wait_for(|now| now.get(stream) != known.as_ref()).await.is_ok() };
        tokio::select! {
            _ = tokio::time::timeout(WAIT, changed) => {}
            () = services.rooms.closing.cancelled() => {}
        }
    }
    Ok(json(versioned(&breaks.borrow())))
}
