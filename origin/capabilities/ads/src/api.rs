//! `/api/v1/streams/{stream}/-/interstitials`, and `/play/{stream}/-/breaks` for the player library.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use headwater_context::values::{Length, Time, is_web_url};
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Created, Json, NoContent, Parameter};
use headwater_http::errors::{self, invalid};
use headwater_media::ad_break::Ad;
use headwater_media::{AdBreak, StreamName, WallTime};
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AdService, Breaks};

/// How far ahead a break begins by default, so that players learn of it and load its ads in time.
const LEAD: Duration = Duration::from_secs(3);
const AHEAD_MAX_MICROS: i64 = 86_400_000_000;
const DURATION_MAX: Duration = Duration::from_secs(3_600);
/// How long a player's request waits for a change. Proxies commonly allow a minute.
const WAIT: Duration = Duration::from_secs(25);
const ID: Parameter<String> = Parameter::new("id", "The break's `id`, as in the list of breaks");

pub(crate) fn add(ads: Arc<AdService>, api: &mut Api) {
    const BREAKS: &str = "/api/v1/streams/{stream}/-/interstitials";
    const BREAK: &str = "/api/v1/streams/{stream}/-/interstitials/{id}";
    let mut api = api.with(ads);
    api.add(
        (Method::GET, BREAKS),
        "listAdBreaks",
        "The stream's recent and coming ad breaks",
        list,
    );
    let summary = "Adds an ad break; without `url` or `mp4`, the stream's ad server fills it";
    api.add((Method::POST, BREAKS), "addAdBreak", summary, insert).fails(&[404, 409]);
    let summary = "Ends a break now, or withdraws one that has not begun";
    api.add((Method::DELETE, BREAK), "endAdBreak", summary, end).parameter(&ID).fails(&[404, 409]);
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BreakBody {
    /// The ad's HLS playlist.
    #[serde(alias = "uri")]
    url: Option<String>,
    /// The ad's MP4 file, which the player library prefers.
    mp4: Option<String>,
    /// A time with a unit such as "30s", or milliseconds from 100. Above zero, and an hour at most.
    duration: Length,
    /// RFC 3339, or milliseconds since 1970. By default in 3 s.
    start: Option<Time>,
}

impl BreakBody {
    fn span(&self, now: WallTime) -> Result<(WallTime, Duration), Problem> {
        let length = self.duration.at_most("duration", (DURATION_MAX, "an hour"))?;
        let length = Duration::from_millis(length.as_millis() as u64);
        if length.is_zero() {
            return Err(invalid("`duration` must be above zero"));
        }
        let start = match &self.start {
            Some(start) => WallTime(start.milliseconds("start")? as i64 * 1_000),
            None => now.plus_micros(LEAD.as_micros() as i64),
        };
        if !(-(length.as_micros() as i64)..AHEAD_MAX_MICROS).contains(&start.micros_since(now)) {
            return Err(invalid("`start` must be within the next day"));
        }
        Ok((start, length))
    }

    fn ad(self, length: Duration) -> Result<Option<Ad>, Problem> {
        if ![&self.url, &self.mp4].into_iter().flatten().all(|url| is_web_url(url)) {
            return Err(invalid("`url` and `mp4` must be http:// or https:// URLs"));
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

/// A time in which ads play in place of the stream.
#[derive(Serialize, JsonSchema, Hash)]
#[schemars(rename = "AdBreak")]
struct BreakView {
    id: String,
    #[schemars(extend("format" = "date-time"))]
    start: String,
    #[schemars(extend("format" = "date-time"))]
    end: String,
    ads: Vec<AdView>,
}

#[derive(Serialize, JsonSchema, Hash)]
#[schemars(rename = "Ad")]
struct AdView {
    duration_ms: u64,
    /// The URL of its HLS playlist.
    hls: Option<String>,
    /// The URL of its MP4 file.
    mp4: Option<String>,
    /// The advertiser's page.
    link: Option<String>,
    /// VAST events, each with a URL that a player requests when it occurs.
    trackers: Vec<(String, String)>,
}

#[derive(Serialize, JsonSchema)]
struct AdBreakList {
    breaks: Vec<BreakView>,
}

/// A stream's breaks, as players follow them.
#[derive(Serialize)]
pub struct VersionedBreaks {
    version: String,
    breaks: Vec<BreakView>,
}

impl BreakView {
    fn of(one: &AdBreak) -> Self {
        let ad = |Ad { duration_ms, hls, mp4, link, trackers, .. }| AdView {
            duration_ms,
            hls,
            mp4,
            link,
            trackers,
        };
        Self {
            id: one.id(),
            start: WallTime(one.start).to_rfc3339_millis(),
            end: one.end().to_rfc3339_millis(),
            ads: one.ads.iter().cloned().map(ad).collect(),
        }
    }

    fn all_of(breaks: &Breaks, stream: &StreamName) -> Vec<Self> {
        breaks.get(stream).map(Arc::as_ref).into_iter().flatten().map(Self::of).collect()
    }
}

async fn list(ads: Arc<AdService>, call: Call) -> Result<Json<AdBreakList>, Problem> {
    let stream = call.stream()?;
    ads.check(&stream)?;
    let breaks = BreakView::all_of(&ads.breaks.borrow(), &stream);
    Ok(Json(AdBreakList { breaks }))
}

async fn insert(ads: Arc<AdService>, call: Call<BreakBody>) -> Result<Created<BreakView>, Problem> {
    let (stream, streams) = (call.stream()?, &ads.context.streams);
    let body = call.body().await?;
    let span = body.span(ads.context.clock.now())?;
    let ad = body.ad(span.1)?;
    if streams.get(&stream).is_none() && !streams.is_published_elsewhere(&stream) {
        return Err(errors::no_such_stream(&stream));
    }
    let added = ads.insert(&stream, span, ad).await?.ok_or_else(|| {
        let detail = "this break would overlap another, or the stream has 16 to come: end one, or \
                      choose another `start`";
        Problem::new(StatusCode::CONFLICT, "break-overlaps", "Breaks overlap", detail)
    })?;
    Ok(Created(BreakView::of(&added)))
}

async fn end(ads: Arc<AdService>, call: Call) -> Result<NoContent, Problem> {
    let is_known = ads.end(&call.stream()?, &call.name("id")?).await?;
    is_known.then_some(NoContent).ok_or_else(|| errors::not_found("the stream has no such break"))
}

impl AdService {
    /// A stream's breaks with a version. If that is `after`, it waits for another.
    pub async fn watch(
        &self,
        stream: &StreamName,
        after: Option<&str>,
    ) -> Result<VersionedBreaks, Problem> {
        self.check(stream)?;
        let versioned = |all: &Breaks| {
            let (breaks, mut hasher) = (BreakView::all_of(all, stream), DefaultHasher::new());
            breaks.hash(&mut hasher);
            VersionedBreaks { version: hasher.finish().to_string(), breaks }
        };
        let mut breaks = self.breaks.subscribe();
        let (known, current) = {
            let all = breaks.borrow_and_update();
            (all.get(stream).cloned(), versioned(&all))
        };
        if Some(&*current.version) == after {
            let changed =
                async { breaks.wait_for(|now| now.get(stream) != known.as_ref()).await.is_ok() };
            tokio::select! {
                _ = tokio::time::timeout(WAIT, changed) => {}
                () = self.context.closing.cancelled() => {}
            }
        }
        Ok(versioned(&breaks.borrow()))
    }
}
