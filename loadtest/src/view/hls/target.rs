//! Servers: addresses, the headers of every request, and failover.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;

use anyhow::{Context as _, bail};

use super::client::{ClientId, Turn};
use super::tls::Tls;
use crate::view::Target;

/// A server.
#[derive(Clone, Debug)]
pub struct Server {
    /// Its address.
    pub address: SocketAddr,
    /// `host:port` from the URL.
    pub authority: String,
    /// What follows the path in an HTTP/1.1 request: version and headers.
    pub tail: Arc<[u8]>,
    /// Bearer token.
    pub token: Option<String>,
    /// Whether playlists may be compressed with gzip.
    pub gzip: bool,
}

impl Server {
    /// Returns the server in `url`, and the path and query.
    ///
    /// # Errors
    /// `url` is not an `http` URL, or its host cannot be resolved.
    pub fn of(url: &str, token: Option<&str>, gzip: bool) -> anyhow::Result<(Self, Arc<str>)> {
        let uri: http::Uri = url.parse().with_context(|| format!("{url:?} is not a URL"))?;
        if uri.scheme_str() != Some("http") {
            bail!("{url:?} is not an http:// URL: give the server's plain HTTP address");
        }
        Self::at(&uri, token, gzip)
    }

    /// Like [`Self::of`], for HTTPS too.
    fn at(uri: &http::Uri, token: Option<&str>, gzip: bool) -> anyhow::Result<(Self, Arc<str>)> {
        let authority = uri.authority().context("the URL has no host")?.as_str().to_owned();
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 });
        let mut addresses =
            (host, port).to_socket_addrs().with_context(|| format!("cannot look up {host:?}"))?;
        let address = addresses.next().with_context(|| format!("{host:?} has no address"))?;
        let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        let mut tail =
            format!(" HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: {AGENT}\r\nAccept: */*\r\n",);
        if gzip {
            tail.push_str("Accept-Encoding: gzip\r\n");
        }
        if let Some(token) = token {
            if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
                bail!("a token must consist of visible ASCII characters");
            }
            tail.push_str(&format!("Authorization: Bearer {token}\r\n"));
        }
        tail.push_str("\r\n");
        let tail = Arc::from(tail.into_bytes());
        let server = Self { address, authority, tail, token: token.map(str::to_owned), gzip };
        Ok((server, Arc::from(path)))
    }

    /// Source address of a client. On loopback each client has its own, so that ports do not run
    /// out; otherwise `None`, and the system chooses.
    #[must_use]
    pub fn source(&self, client: ClientId) -> Option<SocketAddr> {
        match self.address.ip() {
            IpAddr::V4(ip) if ip.is_loopback() => {
                // From 127.16.0.1 on; no address ends in 0 or 255.
                let (high, low) = (client.0 / 254, client.0 % 254);
                let number = (127_u32 << 24) + (16 << 16) + (high << 8) + low + 1;
                let number = (number & 0x00ff_ffff) | (127 << 24);
                Some(SocketAddr::from((Ipv4Addr::from(number), 0)))
            }
            _ => None,
        }
    }
}

