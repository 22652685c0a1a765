use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::command::{Command, Stop};
use headwater_cluster::state::POLICIES_MAX;
use headwater_config::Tree;
use headwater_context::testing::TestNode;
use headwater_live::ingest::{Publisher, RawFrame};
use headwater_media::codec::opus::OpusConfig;
use headwater_media::{ClockRate, Codec, GroupSeq, MediaKind, MediaTime, SessionId};
use tokio::time::timeout;

use super::*;
use crate::SCHEMA;
use crate::fallback::tests::{png, section, until};

fn send_audio(context: &Context, publisher: &mut Publisher) {
    let track = publisher.add_track(MediaKind::Audio).unwrap();
    let opus = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
    publisher.configure(track, Codec::Opus(opus)).unwrap();
    let start = context.clock.now();
    for micros in (0..50).map(|index| index * 20_000) {
        let (time, payload) = (MediaTime::new(micros, ClockRate::MICROS), vec![0xf8, 0].into());
        let frame = RawFrame { pts: time, dts: time, keyframe: true, capture: None, payload };
        publisher.push(track, frame, start.plus_micros(micros)).unwrap();
    }
}

/// Runs while the cluster refuses new values, and then until `is_stored`, with room for one.
async fn assert_stored_once_there_is_room(node: &TestNode, is_stored: impl Fn() -> bool) {
    let library = Library::new(node.context.reloads.clone());
    node.fill_shared("other/", POLICIES_MAX as usize).await;
    let mut sharing = Box::pin(run(&node.context, Some(&library)));
    assert!(timeout(2 * INTERVAL, &mut sharing).await.is_err());
    assert!(!is_stored());
    let stored = async {
        node.context.cluster.change_shared("other/0", |_| None).await.unwrap();
        until(|| is_stored().then_some(())).await;
    };
    tokio::select! {
        () = sharing => panic!("it has given up"),
        () = stored => {}
    }
}

#[tokio::test]
async fn a_format_that_the_cluster_refuses_is_stored_once_it_has_room() {
    let node = TestNode::start(&[SCHEMA], "").await;
    let path = node.context.startup.general.data.join("slate.png");
    std::fs::write(&path, png(9)).unwrap();
    node.current.send_replace(Tree::parse(&[SCHEMA], &section(path.display(), "")).unwrap().into());
    let (mut publisher, _session) = node.publish("show").await;
    send_audio(&node.context, &mut publisher);
    let format = StreamFormat::of(publisher.broadcast()).unwrap();
    let stored = || FORMATS.readable(&node.context.cluster.view().borrow());
    assert_stored_once_there_is_room(&node, || stored().values().eq([&format])).await;
}

#[tokio::test]
async fn a_lacking_file_that_the_cluster_refuses_is_told_once_it_has_room() {
    let node = TestNode::start(&[SCHEMA], &section("/missing/slate.png", "")).await;
    let (context, config) = (&node.context, node.context.config());
    let location = config.list::<Fallback>()[0].location().unwrap();
    let is_told = || lacking::cause(context, context.cluster.node(), location).is_some();
    assert_stored_once_there_is_room(&node, is_told).await;
}

#[tokio::test]
async fn a_format_is_removed_at_its_streams_end_although_the_section_has_gone() {
    let node = TestNode::start(&[SCHEMA], "").await;
    let (cluster, stream) = (&node.context.cluster, StreamName::parse("show").unwrap());
    let request = ClaimRequest {
        stream: stream.clone(),
        node: cluster.node(),
        incarnation: cluster.incarnation(),
        session: SessionId::from_random([1; 16]),
        takeover: false,
        first_group: GroupSeq(0),
    };
    let epoch = cluster.claim(request).await.unwrap().epoch;
    let format = Some(StreamFormat { tracks: Vec::new(), target_duration_s: Some(2) });
    FORMATS.change(cluster, &stream, |stored| stored.clone_from(&format)).await.unwrap();
    let stored = || FORMATS.get(&cluster.view().borrow(), &stream).unwrap();

    let library = Library::new(node.context.reloads.clone());
    let mut sharing = Box::pin(run(&node.context, Some(&library)));
    assert!(timeout(INTERVAL / 2, &mut sharing).await.is_err());
    assert_eq!(stored(), format);
    let removed = async {
        let (next_group, discontinuity, now) = Default::default();
        let stop = Stop { stream: stream.clone(), epoch, next_group, discontinuity, now };
        cluster.propose(Command::Release(stop)).await.unwrap();
        until(|| stored().is_none().then_some(())).await;
    };
    tokio::select! {
        () = sharing => panic!("it has given up"),
        () = removed => {}
    }
}
