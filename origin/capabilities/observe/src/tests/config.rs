//! This capability's sections.

use headwater_config::{List as _, Tree, json};
use serde_json::json;

use crate::{SCHEMA, Webhook};

#[test]
fn settings_that_would_break_playlists_or_lose_events_are_refused() {
    let steering = "[steering]\nurl = 'https://live.example/steering.json'\n";
    let pathway = |name| format!("[[steering.pathways]]\nname = '{name}'\nurl = 'https://a'\n");
    for (text, words) in [
        (pathway("a"), "need steering.url"),
        (format!("{steering}{}", pathway("a\"b")), "only letters, digits"),
        (format!("{steering}{}", pathway("own")), "is taken"),
        (format!("{steering}{}", pathway("a").repeat(2)), "is taken"),
        (format!("{steering}[[steering.pathways]]\nname = 'a'"), "`url` is missing"),
        (steering.replace(".json", "?key=1"), "neither a query nor a user"),
        ("[[webhooks]]\nevents = ['stream.ended']".into(), "`url` is missing"),
        ("[[webhooks]]\nurl = 'https://a'\nevents = ['stream.end']".into(), "stream.ended"),
    ] {
        let errors = Tree::parse(&[SCHEMA], &text).unwrap_err().to_string();
        assert!(errors.contains(words), "{text}\n{errors}");
    }
}

#[test]
fn a_relay_gets_a_stored_webhooks_filters_but_not_its_url_or_secret() {
    let text = "[[webhooks]]\nurl = 'https://a/hush'\nsecret = 'hush'\n\
                events = ['session.ended']\nstreams = ['sale/*']";
    let tree = Tree::parse(&[SCHEMA], text).unwrap();
    let for_relays = tree.list::<Webhook>()[0].for_relays().unwrap();
    assert_eq!(
        json!(json::whole(&for_relays)),
        json!({ "url": null, "secret": null, "events": ["session.ended"], "streams": ["sale/*"] })
    );
}

#[test]
fn a_relay_gets_no_event_name_that_an_older_one_would_refuse() {
    let events_for_relays = |events: &str| {
        let text = format!("[[webhooks]]\nurl = 'https://a'\nevents = [{events}]");
        let tree = Tree::parse(&[SCHEMA], &text).unwrap();
        let for_relays = tree.list::<Webhook>()[0].for_relays()?;
        Some(json::whole(&for_relays)["events"].clone())
    };
    let both = "'bidder.outbid', 'session.ended'";
    assert_eq!(events_for_relays(both), Some(json!(["session.ended"])));
    assert_eq!(events_for_relays("'bidder.outbid'"), None);
    assert_eq!(events_for_relays(""), Some(json!([])));
}
