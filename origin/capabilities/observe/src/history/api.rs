//! `GET /api/v1/streams/{stream}/-/history`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Scope};
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;

use super::cluster::{Sum, sum_of};
use super::{AudienceStep, Countries, PublisherStep, STEP_MS, Timeline};
use crate::Observer;
use crate::monitor::problem_kinds;
use crate::quality::FiguresView;

/// A stream's last hour in the whole cluster.
#[derive(Serialize, JsonSchema)]
pub(super) struct StreamHistory {
    step_seconds: u64,
    /// Oldest first. Steps with neither a publisher nor a viewer are left out.
    points: Vec<HistoryPoint>,
    /// Of all viewers together.
    watch_seconds: u64,
    peak_viewers: u64,
    /// Longest first.
    countries: Vec<CountryWatchTime>,
    /// False without `[auth] geo`.
    knows_countries: bool,
    /// The nodes that did not answer, whose newest viewers are missing.
    unreachable: Vec<String>,
}

/// One step. `starts` and the other totals count that step alone.
#[derive(Serialize, JsonSchema)]
struct HistoryPoint {
    /// Its start, in Unix milliseconds.
    time: u64,
    watch_seconds: u64,
    #[serde(flatten)]
    quality: FiguresView,
    publisher: Option<PublisherPoint>,
}

#[derive(Serialize, JsonSchema)]
struct PublisherPoint {
    /// In bits per second.
    bitrate: u32,
    /// The kinds of its problems.
    problems: Vec<&'static str>,
}

#[derive(Serialize, JsonSchema)]
struct CountryWatchTime {
    /// An ISO 3166 code; null where it is unknown.
    country: Option<String>,
    watch_seconds: u64,
}

pub(crate) fn add(api: &mut Scope<'_, Observer>) {
    let summary = "A stream's viewers, quality and health over the last hour, in the whole cluster";
    api.add((Method::GET, "/api/v1/streams/{stream}/-/history"), "getStreamHistory", summary, get);
}

async fn get(observer: Arc<Observer>, call: Call) -> Result<Json<StreamHistory>, Problem> {
    let Sum { timeline, unreachable } = sum_of(&observer, &call.stream()?).await;
    let mut history = StreamHistory { unreachable, ..describe(timeline) };
    history.knows_countries |= observer.context.access.geo().is_some();
    Ok(Json(history))
}

pub(super) fn describe(timeline: Timeline) -> StreamHistory {
    let mut steps = BTreeMap::<u32, (AudienceStep, Option<PublisherStep>)>::new();
    let (mut countries, mut watched) = (Countries::default(), 0.0);
    for (step, publisher) in timeline.publisher {
        steps.entry(step).or_default().1 = Some(publisher);
    }
    for (step, audience) in timeline.audience {
        watched += audience.watch_seconds;
        countries.add_all(&audience.countries, 1.0);
        steps.entry(step).or_default().0 = audience;
    }
    let points = steps.iter().map(|(step, (audience, publisher))| HistoryPoint {
        time: u64::from(*step) * STEP_MS,
        watch_seconds: audience.watch_seconds.round() as u64,
        quality: audience.figures.describe(),
        publisher: publisher.map(|PublisherStep { bitrate, problems }| PublisherPoint {
            bitrate,
            problems: problem_kinds(problems),
        }),
    });
    StreamHistory {
        step_seconds: STEP_MS / 1_000,
        points: points.collect(),
        watch_seconds: watched.round() as u64,
        peak_viewers: steps
            .values()
            .map(|(audience, _)| audience.figures.viewers)
            .max()
            .unwrap_or(0),
        knows_countries: !countries.0.is_empty(),
        countries: ranked(&countries, watched),
        unreachable: Vec::new(),
    }
}

fn ranked(Countries(known): &Countries, watched: f64) -> Vec<CountryWatchTime> {
    let unknown = watched - known.iter().map(|(_, seconds)| seconds).sum::<f64>();
    let named = known
        .iter()
        .map(|(code, seconds)| (Some(String::from_utf8_lossy(code).into_owned()), *seconds));
    let all = named.chain([(None, unknown)]).map(|(country, seconds)| CountryWatchTime {
        country,
        watch_seconds: seconds.round() as u64,
    });
    let mut all: Vec<_> = all.filter(|time| time.watch_seconds > 0).collect();
    all.sort_by_key(|time| Reverse(time.watch_seconds));
    all
}
