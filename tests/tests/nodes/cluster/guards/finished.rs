//! `recording.finished` arrives at least once, with the same id.

use headwater_media::StreamName;
use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Trio};

use super::support::{Embedded, Receiver, Scratch, answer_with, recording_of};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receiver_that_is_down_gets_its_events_later_and_delays_no_other() {
    let scratch = Scratch::new("finished-down");
    let (down, up) = (Receiver::start(false).await, Receiver::start(true).await);
    let sections = [scratch.record(), down.section(), up.section()].concat();
    let node = Embedded::start(&scratch, &sections).await;
    let publishers = [node.publish("one").await, node.publish("two").await];
    for stream in ["one", "two"] {
        recording_of(&node.client, stream).await;
    }
    drop(publishers);

    up.wait_for(2, true).await;
    down.wait_for(3, false).await;
    down.come_up();
    let mut late = down.wait_for(2, true).await;
    until("nothing is kept", || async {
        node.app.cluster.view().borrow().shared_below("recording-notices/").count() == 0
    })
    .await
    .expect("no timeout");
    let mut prompt = up.events(true);
    for events in [&mut late, &mut prompt] {
        events.sort_by_key(|event| event["id"].to_string());
    }
    assert_eq!(late, prompt, "each has the same events, once");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_sends_the_event_of_the_recording_that_it_ends() {
    let (scratch, receiver) = (Scratch::new("finished-stop"), Receiver::start(true).await);
    let node = Embedded::start(&scratch, &(scratch.record() + &receiver.section())).await;
    let _publisher = node.publish("cam").await;
    let recording = recording_of(&node.client, "cam").await;
    node.stop().await;
    assert_eq!(receiver.events(true)[0]["recording"]["id"], recording);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_event_outlives_restarts_of_the_only_origin() {
    let (scratch, receiver) = (Scratch::new("finished-restart"), Receiver::start(false).await);
    let mut trio = Trio::new("restarts", &[("INGEST__RECONNECT_WINDOW", "1s")]).expect("ports");
    let node = &mut trio.members[0];
    node.configure(&(scratch.record() + &receiver.section())).expect("a file");
    node.restart().await.expect("the node starts");
    let clip = Clip::create().await.expect("a clip");
    let _encoder = clip.publish(&node.rtmp_url("cam")).expect("an encoder");
    let recording = recording_of(&node.client(), "cam").await;

    node.kill().await.expect("the node was running");
    node.restart().await.expect("the node restarts");
    let refused = receiver.wait_for(1, false).await.remove(0);
    node.kill().await.expect("the node was running");
    receiver.come_up();
    node.restart().await.expect("the node restarts");
    assert_eq!(receiver.wait_for(1, true).await[0], refused);
    assert_eq!(refused["recording"]["id"], recording);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_origin_sends_the_event_when_the_stream_ends_with_its_owner() {
    let (scratch, receiver) = (Scratch::new("finished-death"), Receiver::start(true).await);
    let sections = scratch.record() + &receiver.section();
    let configure = |trio: &mut Trio| {
        trio.members.iter().for_each(|member| member.configure(&sections).expect("a file"));
    };
    let settings = [("INGEST__RECONNECT_WINDOW", "1s")];
    let mut trio =
        Trio::start_prepared("death", &settings, configure).await.expect("three origins");
    let clip = std::sync::Arc::new(Clip::create().await.expect("a clip"));
    let urls = vec![trio.members[0].rtmp_url("cam")];
    let publisher = Publisher::start(&clip, urls, 0);
    let recording = recording_of(&trio.members[1].client(), "cam").await;

    trio.members[0].kill().await.expect("the node was running");
    publisher.stop().await;
    let event = receiver.wait_for(1, true).await.remove(0);
    assert_eq!((&event["stream"], &event["recording"]["id"]), (&"cam".into(), &recording));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broadcast_that_follows_at_once_is_another_recording_with_its_own_event() {
    let (scratch, receiver) = (Scratch::new("finished-next"), Receiver::start(true).await);
    let node = Embedded::start(&scratch, &(scratch.record() + &receiver.section())).await;
    let _publisher = node.publish("cam").await;
    let first = recording_of(&node.client, "cam").await;
    let stream = StreamName::parse("cam").expect("a name");
    let (_, epoch) = node.app.streams.owned(&stream).expect("the node owns it");
    assert!(node.app.streams.end(&stream, epoch));

    let next = node.publish("cam").await;
    assert_eq!(receiver.wait_for(1, true).await[0]["recording"]["id"], first);
    answer_with(&node.client, "/api/v1/recordings", "\"total\":2").await;
    drop(next);
    let events = receiver.wait_for(2, true).await;
    assert_ne!(events[0]["id"], events[1]["id"]);
}
