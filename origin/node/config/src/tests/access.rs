//! From `[auth]` and the TLS sections to what the node enforces. A value that gets lost here lets
//! clients in.

use headwater_access::{Audience, Key, Secret};
use headwater_tls::CertificateFiles;

use super::*;
use crate::secs;

#[test]
fn a_node_is_closed_by_default_and_a_rule_ends_its_being_open_to_all() {
    assert!(!accepted("").access_settings().unwrap().open);
    assert!(accepted("[auth];open = true").is_open());
    assert!(!accepted("[auth];open = true;[[auth.rules]];streams = 'a'").is_open());
}

#[test]
fn each_way_to_authenticate_protects_the_node_by_itself() {
    assert!(!accepted("[auth];issuer = 'a'").takes_credentials());
    for text in [
        &format!("[[auth.keys]];secret = '{SECRET}'"),
        &format!("[[auth.users]];name = 'ann';password = '{SECRET}'"),
        "[auth];jwks = 'https://id.example/keys'",
        "[auth];webhook = 'https://id.example/check'",
    ] {
        let tree = accepted(text);
        assert!(tree.takes_credentials(), "{text}");
        assert!(tree.access_settings().unwrap().is_protected(), "{text}");
    }
}

#[test]
fn the_demands_on_tokens_reach_access_control() {
    let tree = accepted(&format!(
        "[auth];strict = true;short_lived = '7s';issuer = 'us';audience = 'them';\
         webhook_cache = '3s';proxies = '10.0.0.0/8';[[auth.keys]];secret = '{SECRET}'"
    ));
    let settings = tree.access_settings().unwrap();
    assert!(settings.strict);
    assert_eq!(settings.issuer.as_deref(), Some("us"));
    assert_eq!(settings.audience.as_deref(), Some("them"));
    assert_eq!((settings.short_lived, settings.webhook_cache), (secs(7), secs(3)));
    assert_eq!(settings.proxies, ["10.0.0.0/8".parse().unwrap()]);
    assert_eq!(settings.keys, [Key::Secret(Secret(SECRET.into()))]);
}

#[test]
fn a_user_gets_only_the_rights_that_are_written() {
    let tree = accepted(&format!(
        "[[auth.users]];name = 'ann';password = '{SECRET}';publish = 'own/*';play = '**';\
         api = true;networks = '192.0.2.7'"
    ));
    let user = tree.access_settings().unwrap().users.remove(0);
    assert_eq!((user.publish[0].as_str(), user.play[0].as_str()), ("own/*", "**"));
    assert_eq!((user.api, user.admin), (true, false));
    assert_eq!(user.networks, ["192.0.2.7/32".parse().unwrap()]);
}

#[test]
fn every_pattern_of_a_rule_has_its_restrictions_and_its_place() {
    let tree = accepted(
        "[[auth.rules]];streams = ['a', 'b/*'];play = 'anyone';publish = 'nobody';\
         networks = '10.0.0.0/8';[[auth.rules]];streams = '**'",
    );
    let rules = tree.access_settings().unwrap().rules;
    let patterns: Vec<_> = rules.iter().map(|rule| rule.streams.as_str()).collect();
    assert_eq!(patterns, ["a", "b/*", "**"]);
    for rule in &rules[..2] {
        assert_eq!((rule.play, rule.publish), (Some(Audience::Anyone), Some(Audience::Nobody)));
        assert_eq!(rule.networks, ["10.0.0.0/8".parse().unwrap()]);
    }
    assert_eq!((rules[2].play, rules[2].publish), (None, None));
}

#[test]
fn an_unusable_file_of_countries_is_an_error_and_not_a_missing_restriction() {
    let no_database = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    for path in ["missing.mmdb", no_database] {
        let rule = "[[auth.rules]];streams = '**';countries = 'de'";
        let error = accepted(&format!("[auth];geo = '{path}';{rule}")).access_settings();
        assert!(format!("{:#}", error.unwrap_err()).starts_with("auth.geo: "), "{path}");
    }
}

#[test]
fn a_clients_share_of_the_sessions_is_never_rounded_to_zero_which_means_no_limit() {
    for (sessions, share, expected) in [(1, 1, 1), (200, 25, 50), (10_000_000, 100, 10_000_000)] {
        let text = format!("[limits];sessions = {sessions};client_connection_share = {share}");
        assert_eq!(accepted(&text).access_settings().unwrap().limits.viewer_sessions, expected);
    }
}

#[test]
fn rtmps_is_on_with_its_section_unless_that_says_otherwise() {
    let https = "[http.tls];certificate = 'web.pem';";
    assert!(!accepted(https).rtmp_tls.enabled);
    let shared = accepted(&format!("{https}[rtmp.tls]"));
    assert!(shared.rtmp_tls.enabled);
    assert_eq!(shared.https_files(), Some(CertificateFiles::new("web.pem".as_ref(), None)));
    assert_eq!(shared.rtmps_files(), None);

    let own = "[rtmp.tls];certificate = 'own.pem';key = 'own.key'";
    let files = CertificateFiles::new("own.pem".as_ref(), Some("own.key".as_ref()));
    assert_eq!(accepted(own).rtmps_files(), Some(files));
    assert_eq!(accepted(&format!("{own};enabled = false")).rtmps_files(), None);
    let by_variable = read_with("", &[("HEADWATER_RTMP__TLS__CERTIFICATE", "own.pem")]);
    assert!(by_variable.unwrap().rtmp_tls.enabled);
}
