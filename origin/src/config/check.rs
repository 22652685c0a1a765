//! Validation across keys. Single values are validated in `value` and `schema`.

use std::net::{IpAddr, SocketAddr};

use headwater_transcode::video::{BUILT_IN_ENCODER, is_installed};

use super::extended::{ExtendedConfig, HttpTls};
use super::read::{Origin, Reading};
use super::schema::RawConfig;
use super::value::Value;

/// Applies `bind` to the listeners that have no address of their own.
pub(super) fn bind(reading: &mut Reading) {
    let Some(ip) = reading.raw.general.bind else { return };
    let free = |key: &str| reading.origin(key) == Origin::Default;
    let (http, webrtc) = (free("http.listen"), free("webrtc.listen"));
    let (srt, rtmp) = (free("srt.listen"), free("rtmp.listen"));
    // Other nodes cannot connect to a wildcard address unless `advertise` is set.
    let is_reachable = !ip.is_unspecified() || reading.raw.cluster.advertise.is_some();
    let cluster = free("cluster.listen") && is_reachable;
    let (https, rtmps) = (free("http.tls.listen"), free("rtmp.tls.listen"));
    let (raw, extended) = (&mut reading.raw, &mut reading.extended);
    for (moves, listen) in [
        (https, &mut extended.http_tls.listen),
        (rtmps, &mut extended.rtmp_tls.listen),
        (http, &mut raw.http.listen),
        (webrtc, &mut raw.webrtc.listen),
        (srt, &mut raw.srt.listen),
        (rtmp, &mut raw.rtmp.listen),
        (cluster, &mut raw.cluster.listen),
    ] {
        if moves {
            listen.set_ip(ip);
        }
    }
}

/// Adds an error for each pair of conflicting values.
pub(super) fn check(reading: &mut Reading) {
    transcode_settings(reading);
    let raw = reading.raw.clone();
    if raw.media.max_group > raw.media.window {
        out_of_order(
            reading,
            ("media.max_group", "not be longer than", raw.media.max_group),
            ("media.window", "not be shorter than", raw.media.window),
        );
    }
    if raw.limits.frame_bytes > raw.limits.track_bytes {
        out_of_order(
            reading,
            ("limits.frame_bytes", "not be larger than", raw.limits.frame_bytes),
            ("limits.track_bytes", "not be smaller than", raw.limits.track_bytes),
        );
    }
    if raw.webrtc.enabled && !raw.http.enabled {
        conflict(
            reading,
            ("webrtc.enabled", "needs http.enabled = true, which carries WHIP and WHEP".into()),
            ("http.enabled", "carries WHIP and WHEP: set webrtc.enabled = false too".into()),
        );
    }
    let workers = u16::try_from(super::workers(&raw)).unwrap_or(u16::MAX);
    let first = raw.webrtc.listen.port();
    if raw.webrtc.enabled && first != 0 && first.checked_add(workers - 1).is_none() {
        let message = format!(
            "{workers} workers need consecutive ports from {first}, which would exceed 65535"
        );
        conflict(reading, ("webrtc.workers", message.clone()), ("webrtc.listen", message));
    }
    collisions(reading, &raw, workers);
    if raw.cluster.enabled {
        cluster_timings(reading, &raw);
        cluster_address(reading, &raw);
    }
    join_settings(reading, &raw);
    tls_settings(reading, &raw);
    auth_settings(reading, &raw);
    operation_settings(reading, &raw);
    let mistakes = super::mistakes::find(&raw, &reading.extended, &reading.given());
    reading.warnings.extend(mistakes);
}

/// Checks joining by secret, and content steering.
fn operation_settings(reading: &mut Reading, raw: &RawConfig) {
    const SECRET_BYTES_MIN: usize = 16;
    let ExtendedConfig { cluster, steering, pathways, .. } = reading.extended.clone();
    let is_short = |secret: &Option<headwater_access::Secret>| {
        secret.as_ref().is_some_and(|it| it.0.len() < SECRET_BYTES_MIN)
    };
    let is_relay = raw.cluster.role == super::NodeRole::Relay;
    let has_secret = cluster.join_secret.is_some() || is_relay && cluster.relay_secret.is_some();
    let short = "needs 16 characters or more: `openssl rand -hex 24` makes a good one";
    for (is_wrong, key, message) in [
        (is_short(&cluster.join_secret), "cluster.join_secret", short),
        (is_short(&cluster.relay_secret), "cluster.relay_secret", short),
        (
            cluster.join_url.is_some() && !has_secret,
            "cluster.join_url",
            "needs cluster.join_secret, or on a relay cluster.relay_secret",
        ),
        (
            cluster.join_url.is_some() && raw.cluster.join.is_some(),
            "cluster.join_url",
            "give this or cluster.join, not both",
        ),
        (
            cluster.ephemeral && !(is_relay && cluster.join_url.is_some()),
            "cluster.ephemeral",
            "is for relays with cluster.join_url",
        ),
        (
            steering.url.is_some() && pathways.is_empty(),
            "steering.url",
            "needs [[steering.pathways]]",
        ),
        (steering.url.is_none() && !pathways.is_empty(), "steering.pathways", "need steering.url"),
        (
            steering
                .url
                .as_ref()
                .is_some_and(|url| url.as_str().contains(['?', '&', '"', '<', '@'])),
            "steering.url",
            "must have neither a query nor a user",
        ),
    ] {
        if is_wrong {
            reading.error(reading.origin(key), key, message.into());
        }
    }
}

