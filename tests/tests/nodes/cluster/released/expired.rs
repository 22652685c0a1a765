//! Released data whose node certificates have expired.

use headwater_tests::namespace::run_isolated;

use super::data::{read_fixture, start, unpack};
use crate::cluster::guards::support::{Scratch, answer_with};
use crate::cluster::rooms::log_of;

/// 2028-01-01, when all have expired.
const A_YEAR_LATER: i64 = 1_830_297_600;

#[test]
fn after_a_year_origins_come_back_and_a_relay_says_what_to_do() {
    run_isolated(async {
        let scratch = Scratch::new("released-expired");
        let mut members = unpack(&scratch.0, &["cluster-data-2"], A_YEAR_LATER);
        start(&mut members[..3]).await;
        assert_eq!(log_of(&members[2], "auction/lot-7").await, read_fixture("room-log-1.ndjson"));
        let join_token = members[0].token().await.expect("a token");
        let relay = &mut members[3];
        relay.launch(None).expect("the process starts");
        let (status, answer) = answer_with(&relay.client(), "/readyz", "certificate expired").await;
        assert!(status == 503 && answer.contains("empty data folder and a new token"), "{answer}");

        relay.kill().await.expect("it was running");
        std::fs::remove_dir_all(relay.data()).expect("its data");
        relay.launch(Some((([127, 0, 0, 1], 4443).into(), &join_token))).expect("it starts");
        relay.ready().await.expect("the remedy works");
    });
}
