//! `/steering.json`, as players follow it.

use headwater_context::testing::STRANGER;
use serde_json::{Value, json};

use super::*;

const HOST: &str = "https://live.example";

fn config(weight_of_a: u32) -> String {
    format!(
        "[steering]\nurl = '{HOST}/steering.json'\n\
         [[steering.pathways]]\nname = 'a'\nurl = 'https://a.example'\nweight = {weight_of_a}\n\
         [[steering.pathways]]\nname = 'b'\nurl = 'https://b.example'"
    )
}

async fn ask(observed: &Observed, url: &str) -> Value {
    let request = format!("GET {}", url.trim_start_matches(HOST));
    let (status, manifest) = observed.node.send(STRANGER, &request, "").await;
    assert_eq!(status, 200, "{manifest}");
    manifest
}

#[tokio::test]
async fn a_player_keeps_its_pathway_at_any_node_until_that_is_taken_out() {
    let first = Observed::serving(&config(1)).await;
    let second = Observed::serving(&config(1)).await;
    for _ in 0..10 {
        let manifest = ask(&first, "/steering.json").await;
        assert_eq!(ask(&second, manifest["RELOAD-URI"].as_str().unwrap()).await, manifest);
    }
    first.node.reload(&*first.observer, &config(0));
    assert_eq!(ask(&first, "/steering.json").await["PATHWAY-PRIORITY"], json!(["b", "own"]));
}

#[tokio::test]
async fn only_hls_players_get_the_pathways_hosts_and_a_dash_player_stays_one() {
    let observed = Observed::serving(&config(1)).await;
    let for_hls = ask(&observed, "/steering.json").await;
    assert_eq!(for_hls["PATHWAY-CLONES"][1]["URI-REPLACEMENT"]["HOST"], "b.example");
    let for_dash = ask(&observed, "/steering.json?for=dash").await;
    let reloaded = ask(&observed, for_dash["RELOAD-URI"].as_str().unwrap()).await;
    assert_eq!(reloaded.get("PATHWAY-CLONES"), None);
}

#[tokio::test]
async fn players_that_leave_a_pathway_move_others_off_it_in_either_format() {
    for has_left in ["_HLS_pathway=b", "_DASH_pathway=%22a,b%22"] {
        let observed = Observed::serving(&config(1)).await;
        for _ in 0..50 {
            ask(&observed, &format!("/steering.json?sent=a&{has_left}")).await;
        }
        let mut sent_to_a = 0;
        for seed in 0..50 {
            let manifest = ask(&observed, &format!("/steering.json?seed={seed}")).await;
            sent_to_a += u32::from(manifest["PATHWAY-PRIORITY"][0] == "a");
        }
        assert!(sent_to_a < 8, "{sent_to_a} after {has_left}");
    }
}

#[tokio::test]
async fn without_steering_the_answer_says_how_to_turn_it_on() {
    let observed = Observed::serving("").await;
    let (status, problem) = observed.node.send(STRANGER, "GET /steering.json", "").await;
    assert_eq!(status, 404);
    assert!(problem.to_string().contains("set [steering] url"), "{problem}");
}
