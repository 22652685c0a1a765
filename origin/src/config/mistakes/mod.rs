//! Warns of values that are valid, but that an operator would probably regret.

mod access;
mod media;
mod node;
mod patterns;
mod recording;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::path::Path;

use http::Uri;

use super::access_values::HttpUrl;
use super::extended::ExtendedConfig;
use super::schema::RawConfig;

/// The warnings for a valid configuration, in which the keys `given` were set. None quotes a secret.
pub(super) fn find(
    raw: &RawConfig,
    extended: &ExtendedConfig,
    given: &BTreeSet<String>,
) -> Vec<String> {
    let mut warnings = Warnings::default();
    access::check(raw, extended, &mut warnings);
    patterns::check(raw, extended, &mut warnings);
    recording::check(extended, &mut warnings);
    media::check(raw, extended, &mut warnings);
    node::check(raw, extended, given, &mut warnings);
    warnings.0
}

#[derive(Default)]
struct Warnings(Vec<String>);

impl Warnings {
    fn add(&mut self, key: impl Display, message: impl Display) {
        self.0.push(format!("{key}: {message}"));
    }

    fn add_if(&mut self, is_odd: bool, key: impl Display, message: impl Display) {
        if is_odd {
            self.add(key, message);
        }
    }

    /// Warns if `url` is plain HTTP to a host on the internet. `risk` follows "anyone on the path".
    fn plain_http(&mut self, key: impl Display, url: Option<&HttpUrl>, risk: &str) {
        let uri = url.and_then(|url| url.as_str().parse::<Uri>().ok());
        let plain = uri.filter(|uri| uri.scheme_str() == Some("http"));
        if plain.as_ref().and_then(Uri::host).is_some_and(|host| !is_private(host)) {
            self.add(key, format!("is plain HTTP, so anyone on the path {risk}: use https://"));
        }
    }

    /// Warns if the system empties `folder`.
    fn temporary(&mut self, key: impl Display, folder: &Path) {
        let found = ["/tmp", "/dev/shm", "/run"].into_iter().find(|root| folder.starts_with(root));
        if let Some(root) = found {
            self.add(
                key,
                format!("is in {root}, which a reboot may empty: choose a lasting folder"),
            );
        }
    }
}

/// Names a key of the repeated section at `index`.
fn nth(key: &str, index: usize) -> String {
    format!("{key} (section {})", index + 1)
}

/// Whether a host's name or address is not of the public internet.
fn is_private(host: &str) -> bool {
    const DOMAINS: [&str; 8] =
        ["localhost", "local", "internal", "lan", "svc", "consul", "arpa", "test"];
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V4(ip)) => {
            let is_shared = matches!(ip.octets(), [100, 64..128, ..]);
            ip.is_private() || ip.is_loopback() || ip.is_link_local() || is_shared
        }
        Ok(IpAddr::V6(ip)) => {
            ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local()
        }
        Err(_) => host.rsplit_once('.').is_none_or(|(_, last)| DOMAINS.contains(&last)),
    }
}
