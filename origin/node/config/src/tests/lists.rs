//! Repeated sections in a file.

use super::*;
use crate::{Origin, secs};

#[test]
fn a_section_that_could_not_work_is_refused_with_its_cause() {
    let user = |name: &str, password: &str| {
        format!("[[auth.users]];name = '{name}';password = '{password}';")
    };
    let ladder = |sizes: &str| format!("[[renditions]];streams = '**';ladder = [{sizes}]");
    let nine_sizes: String = (1..=9).map(|size| format!("'{size}00p',")).collect();
    for (text, key, words) in [
        (&*user("a:b", SECRET), "auth.users", "colon"),
        (&user("ann", ""), "auth.users", "`password` is missing"),
        (&user("ann", "sha256:hidden"), "auth.users", "32 bytes"),
        (&user("ann", "argon2:hidden"), "auth.users", "invalid hash"),
        (&user("ann", SECRET).repeat(2), "auth.users", "already a user \"ann\""),
        (&format!("[[auth.keys]];secret = '{SECRET}';public = 'a'"), "auth.keys", "either"),
        (&format!("[[auth.keys]];secret = '{}'", "*".repeat(32)), "auth.keys", "placeholder"),
        ("[[auth.rules]];play = 'nobody'", "auth.rules", "`streams` is missing"),
        ("[[play.rules]];target_latency = '2s'", "play.rules", "`streams` is missing"),
        (&ladder("'480p', '240p', '480p@1M'"), "renditions", "480p twice"),
        (&ladder(&nine_sizes), "renditions", "at most 8"),
    ] {
        assert_refused(text, key, words);
    }
}

#[test]
fn a_restriction_that_cannot_be_read_is_refused_and_never_taken_for_anywhere() {
    for (key, value) in [
        ("networks", "''"),
        ("networks", "['10.0.0.0/8', '10.0.0.0/33']"),
        ("networks", "[10]"),
        ("countries", "['Germany']"),
        ("play", "'everyone'"),
        ("play", "false"),
    ] {
        let text = format!("[[auth.rules]];streams = '**';{key} = {value}");
        assert_refused(&text, &format!("auth.rules.{key}"), "is not allowed");
    }
    let misspelt = "[[auth.rules]];streams = '**';network = '10.0.0.0/8'";
    assert_refused(misspelt, "auth.rules.network", "did you mean networks?");
}

#[test]
fn an_error_points_to_the_line_of_its_own_section() {
    let text = "[[play.rules]];streams = 'a';[[play.rules]];[[play.rules]];streams = 7";
    let errors = read_with(text, &[]).unwrap_err().errors;
    let lines: Vec<_> = errors.into_iter().map(|error| error.origin).collect();
    assert_eq!(lines, [Origin::Line(3), Origin::Line(5)]);
}

#[test]
fn a_variable_replaces_the_files_whole_list() {
    let file = "[[auth.rules]];streams = 'a';[[auth.rules]];streams = 'b'";
    let rules = |value| read_with(file, &[("HEADWATER_AUTH__RULES", value)]).map(|tree| tree.rules);
    let [rule] = &rules("[{ streams = 'c' }]").unwrap()[..] else { panic!("expected one rule") };
    assert_eq!(rule.streams[0].as_str(), "c");
    for broken in ["", "[{ streams = 'c' }", "['c']"] {
        let errors = rules(broken).unwrap_err().to_string();
        assert!(errors.starts_with("HEADWATER_AUTH__RULES: auth.rules: "), "{errors}");
    }
}

#[test]
fn a_streams_target_latency_is_that_of_its_first_rule_and_zero_exempts_it() {
    let tree = accepted(
        "[play];target_latency = '3s';\
         [[play.rules]];streams = 'sale/clerk';target_latency = '0s';\
         [[play.rules]];streams = 'sale/*';target_latency = '1s'",
    );
    let latencies =
        ["sale/clerk", "sale/art", "news"].map(|name| tree.target_latency(&stream(name)));
    assert_eq!(latencies, [None, Some(secs(1)), Some(secs(3))]);
}
