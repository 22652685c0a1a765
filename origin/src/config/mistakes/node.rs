//! Mistakes in a node's addresses, cluster, limits and monitoring.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use http::Uri;
use tracing_subscriber::filter::{LevelFilter, Targets};

use super::{Warnings, is_private};
use crate::config::{
    Acme, BitRate, ByteSize, Cluster, ExtendedConfig, ExtendedLimits, Limits, NodeRole, RawConfig,
    Rooms, Telemetry,
};

/// A relay's restart or upgrade may take this long.
const RELAY_RESTART: Duration = Duration::from_secs(60);
/// The usual idle timeout of proxies.
const PROXY_IDLE: Duration = Duration::from_secs(60);
/// Requests per second of one LL-HLS player.
const PLAYER_REQUESTS: u32 = 20;
const OTLP_GRPC_PORT: u16 = 4_317;

pub(super) fn check(
    raw: &RawConfig,
    extended: &ExtendedConfig,
    given: &BTreeSet<String>,
    warnings: &mut Warnings,
) {
    warnings.temporary("data", &raw.general.data);
    addresses(raw, warnings);
    cluster(raw, extended, warnings);
    certificate(&extended.acme, warnings);
    limits(&raw.limits, extended, warnings);
    let has_capacity =
        given.contains("cluster.capacity") || raw.cluster.capacity != Cluster::default().capacity;
    warnings.add_if(
        extended.limits.uplink_load > 0 && !has_capacity,
        "limits.uplink_load",
        "is a percentage of cluster.capacity, which is not set: give the link's bandwidth there",
    );
    log(&raw.log.filter.0, warnings);
    telemetry(&extended.telemetry, warnings);
    let pathways = &extended.pathways;
    warnings.add_if(
        !pathways.is_empty() && pathways.iter().all(|pathway| pathway.weight == 0),
        "steering.pathways",
        "all have the weight 0, so none gets a player",
    );
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host == "localhost", |ip| ip.is_loopback() || ip.is_unspecified())
}

fn addresses(raw: &RawConfig, warnings: &mut Warnings) {
    let webrtc = &raw.webrtc;
    warnings.add_if(
        webrtc.listen.ip().is_loopback()
            && !webrtc.public_addresses.iter().all(IpAddr::is_loopback),
        "webrtc.listen",
        "is a loopback address, which clients cannot reach at webrtc.public_addresses",
    );
    if raw.cluster.listen.ip().is_loopback() {
        return;
    }
    let message = "names this machine's loopback address, which other machines cannot reach";
    let mut urls = raw.cluster.http.iter().filter_map(|url| url.as_str().parse::<Uri>().ok());
    warnings.add_if(urls.any(|url| url.host().is_some_and(is_loopback)), "cluster.http", message);
    let advertised = raw.cluster.advertise.as_ref();
    let is_local = advertised.is_some_and(|address| is_loopback(address.host()));
    warnings.add_if(is_local, "cluster.advertise", message);
}

fn cluster(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    let keys = &extended.cluster;
    warnings.add_if(
        keys.join_secret.is_some() && keys.join_secret == keys.relay_secret,
        "cluster.relay_secret",
        "equals cluster.join_secret, so a relay can add origins: use two secrets",
    );
    warnings.add_if(
        raw.cluster.role == NodeRole::Relay && keys.join_secret.is_some(),
        "cluster.join_secret",
        "lets whoever has this relay add origins: give relays only cluster.relay_secret",
    );
    warnings.plain_http("cluster.join_url", keys.join_url.as_ref(), "can read the secret and join");
    warnings.add_if(
        keys.first.is_some() && keys.join_url.is_none(),
        "cluster.first",
        "has no effect without cluster.join_url, so every new node begins a cluster of its own",
    );
    warnings.add_if(
        !keys.forget_relays_after.is_zero() && keys.forget_relays_after < RELAY_RESTART,
        "cluster.forget_relays_after",
        "is below a minute, so a relay that only restarts may be removed",
    );
    warnings.add_if(
        raw.cluster.propose_within <= raw.cluster.election_max,
        "cluster.propose_within",
        "is not longer than cluster.election_max, so publishers are refused during an election",
    );
}

