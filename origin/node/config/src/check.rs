//! Validation across keys. Single values are validated in `value` and `section`.

use crate::read::full_key;
use crate::{Findings, HttpTls, Input, Listener, NodeRole, Schema, Tree, mistakes};
use std::net::{IpAddr, SocketAddr};

use headwater_transcode::video::{BUILT_IN_ENCODER, is_installed};

/// Applies `bind` to the listeners that have no address of their own.
pub(crate) fn bind(config: &mut Tree, findings: &mut Findings) {
    let Some(ip) = config.general.bind else { return };
    // Other nodes cannot connect to a wildcard address unless `advertise` is set.
    let is_reachable = !ip.is_unspecified() || config.cluster.advertise.is_some();
    for section in config.sections_mut() {
        let key = full_key(section.name(), "listen");
        if findings.is_given(&key) || section.name() == "cluster" && !is_reachable {
            continue;
        }
        let listen = section.keys().into_iter().find(|key| key.name == "listen");
        let listen = listen.and_then(|key| key.value.trim_matches('"').parse::<SocketAddr>().ok());
        let Some(listen) = listen else { continue };
        let moved = SocketAddr::new(ip, listen.port()).to_string();
        let is_refused = section.set("listen", Input::Text(&moved)).is_err();
        findings.error_if(is_refused, "bind", &format!("cannot be the address of {key}"));
    }
}

/// Adds an error for each pair of conflicting values.
pub(crate) fn check(config: &Tree, schemas: &[Schema], findings: &mut Findings) {
    transcode_settings(config, findings);
    if config.media.max_group > config.media.window {
        findings.out_of_order(
            ("media.max_group", "not be longer than", config.media.max_group),
            ("media.window", "not be shorter than", config.media.window),
        );
    }
    if config.limits.frame_bytes > config.limits.track_bytes {
        findings.out_of_order(
            ("limits.frame_bytes", "not be larger than", config.limits.frame_bytes),
            ("limits.track_bytes", "not be smaller than", config.limits.track_bytes),
        );
    }
    listeners(config, findings);
    if config.cluster.enabled {
        cluster_timings(config, findings);
        cluster_address(config, findings);
    }
    join_settings(config, findings);
    tls_settings(config, findings);
    auth_settings(config, findings);
    join_secrets(config, findings);
    mistakes::find(config, findings);
    schemas.iter().for_each(|schema| (schema.check)(config, findings));
}

/// Checks joining by secret.
fn join_secrets(config: &Tree, findings: &mut Findings) {
    const SECRET_BYTES_MIN: usize = 16;
    let cluster = &config.cluster;
    let is_short = |secret: &Option<headwater_access::Secret>| {
        secret.as_ref().is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN)
    };
    let is_relay = config.cluster.role == NodeRole::Relay;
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
            cluster.join_url.is_some() && config.cluster.join.is_some(),
            "cluster.join_url",
            "give this or cluster.join, not both",
        ),
        (
            cluster.ephemeral && !(is_relay && cluster.join_url.is_some()),
            "cluster.ephemeral",
            "is for relays with cluster.join_url",
        ),
    ] {
        findings.error_if(is_wrong, key, message);
    }
}

