//! A rendition for a relay two hops from the owner, which is then killed.

use std::sync::Arc;
use std::time::Instant;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Publisher, Recorder, Trio};
use headwater_tests::conformance::playlist::Playlist;

const STREAM: &str = "live/cam";
const RENDITION: &str = "video-144p";
const RELAYS: [usize; 2] = [3, 4];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_distant_viewer_starts_a_rendition_which_outlives_its_owner() {
    let ladder = ("RENDITIONS", r#"[{streams="live/*",ladder=["144p","96p"]}]"#);
    let mut trio = Trio::start("renditions", &[ladder, ("RELAY__GATEWAYS", "1")])
        .await
        .expect("three origins");
    for index in RELAYS {
        let settings = [("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu")];
        trio.add(index, &settings).await.expect("a relay without a ladder of its own");
    }
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members[..2].iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    assert_eq!(trio.owner(STREAM).await.expect("the stream is published"), 0);
    let mut recorder = Recorder::start(&trio.members, STREAM);
    recorder.advance_all(RELAYS, 5).await.expect("the relays serve the stream");
    let leaf = || {
        RELAYS.into_iter().find(|index| {
            let parents = trio.members[*index].logged("parent selected");
            parents.last().and_then(|last| last["node"].as_u64()).is_some_and(|node| node > 3)
        })
    };
    until("one relay pulls from the other", || async { leaf().is_some() })
        .await
        .expect("as planned");
    let leaf = leaf().expect("as planned");
    let client = trio.members[leaf].client();
    let get = async |path: &str| {
        let response = client.get(&format!("/hls/{STREAM}/{path}")).await.expect("a response");
        response.text().expect("a playlist").to_owned()
    };
    assert!(get("index.m3u8").await.contains(RENDITION));

    let advance = async |recorder: &Recorder, nodes: &[usize]| {
        let from = Instant::now();
        let has_advanced =
            |node: &usize| recorder.ledger.lock().advanced_since(*node, RENDITION, from) >= 12;
        until("the rendition advances", || async { nodes.iter().all(has_advanced) })
            .await
            .expect("no timeout");
    };
    recorder.follow(leaf, RENDITION);
    advance(&recorder, &[leaf]).await;
    recorder.follow(0, RENDITION);
    advance(&recorder, &[0]).await;
    let before = recorder.ledger.lock().newest(leaf, "video").0;

    trio.members[0].kill().await.expect("the owner was running");
    advance(&recorder, &[leaf]).await;
    let resumed = async |rendition: &str| {
        let list = Playlist::parse(&get(&format!("-/{rendition}/index.m3u8")).await)
            .expect("a valid playlist");
        let is_new =
            |msn: u64| list.discontinuity_sequence_at(msn) > list.discontinuity_sequence_at(before);
        list.segments.iter().find(|it| !it.gap && is_new(it.msn)).expect("a new segment").msn
    };
    let (source, rendition) = (resumed("video").await, resumed(RENDITION).await);
    println!("the source resumed with segment {source}, the rendition with {rendition}");
    assert!(rendition <= source + 1, "it is back with the second keyframe");
    recorder.follow(2, RENDITION);
    advance(&recorder, &[2, leaf]).await;

    recorder.verify(1..trio.members.len()).await;
    assert!(recorder.ledger.lock().compared(RENDITION, recorder.nodes()) > 0);
    let violations = recorder.check();
    assert!(violations.is_empty(), "{violations:#?}");
    publisher.stop().await;
}
