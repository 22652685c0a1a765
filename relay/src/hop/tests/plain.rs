//! Hops on which nothing fails.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::{BroadcastState, Epoch, GroupSeq, Track, TrackName};
use tokio::task::JoinSet;

use super::world::{Edge, Origin, Streams, until, until_same};
use crate::hop::{FetchError, Hop, HopOptions};
use crate::pulls::{PullOptions, Pulls, WATCHED};
use crate::testing::{TestPublisher, broadcast, contents, h264, name};
use crate::wire::{Position, RefusalCode, StartAt};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_arrives_unchanged_and_in_order() {
    let origin = Origin::new();
    let here = broadcast("live/a");
    origin.add(&here, 1);
    let (mut video, mut audio) = (TestPublisher::video(&here), TestPublisher::audio(&here));
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let pull = edge.pull("live/a");
    until("the list's arrival", || pull.broadcast().tracks().len() == 2).await;
    for seq in 10..16 {
        if seq == 12 {
            video.config = Arc::new(h264(2));
        }
        if seq == 14 {
            (video.discontinuity, audio.discontinuity) = (1, 1);
        }
        video.group(seq, seq != 13);
        audio.group(seq, true);
        for _ in 0..15 {
            video.frames(2);
            audio.frames(3);
            tokio::task::yield_now().await;
        }
        video.writer.end_group();
        audio.writer.end_group();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let there = pull.broadcast();
    for publisher in [&video, &audio] {
        let track = there.track(publisher.track().name()).unwrap();
        until_same(&track, &publisher.track()).await;
    }
    let order: Vec<_> = there.tracks().iter().map(|t| t.name().to_string()).collect();
    assert_eq!(order, ["video", "audio"], "as on the owner");
    assert_eq!(there.state(), BroadcastState::Live);
    here.set_state(BroadcastState::Waiting);
    until("the state's arrival", || there.state() == BroadcastState::Waiting).await;
}

#[tokio::test]
async fn a_late_child_starts_with_the_complete_group_before_the_newest() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 30);
    video.whole_group(2, 30);
    video.group(3, true);
    video.frames(7);
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let pull = edge.pull("a");
    let arrived = || {
        let track = pull.broadcast().track(&TrackName::video())?;
        let newest = track.newest()?;
        Some((track.window().len(), newest.seq(), newest.len()))
    };
    until("the newest group's arrival", || arrived() == Some((2, GroupSeq(3), 7))).await;
}

#[tokio::test]
async fn a_child_with_a_position_far_ahead_gets_the_newest_groups() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 30);
    video.whole_group(2, 30);
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let (track, epoch) = (TrackName::video(), Epoch(1));
    let ahead = Position { track, epoch, group: GroupSeq(1 << 50), frame: 0 };
    let from = (Epoch(1), &StartAt::Positions(vec![ahead]));
    let pull = edge.pulls.pull_from(&name("a"), from, WATCHED).unwrap();
    let newest = || Some(pull.broadcast().track(&TrackName::video())?.newest()?.seq());
    until("the newest group's arrival", || newest() == Some(GroupSeq(2))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_children_and_a_grandchild_get_the_same_frames() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    let mut edges = Vec::new();
    for _ in 0..10 {
        edges.push(Edge::new(&[origin.hop(origin.address()).await]));
    }
    let mut pulls: Vec<_> = edges.iter().map(|edge| edge.pull("a")).collect();
    // Ten more viewers on one node need no further subscription.
    let more: Vec<_> = (0..10).map(|_| edges[0].pull("a")).collect();
    let relay = Origin::new();
    let hop = relay
        .hop_with(relay.address(), Arc::new(edges[0].pulls.clone()), HopOptions::new("grandchild"))
        .await;
    until("the list's arrival", || pulls.iter().all(|p| p.broadcast().tracks().len() == 1)).await;
    let grandchild = Edge::new(&[hop]);
    pulls.push(grandchild.pull("a"));
    until("the list's arrival", || pulls.iter().all(|p| p.broadcast().tracks().len() == 1)).await;
    video.group(1, true);
    video.frames(1);
    let started = |track: Option<Track>| track.is_some_and(|track| track.newest().is_some());
    let started = || pulls.iter().all(|p| started(p.broadcast().track(&TrackName::video())));
    until("the first frame's arrival", started).await;
    for seq in 2..6 {
        video.whole_group(seq, 10);
    }
    for pull in &pulls {
        let track = pull.broadcast().track(&TrackName::video()).unwrap();
        until_same(&track, &video.track()).await;
    }
    assert_eq!(edges[0].pulls.list(), [(name("a"), 12)]);
    drop(more);
}

