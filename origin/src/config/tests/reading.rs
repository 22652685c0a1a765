//! Files, flags and variables.

use crate::config::*;

fn errors_of(text: &str) -> Vec<(Origin, String, String)> {
    let mut reading = Reading::default();
    reading.file(text);
    reading.errors.into_iter().map(|e| (e.origin, e.key, e.message)).collect()
}

#[test]
fn each_kind_of_mistake_is_named_with_its_key_its_line_and_what_is_allowed() {
    for (text, line, key, says) in [
        ("drain_timeout = 10", 1, "drain_timeout", "a duration with a unit"),
        ("\n[http]\nlisten = \"8080\"", 3, "http.listen", "an IP address with a port"),
        ("[http]\nlisten = 8080", 2, "http.listen", "8080 is not allowed"),
        ("[http]\nlisen = \"x\"", 2, "http.lisen", "did you mean listen?"),
        ("[http]\nenabled = \"yes\"", 2, "http.enabled", "true or false"),
        ("[htttp]\nlisten = \"x\"", 1, "htttp", "did you mean http?"),
        ("http = 3", 1, "http", "this is a section"),
        ("bind = \"here\"", 1, "bind", "an IP address such as"),
        ("[cluster]\nadvertise = \"a\"", 2, "cluster.advertise", "a host with a port"),
        ("[cluster]\nname = \"a b\"", 2, "cluster.name", "1 to 64 characters"),
        ("[cluster]\nregion = \"\"", 2, "cluster.region", "1 to 64 characters"),
        ("[cluster]\nrole = \"king\"", 2, "cluster.role", "one of \"origin\", \"relay\""),
        ("[cluster]\nhttp = [\"a\"]", 2, "cluster.http", "a list of up to 8 URLs"),
        ("[cluster]\nheartbeat = \"1ms\"", 2, "cluster.heartbeat", "between 10ms and 5s"),
        ("[http.tls]\ncert = \"x\"", 2, "http.tls.cert", "unknown key"),
        ("[http.tsl]", 1, "http.tsl", "did you mean http.tls?"),
        ("[http.tls.acme]\ndomains = [\"*.a.org\"]", 2, "http.tls.acme.domains", "wildcards"),
        ("[auth.keys]\nsecret = \"x\"", 1, "auth.keys", "write [[auth.keys]]"),
        ("[[auth.user]]\nname = \"a\"", 1, "auth.user", "did you mean users?"),
        ("\n[[auth.keys]]\nid = \"a\"", 2, "auth.keys", "either `public` or `secret`"),
        ("[[auth.keys]]\npublic = \"key.pem\"", 1, "auth.keys", "BEGIN PUBLIC KEY"),
        ("[[auth.users]]\nname = \"a\"", 1, "auth.users", "`password` is missing"),
        ("[[auth.users]]\npassword = 1234", 2, "auth.users.password", "the value is not"),
        ("[[auth.rules]]\nstreams = \"a\"\nplay = \"all\"", 3, "auth.rules.play", "anyone"),
        ("[[webhooks]]\nurl = \"a.org/key\"", 2, "webhooks.url", "the value is not"),
        ("[webrtc]\nworkers = -1", 2, "webrtc.workers", "a whole number"),
        ("[webrtc]\nworkers = 1000", 2, "webrtc.workers", "between 0 and 256"),
        ("[webrtc]\npublic_addresses = [\"a\"]", 2, "webrtc.public_addresses", "list of IP"),
        ("[srt]\nlatency = \"9h\"", 2, "srt.latency", "between 20ms and 8s"),
        ("[srt]\npassphrase = \"short\"", 2, "srt.passphrase", "10 to 79 characters"),
        ("[ingest]\npolicy = \"first\"", 2, "ingest.policy", "\"reject\", \"replace\""),
        ("[limits]\ntrack_bytes = \"64\"", 2, "limits.track_bytes", "KiB, MiB, GiB"),
        ("[http]\nlisten = \"${PORT}\"", 2, "http.listen", "looks like a variable"),
        ("\u{feff}x = 1\r\n[http]\r\nlisten = 1\r\n", 3, "http.listen", "1 is not allowed"),
        ("[log]\nfilter = \"a=loud\"", 2, "log.filter", "RUST_LOG"),
        ("[http]\nlisten = ", 2, "http.listen", ""),
        ("data = a", 1, "data", "quoted"),
        ("[http]\nenabled = true\nenabled = true", 3, "http.enabled", "duplicate key"),
        ("[http]\n[srt]\n[http]", 3, "http", "duplicate key"),
        ("[http]\n[srt\nlatency = \"1s\"", 2, "srt", "unclosed"),
        ("[http]\n= 3", 2, "", ""),
        ("\u{e9} = 3", 1, "", ""),
        ("[hls]\npart_target =\u{a0}\"100ms\"", 2, "hls.part_target", "a no-break space (U+00A0)"),
        ("[http]\nlisten = \u{201c}[::]:80\u{201d}", 2, "http.listen", "a typographic quote"),
        ("[http]\nlisten = \"[::]:80\u{200b}\"", 2, "http.listen", "invisible character"),
    ] {
        let errors = errors_of(text);
        let found = errors.iter().any(|(origin, at, message)| {
            *origin == Origin::Line(line) && at == key && message.contains(says)
        });
        assert!(found, "{text:?} gives {errors:?}");
    }
}