/// Checks that each TLS listener has exactly one source for its certificate.
fn tls_settings(reading: &mut Reading, raw: &RawConfig) {
    let extended = reading.extended.clone();
    let (https, rtmps) = (&extended.http_tls, &extended.rtmp_tls);
    let needs_one = "needs http.tls.certificate or http.tls.acme.domains";
    let moved = https.listen.port() != HttpTls::default().listen.port();
    for (is_wrong, key, message) in [
        (
            https.certificate.is_some() && !extended.acme.domains.is_empty(),
            "http.tls.certificate",
            "give this or http.tls.acme.domains, not both",
        ),
        (
            https.key.is_some() && https.certificate.is_none(),
            "http.tls.key",
            "needs http.tls.certificate",
        ),
        (
            rtmps.key.is_some() && rtmps.certificate.is_none(),
            "rtmp.tls.key",
            "needs rtmp.tls.certificate",
        ),
        (https.http3 && !extended.has_https(), "http.tls.http3", needs_one),
        (moved && !extended.has_https(), "http.tls.listen", needs_one),
        (extended.has_https() && !raw.http.enabled, "http.enabled", "must be true for [http.tls]"),
        (
            rtmps.enabled && rtmps.certificate.is_none() && !extended.has_https(),
            "rtmp.tls.certificate",
            "RTMPS needs this, or a certificate in [http.tls]",
        ),
    ] {
        if is_wrong {
            reading.error(reading.origin(key), key, message.into());
        }
    }
}

fn transcode_settings(reading: &mut Reading) {
    let keys = &reading.extended.transcode;
    let is_needed = keys.encoder.as_str() != BUILT_IN_ENCODER
        || reading.origin("transcode.ffmpeg") != Origin::Default;
    if is_needed && !is_installed(&keys.ffmpeg) {
        let program = keys.ffmpeg.display();
        reading.warnings.push(format!(
            "transcode.ffmpeg: there is no program {program}; install ffmpeg, or give its path"
        ));
    }
}

fn auth_settings(reading: &mut Reading, raw: &RawConfig) {
    let ExtendedConfig { auth, keys, users, rules, .. } = reading.extended.clone();
    if auth.geo.is_none() && rules.iter().any(|rule| !rule.countries.is_empty()) {
        let message = "`countries` needs a MaxMind DB file in auth.geo".into();
        reading.error(reading.origin("auth.rules"), "auth.rules", message);
    }
    let takes_credentials =
        !keys.is_empty() || !users.is_empty() || !auth.jwks.is_empty() || auth.webhook.is_some();
    if raw.auth.open && takes_credentials {
        let warning = "auth.open is true: streams that no rule matches, and reading the API, need \
                       no credentials; remove it to protect everything";
        reading.warnings.push(warning.into());
    }
}

/// Rejects timings that would cause needless elections or false failure detection.
fn cluster_timings(reading: &mut Reading, raw: &RawConfig) {
    let own = &raw.cluster;
    if own.election_min < own.heartbeat * 2 {
        out_of_order(
            reading,
            ("cluster.heartbeat", "be at most half of", own.heartbeat),
            ("cluster.election_min", "be at least twice", own.election_min),
        );
    }
    if own.election_min >= own.election_max {
        out_of_order(
            reading,
            ("cluster.election_min", "be shorter than", own.election_min),
            ("cluster.election_max", "be longer than", own.election_max),
        );
    }
    if own.suspect_after < own.keep_alive * 2 {
        out_of_order(
            reading,
            ("cluster.suspect_after", "be at least twice", own.suspect_after),
            ("cluster.keep_alive", "be at most half of", own.keep_alive),
        );
    }
}