/// Checks that each TLS listener has exactly one source for its certificate.
fn tls_settings(config: &Tree, findings: &mut Findings) {
    let (https, rtmps) = (&config.http_tls, &config.rtmp_tls);
    let needs_one = "needs http.tls.certificate or http.tls.acme.domains";
    let moved = https.listen.port() != HttpTls::default().listen.port();
    for (is_wrong, key, message) in [
        (
            https.certificate.is_some() && !config.acme.domains.is_empty(),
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
        (
            config.acme.eab_hmac_key.is_some() && config.acme.eab_key_id.is_none(),
            "http.tls.acme.eab_hmac_key",
            "needs http.tls.acme.eab_key_id",
        ),
        (
            config.acme.eab_key_id.is_some() && config.acme.external_account().is_none(),
            "http.tls.acme.eab_key_id",
            "needs http.tls.acme.eab_hmac_key, in Base64 as the issuer gives it",
        ),
        (https.http3 && !config.has_https(), "http.tls.http3", needs_one),
        (moved && !config.has_https(), "http.tls.listen", needs_one),
        (config.has_https() && !config.http.enabled, "http.enabled", "must be true for [http.tls]"),
        (
            rtmps.enabled && rtmps.certificate.is_none() && !config.has_https(),
            "rtmp.tls.certificate",
            "RTMPS needs this, or a certificate in [http.tls]",
        ),
    ] {
        findings.error_if(is_wrong, key, message);
    }
}

fn transcode_settings(config: &Tree, findings: &mut Findings) {
    let keys = &config.transcode;
    let is_needed =
        keys.encoder.as_str() != BUILT_IN_ENCODER || findings.is_given("transcode.ffmpeg");
    if is_needed && !is_installed(&keys.ffmpeg) {
        let program = keys.ffmpeg.display();
        findings.warnings.push(format!(
            "transcode.ffmpeg: there is no program {program}; install ffmpeg, or give its path"
        ));
    }
}

fn auth_settings(config: &Tree, findings: &mut Findings) {
    let Tree { auth, rules, .. } = config;
    if auth.geo.is_none() && rules.iter().any(|rule| !rule.countries.is_empty()) {
        let message = "`countries` needs a MaxMind DB file in auth.geo".into();
        findings.error_at(findings.origin("auth.rules"), "auth.rules", message);
    }
    if config.auth.open && config.takes_credentials() {
        let warning = "auth.open is true: streams that no rule matches, and reading the API, need \
                       no credentials; remove it to protect everything";
        findings.warnings.push(warning.into());
    }
}

/// Rejects timings that would cause needless elections or false failure detection.
fn cluster_timings(config: &Tree, findings: &mut Findings) {
    let own = &config.cluster;
    if own.election_min < own.heartbeat * 2 {
        findings.out_of_order(
            ("cluster.heartbeat", "be at most half of", own.heartbeat),
            ("cluster.election_min", "be at least twice", own.election_min),
        );
    }
    if own.election_min >= own.election_max {
        findings.out_of_order(
            ("cluster.election_min", "be shorter than", own.election_min),
            ("cluster.election_max", "be longer than", own.election_max),
        );
    }
    if own.suspect_after < own.keep_alive * 2 {
        findings.out_of_order(
            ("cluster.suspect_after", "be at least twice", own.suspect_after),
            ("cluster.keep_alive", "be at most half of", own.keep_alive),
        );
    }
}

/// Checks that other nodes can reach the cluster address.
fn cluster_address(config: &Tree, findings: &mut Findings) {
    let own = &config.cluster;
    let ip = own.listen.ip();
    if let Some(advertise) = &own.advertise {
        let host = advertise.host().trim_matches(['[', ']']);
        let is_remote = host.parse().map_or(host != "localhost", |ip: IpAddr| !ip.is_loopback());
        if is_remote && ip.is_loopback() {
            findings.warnings.push(format!(
                "cluster.listen is {ip}, a loopback address: other machines cannot reach it at {host} \
                 (cluster.advertise); set it to 0.0.0.0, for example"
            ));
        }
        return;
    }
    if ip.is_unspecified() {
        let message = "is a wildcard address: set cluster.advertise to the address at which the \
                       other nodes reach this one";
        findings
            .conflict(("cluster.listen", message.into()), ("cluster.advertise", message.into()));
    }
    let join = own.join.as_ref().map(|join| join.host().trim_matches(['[', ']']));
    let remote = join.and_then(|host| host.parse::<IpAddr>().ok()).filter(|ip| !ip.is_loopback());
    if let Some(remote) = remote
        && ip.is_loopback()
    {
        findings.conflict(
            ("cluster.listen", format!("{ip} is a loopback address, which {remote} cannot reach")),
            (
                "cluster.join",
                format!("cannot reach cluster.listen, which is {ip}: set it to another address"),
            ),
        );
    }
}

/// Checks that the join settings are complete and consistent.
fn join_settings(config: &Tree, findings: &mut Findings) {
    let own = &config.cluster;
    if own.join.is_some() && !own.enabled {
        findings.conflict(
            ("cluster.join", "needs cluster.enabled = true".into()),
            ("cluster.enabled", "must be true to join others (cluster.join)".into()),
        );
    }
    if own.join_token.is_some() && own.join_token_file.is_some() {
        let message = "give cluster.join_token or cluster.join_token_file, not both";
        findings.conflict(
            ("cluster.join_token_file", message.into()),
            ("cluster.join_token", message.into()),
        );
    }
    if own.join.is_none() && (own.join_token.is_some() || own.join_token_file.is_some()) {
        let warning = "the join token is ignored: set cluster.join (--join) to the address to join";
        findings.warnings.push(warning.into());
    }
}

fn listeners(config: &Tree, findings: &mut Findings) {
    let Tree { http, http_tls, rtmp, rtmp_tls, srt, cluster, .. } = config;
    for (key, is_enabled, transport, address) in [
        ("http.listen", http.enabled, "TCP", http.listen),
        ("rtmp.listen", rtmp.enabled, "TCP", rtmp.listen),
        ("http.tls.listen", config.has_https(), "TCP", http_tls.listen),
        ("rtmp.tls.listen", rtmp_tls.enabled, "TCP", rtmp_tls.listen),
        ("srt.listen", srt.enabled, "UDP", srt.listen),
        ("cluster.listen", cluster.enabled, "UDP", cluster.listen),
        ("http.tls.listen", http_tls.http3, "UDP", http_tls.listen),
    ] {
        if is_enabled {
            findings.listen(Listener { key, transport, address, ports: 1 });
        }
    }
}