#[test]
fn a_file_from_windows_is_read() {
    let (_, public) = headwater_access::signing::new_key_pair().unwrap();
    let text = format!("\u{feff}data = 'a' # b\n[[auth.keys]]\npublic = \"\"\"\n{public}\"\"\"\n");
    let mut reading = Reading::default();
    reading.file(&text.replace('\n', "\r\n"));
    assert_eq!((reading.errors, reading.warnings), (vec![], vec![]));
    assert_eq!((reading.raw.general.data.to_str(), reading.reader.tree.keys.len()), (Some("a"), 1));
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = "x = 1\n[http]\nlisten = 1\nfoo = 2\n[srt]\nlatency = 3\n[nope]\n";
    assert_eq!(errors_of(text).len(), 5);
}

#[test]
fn a_secret_is_never_repeated_in_an_error() {
    for text in ["[srt]\npassphrase = \"hunter2\"", "[cluster]\njoin_token = \"hunter2\""] {
        let errors = errors_of(text);
        assert!(errors.len() == 1 && !format!("{errors:?}").contains("hunter2"), "{errors:?}");
    }
}

#[test]
fn variables_override_flags_and_flags_override_the_file() {
    let mut reading = Reading::default();
    reading.file("data = \"a\"\ndrain_timeout = \"1s\"\n[log]\nformat = \"json\"");
    let flag = |flag, key, value: &str| FlagValue { flag, section: "", key, value: value.into() };
    reading.flags(&[flag("--data", "data", "b"), flag("--x", "drain_timeout", "2s")]);
    let variable = ("HEADWATER_DRAIN_TIMEOUT".to_owned(), "3s".to_owned());
    reading.variables([variable]);
    assert_eq!(reading.errors, []);
    assert_eq!(reading.raw.general.data.to_str(), Some("b"));
    assert_eq!(reading.raw.general.drain_timeout.as_secs(), 3);
    assert_eq!(reading.raw.log.format, crate::config::LogFormat::Json);
    assert_eq!(reading.origin("data"), Origin::Flag("--data"));
    assert_eq!(reading.origin("log.format"), Origin::Line(4));
}

#[test]
fn nested_variables_and_lists_are_read_and_unknown_ones_reported() {
    let mut reading = Reading::default();
    let pairs = [
        ("HEADWATER_HTTP__LISTEN", "127.0.0.1:1"),
        ("HEADWATER_WEBRTC__PUBLIC_ADDRESSES", "10.0.0.1, ::1"),
        ("HEADWATER_HTTP__LISTN", "x"),
        ("HEADWATER_HTTB__LISTEN", "x"),
        ("HEADWATER_AUTH__OPEN", "maybe"),
        ("HEADWATER_SOMETHING", "x"),
        ("HEADWATER_JOIN_TOKEN", "x"),
        ("PATH", "x"),
    ];
    reading.variables(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
    assert_eq!(reading.raw.http.listen.port(), 1);
    assert_eq!(reading.raw.webrtc.public_addresses.len(), 2);
    let keys: Vec<_> = reading.errors.iter().map(|error| error.key.as_str()).collect();
    assert_eq!(keys, ["auth.open", "http.listn", "cluster.join_token", "httb"]);
    assert_eq!(reading.warnings.len(), 1);
}

#[test]
fn a_variable_for_one_key_of_a_list_is_told_how_to_set_the_list() {
    for list in ["HEADWATER_ADS", "HEADWATER_AUTH__USERS"] {
        let mut reading = Reading::default();
        reading.variables([(format!("{list}__NAME"), "x".to_owned())]);
        let [error] = &reading.errors[..] else { panic!("{:?}", reading.errors) };
        assert!(error.message.contains(&format!("set all of it: {list}='[")), "{error:?}");
    }
}

#[test]
fn a_variable_with_one_underscore_after_its_section_is_told_the_right_name() {
    for right in ["HEADWATER_WEBRTC__PUBLIC_ADDRESSES", "HEADWATER_AUTH__USERS"] {
        let mut reading = Reading::default();
        reading.variables([(right.replace("__", "_"), "x".to_owned())]);
        let [warning] = &reading.warnings[..] else { panic!("{:?}", reading.warnings) };
        assert!(warning.ends_with(&format!("did you mean {right}?")), "{warning}");
    }
}