fn is_https(uri: &http::Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Servers with the same resources under the same paths.
#[derive(Clone, Debug)]
pub struct Servers {
    first: Server,
    others: Arc<[Server]>,
    /// Number of consecutive clients that start at the same server.
    clients_per_server: usize,
    turn: Turn,
    pub(super) tls: Option<Tls>,
}

impl From<Server> for Servers {
    fn from(first: Server) -> Self {
        let (others, turn) = Default::default();
        Self { first, others, clients_per_server: 1, turn, tls: None }
    }
}

impl Servers {
    /// Returns the servers of `target` and the paths of its streams.
    ///
    /// # Errors
    /// There is no server, a URL is invalid, or the paths differ between servers.
    pub fn of(target: &Target, gzip: bool) -> anyhow::Result<(Self, Vec<Arc<str>>)> {
        let (servers, paths) = Self::with_any_scheme(target, gzip)?;
        if servers.tls.is_some() {
            bail!("only the viewers of --hls can use https://, with --http 2");
        }
        Ok((servers, paths))
    }

    /// Like [`Self::of`], for clients that can use TLS.
    pub(super) fn with_any_scheme(
        target: &Target,
        gzip: bool,
    ) -> anyhow::Result<(Self, Vec<Arc<str>>)> {
        let first_url = target.servers.first().zip(target.paths.first());
        let first_url = first_url.map(|(base, path)| Target::url(base, path));
        let has_tls = first_url.is_some_and(|url| url.starts_with("https://"));
        let read = |base: &String| {
            let of_path = |path| {
                let (url, token) = (Target::url(base, path), target.token.as_deref());
                match url.parse() {
                    Ok(uri) if has_tls && is_https(&uri) => Server::at(&uri, token, gzip),
                    _ if has_tls => bail!("{url:?} is not an https:// URL, as the first one is"),
                    _ => Server::of(&url, token, gzip),
                }
            };
            let read = target.paths.iter().map(|path| of_path(path));
            let read = read.collect::<anyhow::Result<(Vec<_>, Vec<_>)>>()?;
            anyhow::Ok((read.0.into_iter().next().context("there is no stream to view")?, read.1))
        };
        let mut all = target.servers.iter().map(read);
        let (first, paths) = all.next().context("there is no server")??;
        let mut others = Vec::new();
        for (base, server) in target.servers.iter().skip(1).zip(all) {
            let (server, its_paths) = server?;
            if its_paths != paths {
                bail!(
                    "{base:?} has a different path than the first server: give URLs with the same path"
                );
            }
            others.push(server);
        }
        let (others, clients_per_server) = (others.into(), paths.len());
        let tls = has_tls.then(Tls::new).transpose()?;
        Ok((Self { first, others, clients_per_server, turn: Turn::default(), tls }, paths))
    }

    /// Sets the driver whose clients use these servers.
    #[must_use]
    pub fn in_turn(self, turn: Turn) -> Self {
        Self { turn, ..self }
    }

    /// The server with this index.
    #[must_use]
    pub fn get(&self, number: usize) -> &Server {
        let other = number.checked_sub(1).and_then(|number| self.others.get(number));
        other.unwrap_or(&self.first)
    }

    /// Index of the server that a client uses first.
    #[must_use]
    pub fn home(&self, client: ClientId) -> usize {
        self.turn.number(client) / self.clients_per_server.max(1) % self.count()
    }

    /// Index of the server for retrying a request that failed at `at` after `before` other
    /// failures. `home` is the client's current server. `None` if all servers have failed it.
    #[must_use]
    pub fn next(&self, home: usize, at: usize, before: usize) -> Option<usize> {
        // Another request of the client may have switched servers already.
        let next = if home == at { (at + 1) % self.count() } else { home };
        (before + 1 < self.count()).then_some(next)
    }

    fn count(&self) -> usize {
        1 + self.others.len()
    }
}

/// The `User-Agent` header.
pub const AGENT: &str = concat!("headwater-loadtest/", env!("CARGO_PKG_VERSION"));

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::Signalling;

    #[test]
    fn a_url_gives_the_server_the_path_and_the_requests_tail() {
        let (server, path) = Server::of("http://127.0.0.1:81/a?b=c", Some("t"), true).unwrap();
        assert_eq!((server.address.to_string(), &*path), ("127.0.0.1:81".into(), "/a?b=c"));
        let tail = std::str::from_utf8(&server.tail).unwrap();
        assert!(tail.starts_with(" HTTP/1.1\r\nHost: 127.0.0.1:81\r\n"), "{tail}");
        assert!(tail.ends_with("gzip\r\nAuthorization: Bearer t\r\n\r\n"), "{tail}");
        for wrong in ["https://127.0.0.1/", "127.0.0.1", "http://"] {
            assert!(Server::of(wrong, None, false).is_err(), "{wrong}");
        }
        assert!(Server::of("http://127.0.0.1/", Some("a\r\nb"), false).is_err());
    }

    fn target(servers: &[&str]) -> Target {
        let strings = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let paths = strings(&["/hls/a", "/hls/b"]);
        Target {
            servers: strings(servers),
            paths,
            signalling: Signalling::Whep,
            token: None,
            frame_interval_us: 1,
        }
    }

    #[test]
    fn clients_spread_over_servers_and_go_on_to_the_next_until_all_have_failed() {
        let three = ["http://127.0.0.1:1", "http://127.0.0.2:1/", "http://127.0.0.3:1"];
        let (servers, paths) = Servers::of(&target(&three), true).unwrap();
        assert_eq!(paths, [Arc::from("/hls/a"), Arc::from("/hls/b")]);
        let homes: Vec<_> = (0..8).map(|client| servers.home(ClientId(client))).collect();
        assert_eq!(homes, [0, 0, 1, 1, 2, 2, 0, 0], "both streams at each");
        let second = servers.clone().in_turn(Turn::new(1, 2));
        let homes: Vec<_> = (0..4).map(|client| second.home(ClientId(client))).collect();
        assert_eq!(homes, [0, 1, 2, 0], "the second of two threads has every other client");
        assert_eq!(servers.get(2).authority, "127.0.0.3:1");
        assert_eq!(servers.next(2, 2, 0), Some(0));
        assert_eq!(servers.next(0, 2, 0), Some(0), "it has gone there already");
        assert_eq!(servers.next(0, 0, 1), Some(1));
        assert_eq!(servers.next(1, 1, 2), None);
        assert!(Servers::of(&target(&["http://127.0.0.1", "http://127.0.0.2/x"]), true).is_err());
        assert!(Servers::of(&target(&[]), true).is_err());
    }

    #[test]
    fn clients_on_loopback_have_addresses_of_their_own() {
        let (server, _) = Server::of("http://127.0.0.1/", None, false).unwrap();
        let source = |number| server.source(ClientId(number)).unwrap().to_string();
        assert_eq!(source(0), "127.16.0.1:0");
        assert_eq!(source(253), "127.16.0.254:0");
        assert_eq!(source(254), "127.16.1.1:0");
        let other = Server { address: SocketAddr::from(([10, 0, 0, 1], 80)), ..server };
        assert_eq!(other.source(ClientId(0)), None);
    }
}
