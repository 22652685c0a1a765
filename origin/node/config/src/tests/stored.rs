//! Sections that the cluster stores, beside those of the file.

use std::sync::Arc;

use serde_json::{Value, json};

use super::*;
use crate::{AuthKey, AuthRule, AuthUser, Entry, List, PlayRule, secs};

fn entry<T: List>(values: &Value) -> T {
    let mut entry = T::default();
    crate::json::read(&mut entry, values.as_object().unwrap()).unwrap();
    entry
}

fn play_rule(streams: &[&str]) -> PlayRule {
    entry(&json!({ "streams": streams, "target_latency": "1s" }))
}

fn user(name: &str) -> AuthUser {
    entry(&json!({ "name": name, "password": SECRET, "play": "**" }))
}

/// Adds entries of one section, with the ids `stored-0`, `stored-1` and so on.
fn store(tree: &mut Tree, entries: &[&dyn Entry]) {
    let ids: Vec<Arc<str>> = (0..entries.len()).map(|at| format!("stored-{at}").into()).collect();
    tree.add_stored(&Vec::from_iter(ids.iter().zip(entries.iter().copied())));
}

#[test]
fn the_files_sections_come_before_stored_ones_and_each_has_its_id() {
    let mut tree = accepted("[[play.rules]];streams = 'sale/art';target_latency = '5s'");
    store(&mut tree, &[&play_rule(&["news"]), &play_rule(&["sale/*", "**"])]);
    let matches = tree.all_for::<PlayRule>(&stream("sale/art"));
    let ids: Vec<_> = matches.iter().map(|(at, _)| tree.id_of::<PlayRule>(*at)).collect();
    assert_eq!(ids, ["file-1", "stored-1"]);
    assert_eq!(tree.target_latency(&stream("sale/art")), Some(secs(5)));
    assert_eq!(tree.target_latency(&stream("sale/cars")), Some(secs(1)));
}

#[test]
fn the_index_of_stored_sections_finds_what_a_search_through_all_would() {
    let patterns = ["a", "a/*", "a/**", "a/b", "a*", "*/b", "**/c", "*", "a/*/c", "ab/c*", "**"];
    let rules = patterns.map(|pattern| play_rule(&[pattern]));
    let mut tree = accepted("[[play.rules]];streams = 'b'");
    store(&mut tree, &rules.each_ref().map(|rule| rule as &dyn Entry));
    for name in ["a", "b", "ab", "a/b", "b/b", "a/b/c", "ab/cd", "x/y/z"].map(stream) {
        let all = tree.play_rules.iter().enumerate();
        let searched: Vec<_> = all.filter(|(_, rule)| rule.streams[0].matches(&name)).collect();
        assert_eq!(tree.all_for::<PlayRule>(&name), searched, "{name}");
    }
}

#[test]
fn stored_access_has_the_stored_sections_and_not_those_of_the_file() {
    let mut tree = accepted(&format!(
        "[[auth.users]];name = 'ann';password = '{SECRET}';[[auth.rules]];streams = 'a'"
    ));
    store(&mut tree, &[&user("bob")]);
    store(&mut tree, &[&entry::<AuthRule>(&json!({ "streams": "b", "countries": "de" }))]);
    let access = tree.stored_access();
    assert_eq!(Vec::from_iter(access.users.iter().map(|user| &user.name)), ["bob"]);
    let [rule] = &access.rules[..] else { panic!("{:?}", access.rules) };
    assert_eq!((rule.streams.as_str(), &rule.countries[..]), ("b", &["DE".to_owned()][..]));
    assert!(!access.origin_has_users && !access.origin_has_secrets);
}

#[test]
fn a_relay_gets_no_user_and_no_secret_but_knows_to_ask_an_origin() {
    let key: AuthKey = entry(&json!({ "secret": SECRET }));
    let mut relay = accepted("");
    for entry in [&user("ann") as &dyn Entry, &key] {
        let part = entry.relay_part().unwrap();
        assert!(!json!(crate::json::whole(&*part)).to_string().contains("hidden"));
        store(&mut relay, &[&*part]);
    }
    let access = relay.stored_access();
    assert!(access.users.is_empty() && access.keys.is_empty());
    assert!(access.origin_has_users && access.origin_has_secrets);
}

#[test]
fn a_relay_gets_a_rule_with_all_its_restrictions() {
    let values = json!({ "streams": "a", "play": "nobody", "networks": "10.0.0.0/8" });
    let rule: AuthRule = entry(&values);
    let mut relay = accepted("");
    store(&mut relay, &[&*rule.relay_part().unwrap()]);
    assert_eq!(relay.rules, [rule]);
}

#[test]
fn an_entry_is_refused_for_itself_or_for_what_the_file_has_or_lacks() {
    let file = accepted(&format!("[[auth.users]];name = 'ann';password = '{SECRET}';api = true"));
    let by_country: AuthRule = entry(&json!({ "streams": "a", "countries": "de" }));
    for (entry, words) in [
        (&AuthRule::default() as &dyn Entry, "`streams` is missing"),
        (&user("ann"), "already a user \"ann\" (see the configuration file)"),
        (&by_country, "needs a MaxMind DB file"),
    ] {
        let error = file.check_entry(entry, &[]).unwrap_err();
        assert!(error.contains(words), "{error}");
    }
    assert_eq!(file.check_entry(&user("bob"), &[]), Ok(Vec::new()));
}

#[test]
fn an_entry_gets_its_own_warnings_and_not_those_of_the_file() {
    let file = accepted("data = '/tmp/node';[[play.rules]];streams = 'sale/**'");
    assert_eq!(file.warnings().len(), 1);
    let warnings = file.check_entry(&play_rule(&["sale/art"]), &[]).unwrap();
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(warning.starts_with("play.rules.streams: \"sale/art\" never applies"), "{warning}");
}
