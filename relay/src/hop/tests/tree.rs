//! Streams through several nodes: failing parents, new owners, loops, many children.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_media::{Broadcast, BroadcastState, Epoch, GroupSeq, Track, TrackName};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::world::{Counters, Link, Origin, Relay, until, until_same};
use crate::hop::{Command, Flow, Hop, HopOptions, PulledStream};
use crate::intake::{CutOutcome, Intake, SourceId};
use crate::pulls::{Pull, PullOptions, UNWATCHED, WATCHED};
use crate::testing::{TestPublisher, broadcast, contents, name};

fn video_name() -> TrackName {
    TrackName::video()
}

fn track(pull: &Pull) -> Option<Track> {
    pull.broadcast().track(&video_name())
}

fn started(pull: &Pull) -> bool {
    track(pull).is_some_and(|track| track.newest().is_some())
}

/// Node 1, the owner of stream `a`, and its video.
fn owner() -> (Origin, Broadcast, TestPublisher) {
    let (origin, here) = (Origin::with_id(1), broadcast("a"));
    origin.add(&here, 1);
    let video = TestPublisher::video(&here);
    (origin, here, video)
}

async fn hop(origin: &Origin, child: &Relay) -> Hop {
    origin.hop_with(origin.address(), origin.streams.clone(), child.options()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_chain_of_nodes_is_built_on_demand_and_all_have_the_same_frames() {
    let (origin, _here, mut video) = owner();
    let chain: Vec<_> = (2..5).map(Relay::with_id).collect();
    chain[0].set_parents(&[hop(&origin, &chain[0]).await]);
    chain[1].set_parents(&[chain[0].hop_of(&chain[1]).await]);
    chain[2].set_parents(&[chain[1].hop_of(&chain[2]).await]);
    video.whole_group(1, 5);
    video.group(2, true);
    video.frames(5);
    let pull = chain[2].edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    let path = pull.path().borrow().clone();
    assert_eq!((path.epoch, &path.route.nodes[..]), (Epoch(1), &[1, 2, 3][..]));
    assert!(path.route.flowing);
    video.frames(5);
    video.writer.end_group();
    video.whole_group(3, 10);
    // A complete group before the newest one arrives, too.
    for relay in &chain {
        let (there, _) = relay.edge.pulls.get(&name("a")).unwrap();
        let track = there.track(&video_name()).unwrap();
        until_same(&track, &video.track()).await;
    }
    // All on one machine: the offsets along the route add up to almost nothing.
    let clock = || pull.path().borrow().route.clock_micros;
    until("the clocks are known", || clock().is_some_and(|micros| micros.abs() < 20_000)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_a_parent_becomes_silent_the_second_one_starts_and_continues_at_the_exact_frame() {
    // A pause of the machine may spoil one run.
    let mut took = Duration::MAX;
    for _ in 0..3 {
        took = took.min(time_to_recover().await);
        if took < Duration::from_millis(800) {
            return;
        }
    }
    panic!("{took:?}");
}

/// Returns how long it took until everything had arrived again.
async fn time_to_recover() -> Duration {
    let (origin, _here, mut video) = owner();
    let (first, second, leaf) = (Relay::with_id(2), Relay::with_id(3), Relay::with_id(4));
    first.set_parents(&[hop(&origin, &first).await]);
    second.set_parents(&[hop(&origin, &second).await]);
    let link = Link::to(first.node.address()).await;
    let hops = [first.hop_at(link.address, &leaf).await, second.hop_of(&leaf).await];
    leaf.set_parents(&hops);
    video.group(1, true);
    video.frames(3);
    let pull = leaf.edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    assert_eq!(second.edge.pulls.list(), [], "nothing is pulled without a viewer");
    link.cut.store(true, Ordering::Relaxed);
    let cut_at = Instant::now();
    // The group ends while there is no parent, so that the second parent's newest is another.
    video.frames(4);
    video.writer.end_group();
    video.whole_group(2, 4);
    video.group(3, true);
    video.frames(1);
    let there = track(&pull).unwrap();
    until_same(&there, &video.track()).await;
    let took = cut_at.elapsed();
    assert!(took >= Duration::from_millis(200), "it was not silent: {took:?}");
    assert_eq!(leaf.edge.pulls.parent_of(&name("a")), Some(id(&hops[1])));
    // When the first parent answers again, it is not taken back at once.
    link.cut.store(false, Ordering::Relaxed);
    until("the first's return", || hops[0].is_usable()).await;
    video.frames(5);
    until_same(&there, &video.track()).await;
    assert_eq!(leaf.edge.pulls.parent_of(&name("a")), Some(id(&hops[1])));
    took
}

fn id(hop: &Hop) -> u64 {
    hop.connection().stable_id() as u64
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parent_that_shuts_down_is_replaced_and_taken_back_once_stable() {
    let (origin, _here, mut video) = owner();
    let mut options = PullOptions::default();
    options.choice.return_after = Duration::from_millis(400);
    let (first, second) = (Relay::with_id(2), Relay::with_id(3));
    let leaf = Relay::new(4, options);
    first.set_parents(&[hop(&origin, &first).await]);
    second.set_parents(&[hop(&origin, &second).await]);
    let mut hops = [first.hop_of(&leaf).await, second.hop_of(&leaf).await];
    leaf.set_parents(&hops);
    video.group(1, true);
    video.frames(3);
    let pull = leaf.edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    let there = track(&pull).unwrap();
    let end = first.node.ends().remove(0);
    assert_eq!(end.status().borrow().subscriptions, 1);
    assert!(end.goaway("drain"));
    until("the children have left", || end.status().borrow().subscriptions == 0).await;
    video.frames(9);
    first.node.kill();
    until_same(&there, &video.track()).await;
    // It returns as another process.
    let back = Relay::with_id(2);
    back.set_parents(&[hop(&origin, &back).await]);
    hops[0] = back.hop_of(&leaf).await;
    leaf.set_parents(&hops);
    until("the return", || leaf.edge.pulls.parent_of(&name("a")) == Some(id(&hops[0]))).await;
    for _ in 0..50 {
        video.frames(1);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    video.writer.end_group();
    until_same(&there, &video.track()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_parent_is_kept_until_the_new_one_delivers_the_stream() {
    let (origin, _here, mut video) = owner();
    let (old, new, leaf) = (Relay::with_id(2), Relay::with_id(3), Relay::with_id(4));
    old.set_parents(&[hop(&origin, &old).await]);
    let hops = [old.hop_of(&leaf).await, new.hop_of(&leaf).await];
    leaf.set_parents(&hops[..1]);
    video.group(1, true);
    video.frames(3);
    let pull = leaf.edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    let there = track(&pull).unwrap();
    // The plan has changed, but the new parent has no parent of its own yet.
    leaf.set_parents(&hops[1..]);
    until("the request", || !new.edge.pulls.list().is_empty()).await;
    for _ in 0..20 {
        video.frames(1);
        until_same(&there, &video.track()).await;
    }
    assert_eq!(leaf.edge.pulls.parent_of(&name("a")), Some(id(&hops[0])));
    new.set_parents(&[hop(&origin, &new).await]);
    until("the move", || leaf.edge.pulls.parent_of(&name("a")) == Some(id(&hops[1]))).await;
    until("the old parent is left", || old.node.ends()[0].status().borrow().subscriptions == 0)
        .await;
    video.frames(5);
    video.writer.end_group();
    video.whole_group(2, 5);
    until_same(&there, &video.track()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_relays_that_choose_each_other_as_parent_both_find_the_owner() {
    let (origin, _here, mut video) = owner();
    let (one, other) = (Relay::with_id(2), Relay::with_id(3));
    one.set_parents(&[other.hop_of(&one).await, hop(&origin, &one).await]);
    other.set_parents(&[one.hop_of(&other).await, hop(&origin, &other).await]);
    video.group(1, true);
    video.frames(3);
    let pulls = [one.edge.pull("a"), other.edge.pull("a")];
    until("the stream's arrival at both", || pulls.iter().all(started)).await;
    video.frames(20);
    for pull in &pulls {
        let there = track(pull).unwrap();
        until_same(&there, &video.track()).await;
        let nodes = pull.path().borrow().route.nodes.clone();
        assert!(nodes.len() <= 2 && nodes[0] == 1, "{nodes:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_owner_is_followed_through_a_relay_that_learns_of_it_later() {
    let (old, _before, mut first) = owner();
    let (new, after) = (Origin::with_id(9), broadcast("a"));
    let mut second = TestPublisher::video(&after);
    let (relay, leaf) = (Relay::with_id(2), Relay::with_id(3));
    relay.set_parents(&[hop(&old, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    for publisher in [&mut first, &mut second] {
        publisher.group(1, true);
        publisher.frames(10);
    }
    let pull = leaf.edge.pull("a");
    let here = |pull: &Pull| track(pull).and_then(|t| t.newest()).map_or(0, |group| group.len());
    until("the stream's arrival", || here(&pull) == 10).await;
    // The owner dies; the cluster agrees that its group ends after 14 frames. The leaf learns of it
    // first.
    old.kill();
    second.frames(4);
    second.writer.end_group();
    second.epoch = 2;
    second.whole_group(5, 6);
    second.group(6, true);
    second.frames(2);
    new.add(&after, 2);
    let cut = |relay: &Relay| {
        let cut = relay.edge.pulls.cut(&name("a"), &video_name(), GroupSeq(1), 14);
        assert_eq!(cut, CutOutcome::Missing(10));
        relay.edge.pulls.fence(&name("a"), Epoch(2));
    };
    cut(&leaf);
    tokio::time::sleep(Duration::from_millis(50)).await;
    cut(&relay);
    relay.set_parents(&[hop(&new, &relay).await]);
    let there = track(&pull).unwrap();
    until_same(&there, &second.track()).await;
    second.frames(5);
    second.writer.end_group();
    until_same(&there, &second.track()).await;
    assert_eq!(pull.epoch(), Epoch(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_follows_a_new_owner_that_only_its_parent_reported() {
    let (old, _before, mut first) = owner();
    let (new, after) = (Origin::with_id(9), broadcast("a"));
    let mut second = TestPublisher::video(&after);
    let (relay, leaf) = (Relay::with_id(2), Relay::with_id(3));
    relay.set_parents(&[hop(&old, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    first.whole_group(1, 4);
    second.whole_group(1, 4);
    let pull = leaf.edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    second.epoch = 2;
    second.whole_group(3, 4);
    new.add(&after, 2);
    relay.edge.pulls.fence(&name("a"), Epoch(2));
    relay.set_parents(&[hop(&new, &relay).await]);
    let there = track(&pull).unwrap();
    until_same(&there, &second.track()).await;
    until("the epoch", || pull.epoch() == Epoch(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_without_a_parent_ends_after_a_while_and_starts_again_with_one() {
    let (origin, _here, mut video) = owner();
    let orphaned_after = Duration::from_millis(700);
    let options = PullOptions { orphaned_after, ..PullOptions::default() };
    let (relay, leaf) = (Relay::new(2, options.clone()), Relay::new(3, options));
    relay.set_parents(&[hop(&origin, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    video.whole_group(1, 4);
    let pull = leaf.edge.pull("a");
    until("the stream's arrival", || started(&pull)).await;
    let before = pull.broadcast();
    relay.set_parents(&[]);
    for hop in origin.ends() {
        hop.close("cut off");
    }
    until("the end", || before.state() == BroadcastState::Ended).await;
    assert!(before.track(&video_name()).is_none_or(|track| track.is_finished()));
    video.whole_group(2, 4);
    relay.set_parents(&[hop(&origin, &relay).await]);
    until("another broadcast", || !pull.broadcast().is(&before)).await;
    let after = pull.broadcast();
    until("the new group's arrival", || {
        let newest = after.track(&video_name()).and_then(|track| track.newest());
        newest.is_some_and(|group| group.seq() == GroupSeq(2) && group.final_len() == Some(4))
    })
    .await;
    let groups = after.track(&video_name()).unwrap().window().len();
    assert_eq!(groups, 1, "what was shown before is not shown again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_without_a_parent_is_not_called_live_until_it_has_one_again() {
    let (origin, _here, mut video) = owner();
    let (relay, leaf) =
        (Relay::new(2, PullOptions::default()), Relay::new(3, PullOptions::default()));
    relay.set_parents(&[hop(&origin, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    video.whole_group(1, 4);
    let pulls = [relay.edge.pull("a"), leaf.edge.pull("a")];
    let are = |state| pulls.iter().all(|pull| pull.broadcast().state() == state);
    until("the stream's arrival", || are(BroadcastState::Live)).await;
    relay.set_parents(&[]);
    for hop in origin.ends() {
        hop.close("cut off");
    }
    until("the wait", || are(BroadcastState::Waiting)).await;
    relay.set_parents(&[hop(&origin, &relay).await]);
    until("its return", || are(BroadcastState::Live)).await;
}

#[tokio::test]
async fn the_last_nodes_priority_applies_on_every_hop() {
    let (origin, _here, mut video) = owner();
    let (relay, leaf) = (Relay::with_id(2), Relay::with_id(3));
    relay.set_parents(&[hop(&origin, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    video.group(1, true);
    video.frames(1);
    let last_priority = |much: u8| {
        let seen = Arc::clone(&origin.streams.last_priority);
        until("another priority", move || seen.last() == much)
    };
    let ahead = leaf.edge.pull("a");
    ahead.prefer(UNWATCHED);
    until("its start", || started(&ahead)).await;
    last_priority(UNWATCHED).await;
    let viewer = leaf.edge.pull("a");
    last_priority(WATCHED).await;
    drop(viewer);
    last_priority(UNWATCHED).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_children_need_one_copy_upstream() {
    const HOPS: u64 = 20;
    const EACH: u64 = 50;
    let counters = Counters::install();
    let (origin, _here, mut video) = owner();
    let relay = Relay::with_id(2);
    relay.set_parents(&[hop(&origin, &relay).await]);
    video.group(1, true);
    video.frames(1);
    let mut children = Vec::new();
    for _ in 0..HOPS {
        let source = Arc::new(relay.edge.pulls.clone());
        let options = HopOptions::new("child");
        let hop = relay.node.hop_with(relay.node.address(), source, options).await;
        for source in 0..EACH {
            let limits = headwater_media::limits::BusLimits::default();
            let pulled = Arc::new(PulledStream {
                name: name("a"),
                intake: Mutex::new(Intake::new(name("a"), limits, Duration::from_secs(2))),
                refused: Mutex::default(),
                changed: Arc::new(Notify::new()),
                flow: Flow::default(),
            });
            let (subscription, source) = (Arc::clone(&pulled), SourceId(source));
            assert!(hop.command(Command::Subscribe {
                pulled: subscription,
                source,
                priority: WATCHED,
                keep_current: false
            }));
            children.push((hop.clone(), pulled));
        }
    }
    let here = |pulled: &PulledStream| {
        let broadcast = pulled.intake.lock().broadcast().borrow().clone();
        broadcast.track(&video_name())
    };
    until("the first frame at all", || {
        children.iter().all(|(_, pulled)| here(pulled).is_some_and(|t| t.newest().is_some()))
    })
    .await;
    video.frames(9);
    video.writer.end_group();
    for (_, pulled) in &children {
        let track = here(pulled).unwrap();
        until_same(&track, &video.track()).await;
    }
    let sent = counters.of("headwater_relay_sent_frames_total");
    assert_eq!(sent, 10 * (HOPS * EACH + 1), "ten frames to each child, and once to the relay");
    assert_eq!(relay.edge.pulls.list(), [(name("a"), 1_000)]);
    for hop in relay.node.ends() {
        hop.close("done");
    }
    until("all have disconnected", || relay.edge.pulls.list() == [(name("a"), 0)]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_node_has_the_same_frames_from_where_it_joined() {
    let (origin, _here, mut video) = owner();
    let (relay, leaf) = (Relay::with_id(2), Relay::with_id(3));
    relay.set_parents(&[hop(&origin, &relay).await]);
    leaf.set_parents(&[relay.hop_of(&leaf).await]);
    video.group(1, true);
    video.frames(5);
    let early = relay.edge.pull("a");
    until("the stream's arrival", || started(&early)).await;
    video.writer.end_group();
    video.whole_group(2, 5);
    video.group(3, true);
    video.frames(2);
    let all = track(&early).unwrap();
    until_same(&all, &video.track()).await;
    let late = leaf.edge.pull("a");
    until("the stream's arrival", || started(&late)).await;
    video.frames(3);
    video.writer.end_group();
    let want = contents(&video.track());
    let there = track(&late).unwrap();
    until("the rest's arrival", || want.ends_with(&contents(&there)) && there.window().len() == 2)
        .await;
}
