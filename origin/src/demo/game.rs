//! The demo's match: two angles, a score and captions.

use std::time::Duration;

use headwater_live::clock::Clock;
use headwater_live::events::EventRefusal;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::event::{Content, Format};
use headwater_media::{StreamName, WallTime};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::pitch::{self, ATTACK_MS, GOAL_MS};
use super::{DemoError, DemoOptions, Painter};

pub(crate) const LANGUAGES: [&str; 2] = ["en", "de"];
/// Then the next match begins.
const ATTACKS: i64 = 10;
const TEAMS: [[&str; 2]; 2] = [["Red", "Rot"], ["Blue", "Blau"]];
const COMMENTARY: [(i64, [&str; 2]); 4] = [
    (0, ["{} kick off.", "{} hat Anstoß."]),
    (4_000, ["A long ball out to the wing.", "Ein langer Ball auf den Flügel."]),
    (8_000, ["Here comes the cross…", "Jetzt kommt die Flanke …"]),
    (GOAL_MS, ["Goal for {}!", "Tor für {}!"]),
];
const CAPTION_MS: u32 = 2_900;

/// The first has the score, the captions and the room.
pub(crate) fn angles() -> [StreamName; 2] {
    ["match/main", "match/goal"]
        .map(|name| StreamName::parse(name).unwrap_or_else(|_| unreachable!("a valid name")))
}

/// Publishes the match until `shutdown`, or until its sessions are ended.
pub(crate) async fn run(
    streams: Streams,
    sessions: Sessions,
    clock: Clock,
    shutdown: CancellationToken,
) -> Result<(), DemoError> {
    let camera = |stream, paint: Painter| {
        let options =
            DemoOptions { stream, width: 640, height: 360, fps: 30, bitrate_bps: 800_000 };
        super::publish((options, paint), streams.clone(), sessions.clone(), clock, shutdown.clone())
    };
    let [main, goal] = angles();
    let reported = async {
        tokio::select! {
            ended = camera(main.clone(), pitch::draw_from_the_side) => ended,
            () = report(&streams, &main, clock) => Ok(()),
        }
    };
    tokio::try_join!(reported, camera(goal, pitch::draw_from_the_goal)).map(|_| ())
}

/// Posts each second's events ahead of their frames, as a data feed would.
async fn report(streams: &Streams, stream: &StreamName, clock: Clock) {
    let mut posted = None;
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let millis = (clock.now().micros() / 1_000_000 + 1) * 1_000;
        if posted == Some(millis) {
            continue;
        }
        let post = |content| {
            streams.post_event(stream, content, Some(WallTime(millis * 1_000))).map(|_| ())
        };
        match events_at(millis, posted.is_none()).into_iter().try_for_each(post) {
            Ok(()) => posted = Some(millis),
            Err(EventRefusal::NotLive) => {}
            Err(error) => return tracing::error!(%error, "the demo's match cannot post its score"),
        }
    }
}

fn events_at(millis: i64, is_first: bool) -> Vec<Content> {
    let (attack, time) = (millis / ATTACK_MS % ATTACKS, millis % ATTACK_MS);
    let [home, away] = TEAMS;
    let team = if attack % 2 == 0 { home } else { away };
    let mut events = Vec::new();
    if is_first || time == GOAL_MS || (attack, time) == (0, 0) {
        let goals = attack + i64::from(time >= GOAL_MS);
        let score =
            json!({ "home": (goals + 1) / 2, "away": goals / 2, "teams": [home[0], away[0]] });
        events.push(Content {
            is_state: true,
            ..Content::new("score", Format::Json, score.to_string())
        });
    }
    if time == GOAL_MS {
        events.push(Content::new("goal", Format::Json, json!({ "team": team[0] }).to_string()));
    }
    for (_, lines) in COMMENTARY.iter().filter(|(at, _)| *at == time) {
        for ((language, line), team) in LANGUAGES.iter().zip(lines).zip(team) {
            events.push(Content {
                duration_ms: CAPTION_MS,
                ..Content::caption(language, &line.replace("{}", team))
            });
        }
    }
    events
}
