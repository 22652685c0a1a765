//! Mistakes in a node's addresses, cluster, limits and log.

use crate::findings::is_private;
use crate::{Acme, BitRate, ClusterSection, Findings, NodeRole, Tree};
use std::net::IpAddr;
use std::time::Duration;

use http::Uri;
use tracing_subscriber::filter::{LevelFilter, Targets};

/// A relay's restart or upgrade may take this long.
const RELAY_RESTART: Duration = Duration::from_secs(60);
/// The usual idle timeout of proxies.
const PROXY_IDLE: Duration = Duration::from_secs(60);
/// Requests per second of one LL-HLS player.
const PLAYER_REQUESTS: u32 = 20;

pub(super) fn check(config: &Tree, findings: &mut Findings) {
    findings.temporary("data", &config.general.data);
    addresses(config, findings);
    cluster(config, findings);
    certificate(&config.acme, findings);
    limits(config, findings);
    let has_capacity = findings.is_given("cluster.capacity")
        || config.cluster.capacity != ClusterSection::default().capacity;
    findings.warn_if(
        config.limits.uplink_load > 0 && !has_capacity,
        "limits.uplink_load",
        "is a percentage of cluster.capacity, which is not set: give the link's bandwidth there",
    );
    log(&config.log.filter.0, findings);
}

fn is_loopback(host: &str) -> bool {
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host == "localhost", |ip| ip.is_loopback() || ip.is_unspecified())
}

fn addresses(config: &Tree, findings: &mut Findings) {
    if config.cluster.listen.ip().is_loopback() {
        return;
    }
    let message = "names this machine's loopback address, which other machines cannot reach";
    let mut urls = config.cluster.http.iter().filter_map(|url| url.as_str().parse::<Uri>().ok());
    findings.warn_if(urls.any(|url| url.host().is_some_and(is_loopback)), "cluster.http", message);
    let advertised = config.cluster.advertise.as_ref();
    let is_local = advertised.is_some_and(|address| is_loopback(address.host()));
    findings.warn_if(is_local, "cluster.advertise", message);
}

fn cluster(config: &Tree, findings: &mut Findings) {
    let keys = &config.cluster;
    findings.warn_if(
        keys.join_secret.is_some() && keys.join_secret == keys.relay_secret,
        "cluster.relay_secret",
        "equals cluster.join_secret, so a relay can add origins: use two secrets",
    );
    findings.warn_if(
        config.cluster.role == NodeRole::Relay && keys.join_secret.is_some(),
        "cluster.join_secret",
        "lets whoever has this relay add origins: give relays only cluster.relay_secret",
    );
    findings.plain_http("cluster.join_url", keys.join_url.as_ref(), "can read the secret and join");
    findings.warn_if(
        keys.first.is_some() && keys.join_url.is_none(),
        "cluster.first",
        "has no effect without cluster.join_url, so every new node begins a cluster of its own",
    );
    findings.warn_if(
        !keys.forget_relays_after.is_zero() && keys.forget_relays_after < RELAY_RESTART,
        "cluster.forget_relays_after",
        "is below a minute, so a relay that only restarts may be removed",
    );
    findings.warn_if(
        config.cluster.propose_within <= config.cluster.election_max,
        "cluster.propose_within",
        "is not longer than cluster.election_max, so publishers are refused during an election",
    );
}

fn certificate(acme: &Acme, findings: &mut Findings) {
    let (directory, has_domains) = (acme.directory.as_str(), !acme.domains.is_empty());
    findings.warn_if(
        has_domains && directory.contains("acme-staging"),
        "http.tls.acme.directory",
        "is a staging server, whose certificates no browser trusts",
    );
    findings.warn_if(
        !has_domains && acme.email.is_some(),
        "http.tls.acme.domains",
        "is empty, so no certificate is obtained",
    );
    findings.warn_if(
        acme.email.as_ref().is_some_and(|email| !email.contains('@')),
        "http.tls.acme.email",
        "is no e-mail address, so the issuer refuses the account",
    );
    for domain in acme.domains.iter().map(ToString::to_string) {
        findings.warn_if(
            directory.contains(".letsencrypt.org/") && is_private(&domain),
            "http.tls.acme.domains",
            format!("Let's Encrypt issues no certificate for {domain}, which is not a public name"),
        );
    }
}

fn limits(config: &Tree, findings: &mut Findings) {
    let limits = &config.limits;
    findings.warn_if(
        (1..PLAYER_REQUESTS).contains(&limits.client_requests),
        "limits.client_requests",
        format!("is below the {PLAYER_REQUESTS} requests per second of one LL-HLS player"),
    );
    findings.warn_if(
        limits.publisher_bitrate < BitRate::mbps(1),
        "limits.publisher_bitrate",
        "is below 1Mbps, so most video publishers are disconnected",
    );
    findings.warn_if(
        !config.auth.proxies.is_empty() && limits.http_idle_timeout <= PROXY_IDLE,
        "limits.http_idle_timeout",
        "is not above the 60 s for which proxies usually keep a connection, so a request may arrive \
         just as the node closes it",
    );
}

fn log(filter: &str, findings: &mut Findings) {
    let Ok(targets) = filter.parse::<Targets>() else { return };
    findings.warn_if(
        !targets.would_enable("headwater", &tracing::Level::ERROR),
        "log.filter",
        "hides the node's errors: start it with a level, as in \"info,headwater_sfu=debug\"",
    );
    findings.warn_if(
        targets.default_level() == Some(LevelFilter::TRACE),
        "log.filter",
        "traces every library, which slows the node: name a module, as in \
         \"info,headwater_sfu=trace\"",
    );
}
