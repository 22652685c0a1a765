//! The whole configuration, and its released views.

use crate::config::*;

#[test]
fn invalid_utf8_is_reported_with_its_line() {
    assert_eq!(text("[http]\n# für alle".into()).unwrap(), "[http]\n# für alle");
    let error = text(b"[http]\n# f\xfcr alle\n".to_vec()).unwrap_err();
    assert_eq!(error.origin, Origin::Line(2));
}

#[test]
fn a_key_is_given_by_file_flag_or_variable_or_by_differing_from_its_default() {
    let variable = ("HEADWATER_CLUSTER__LISTEN".to_owned(), "127.0.0.1:4443".to_owned());
    let config = Config::read(Some(("f", "[http]\nenabled = true")), &[], [variable]).unwrap();
    for (key, given) in [("cluster.listen", true), ("http.enabled", true), ("data", false)] {
        assert_eq!(config.is_given(key), given, "{key}");
    }
    let mut raw = RawConfig::default();
    raw.cluster.listen.set_port(0);
    let config = Config::from_raw(raw).unwrap();
    assert!(config.is_given("cluster.listen") && !config.is_given("http.listen"));
}

#[test]
fn bind_moves_every_listener_that_is_not_given() {
    let text = "bind = \"127.0.0.2\"\n[srt]\nlisten = \"0.0.0.0:8890\"";
    let config = Config::read(Some(("f", text)), &[], []).unwrap();
    let values = config.values();
    for (listen, expected) in [
        (values.http.listen, "127.0.0.2:8080"),
        (values.webrtc.listen, "127.0.0.2:8189"),
        (values.rtmp.listen, "127.0.0.2:1935"),
        (values.cluster.listen, "127.0.0.2:4443"),
        (values.srt.listen, "0.0.0.0:8890"),
    ] {
        assert_eq!(listen.to_string(), expected);
    }
    assert!(!config.is_given("cluster.listen"));
    let everywhere = Config::read(Some(("f", "bind = \"::\"")), &[], []).unwrap();
    assert_eq!(everywhere.values().http.listen.to_string(), "[::]:8080");
    assert_eq!(everywhere.values().cluster.listen.to_string(), "127.0.0.1:4443");
}

#[test]
fn the_default_file_reads_back_as_the_defaults() {
    let text = default_file();
    let config = Config::read(Some(("default", &text)), &[], []).unwrap();
    assert_eq!(*config.values(), RawConfig::default());
    assert_eq!(*config.extended(), ExtendedConfig::default());
    assert!(config.warnings().is_empty());
}

#[test]
fn a_key_that_no_view_shows_outlasts_a_change_through_the_views() {
    let read = |text| Config::read(Some(("f", text)), &[], []).unwrap();
    let config = read("[limits]\ndownloads = 4");
    let (mut raw, mut extended) = (config.values().clone(), config.extended().clone());
    raw.srt.enabled = false;
    extended.rooms.listeners = 7;
    let changed = Config::from_parts(raw, extended).unwrap();
    let expected = read("[limits]\ndownloads = 4\n[srt]\nenabled = false\n[rooms]\nlisteners = 7");
    assert_eq!(Vec::from_iter(changed.tree.differences(&expected.tree)), [""; 0]);
    assert!(changed.is_given("limits.downloads"));
}

#[test]
fn nested_and_repeated_sections_come_from_the_file_or_from_variables() {
    let text = "[rtmp.tls]\n[[auth.users]]\nname = 'a'\npassword = 'hidden'\nplay = '**'";
    let variables = [
        ("HEADWATER_HTTP__TLS__ACME__DOMAINS", "a.example, b.example"),
        ("HEADWATER_AUTH__KEYS", "[{ secret = 'hidden' }]"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = Config::read(Some(("f", text)), &[], variables).unwrap();
    let extended = config.extended();
    assert!(extended.has_https() && extended.rtmp_tls.enabled);
    assert_eq!((extended.acme.domains.len(), extended.keys.len()), (2, 1));
    assert_eq!(config.access_settings().unwrap().users[0].play.len(), 1);
    assert!(config.warnings()[0].contains("shorter than 32 bytes"));
    assert!(!format!("{config:?}").contains("hidden"));
}

#[test]
fn errors_are_listed_by_line_with_the_files_name() {
    let text = "[srt]\nlatency = 1\n[http]\nlisten = 2\n";
    let errors = Config::read(Some(("node.toml", text)), &[], []).unwrap_err();
    let shown = errors.to_string();
    let lines: Vec<_> = shown.lines().collect();
    assert_eq!(lines.len(), 2);
    assert!(lines[0].starts_with("node.toml:2: srt.latency: 1 is not allowed"), "{shown}");
    assert!(lines[1].starts_with("node.toml:4: http.listen: 2 is not allowed"), "{shown}");
}

#[test]
fn every_key_and_section_is_documented() {
    let config = RawConfig::default();
    for section in config.sections() {
        assert!(!section.doc().is_empty(), "[{}]", section.name());
        for key in section.keys() {
            let doc = key.doc.concat();
            assert!(doc.trim().len() > 8, "{}.{}", section.name(), key.name);
        }
    }
}

#[test]
fn every_section_is_found_by_its_name_and_accepts_its_own_defaults() {
    let mut config = RawConfig::default();
    let names: Vec<_> = config.sections().iter().map(|section| section.name()).collect();
    for name in names {
        let keys = config.section_mut(name).unwrap().keys();
        for key in keys {
            let text = format!("k = {}", key.value);
            let table = toml::de::DeTable::parse(&text).unwrap();
            let value = table.get_ref().get("k").unwrap().get_ref();
            let set = config.section_mut(name).unwrap().set(key.name, Input::Toml(value));
            assert_eq!(set, Ok(()), "{name}.{}", key.name);
        }
    }
    assert_eq!(config, RawConfig::default());
}