#[tokio::test]
async fn a_stream_is_dropped_some_time_after_its_last_viewer() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 3);
    let options = PullOptions { linger: Duration::from_millis(300), ..PullOptions::default() };
    let edge = Edge::with(&[origin.hop(origin.address()).await], options);
    let pull = edge.pull("a");
    let there = pull.broadcast();
    until("the group's arrival", || {
        there.track(&TrackName::video()).is_some_and(|t| t.newest().is_some())
    })
    .await;
    drop(pull);
    // A viewer who returns in time finds the stream as it was.
    let pull = edge.pull("a");
    tokio::time::sleep(Duration::from_millis(400)).await;
    assert_ne!(there.state(), BroadcastState::Ended);
    let track = there.track(&TrackName::video()).unwrap();
    drop(pull);
    until("the end of the linger", || edge.pulls.list().is_empty()).await;
    assert_eq!(there.state(), BroadcastState::Ended);
    assert!(track.is_finished());
    let before = track.window().len();
    video.whole_group(2, 3);
    // The hop still exists, and no longer delivers the stream.
    let again = edge.pull("a");
    until("the group's arrival", || {
        again.broadcast().track(&TrackName::video()).is_some_and(|t| t.newest().is_some())
    })
    .await;
    assert_eq!(track.window().len(), before);
}

#[tokio::test]
async fn a_keyframe_request_reaches_the_publisher() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 3);
    let mut keyframe_requests = video.track().keyframe_requests();
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let pull = edge.pull("a");
    until("the list's arrival", || !pull.broadcast().tracks().is_empty()).await;
    // Requests from before the subscription was set up are not forwarded.
    until("the request's arrival", || {
        pull.broadcast().track(&TrackName::video()).unwrap().request_keyframe();
        keyframe_requests.has_changed().unwrap()
    })
    .await;
    keyframe_requests.mark_unchanged();
}

#[tokio::test]
async fn a_past_group_can_be_fetched() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 9);
    video.group(2, true);
    video.frames(4);
    let hop = origin.hop(origin.address()).await;
    let fetch = |seq, from| hop.fetch(name("a"), TrackName::video(), GroupSeq(seq), from);
    let whole = fetch(1, 3).await.unwrap();
    assert_eq!((whole.first_frame, whole.frames.len(), whole.final_len), (3, 6, Some(9)));
    let group = video.track().group(GroupSeq(1)).unwrap();
    assert_eq!(format!("{:?}", whole.frames[0]), format!("{:?}", group.frame(3).unwrap()));
    let open = fetch(2, 0).await.unwrap();
    assert_eq!((open.frames.len(), open.final_len), (4, None));
    let none = fetch(3, 0).await;
    assert!(matches!(none, Err(FetchError::Refused(r)) if r.code == RefusalCode::NotFound));
}

#[tokio::test]
async fn fetches_beyond_the_parents_limit_wait() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    TestPublisher::video(&here).whole_group(1, 9);
    let hop = origin.hop(origin.address()).await;
    let mut fetches = JoinSet::new();
    for _ in 0..300 {
        let hop = hop.clone();
        fetches
            .spawn(async move { hop.fetch(name("a"), TrackName::video(), GroupSeq(1), 0).await });
    }
    for fetched in fetches.join_all().await {
        assert_eq!(fetched.unwrap().frames.len(), 9);
    }
}

#[tokio::test]
async fn a_refusal_names_the_possible_owner_and_is_retried() {
    let origin = Origin::new();
    *origin.streams.hint.lock() = Some("node-7".into());
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let pull = edge.pull("a");
    let hint = || edge.parents.refusals.lock().first().cloned();
    until("the refusal", || hint().is_some()).await;
    let refusal = hint().unwrap();
    assert_eq!((refusal.code, refusal.hint.as_deref()), (RefusalCode::NotOwner, Some("node-7")));
    let here = broadcast("a");
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 2);
    origin.add(&here, 1);
    until("the stream's arrival", || !pull.broadcast().tracks().is_empty()).await;
}

#[tokio::test]
async fn the_end_of_a_stream_arrives_and_it_can_start_again() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.group(1, true);
    video.frames(20);
    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let pull = edge.pull("a");
    let there = pull.broadcast();
    until("the list's arrival", || !there.tracks().is_empty()).await;
    let track = there.track(&TrackName::video()).unwrap();
    video.frames(5);
    let (source, want) = (video.track(), 25);
    video.writer.finish();
    here.set_state(BroadcastState::Ended);
    until("the end's arrival", || there.state() == BroadcastState::Ended).await;
    assert_eq!(track.newest().unwrap().final_len(), Some(want));
    assert_eq!(contents(&track), contents(&source), "nothing was lost at the end");
    let next = broadcast("a");
    let mut video = TestPublisher::video(&next);
    video.epoch = 2;
    video.whole_group(9, 3);
    origin.add(&next, 2);
    until("another broadcast", || pull.broadcast().state() == BroadcastState::Live).await;
    let renewed = pull.broadcast();
    until("its group's arrival", || {
        renewed.track(&TrackName::video()).is_some_and(|t| t.newest().is_some())
    })
    .await;
}

