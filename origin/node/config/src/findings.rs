//! Collects the errors and warnings about a configuration. None quotes a secret.

use std::collections::HashMap;
use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use http::Uri;

use crate::{ConfigError, HttpUrl, Origin, Value};

/// What reading and checking have found.
#[derive(Debug, Default)]
pub struct Findings {
    pub errors: Vec<ConfigError>,
    pub warnings: Vec<String>,
    /// Of the keys that were set to a valid value.
    pub(crate) origins: HashMap<String, Origin>,
    listeners: Vec<Listener>,
}

/// The ports of an enabled listener.
#[derive(Clone, Copy, Debug)]
pub struct Listener {
    pub key: &'static str,
    /// `TCP` or `UDP`.
    pub transport: &'static str,
    pub address: SocketAddr,
    /// The number of consecutive ports.
    pub ports: u16,
}

impl Listener {
    /// Port 0 never collides.
    fn collides_with(&self, other: &Self) -> bool {
        let (a, b) = (self.address, other.address);
        let same_ip = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
        let (a_first, b_first) = (u32::from(a.port()), u32::from(b.port()));
        let (a_end, b_end) = (a_first + u32::from(self.ports), b_first + u32::from(other.ports));
        let overlap = a_first != 0 && b_first != 0 && a_first < b_end && b_first < a_end;
        self.transport == other.transport && same_ip && overlap
    }

    fn used_by(&self, other: &Self) -> (&'static str, String) {
        let Self { key, transport, address, .. } = self;
        (key, format!("{address} ({transport}) is already used by {}", other.key))
    }
}

impl Findings {
    /// Where `key`, such as `http.listen`, was set.
    pub fn origin(&self, key: &str) -> Origin {
        self.origins.get(key).cloned().unwrap_or(Origin::Default)
    }

    pub(crate) fn is_given(&self, key: &str) -> bool {
        self.origins.contains_key(key)
    }

    pub(crate) fn error_at(&mut self, origin: Origin, key: &str, message: String) {
        self.errors.push(ConfigError { origin, key: key.to_owned(), message });
    }

    /// Refuses the configuration because of `key`.
    pub fn error_if(&mut self, is_wrong: bool, key: &str, message: &str) {
        if is_wrong {
            self.error_at(self.origin(key), key, message.to_owned());
        }
    }

    /// Reports a conflict on the first of two keys that was set explicitly: a default has no line to
    /// point to.
    pub fn conflict(&mut self, one: (&str, String), other: (&str, String)) {
        let blames_first = self.is_given(one.0) || !self.is_given(other.0);
        let (key, message) = if blames_first { one } else { other };
        self.error_at(self.origin(key), key, message);
    }

    /// Reports two values that are too large or too small for each other. Each side is a key, its
    /// rule relative to the other key, and its value.
    pub fn out_of_order<T: Value>(&mut self, one: (&str, &str, T), other: (&str, &str, T)) {
        let message = |rule, (key, _, value): &(&str, &str, T)| {
            format!("must {rule} {key}, which is {}", value.render())
        };
        self.conflict((one.0, message(one.1, &other)), (other.0, message(other.1, &one)));
    }

    /// Reports a conflict with each listener so far that has one of these ports.
    pub fn listen(&mut self, new: Listener) {
        for known in self.listeners.clone().iter().filter(|known| known.collides_with(&new)) {
            self.conflict(new.used_by(known), known.used_by(&new));
        }
        self.listeners.push(new);
    }

    /// Warns of a value that is valid, but that an operator would probably regret.
    pub fn warn(&mut self, key: impl Display, message: impl Display) {
        self.warnings.push(format!("{key}: {message}"));
    }

    pub fn warn_if(&mut self, is_odd: bool, key: impl Display, message: impl Display) {
        if is_odd {
            self.warn(key, message);
        }
    }

    /// Warns if `url` is plain HTTP to a host on the internet. `risk` follows "anyone on the path".
    pub fn plain_http(&mut self, key: impl Display, url: Option<&HttpUrl>, risk: &str) {
        let uri = url.and_then(|url| url.as_str().parse::<Uri>().ok());
        let plain = uri.filter(|uri| uri.scheme_str() == Some("http"));
        if plain.as_ref().and_then(Uri::host).is_some_and(|host| !is_private(host)) {
            self.warn(key, format!("is plain HTTP, so anyone on the path {risk}: use https://"));
        }
    }

    /// Warns if the system empties `folder`.
    pub fn temporary(&mut self, key: impl Display, folder: &Path) {
        let found = ["/tmp", "/dev/shm", "/run"].into_iter().find(|root| folder.starts_with(root));
        if let Some(root) = found {
            self.warn(
                key,
                format!("is in {root}, which a reboot may empty: choose a lasting folder"),
            );
        }
    }
}

/// Names a key of the repeated section at `index`.
pub fn nth(key: &str, index: usize) -> String {
    format!("{key} (section {})", index + 1)
}

/// Whether a host's name or address is not of the public internet.
pub(crate) fn is_private(host: &str) -> bool {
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
