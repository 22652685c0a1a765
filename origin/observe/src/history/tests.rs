use serde_json::{Value, json};

use super::*;

const START: u64 = 1_800_000_000_000;

fn cam() -> StreamName {
    "cam".parse().unwrap()
}

/// Counts `viewers`, of whom one is in Germany, every two seconds. Each count finds one more stall.
fn watched(viewers: u64, seconds: u64) -> History {
    let mut history = History { sampled_at: START - 2_000, ..History::default() };
    for count in 0..seconds / 2 {
        let totals = Totals { rebuffers: count as f64 + 1.0, ..Totals::default() };
        let audience =
            (Figures { viewers, totals, ..Figures::default() }, Countries(vec![(*b"DE", 1.0)]));
        history.add_audiences(START + count * 2_000, &[(cam(), audience)].into());
    }
    history
}

fn sum(nodes: &[&History]) -> Value {
    json!(api::sum(nodes.iter().map(|node| node.streams[&cam()].clone())))
}

#[test]
fn the_steps_of_two_nodes_add_up() {
    let mut owner = watched(3, 20);
    owner.add_publisher(&cam(), START, PublisherStep { bitrate: 1, problems: 1 });
    owner.add_publisher(&cam(), START + 1_000, PublisherStep { bitrate: 2, problems: 0 });
    let all = sum(&[&owner, &watched(1, 10)]);
    assert_eq!([&all["watch_seconds"], &all["peak_viewers"]], [70, 4]);
    let countries =
        json!([{ "country": null, "watch_seconds": 40 }, { "country": "DE", "watch_seconds": 30 }]);
    assert_eq!(all["countries"], countries);
    let column = |name| [0, 1].map(|step| all["points"][step][name].clone());
    assert_eq!(column("viewers"), [4, 3]);
    assert_eq!(column("rebuffers"), [10, 5]);
    assert_eq!(column("publisher"), [json!({ "bitrate": 2, "problems": ["frozen"] }), Value::Null]);
}

#[test]
fn it_keeps_an_hour_and_then_forgets_a_stream_that_has_ended() {
    let mut history = watched(2, 7_200);
    assert_eq!(sum(&[&history])["watch_seconds"], 7_200);
    history.add_audiences(START + 9_000_000, &BTreeMap::new());
    assert_eq!(sum(&[&history])["points"].as_array().unwrap().len(), 179);
    history.add_audiences(START + 10_800_000, &BTreeMap::new());
    assert!(history.streams.is_empty());
}