fn certificate(acme: &Acme, warnings: &mut Warnings) {
    let (directory, has_domains) = (acme.directory.as_str(), !acme.domains.is_empty());
    warnings.add_if(
        has_domains && directory.contains("acme-staging"),
        "http.tls.acme.directory",
        "is a staging server, whose certificates no browser trusts",
    );
    warnings.add_if(
        !has_domains && acme.email.is_some(),
        "http.tls.acme.domains",
        "is empty, so no certificate is obtained",
    );
    warnings.add_if(
        acme.email.as_ref().is_some_and(|email| !email.contains('@')),
        "http.tls.acme.email",
        "is no e-mail address, so the issuer refuses the account",
    );
    for domain in acme.domains.iter().map(ToString::to_string) {
        warnings.add_if(
            directory.contains(".letsencrypt.org/") && is_private(&domain),
            "http.tls.acme.domains",
            format!("Let's Encrypt issues no certificate for {domain}, which is not a public name"),
        );
    }
}

fn limits(limits: &Limits, extended: &ExtendedConfig, warnings: &mut Warnings) {
    let (more, listeners) = (&extended.limits, extended.rooms.listeners);
    warnings.add_if(
        listeners != Rooms::default().listeners && listeners > limits.http_connections,
        "rooms.listeners",
        "cannot be reached, since each listener also counts against limits.http_connections",
    );
    warnings.add_if(
        (1..PLAYER_REQUESTS).contains(&more.client_requests),
        "limits.client_requests",
        format!("is below the {PLAYER_REQUESTS} requests per second of one LL-HLS player"),
    );
    let is_changed = more.client_downloads != ExtendedLimits::default().client_downloads;
    warnings.add_if(
        is_changed && more.client_downloads > more.downloads,
        "limits.client_downloads",
        "cannot be reached, since limits.downloads is lower",
    );
    warnings.add_if(
        limits.publisher_bitrate < BitRate::mbps(1),
        "limits.publisher_bitrate",
        "is below 1Mbps, so most video publishers are disconnected",
    );
    warnings.add_if(
        more.playlist_memory < ByteSize::mib(1),
        "limits.playlist_memory",
        "is below 1MiB, so only short recordings can be played",
    );
    warnings.add_if(
        !extended.auth.proxies.is_empty() && limits.http_idle_timeout <= PROXY_IDLE,
        "limits.http_idle_timeout",
        "is not above the 60 s for which proxies usually keep a connection, so a request may arrive \
         just as the node closes it",
    );
}

fn log(filter: &str, warnings: &mut Warnings) {
    let Ok(targets) = filter.parse::<Targets>() else { return };
    warnings.add_if(
        !targets.would_enable("headwater", &tracing::Level::ERROR),
        "log.filter",
        "hides the node's errors: start it with a level, as in \"info,headwater_sfu=debug\"",
    );
    warnings.add_if(
        targets.default_level() == Some(LevelFilter::TRACE),
        "log.filter",
        "traces every library, which slows the node: name a module, as in \
         \"info,headwater_sfu=trace\"",
    );
}

fn telemetry(telemetry: &Telemetry, warnings: &mut Warnings) {
    let has_headers = !telemetry.headers.is_empty();
    let Some(url) = &telemetry.otlp else {
        return warnings.add_if(has_headers, "telemetry.headers", "need telemetry.otlp");
    };
    warnings.plain_http("telemetry.otlp", has_headers.then_some(url), "can read its headers");
    let Ok(uri) = url.as_str().parse::<Uri>() else { return };
    warnings.add_if(
        uri.port_u16() == Some(OTLP_GRPC_PORT),
        "telemetry.otlp",
        "has the port of OTLP over gRPC, but the node sends HTTP, usually to port 4318",
    );
}
