//! Keys that are valid alone, but with which a node could not serve or join.

use super::*;
use crate::{Findings, Listener, Origin, secs};

const ACME: &str = "[http.tls.acme];domains = 'live.example.org';";

#[test]
fn a_tls_listener_needs_exactly_one_source_for_its_certificate() {
    for (text, key, words) in [
        (&*format!("{ACME}[http.tls];certificate = 'a'"), "http.tls.certificate", "not both"),
        (&format!("{ACME}[http.tls];key = 'a'"), "http.tls.key", "needs http.tls.certificate"),
        (&format!("{ACME}[rtmp.tls];key = 'a'"), "rtmp.tls.key", "needs rtmp.tls.certificate"),
        (&format!("{ACME}[http];enabled = false"), "http.enabled", "must be true"),
        ("[http.tls];listen = ':443'", "http.tls.listen", "or http.tls.acme.domains"),
        ("[rtmp.tls]", "rtmp.tls.certificate", "RTMPS needs this"),
    ] {
        assert_refused(text, key, words);
    }
    accepted(&format!("{ACME}[http.tls];listen = ':443';http3 = true;[rtmp.tls]"));
}

#[test]
fn joining_by_url_needs_a_strong_secret_that_fits_the_role() {
    let url = "[cluster];join_url = 'https://origins.example.org';";
    let as_origin = format!("{url}join_secret = '{SECRET}';");
    let as_relay = format!("{url}relay_secret = '{SECRET}';");
    for (text, key, words) in [
        ("[cluster];join_secret = 'hidden'", "cluster.join_secret", "16 characters"),
        ("[cluster];relay_secret = 'hidden'", "cluster.relay_secret", "16 characters"),
        (url, "cluster.join_url", "needs cluster.join_secret"),
        (&as_relay, "cluster.join_url", "needs cluster.join_secret"),
        (&format!("{as_origin}join = 'a:1'"), "cluster.join_url", "not both"),
        (&format!("{as_origin}ephemeral = true"), "cluster.ephemeral", "is for relays"),
        ("[cluster];role = 'relay';ephemeral = true", "cluster.ephemeral", "cluster.join_url"),
    ] {
        assert_refused(text, key, words);
    }
    accepted(&as_origin);
    accepted(&format!("{as_relay}role = 'relay';ephemeral = true"));
}

#[test]
fn an_advertised_address_needs_a_listener_that_other_machines_reach() {
    for (listen, advertise, is_odd) in [
        ("127.0.0.1:4443", "origin.example.org:4443", true),
        ("[::1]:4443", "[2001:db8::1]:4443", true),
        ("127.0.0.1:4443", "localhost:5000", false),
        ("0.0.0.0:4443", "origin.example.org:4443", false),
    ] {
        let tree = accepted(&format!("[cluster];listen = '{listen}';advertise = '{advertise}'"));
        assert_eq!(tree.warnings().len(), usize::from(is_odd), "{:?}", tree.warnings());
    }
}

#[test]
fn a_wildcard_in_bind_opens_the_cluster_port_only_with_an_address_to_advertise() {
    let alone = accepted("bind = '0.0.0.0'");
    assert_eq!(alone.http.listen.to_string(), "0.0.0.0:8080");
    assert!(alone.cluster.listen.ip().is_loopback());
    let advertised = accepted("bind = '0.0.0.0';[cluster];advertise = '192.0.2.1:4443'");
    assert_eq!(advertised.cluster.listen.to_string(), "0.0.0.0:4443");
}

#[test]
fn a_standalone_node_is_not_refused_for_its_cluster_settings() {
    accepted("[cluster];enabled = false;listen = '0.0.0.0:8890';heartbeat = '5s'");
}

#[test]
fn http3_takes_the_udp_port_of_https() {
    let text = format!("{ACME}[srt];listen = ':8443';[http.tls];");
    accepted(&text);
    assert_refused(&format!("{text}http3 = true"), "srt.listen", "already used by http.tls.listen");
}

#[test]
fn listeners_collide_where_their_addresses_and_ranges_of_ports_overlap() {
    let listener = |address: &str, ports| Listener {
        key: "listen",
        transport: "UDP",
        address: address.parse().unwrap(),
        ports,
    };
    for (address, ports, collides) in [
        ("10.0.0.1:1003", 1, true),
        ("10.0.0.1:1004", 1, false),
        ("10.0.0.1:998", 3, true),
        ("10.0.0.1:998", 2, false),
        ("10.0.0.2:1000", 1, false),
        ("[::]:1000", 1, true),
        ("10.0.0.1:65535", 256, false),
    ] {
        let mut findings = Findings::default();
        findings.listen(listener("10.0.0.1:1000", 4));
        findings.listen(listener(address, ports));
        assert_eq!(findings.errors.len(), usize::from(collides), "{ports} from {address}");
    }
}

#[test]
fn a_missing_ffmpeg_is_reported_only_to_an_operator_who_has_asked_for_it() {
    assert_eq!(accepted("").warnings(), [""; 0]);
    let tree = accepted("[transcode];ffmpeg = './missing/ffmpeg'");
    assert!(tree.warnings()[0].contains("there is no program ./missing/ffmpeg"));
}

#[test]
fn values_set_in_code_are_checked_like_those_of_a_file() {
    let mut tree = Tree::default();
    tree.general.bind = Some("127.0.0.2".parse().unwrap());
    tree.rtmp.listen = "127.0.0.3:1935".parse().unwrap();
    let valid = tree.clone().validate(&[]).unwrap();
    assert_eq!(valid.http.listen.to_string(), "127.0.0.2:8080");

    tree.media.max_group = secs(60);
    let errors = tree.validate(&[]).unwrap_err().errors;
    assert_eq!((&errors[0].origin, &*errors[0].key), (&Origin::Default, "media.max_group"));
}
