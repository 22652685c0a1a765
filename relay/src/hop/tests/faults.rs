//! Broken connections, slow links, new owners and malicious peers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_media::{Epoch, GroupSeq, Item, Start, Track, TrackName};

use super::world::{Counters, Edge, Link, Origin, TIMEOUT, until, until_same, wall};
use crate::hop::{Hop, HopError, HopOptions, NoSource};
use crate::intake::CutOutcome;
use crate::parent::Refusal;
use crate::pulls::UNWATCHED;
use crate::testing::{TestPublisher, broadcast, contents, name};
use crate::wire::{self, RefusalCode};

fn video_name() -> TrackName {
    TrackName::video()
}

/// A ticker that does not catch up after a pause of the machine: a source sends no faster than it
/// captures.
fn steady(every: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    ticks
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_disconnect_within_a_group_no_frame_is_duplicated_or_missing() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let (mut video, mut audio) = (TestPublisher::video(&here), TestPublisher::audio(&here));
    let first = origin.hop(origin.address()).await;
    let edge = Edge::new(std::slice::from_ref(&first));
    let pull = edge.pull("a");
    until("the list's arrival", || pull.broadcast().tracks().len() == 2).await;
    let there = pull.broadcast();
    let mut hop = first;
    for seq in 1..8 {
        video.group(seq, true);
        audio.group(seq, true);
        for step in 0..20 {
            video.frames(2);
            audio.frames(3);
            if step == 7 {
                hop.close("cut");
                hop = origin.hop(origin.address()).await;
                *edge.parents.hops.lock() = vec![hop.clone()];
                edge.pulls.reconsider(None);
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        video.writer.end_group();
        audio.writer.end_group();
    }
    for publisher in [&video, &audio] {
        let track = there.track(publisher.track().name()).unwrap();
        until_same(&track, &publisher.track()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_parent_is_replaced_within_half_a_second() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    let link = Link::to(origin.address()).await;
    let silent = origin.hop(link.address).await;
    let second = origin.hop(origin.address()).await;
    let edge = Edge::new(&[silent.clone(), second]);
    let pull = edge.pull("a");
    video.group(1, true);
    video.frames(3);
    let there = || pull.broadcast().track(&video_name());
    until("the stream's arrival", || there().is_some_and(|t| t.newest().is_some())).await;
    link.cut.store(true, Ordering::Relaxed);
    video.frames(4);
    let track = there().unwrap();
    until("the rest's arrival", || track.newest().unwrap().len() == 7).await;
    assert!(silent.status().borrow().silent);
    assert_eq!(contents(&track), contents(&video.track()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_child_misses_whole_groups_and_each_is_counted() {
    let counters = Counters::install();
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let (mut video, mut audio) = (TestPublisher::video(&here), TestPublisher::audio(&here));
    let link = Link::to(origin.address()).await;
    // This test runs at four times real time: 250 ms here are one second of media.
    let mut options = HopOptions::new("slow");
    options.max_age = Duration::from_millis(250);
    let hop = origin.hop_with(link.address, origin.streams.clone(), options).await;
    let edge = Edge::new(&[hop]);
    let pull = edge.pull("a");
    until("the list's arrival", || pull.broadcast().tracks().len() == 2).await;
    let there = pull.broadcast();
    let (received_video, received_audio) =
        (there.track(&video_name()).unwrap(), there.track(&TrackName::audio()).unwrap());
    // 8 Mb/s of media over a link of 2.4 Mb/s.
    link.bytes_per_s.store(300_000, Ordering::Relaxed);
    video.frame_bytes = 8_000;
    let mut last = 0;
    for seq in 1..=16 {
        video.group(seq, true);
        audio.group(seq, true);
        for _ in 0..15 {
            video.frames(1);
            audio.frames(2);
            tokio::time::sleep(Duration::from_millis(8)).await;
        }
        video.writer.end_group();
        audio.writer.end_group();
        last = seq;
    }
    until("the newest group's arrival", || {
        let newest = |track: &headwater_media::Track| track.newest().map(|group| group.seq());
        newest(&received_video) == Some(GroupSeq(last))
            && newest(&received_audio) == Some(GroupSeq(last))
    })
    .await;
    let (groups, skipped) = (received_video.window().len(), 16 - received_video.window().len());
    assert!(skipped >= 3, "{groups} of 16 groups came");
    // An abandoned group may have reached the child as an incomplete one, or not at all.
    let left_out = counters.of("headwater_relay_groups_left_out_total");
    let given_up = counters.of("headwater_relay_groups_given_up_total");
    let counted = left_out + given_up;
    assert!(counted >= skipped as u64, "{left_out} + {given_up} counted, {skipped} skipped");
    let missing = missing_groups(&received_video) + missing_groups(&received_audio);
    assert_eq!(counters.of("headwater_relay_groups_skipped_total"), missing);
    let incomplete_of = |track: &headwater_media::Track| {
        track.window().iter().filter(|group| group.is_incomplete()).count()
    };
    let (incomplete, incomplete_audio) =
        (incomplete_of(&received_video), incomplete_of(&received_audio));
    let counted = counters.of("headwater_relay_groups_torn_total");
    assert_eq!(counted, (incomplete + incomplete_audio) as u64);
    assert!(whole(&received_video) > 1, "{incomplete} incomplete of {groups}");
    let (all, want) = (contents(&received_video), contents(&video.track()));
    // Complete groups are exactly what was sent.
    for group in
        received_video.window().iter().filter(|g| !g.is_incomplete() && g.final_len().is_some())
    {
        assert_eq!(group.final_len(), Some(15), "group {}", group.seq());
    }
    assert!(all.iter().filter(|line| !line.contains("incomplete")).all(|line| want.contains(line)));
}

/// Groups missing between others.
fn missing_groups(track: &Track) -> u64 {
    let window = track.window();
    window.windows(2).map(|pair| pair[1].seq().0 - pair[0].seq().0 - 1).sum()
}

/// Complete groups.
fn whole(track: &Track) -> usize {
    let window = track.window();
    window.iter().filter(|group| !group.is_incomplete() && group.final_len().is_some()).count()
}

/// The time from each frame's creation to its arrival, in milliseconds.
async fn delays(track: Track) -> Vec<i64> {
    // The first group may begin before this task runs.
    let (mut cursor, mut delays) = (track.read(Start::Oldest), Vec::new());
    loop {
        match cursor.next().await {
            Item::Frame(at) => {
                delays.push(wall().micros_since(at.frame().unwrap().capture) / 1_000)
            }
            Item::End => return delays,
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_slow_hop_audio_is_never_late_while_video_skips_whole_groups() {
    const STREAMS: usize = 6;
    const GROUPS: u64 = 12;
    let origin = Origin::new();
    let streams: Vec<_> = (0..STREAMS).map(|number| broadcast(&format!("s{number}"))).collect();
    streams.iter().for_each(|stream| origin.add(stream, 1));
    let mut publishers: Vec<_> = streams
        .iter()
        .map(|here| (TestPublisher::video(here), TestPublisher::audio(here)))
        .collect();
    let link = Link::to(origin.address()).await;
    let mut options = HopOptions::new("slow");
    options.max_age = Duration::from_millis(1_200);
    let hop = origin.hop_with(link.address, origin.streams.clone(), options).await;
    let edge = Edge::new(&[hop]);
    let pulls: Vec<_> = (0..STREAMS).map(|number| edge.pull(&format!("s{number}"))).collect();
    until("the lists", || pulls.iter().all(|pull| pull.broadcast().tracks().len() == 2)).await;
    let there = |name: &TrackName| -> Vec<Track> {
        pulls.iter().map(|pull| pull.broadcast().track(name).unwrap()).collect()
    };
    let delay_tasks: Vec<_> =
        there(&TrackName::audio()).into_iter().map(|track| tokio::spawn(delays(track))).collect();
    // The link has capacity for the audio and half of the video.
    link.bytes_per_s.store(375_000, Ordering::Relaxed);
    for (video, audio) in &mut publishers {
        video.frame_bytes = 3_000;
        audio.capture = Some(wall);
    }
    let mut tick = steady(Duration::from_millis(40));
    for seq in 1..=GROUPS {
        for (video, audio) in &mut publishers {
            video.group(seq, true);
            audio.group(seq, true);
        }
        for _ in 0..15 {
            tick.tick().await;
            for (video, audio) in &mut publishers {
                video.frames(1);
                audio.frames(2);
            }
        }
    }
    for (video, audio) in publishers {
        video.writer.finish();
        audio.writer.finish();
    }
    let mut all = Vec::new();
    for task in delay_tasks {
        let delays = tokio::time::timeout(Duration::from_secs(5), task).await.unwrap().unwrap();
        assert_eq!(delays.len() as u64, GROUPS * 15 * 2, "no audio is skipped");
        all.extend(delays);
    }
    all.sort_unstable();
    let at = |percent: usize| all[(all.len() - 1) * percent / 100];
    println!("audio: p50 {} ms, p95 {} ms, most {} ms", at(50), at(95), at(100));
    // Video waits for up to 1,200 ms; audio would too if it waited behind it.
    assert!(at(95) < 600, "audio came {} ms late", at(95));
    let complete: usize = there(&video_name()).iter().map(whole).sum();
    let all = STREAMS * usize::try_from(GROUPS).unwrap();
    println!("{complete} of {all} video groups are complete");
    assert!(
        (all / 6..all * 5 / 6).contains(&complete),
        "{complete} of {all} video groups are complete"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_slow_hop_watched_streams_are_complete_and_others_skip_groups() {
    const GROUPS: u64 = 12;
    let origin = Origin::new();
    let names = ["watched", "ahead"];
    let mut publishers = names.map(|name| {
        let here = broadcast(name);
        origin.add(&here, 1);
        TestPublisher::video(&here)
    });
    let link = Link::to(origin.address()).await;
    let mut options = HopOptions::new("slow");
    options.max_age = Duration::from_millis(1_200);
    let hop = origin.hop_with(link.address, origin.streams.clone(), options).await;
    let edge = Edge::new(&[hop]);
    let pulls = names.map(|name| edge.pull(name));
    pulls[1].prefer(UNWATCHED);
    until("the lists", || pulls.iter().all(|pull| pull.broadcast().tracks().len() == 1)).await;
    // Capacity for one and a half of them.
    link.bytes_per_s.store(112_000, Ordering::Relaxed);
    let mut tick = steady(Duration::from_millis(40));
    for seq in 1..=GROUPS {
        publishers.iter_mut().for_each(|publisher| publisher.group(seq, true));
        for _ in 0..15 {
            tick.tick().await;
            publishers.iter_mut().for_each(|publisher| publisher.frames(1));
        }
    }
    publishers.into_iter().for_each(|publisher| publisher.writer.finish());
    let tracks = pulls.each_ref().map(|pull| pull.broadcast().track(&video_name()).unwrap());
    until("the ends", || tracks.iter().all(Track::is_finished)).await;
    let [forwarders, ahead] = tracks.each_ref().map(whole);
    println!("{forwarders} watched groups are complete, {ahead} of the others");
    assert!(forwarders >= 11 && ahead <= 9, "{forwarders} and {ahead} of {GROUPS}");
}

#[tokio::test]
async fn a_parent_of_an_old_epoch_is_refused_and_the_new_owner_continues_at_the_exact_frame() {
    let (old, new) = (Origin::new(), Origin::new());
    let (before, after) = (broadcast("a"), broadcast("a"));
    old.add(&before, 1);
    new.add(&after, 2);
    let mut first = TestPublisher::video(&before);
    first.group(1, true);
    first.frames(10);
    let edge = Edge::new(&[old.hop(old.address()).await]);
    let pull = edge.pull("a");
    let there = pull.broadcast();
    until("the stream's arrival", || {
        there.track(&video_name()).is_some_and(|t| t.newest().is_some_and(|g| g.len() == 10))
    })
    .await;
    let track = there.track(&video_name()).unwrap();
    // The directory names another owner, which has 14 frames of the group.
    edge.pulls.fence(&name("a"), Epoch(2));
    let mut second = TestPublisher::video(&after);
    second.group(1, true);
    second.frames(14);
    second.writer.end_group();
    first.frames(9);
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(track.newest().unwrap().len(), 10, "the old owner's frames are dropped");
    *edge.parents.hops.lock() = vec![new.hop(new.address()).await];
    edge.pulls.reconsider(None);
    second.epoch = 2;
    second.discontinuity = 1;
    second.whole_group(5, 3);
    until_same(&track, &second.track()).await;
    // A child that knows the newer epoch refuses the old owner.
    *edge.parents.hops.lock() = vec![old.hop(old.address()).await];
    edge.pulls.reconsider(None);
    until("the refusal", || {
        edge.parents.refusals.lock().iter().any(|r| r.code == RefusalCode::EpochTooOld)
    })
    .await;
}

#[tokio::test]
async fn a_node_that_becomes_the_owner_fetches_its_group_up_to_the_agreed_end() {
    let (owner, witness) = (Origin::new(), Origin::new());
    let (here, copy) = (broadcast("a"), broadcast("a"));
    owner.add(&here, 1);
    witness.add(&copy, 1);
    let (mut video, mut same) = (TestPublisher::video(&here), TestPublisher::video(&copy));
    video.group(1, true);
    video.frames(6);
    same.group(1, true);
    same.frames(8);
    let edge = Edge::new(&[owner.hop(owner.address()).await]);
    let pull = edge.pull("a");
    let in_flight = || edge.pulls.in_flight(&name("a"), &video_name());
    until("the stream's arrival", || in_flight() == Some((GroupSeq(1), 6))).await;
    for hop in owner.ends() {
        hop.close("the owner is gone");
    }
    edge.parents.hops.lock().clear();
    let cut = edge.pulls.cut(&name("a"), &video_name(), GroupSeq(1), 8);
    assert_eq!(cut, CutOutcome::Missing(6));
    let hop = witness.hop(witness.address()).await;
    edge.pulls.fill(&hop, &name("a"), &video_name(), GroupSeq(1)).await.unwrap();
    same.writer.end_group();
    let (broadcast, writers) = edge.pulls.detach(&name("a")).unwrap();
    assert_eq!(contents(&broadcast.track(&video_name()).unwrap()), contents(&same.track()));
    assert_eq!(writers.len(), 1);
    assert!(edge.pulls.list().is_empty());
    drop(pull);
}

#[tokio::test]
async fn a_parent_can_revoke_a_stream_and_announce_its_shutdown() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 2);
    let hop = origin.hop(origin.address()).await;
    let edge = Edge::new(std::slice::from_ref(&hop));
    let pull = edge.pull("a");
    until("the list's arrival", || !pull.broadcast().tracks().is_empty()).await;
    origin.streams.table.lock().clear();
    let end = origin.ends().remove(0);
    let refusal = Refusal { hint: Some("b".into()), ..Refusal::new(RefusalCode::NotOwner) };
    assert!(end.revoke(name("a"), refusal.clone()));
    until("the refusal", || edge.parents.refusals.lock().first() == Some(&refusal)).await;
    assert!(end.goaway("drain"));
    until("the shutdown notice", || hop.status().borrow().goaway.is_some()).await;
    assert!(!hop.is_usable());
}

#[tokio::test]
async fn a_child_of_an_older_release_is_not_expected_to_request_its_audio() {
    let origin = Origin::new();
    origin.add(&broadcast("a"), 1);
    let (parent, child) = origin.connect(origin.address()).await;
    let (hop, driver) = Hop::new(parent, HopOptions::new("p"), origin.streams.clone());
    tokio::spawn(driver);
    let (version, node) = (String::new(), "older".to_owned());
    let hello = wire::Message::Hello { version, node, time: wall(), announcements: false };
    let subscribe = wire::Message::Subscribe {
        id: 1,
        stream: name("a"),
        track: None,
        epoch: Epoch(1),
        start: wire::StartAt::Newest,
        priority: UNWATCHED,
        max_age_ms: 2_000,
    };
    let (mut send, _receive) = child.open_bi().await.unwrap();
    for message in [hello, subscribe] {
        send.write_all(&wire::encode_message(&message)).await.unwrap();
    }
    until("its subscription", || hop.status().borrow().subscriptions == 1).await;
    let is_asked_for_audio = || origin.streams.is_asked_for_audio.load(Ordering::Relaxed);
    assert!(!is_asked_for_audio());

    let edge = Edge::new(&[origin.hop(origin.address()).await]);
    let _pull = edge.pull("a");
    until("a newer child's subscription", is_asked_for_audio).await;
}

#[tokio::test]
async fn a_peer_that_breaks_the_protocol_is_disconnected() {
    let origin = Origin::new();
    let unknown = [0x7f_u8, 0];
    let subscribe_first = wire::encode_message(&wire::Message::Unsubscribe { id: 1 });
    let too_long = [1_u8, 0xff, 0xff, 0xff, 0x7f];
    for (bytes, closes) in
        [(&unknown[..], false), (&subscribe_first[..], true), (&too_long[..], true)]
    {
        let (parent, child) = origin.connect(origin.address()).await;
        let (_hop, driver) = Hop::new(parent, HopOptions::new("p"), Arc::new(NoSource));
        let driver = tokio::spawn(driver);
        let (mut send, _receive) = child.open_bi().await.unwrap();
        send.write_all(bytes).await.unwrap();
        if closes {
            let error = tokio::time::timeout(TIMEOUT, driver).await.unwrap().unwrap();
            assert!(matches!(error, HopError::Wire(_) | HopError::Protocol(_)), "{error}");
        } else {
            // An unknown message is ignored; the next one is still checked.
            send.write_all(&subscribe_first).await.unwrap();
            let error = tokio::time::timeout(TIMEOUT, driver).await.unwrap().unwrap();
            assert!(matches!(error, HopError::Protocol(_)), "{error}");
        }
    }
}

#[tokio::test]
async fn a_lost_connection_is_not_reported_as_a_closed_control_stream() {
    let origin = Origin::new();
    let (parent, child) = origin.connect(origin.address()).await;
    let (hop, driver) = Hop::new(child, HopOptions::new("c"), Arc::new(NoSource));
    let driver = tokio::spawn(driver);
    assert!(hop.watch());
    let (_send, _receive) = parent.accept_bi().await.unwrap();
    parent.close(0_u32.into(), b"gone");
    let error = tokio::time::timeout(TIMEOUT, driver).await.unwrap().unwrap();
    assert!(matches!(error, HopError::Connection(_)), "{error}");
}

#[tokio::test]
async fn malformed_data_from_a_parent_ends_only_its_hop() {
    let origin = Origin::new();
    let (parent, child) = origin.connect(origin.address()).await;
    let (hop, driver) = Hop::new(child, HopOptions::new("c"), Arc::new(NoSource));
    let driver = tokio::spawn(driver);
    let edge = Edge::new(&[hop]);
    let pull = edge.pull("a");
    let (_send, _receive) = parent.accept_bi().await.unwrap();
    let mut stream = parent.open_uni().await.unwrap();
    stream.write_all(&[0xff; 64]).await.unwrap();
    let error = tokio::time::timeout(TIMEOUT, driver).await.unwrap().unwrap();
    assert!(matches!(error, HopError::Wire(_)), "{error}");
    // The stream continues over another hop.
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.whole_group(1, 2);
    *edge.parents.hops.lock() = vec![origin.hop(origin.address()).await];
    edge.pulls.reconsider(None);
    until("the stream's arrival", || !pull.broadcast().tracks().is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_reconnects_late_gets_everything_it_missed() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let mut video = TestPublisher::video(&here);
    video.group(1, true);
    video.frames(3);
    let first = origin.hop(origin.address()).await;
    let edge = Edge::new(std::slice::from_ref(&first));
    let pull = edge.pull("a");
    let there = || pull.broadcast().track(&video_name());
    until("the stream's arrival", || there().is_some_and(|t| t.newest().is_some())).await;
    first.close("cut");
    edge.parents.hops.lock().clear();
    // Ten seconds of media, five times the maximum age.
    video.frames(20);
    for seq in 2..12 {
        video.whole_group(seq, 30);
    }
    *edge.parents.hops.lock() = vec![origin.hop(origin.address()).await];
    edge.pulls.reconsider(None);
    let track = there().unwrap();
    until_same(&track, &video.track()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_reordered_by_a_lossy_link_are_put_in_order() {
    let origin = Origin::new();
    let here = broadcast("a");
    origin.add(&here, 1);
    let (mut video, mut audio) = (TestPublisher::video(&here), TestPublisher::audio(&here));
    let link = Link::to(origin.address()).await;
    let edge = Edge::new(&[origin.hop(link.address).await]);
    let pull = edge.pull("a");
    video.group(1, true);
    audio.group(1, true);
    video.frames(1);
    audio.frames(1);
    let there = |name: &TrackName| pull.broadcast().track(name);
    let started = |name: &TrackName| there(name).is_some_and(|track| track.newest().is_some());
    until("the stream's arrival", || started(&video_name()) && started(&TrackName::audio())).await;
    link.loss_percent.store(5, Ordering::Relaxed);
    // Short groups, so that several streams are in flight at once.
    for seq in 2..60 {
        video.whole_group(seq, 3);
        audio.whole_group(seq, 5);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for publisher in [&video, &audio] {
        let track = there(publisher.track().name()).unwrap();
        until("everything's arrival", || {
            contents(&track).last() == contents(&publisher.track()).last()
        })
        .await;
        assert_eq!(contents(&track), contents(&publisher.track()));
    }
}