#[tokio::test]
async fn clock_offset_and_round_trip_are_measured() {
    let origin = Origin::new();
    let hop = origin.hop(origin.address()).await;
    let edge = Edge::new(std::slice::from_ref(&hop));
    let _pull = edge.pull("a");
    let status = hop.status();
    until("a measurement", || status.borrow().round_trip.is_some()).await;
    let offset = status.borrow().clock_offset_micros.unwrap();
    assert!(offset.abs() < 100_000, "one clock, {offset} µs apart");
    assert_eq!(status.borrow().node.as_deref(), Some("origin"));
}

#[tokio::test]
async fn an_unsubscribe_reaches_a_hop_whose_command_queue_was_full() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let hop = origin.hop(origin.address()).await;
    let edge = Edge::new(std::slice::from_ref(&hop));
    let _pull = edge.pull("a");
    let subscriptions = || origin.ends()[0].status().borrow().subscriptions;
    until("the subscription", || subscriptions() == 1).await;
    while hop.watch() {}
    assert!(edge.pulls.detach(&name("a")).is_some());
    until("its end", || subscriptions() == 0).await;
}

#[tokio::test]
async fn at_the_limit_a_new_stream_replaces_one_without_viewers() {
    let options = PullOptions { streams_max: 2, ..PullOptions::default() };
    let pulls = Pulls::new(options);
    let [one, two] = ["a", "b"].map(|stream| pulls.pull(&name(stream)).unwrap());
    assert!(pulls.pull(&name("c")).is_err());
    assert!(pulls.pull(&name("a")).is_ok());
    drop(two);
    drop(one);
    let _three = pulls.pull(&name("c")).unwrap();
    let mut left: Vec<_> = pulls.list().into_iter().map(|(name, _)| name.to_string()).collect();
    left.sort();
    assert_eq!(left, ["a", "c"], "the one without viewers for longest is dropped");
}

#[tokio::test]
async fn a_stream_pulled_ahead_of_demand_yields_to_viewers() {
    let options = PullOptions { streams_max: 2, ..PullOptions::default() };
    let pulls = Pulls::new(options);
    let ahead = pulls.pull_ahead(&name("a")).unwrap();
    drop(pulls.pull(&name("b")).unwrap());
    assert!(pulls.pull_ahead(&name("c")).is_err(), "who watched the second may come back");
    let _viewers = ["c", "d"].map(|stream| pulls.pull(&name(stream)).unwrap());
    assert!(!ahead.is_held());
    assert!(pulls.pull_ahead(&name("a")).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_connection_carries_streams_both_ways() {
    let origin = Origin::new();
    let (parent, child) = origin.connect(origin.address()).await;
    let (mine, yours) = (broadcast("mine"), broadcast("yours"));
    let mut publishers = Vec::new();
    let mut pulls = Vec::new();
    let mut edges = Vec::new();
    for (connection, here, wanted) in [(parent, &mine, "yours"), (child, &yours, "mine")] {
        let streams = Streams::default();
        streams.table.lock().insert(here.name().clone(), (here.clone(), Epoch(1)));
        let (hop, driver) = Hop::new(connection, HopOptions::new(wanted), Arc::new(streams));
        tokio::spawn(driver);
        let edge = Edge::new(&[hop]);
        pulls.push(edge.pull(wanted));
        edges.push(edge);
        let mut publisher = TestPublisher::audio(here);
        publisher.whole_group(1, 20);
        publishers.push(publisher);
    }
    for (pull, publisher) in pulls.iter().zip(publishers.iter().rev()) {
        let track = || pull.broadcast().track(&TrackName::audio());
        let want = contents(&publisher.track());
        until("the stream's arrival", || track().is_some_and(|track| contents(&track) == want))
            .await;
    }
}

#[tokio::test]
async fn a_track_that_cannot_be_added_delays_no_other() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let (mut video, mut audio) = (TestPublisher::video(&here), TestPublisher::audio(&here));
    video.whole_group(1, 3);
    audio.whole_group(1, 3);
    let edge = Edge::new(&[]);
    let pull = edge.pull("a");
    let _own = TestPublisher::audio(&pull.broadcast());
    let hop = origin.hop(origin.address()).await;
    edge.parents.hops.lock().push(hop);
    edge.pulls.reconsider(None);
    let track = || pull.broadcast().track(&TrackName::video());
    until("the video's arrival", || {
        track().is_some_and(|track| contents(&track) == contents(&video.track()))
    })
    .await;
    let own = pull.broadcast().track(&TrackName::audio()).unwrap();
    assert!(own.window().is_empty());
}
