//! Keys that contradict each other.

use crate::config::{Config, Origin};

#[test]
fn conflicting_values_are_reported_on_the_line_of_one_of_them() {
    for (text, line, key) in [
        ("[media]\nwindow = \"5s\"\nmax_group = \"10s\"", 3, "media.max_group"),
        ("[limits]\ntrack_bytes = \"1MiB\"\nframe_bytes = \"2MiB\"", 3, "limits.frame_bytes"),
        ("[rtmp]\nlisten = \"0.0.0.0:8080\"", 2, "rtmp.listen"),
        ("[srt]\nlisten = \"127.0.0.1:8190\"\n[webrtc]\nworkers = 4", 2, "srt.listen"),
        ("[webrtc]\nlisten = \"0.0.0.0:65535\"\nworkers = 2", 3, "webrtc.workers"),
        ("[webrtc]\nenabled = true\n[http]\nenabled = false", 2, "webrtc.enabled"),
        // If one of the two is a default, the error is on the other, which has a line.
        ("[media]\nwindow = \"5s\"", 2, "media.window"),
        ("[limits]\ntrack_bytes = \"1MiB\"", 2, "limits.track_bytes"),
        ("[http]\nenabled = false", 2, "http.enabled"),
        ("[http.tls]\nhttp3 = true", 2, "http.tls.http3"),
        ("[http.tls]\ncertificate = \"a\"\nlisten = \"[::]:8080\"", 3, "http.tls.listen"),
        ("[[auth.rules]]\nstreams = \"a\"\ncountries = [\"de\"]", 1, "auth.rules"),
        ("\n[http]\nlisten = \"0.0.0.0:1935\"", 3, "http.listen"),
        ("[webrtc]\nlisten = \"0.0.0.0:8890\"", 2, "webrtc.listen"),
        ("[srt]\nlisten = \"0.0.0.0:4443\"", 2, "srt.listen"),
        ("[cluster]\nheartbeat = \"150ms\"", 2, "cluster.heartbeat"),
        ("[cluster]\nelection_max = \"200ms\"", 2, "cluster.election_max"),
        ("[cluster]\nsuspect_after = \"150ms\"", 2, "cluster.suspect_after"),
        ("[cluster]\nlisten = \"0.0.0.0:4443\"", 2, "cluster.listen"),
        ("[cluster]\njoin = \"10.0.0.1:4443\"", 2, "cluster.join"),
        ("[cluster]\nenabled = false\njoin = \"a:1\"", 3, "cluster.join"),
    ] {
        let errors = Config::read(Some(("f", text)), &[], []).unwrap_err().errors;
        let found = errors.iter().any(|e| e.origin == Origin::Line(line) && e.key == key);
        assert!(found, "{text:?} gives {errors:?}");
    }
}

#[test]
fn a_join_token_has_one_source_and_needs_a_join_address() {
    let both = "[cluster]\njoin_token_file = \"f\"";
    let token = headwater_cluster::identity::JoinToken::create(
        headwater_cluster::identity::ClusterId::from_bytes([1; 16]),
        b"ca",
    );
    let variable = ("HEADWATER_JOIN_TOKEN".to_owned(), token.unwrap().to_string());
    let errors = Config::read(Some(("f", both)), &[], [variable.clone()]).unwrap_err().errors;
    assert_eq!(errors.len(), 1);
    assert_eq!(errors[0].key, "cluster.join_token_file");
    let config = Config::read(None, &[], [variable.clone()]).unwrap();
    assert!(config.warnings().iter().any(|warning| warning.contains("cluster.join")));
    let join = ("HEADWATER_CLUSTER__JOIN".to_owned(), "127.0.0.1:4443".to_owned());
    let config = Config::read(None, &[], [variable, join]).unwrap();
    assert_eq!(config.warnings(), &[] as &[String]);
    assert!(config.values().cluster.join_token.is_some());
}

#[test]
fn listeners_on_port_0_or_disabled_do_not_collide() {
    let text = "[http]\nlisten = \"127.0.0.1:0\"\n[rtmp]\nlisten = \"127.0.0.1:0\"\n\
                [srt]\nenabled = false\nlisten = \"0.0.0.0:8189\"";
    assert!(Config::read(Some(("f", text)), &[], []).is_ok());
}
