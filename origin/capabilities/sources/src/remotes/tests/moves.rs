//! Sources that move from one origin to another, and moves that fail.

use headwater_cluster::id::{Incarnation, NodeId};
use headwater_config::When;

use super::Puller;
use super::camera::{Camera, GOP};
use super::cameras::{expect_video, pull};
use crate::remotes::Connection;
use crate::remotes::turn::Turn;

#[tokio::test]
async fn a_source_is_given_up_only_to_an_origin_that_may_pull_it_and_is_taken_again() {
    let (puller, _listening) = pull(Camera::default()).await;
    expect_video(&puller, 1).await;
    let (origin, stranger) = (puller.node.context.cluster.node(), NodeId(99));
    let session = || puller.node.context.sessions.list().first().map(|session| session.id);
    let ask = |from, stream, is_now| {
        let call = serde_json::json!({ "stream": stream, "is_now": is_now }).to_string();
        !puller.sources.answer_move(from, call.as_bytes()).is_empty()
    };
    let before = session();
    assert!(!ask(stranger, "cam", true) && !ask(origin, "other", true));
    assert!(puller.sources.answer_move(origin, b"of a later release").is_empty());
    assert!(ask(origin, "cam", false));
    expect_video(&puller, GOP + 1).await;
    assert_eq!(session(), before);
    assert!(ask(origin, "cam", true));
    puller.until(|_| session() != before).await;
    // The other origin does not come.
    puller.until(|source| source["state"] == "connected" && session().is_some()).await;
    expect_video(&puller, GOP + 1).await;
}

#[tokio::test]
async fn a_source_that_this_origin_cannot_reach_stays_where_it_is_without_a_failure() {
    // Bound, so that no other test takes it.
    let unused = tokio::net::TcpSocket::new_v4().unwrap();
    unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let puller = Puller::start(&format!("rtsp://{}/", unused.local_addr().unwrap())).await;
    puller.expect_problem("nothing listens").await;
    let known = puller.sources.connections();
    let connection = Connection::new(known.values().next().unwrap()[0].remote.clone());
    let attempt = |turn| puller.sources.pull(&connection, When::Always, turn);
    assert!(attempt(Turn::Move).await.is_ok());
    assert!(attempt(Turn::Vacant).await.is_err());
}

#[tokio::test]
async fn a_source_whose_origin_does_not_answer_stays_there() {
    let (puller, _listening) = pull(Camera::default()).await;
    let (stream, cluster) = ("other".parse().unwrap(), &puller.node.context.cluster);
    puller.node.start_origin(NodeId(7), Incarnation(1)).await;
    puller.node.claim_at(NodeId(7), &stream).await;
    assert!(!puller.sources.ask_to_move(&stream, false).await);
    puller.sources.take_over(&stream).await;
    assert_eq!(cluster.view().borrow().stream(&stream).unwrap().claimant.node, NodeId(7));
}
