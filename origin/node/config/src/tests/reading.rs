//! Files, flags and variables that are damaged or odd.

use super::*;
use crate::{FlagValue, Input, Section as _, SetError};

#[test]
fn a_file_that_is_cut_or_mistyped_anywhere_is_no_panic_and_shows_no_secret() {
    let text = format!(
        "data = 'é';[srt];passphrase = '{SECRET}';[[auth.rules]];streams = ['a'];[hls];segments = 5"
    );
    for (at, _) in text.char_indices() {
        let (before, after) = text.split_at(at);
        let typos = ["'", "[", "\u{a0}"].map(|typo| format!("{before}{typo}{after}"));
        for damaged in typos.iter().map(String::as_str).chain([before]) {
            let Err(errors) = read_with(damaged, &[]) else { continue };
            assert!(!errors.to_string().contains(SECRET), "{damaged}\n{errors}");
        }
    }
}

#[test]
fn an_unclosed_list_or_text_does_not_carry_a_later_secret_into_its_message() {
    for unclosed in ["['a'", "['a',", "'''a b", "\"\"\"a b"] {
        let text = format!("[[auth.users]];name = 'ann';play = {unclosed};password = '{SECRET}';");
        let errors = read_with(&text, &[]).unwrap_err().to_string();
        assert!(!errors.contains("hidden"), "{errors}");
    }
}

#[test]
fn a_syntax_error_hides_no_mistake_on_another_line() {
    let errors = read_with("[hls];segments = 1;audio = aac;[srt];latency = 5", &[]).unwrap_err();
    let keys: Vec<_> = errors.errors.iter().map(|error| error.key.as_str()).collect();
    assert_eq!(keys, ["hls.segments", "hls.audio", "srt.latency"]);
}

#[test]
fn a_refused_value_leaves_the_key_as_it_was() {
    let mut hls = accepted("[hls];segments = 5").hls;
    for bad in ["2", "513", "4294967299", "five"] {
        let outcome = hls.set("segments", Input::Text(bad));
        assert!(matches!(outcome, Err(SetError::NotAllowed(_))), "{bad}");
        assert_eq!(hls.segments, 5);
    }
    for bound in ["3", "512"] {
        hls.set("segments", Input::Text(bound)).unwrap();
    }
}

#[test]
fn a_long_value_is_cut_short_in_its_message() {
    let errors = read_with(&format!("bind = '{}'", "é".repeat(5_000)), &[]).unwrap_err();
    assert!(errors.to_string().chars().count() < 300, "{errors}");
}

#[test]
fn only_mistakes_in_flags_alone_are_a_usage_error() {
    let flags = [FlagValue { flag: "--bind", section: "", key: "bind", value: "here".into() }];
    let errors_with = |text| {
        let sources = Sources { file: Some(("f", text)), flags: &flags, ..Sources::default() };
        Tree::read(&[], sources).unwrap_err()
    };
    assert!(errors_with("").is_usage_error());
    assert!(errors_with("").to_string().starts_with("--bind: bind: \"here\" is not allowed"));
    assert!(!errors_with("data = 7").is_usage_error());
}

#[test]
fn the_variables_that_kubernetes_sets_for_a_service_do_not_stop_the_node() {
    let variables = [
        ("HEADWATER_PORT", "tcp://10.0.0.1:8080"),
        ("HEADWATER_SERVICE_HOST", "10.0.0.1"),
        ("HEADWATER_PORT_8080_TCP_ADDR", "10.0.0.1"),
    ];
    let tree = read_with("", &variables).unwrap();
    assert!(tree.differences(&Tree::default()).is_empty());
}

#[test]
fn a_misspelt_variable_of_a_section_is_an_error_that_does_not_show_its_value() {
    for name in ["HEADWATER_SRT__PASPHRASE", "HEADWATER_STR__PASSPHRASE"] {
        let errors = read_with("", &[(name, SECRET)]).unwrap_err().to_string();
        assert!(errors.starts_with(name) && !errors.contains("hidden"), "{errors}");
    }
}

#[test]
fn a_secret_that_is_missing_is_an_error_and_not_an_open_listener() {
    let text = "[srt];passphrase = { env = 'PASSPHRASE' }";
    let tree = read_with(text, &[("PASSPHRASE", &format!("{SECRET}\n"))]).unwrap();
    assert_eq!(tree.srt.passphrase.get(), Some(SECRET));
    assert!(read_with(text, &[("PASSPHRASE", " \n")]).is_err());
    assert_refused(text, "srt.passphrase", "PASSPHRASE is not set");
}

#[test]
fn a_changed_secret_counts_as_a_difference_for_a_reload() {
    let with = |passphrase: &str| accepted(&format!("[srt];passphrase = '{passphrase}'"));
    let differences = with(SECRET).differences(&with("another passphrase"));
    assert_eq!(Vec::from_iter(differences), ["srt.passphrase"]);
}
