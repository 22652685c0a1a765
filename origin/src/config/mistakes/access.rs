//! Mistakes that give access away, or lock clients out.

use headwater_access::Audience;
use ipnet::IpNet;

use super::{Warnings, nth};
use crate::config::{AuthRule, AuthUser, ExtendedConfig, RawConfig, SecondPublisher};

const PASSWORD_CHARS_MIN: usize = 8;
const WEBHOOK_SECRET_BYTES_MIN: usize = 16;
/// Prefixes of hashes that the node checks, and of hashes that it would take for the password.
const KNOWN_HASHES: [&str; 3] = ["argon2:", "$argon2", "sha256:"];
const OTHER_HASHES: [&str; 12] = [
    "$1$", "$2a$", "$2b$", "$2y$", "$5$", "$6$", "$y$", "$apr1$", "{SHA}", "bcrypt:", "md5:",
    "sha512:",
];
/// Codes that no country has, with what is probably meant.
const NO_COUNTRIES: [(&str, &str); 4] =
    [("UK", "\"GB\""), ("EN", "\"GB\""), ("EL", "\"GR\""), ("EU", "each member's code")];

pub(super) fn check(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    tokens(extended, warnings);
    openness(raw, extended, warnings);
    networks("auth.proxies", &extended.auth.proxies, warnings);
    warnings.add_if(
        extended.auth.proxies.iter().any(|network| network.prefix_len() == 0),
        "auth.proxies",
        "includes every address, so any client can claim another's and escape its limits: list \
         only your proxies",
    );
    for (index, user) in extended.users.iter().enumerate() {
        check_user(index, user, warnings);
    }
    for (index, rule) in extended.rules.iter().enumerate() {
        check_rule(index, rule, warnings);
    }
    webhooks(extended, warnings);
}

/// Whether this node's own settings can tell clients apart.
fn takes_credentials(extended: &ExtendedConfig) -> bool {
    let ExtendedConfig { auth, keys, users, .. } = extended;
    !keys.is_empty() || !users.is_empty() || !auth.jwks.is_empty() || auth.webhook.is_some()
}

/// Whether any client may publish and play every stream.
pub(super) fn is_open(raw: &RawConfig, extended: &ExtendedConfig) -> bool {
    raw.auth.open && extended.rules.is_empty()
}

fn tokens(extended: &ExtendedConfig, warnings: &mut Warnings) {
    let auth = &extended.auth;
    warnings.add_if(
        !auth.jwks.is_empty() && auth.audience.is_none(),
        "auth.jwks",
        "without auth.audience, tokens that the provider signs for other services count too, so \
         its tokens cannot use the API: set auth.audience",
    );
    for url in &auth.jwks {
        warnings.plain_http("auth.jwks", Some(url), "can add a key and sign tokens");
    }
    warnings.plain_http("auth.webhook", auth.webhook.as_ref(), "can read credentials and answer");
}

fn openness(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    let (auth, has_credentials) = (&extended.auth, takes_credentials(extended));
    warnings.add_if(
        raw.auth.open && !has_credentials && (auth.issuer.is_some() || auth.audience.is_some()),
        "auth.open",
        "is true, and auth.issuer and auth.audience protect nothing without [[auth.keys]] or \
         auth.jwks",
    );
    warnings.add_if(
        is_open(raw, extended) && raw.ingest.policy == SecondPublisher::Replace,
        "ingest.policy",
        "is \"replace\" on an open node, so anyone can take over a live stream: let only clients \
         with credentials publish",
    );
    warnings.add_if(
        has_credentials && !extended.rooms.guests.is_empty(),
        "rooms.guests",
        "lets clients without credentials chat and bid under any name: remove it after trying things \
         out",
    );
    let Some(stream) = &raw.srt.default_stream else { return };
    let rule = extended.rules.iter().find(|rule| crate::config::matches_any(&rule.streams, stream));
    let is_free = rule.map_or(raw.auth.open, |rule| rule.publish == Some(Audience::Anyone));
    warnings.add_if(
        has_credentials && auth.webhook.is_none() && !is_free,
        "srt.default_stream",
        format!(
            "callers without a stream id have no credentials, so they are refused: add a rule for \
             {stream} with publish = \"anyone\" and their `networks`"
        ),
    );
}

fn check_user(index: usize, user: &AuthUser, warnings: &mut Warnings) {
    warnings.add_if(
        user.publish.is_empty() && user.play.is_empty() && !user.api && !user.admin,
        nth("auth.users", index),
        "the user may do nothing: add `publish`, `play`, `api` or `admin`",
    );
    warnings.add_if(
        user.name.as_deref() == Some("any"),
        nth("auth.users.name", index),
        "\"any\" is an ordinary name here: to let in clients without credentials, add [[auth.rules]]",
    );
    networks(&nth("auth.users.networks", index), &user.networks, warnings);
    let Some(password) = &user.password else { return };
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|start| password.0.starts_with(start));
    let key = nth("auth.users.password", index);
    if has_prefix(&OTHER_HASHES) {
        let message = "looks like a hash of a kind that the node does not know, and is taken for the \
                       password itself: use `headwater token hash-password`";
        warnings.add(key, message);
    } else if !has_prefix(&KNOWN_HASHES) && password.0.chars().count() < PASSWORD_CHARS_MIN {
        let message = format!("can be guessed: use {PASSWORD_CHARS_MIN} characters or more");
        warnings.add(key, message);
    }
}

fn check_rule(index: usize, rule: &AuthRule, warnings: &mut Warnings) {
    let is_anywhere = rule.networks.is_empty() && rule.countries.is_empty();
    let is_for_all = rule.streams.iter().any(|pattern| pattern.to_string() == "**");
    warnings.add_if(
        rule.publish == Some(Audience::Anyone) && is_anywhere && is_for_all,
        nth("auth.rules.publish", index),
        "lets anyone publish under any name: narrow `streams`, or add `networks`",
    );
    networks(&nth("auth.rules.networks", index), &rule.networks, warnings);
    for (code, meant) in NO_COUNTRIES {
        warnings.add_if(
            rule.countries.iter().any(|country| country.to_string() == code),
            nth("auth.rules.countries", index),
            format!("no country has the code {code}: write {meant}"),
        );
    }
}

/// A slip in the prefix length turns an address into a large network.
fn networks(key: &str, networks: &[IpNet], warnings: &mut Warnings) {
    for network in networks.iter().filter(|network| network.trunc() != **network) {
        let (whole, address) = (network.trunc(), network.addr());
        warnings
            .add(key, format!("{network} means all of {whole}: write that, or {address} alone"));
    }
}

fn webhooks(extended: &ExtendedConfig, warnings: &mut Warnings) {
    for (index, webhook) in extended.webhooks.iter().enumerate() {
        warnings.plain_http(nth("webhooks.url", index), webhook.url.as_ref(), "can read events");
        warnings.add_if(
            webhook.secret.as_ref().is_some_and(|secret| secret.0.len() < WEBHOOK_SECRET_BYTES_MIN),
            nth("webhooks.secret", index),
            "can be guessed from a signature: `openssl rand -hex 24` makes a good one",
        );
        warnings.add_if(
            extended.webhooks[..index].contains(webhook),
            nth("webhooks", index),
            "repeats an earlier section: remove it",
        );
    }
    warnings.plain_http("rooms.filter", extended.rooms.filter.as_ref(), "can read the chat");
}
