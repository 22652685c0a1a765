use serde_json::{Value, json};

use super::copies::StepReport;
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

fn describe(shares: impl Iterator<Item = Share>) -> Value {
    json!(api::describe(Timeline::of_cluster(shares.collect())))
}

fn sum(nodes: &[&History]) -> Value {
    describe(nodes.iter().map(|node| cluster::share(node, &History::default(), &cam())))
}

/// A node's own history, and its copies.
type Node = (History, History);

fn sum_with_copies(nodes: &[&Node]) -> Value {
    describe(nodes.iter().map(|(own, copied)| cluster::share(own, copied, &cam())))
}

/// Has `origin` copy the step with this number, counted from the start.
fn copy(origin: &mut Node, others: &[&Node], number: u32) {
    let report = |(own, copied): &Node| StepReport::new(own, copied, step_at(START) + number);
    let reports = others.iter().copied().chain([&*origin]).map(report).collect();
    copies::store(&mut origin.1, reports);
}

/// An owner with three viewers for 20 s, and an origin with one viewer for 30 s that has copied 20 s.
fn owner_and_origin() -> (Node, Node) {
    let (mut owner, mut origin) =
        ((watched(3, 20), History::default()), (watched(1, 30), History::default()));
    owner.0.add_publisher(&cam(), START, PublisherStep { bitrate: 7, problems: 1 });
    for number in [0, 1, 1] {
        copy(&mut origin, &[&owner], number);
    }
    (owner, origin)
}

#[test]
fn copies_count_nothing_twice_and_stand_in_for_a_lost_node() {
    let (owner, origin) = owner_and_origin();
    let all = sum(&[&owner.0, &origin.0]);
    assert_eq!([&all["watch_seconds"], &all["points"][0]["publisher"]["bitrate"]], [90, 7]);
    assert_eq!(sum_with_copies(&[&owner, &origin]), all);
    assert_eq!(sum_with_copies(&[&origin]), all);
}

#[test]
fn a_restarted_origin_gets_the_past_from_another_and_forgets_it_after_an_hour() {
    let (owner, origin) = owner_and_origin();
    assert_eq!(StepReport::new(&origin.0, &origin.1, 0).oldest, Some(step_at(START)));
    let mut restarted = Node::default();
    for number in [2, 1, 0] {
        copy(&mut restarted, &[&origin], number);
    }
    assert_eq!(sum_with_copies(&[&restarted]), sum(&[&owner.0, &origin.0]));
    restarted.1.forget_old(step_at(START) + STEPS + 1, |_| false);
    assert_eq!(sum_with_copies(&[&restarted])["watch_seconds"], 10);
    restarted.1.forget_old(step_at(START) + STEPS + 2, |_| false);
    assert!(restarted.1.streams.is_empty());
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
