//! Mistakes that give access away, or lock clients out.

use crate::{AuthRule, AuthUser, Findings, SecondPublisher, Tree, matches_any, nth};
use headwater_access::Audience;
use ipnet::IpNet;

const PASSWORD_CHARS_MIN: usize = 8;
/// Prefixes of hashes that the node checks, and of hashes that it would take for the password.
const KNOWN_HASHES: [&str; 3] = ["argon2:", "$argon2", "sha256:"];
const OTHER_HASHES: [&str; 12] = [
    "$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$y$", "$apr1$", "{SHA}", "bcrypt:", "md5:",
    "sha512:",
];
/// Codes that no country has, with what is probably meant.
const NO_COUNTRIES: [(&str, &str); 4] =
    [("UK", "\"GB\""), ("EN", "\"GB\""), ("EL", "\"GR\""), ("EU", "each member's code")];

pub(super) fn check(config: &Tree, findings: &mut Findings) {
    tokens(config, findings);
    openness(config, findings);
    networks("auth.proxies", &config.auth.proxies, findings);
    networks("auth.proxy_protocol", &config.auth.proxy_protocol, findings);
    findings.warn_if(
        config.auth.proxy_protocol.iter().any(|network| network.prefix_len() == 0),
        "auth.proxy_protocol",
        "lets every client choose its address: list only your load balancers",
    );
    findings.warn_if(
        config.auth.proxies.iter().any(|network| network.prefix_len() == 0),
        "auth.proxies",
        "includes every address, so any client can claim another's and escape its limits: list \
         only your proxies",
    );
    for (index, user) in config.users.iter().enumerate() {
        check_user(index, user, findings);
    }
    for (index, rule) in config.rules.iter().enumerate() {
        check_rule(index, rule, findings);
    }
}

fn tokens(config: &Tree, findings: &mut Findings) {
    let auth = &config.auth;
    findings.warn_if(
        !auth.jwks.is_empty() && auth.audience.is_none() && auth.jwks_audience.is_none(),
        "auth.jwks",
        "without auth.audience, tokens that the provider signs for other services count too, so \
         its tokens cannot use the API: set auth.jwks_audience",
    );
    for url in &auth.jwks {
        findings.plain_http("auth.jwks", Some(url), "can add a key and sign tokens");
    }
    findings.plain_http("auth.webhook", auth.webhook.as_ref(), "can read credentials and answer");
}

fn openness(config: &Tree, findings: &mut Findings) {
    let (auth, has_credentials) = (&config.auth, config.takes_credentials());
    findings.warn_if(
        config.auth.open && !has_credentials && (auth.issuer.is_some() || auth.audience.is_some()),
        "auth.open",
        "is true, and auth.issuer and auth.audience protect nothing without [[auth.keys]] or \
         auth.jwks",
    );
    findings.warn_if(
        config.is_open() && config.ingest.policy == SecondPublisher::Replace,
        "ingest.policy",
        "is \"replace\" on an open node, so anyone can take over a live stream: let only clients \
         with credentials publish",
    );
    let Some(stream) = &config.srt.default_stream else { return };
    let rule = config.rules.iter().find(|rule| matches_any(&rule.streams, stream));
    let is_free = rule.map_or(config.auth.open, |rule| rule.publish == Some(Audience::Anyone));
    findings.warn_if(
        has_credentials && auth.webhook.is_none() && !is_free,
        "srt.default_stream",
        format!(
            "callers without a stream id have no credentials, so they are refused: add a rule for \
             {stream} with publish = \"anyone\" and their `networks`"
        ),
    );
}

fn check_user(index: usize, user: &AuthUser, findings: &mut Findings) {
    findings.warn_if(
        user.publish.is_empty() && user.play.is_empty() && !user.api && !user.admin,
        nth("auth.users", index),
        "the user may do nothing: add `publish`, `play`, `api` or `admin`",
    );
    findings.warn_if(
        user.name.as_deref() == Some("any"),
        nth("auth.users.name", index),
        "\"any\" is an ordinary name here: to let in clients without credentials, add [[auth.rules]]",
    );
    networks(&nth("auth.users.networks", index), &user.networks, findings);
    let Some(password) = &user.password else { return };
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|start| password.0.starts_with(start));
    let key = nth("auth.users.password", index);
    if has_prefix(&OTHER_HASHES) {
        let message = "looks like a hash of a kind that the node does not know, and is taken for the \
                       password itself: use `headwater token hash-password`";
        findings.warn(key, message);
    } else if !has_prefix(&KNOWN_HASHES) && password.0.chars().count() < PASSWORD_CHARS_MIN {
        let message = format!("can be guessed: use {PASSWORD_CHARS_MIN} characters or more");
        findings.warn(key, message);
    }
}

fn check_rule(index: usize, rule: &AuthRule, findings: &mut Findings) {
    let is_anywhere = rule.networks.is_empty() && rule.countries.is_empty();
    let is_for_all = rule.streams.iter().any(|pattern| pattern.to_string() == "**");
    findings.warn_if(
        rule.publish == Some(Audience::Anyone) && is_anywhere && is_for_all,
        nth("auth.rules.publish", index),
        "lets anyone publish under any name: narrow `streams`, or add `networks`",
    );
    networks(&nth("auth.rules.networks", index), &rule.networks, findings);
    for (code, meant) in NO_COUNTRIES {
        findings.warn_if(
            rule.countries.iter().any(|country| country.to_string() == code),
            nth("auth.rules.countries", index),
            format!("no country has the code {code}: write {meant}"),
        );
    }
}

/// A slip in the prefix length turns an address into a large network.
fn networks(key: &str, networks: &[IpNet], findings: &mut Findings) {
    for network in networks.iter().filter(|network| network.trunc() != **network) {
        let (whole, address) = (network.trunc(), network.addr());
        findings
            .warn(key, format!("{network} means all of {whole}: write that, or {address} alone"));
    }
}
