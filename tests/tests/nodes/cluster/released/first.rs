//! The data of release 1b10b3b: a cluster and its streams' numbers.

use headwater_tests::cluster::member::until;
use headwater_tests::namespace::run_isolated;

use super::data::{claim, start, unpack};
use crate::cluster::guards::support::Scratch;

/// 2026-12-28, when all certificates were valid.
const SOON_AFTER: i64 = 1_798_416_000;

#[test]
fn data_of_the_first_release_opens_and_sequence_numbers_continue() {
    run_isolated(async {
        let scratch = Scratch::new("released-1");
        let mut members = unpack(&scratch.0, &["cluster-data-1"], SOON_AFTER);
        start(&mut members).await;
        until("all former nodes are known", || async {
            let nodes =
                members[0].poll_status().await["nodes"].as_array().cloned().unwrap_or_default();
            let voters = nodes.iter().filter(|node| node["voter"] == true).count();
            nodes.len() == 4 && voters == 3 && nodes.iter().all(|node| node["state"] == "up")
        })
        .await
        .expect("three origins and a relay");
        assert_eq!(members[3].status().await.expect("a status")["gateways"], 1);
        assert!(claim(&members[1], "auction/lot-7").await.1 > 61_458_311);
    });
}