/// Checks that other nodes can reach the cluster address.
fn cluster_address(reading: &mut Reading, raw: &RawConfig) {
    let own = &raw.cluster;
    let ip = own.listen.ip();
    if let Some(advertise) = &own.advertise {
        let host = advertise.host().trim_matches(['[', ']']);
        let is_remote = host.parse().map_or(host != "localhost", |ip: IpAddr| !ip.is_loopback());
        if is_remote && ip.is_loopback() {
            reading.warnings.push(format!(
                "cluster.listen is {ip}, a loopback address: other machines cannot reach it at {host} \
                 (cluster.advertise); set it to 0.0.0.0, for example"
            ));
        }
        return;
    }
    if ip.is_unspecified() {
        let message = "is a wildcard address: set cluster.advertise to the address at which the \
                       other nodes reach this one";
        conflict(
            reading,
            ("cluster.listen", message.into()),
            ("cluster.advertise", message.into()),
        );
    }
    let join = own.join.as_ref().map(|join| join.host().trim_matches(['[', ']']));
    let remote = join.and_then(|host| host.parse::<IpAddr>().ok()).filter(|ip| !ip.is_loopback());
    if let Some(remote) = remote
        && ip.is_loopback()
    {
        conflict(
            reading,
            ("cluster.listen", format!("{ip} is a loopback address, which {remote} cannot reach")),
            (
                "cluster.join",
                format!("cannot reach cluster.listen, which is {ip}: set it to another address"),
            ),
        );
    }
}

/// Checks that the join settings are complete and consistent.
fn join_settings(reading: &mut Reading, raw: &RawConfig) {
    let own = &raw.cluster;
    if own.join.is_some() && !own.enabled {
        conflict(
            reading,
            ("cluster.join", "needs cluster.enabled = true".into()),
            ("cluster.enabled", "must be true to join others (cluster.join)".into()),
        );
    }
    if own.join_token.is_some() && own.join_token_file.is_some() {
        let message = "give cluster.join_token or cluster.join_token_file, not both";
        conflict(
            reading,
            ("cluster.join_token_file", message.into()),
            ("cluster.join_token", message.into()),
        );
    }
    if own.join.is_none() && (own.join_token.is_some() || own.join_token_file.is_some()) {
        let warning = "the join token is ignored: set cluster.join (--join) to the address to join";
        reading.warnings.push(warning.into());
    }
}

/// Reports a conflict on the first of two keys that was set explicitly: a default has no line to
/// point to.
fn conflict(reading: &mut Reading, one: (&str, String), other: (&str, String)) {
    let given = |key: &str| reading.origin(key) != Origin::Default;
    let (key, message) = if given(one.0) || !given(other.0) { one } else { other };
    let origin = reading.origin(key);
    reading.error(origin, key, message);
}

/// Reports two values that are too large or too small for each other. Each side is a key, its rule
/// relative to the other key, and its value.
fn out_of_order<T: Value>(reading: &mut Reading, one: (&str, &str, T), other: (&str, &str, T)) {
    let message = |rule, (key, _, value): &(&str, &str, T)| {
        format!("must {rule} {key}, which is {}", value.render())
    };
    conflict(reading, (one.0, message(one.1, &other)), (other.0, message(other.1, &one)));
}

/// Adds an error for each pair of listeners on the same port.
fn collisions(reading: &mut Reading, raw: &RawConfig, workers: u16) {
    let ExtendedConfig { http_tls: https, rtmp_tls: rtmps, .. } = reading.extended.clone();
    let tcp = [
        ("http.listen", raw.http.enabled, raw.http.listen, 1),
        ("webrtc.listen", raw.webrtc.enabled, raw.webrtc.listen, workers),
        ("rtmp.listen", raw.rtmp.enabled, raw.rtmp.listen, 1),
        ("http.tls.listen", reading.extended.has_https(), https.listen, 1),
        ("rtmp.tls.listen", rtmps.enabled, rtmps.listen, 1),
    ];
    let udp = [
        ("webrtc.listen", raw.webrtc.enabled, raw.webrtc.listen, workers),
        ("srt.listen", raw.srt.enabled, raw.srt.listen, 1),
        ("cluster.listen", raw.cluster.enabled, raw.cluster.listen, 1),
        ("http.tls.listen", https.http3, https.listen, 1),
    ];
    for (transport, listeners) in [("TCP", &tcp[..]), ("UDP", &udp[..])] {
        for (index, (key, on, address, ports)) in listeners.iter().enumerate() {
            for (other_key, other_on, other, other_ports) in listeners.iter().take(index) {
                if *on && *other_on && overlap((*address, *ports), (*other, *other_ports)) {
                    let taken = |address: &SocketAddr, by: &str| {
                        format!("{address} ({transport}) is already used by {by}")
                    };
                    conflict(
                        reading,
                        (*key, taken(address, other_key)),
                        (*other_key, taken(other, key)),
                    );
                }
            }
        }
    }
}

/// Whether two port ranges collide; port 0 never does.
fn overlap((a, a_ports): (SocketAddr, u16), (b, b_ports): (SocketAddr, u16)) -> bool {
    let same_ip = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    let (a_first, b_first) = (u32::from(a.port()), u32::from(b.port()));
    let (a_end, b_end) = (a_first + u32::from(a_ports), b_first + u32::from(b_ports));
    same_ip && a_first != 0 && b_first != 0 && a_first < b_end && b_first < a_end
}

#[cfg(test)]
mod tests {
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
}
