//! How a client has come to this node, and so at which addresses it can reach another.
//!
//! A node's URL may be one that nobody chose, such as a container's. A client that cannot reach it must
//! be served here.

use std::net::IpAddr;

use headwater_access::request::nearness;
use headwater_access::{Access, Nearness};
use headwater_live::placer::Start;
use http::header::HOST;

/// From where an address can be reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scope {
    Machine,
    Private,
    Internet,
    /// A host name.
    Unknown,
}

impl Scope {
    fn of_address(address: IpAddr) -> Self {
        let is_private = match address {
            // The last are those of carriers' and clusters' own networks (RFC 6598).
            IpAddr::V4(it) => {
                let is_shared = matches!(it.octets(), [100, 64..128, ..]);
                it.is_private() || it.is_link_local() || is_shared
            }
            IpAddr::V6(it) => it.is_unique_local() || it.is_unicast_link_local(),
        };
        match address {
            _ if address.is_loopback() || address.is_unspecified() => Self::Machine,
            _ if is_private => Self::Private,
            _ => Self::Internet,
        }
    }

    /// Of `host` or `host:port`.
    fn of_authority(authority: &str) -> Self {
        let host = match authority.strip_prefix('[') {
            Some(rest) => rest.split(']').next(),
            None => authority.split(':').next(),
        };
        match host.unwrap_or_default() {
            "localhost" => Self::Machine,
            host => host.parse().map_or(Self::Unknown, Self::of_address),
        }
    }
}

fn authority_of(url: &str) -> &str {
    let (_, rest) = url.split_once("://").unwrap_or_default();
    rest.split('/').next().unwrap_or_default()
}

pub(crate) struct Visit<'a> {
    /// It came through a proxy, a cache or a load balancer.
    pub(crate) is_proxied: bool,
    is_secure: bool,
    client: Scope,
    host: &'a str,
    own_urls: &'a [String],
    /// Only this machine may play and publish.
    is_closed: bool,
}

impl<'a> Visit<'a> {
    /// `has_balancers` says whether `[auth] proxy_protocol` is set, which hides them from a request.
    pub(crate) fn of(
        start: &Start<'a>,
        access: &Access,
        own_urls: &'a [String],
        has_balancers: bool,
    ) -> Self {
        let http = start.http;
        let header = |name: &str| http.headers.get(name).and_then(|value| value.to_str().ok());
        let is_proxied = start.is_http_1_0
            || access.is_proxy(http.peer)
            || header("cdn-loop").is_some()
            || nearness(http.headers, http.uri, access) == Nearness::Proxied;
        let is_secure = match header("x-forwarded-proto") {
            Some(scheme) => !scheme.eq_ignore_ascii_case("http"),
            // A proxy that does not tell may have taken HTTPS.
            None => start.is_tls || is_proxied,
        };
        let host = http.uri.authority().map(|it| it.as_str()).or(header(HOST.as_str()));
        Self {
            is_proxied: is_proxied || has_balancers,
            is_secure,
            client: Scope::of_address(http.address(access)),
            host: host.unwrap_or_default(),
            own_urls,
            is_closed: !access.is_open() && !access.is_protected(),
        }
    }

    /// The one of another node's `urls` that the client can use. `are_stated` says whether the operator
    /// has set them.
    pub(crate) fn choose<'u>(&self, urls: &'u [String], are_stated: bool) -> Option<&'u str> {
        // Nodes that share a URL are behind one balancer, which may choose this one again.
        let usable = || {
            let others = urls.iter().filter(|url| !self.own_urls.contains(url));
            others.filter(|url| self.can_reach(authority_of(url), are_stated))
        };
        let plain = usable().find(|url| !self.is_secure && url.starts_with("http:"));
        plain.or_else(|| usable().find(|url| url.starts_with("https:"))).map(String::as_str)
    }

    fn can_reach(&self, authority: &str, is_stated: bool) -> bool {
        let (target, asked) = (Scope::of_authority(authority), Scope::of_authority(self.host));
        let came_by_own_url =
            self.own_urls.iter().any(|url| authority_of(url).eq_ignore_ascii_case(self.host));
        match target {
            _ if self.is_closed => target == Scope::Machine && self.client == Scope::Machine,
            Scope::Internet => true,
            Scope::Unknown => is_stated || came_by_own_url,
            _ if came_by_own_url && asked == target => true,
            // An address that is not the node's own has passed a NAT, as to a container.
            Scope::Private => {
                let is_direct = is_stated || came_by_own_url || asked == Scope::Unknown;
                self.client != Scope::Internet && is_direct
            }
            Scope::Machine => self.client == Scope::Machine,
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_access::request::HttpRequest;
    use headwater_live::placer::StartKind;

    use super::*;

    const STATED: bool = true;
    const DEFAULT: bool = false;

    struct Case {
        peer: &'static str,
        headers: Vec<(&'static str, &'static str)>,
        own: &'static str,
        is_tls: bool,
        is_http_1_0: bool,
        access: Access,
    }

    fn case(peer: &'static str, host: &'static str, own: &'static str) -> Case {
        let (headers, access) = (vec![("host", host)], Access::new(true));
        Case { peer, headers, own, is_tls: false, is_http_1_0: false, access }
    }

    fn public() -> Case {
        case("198.51.100.7", "live.example", "http://a.example")
    }

    impl Case {
        fn with(mut self, name: &'static str, value: &'static str) -> Self {
            self.headers.push((name, value));
            self
        }

        fn visit<T>(&self, look: impl FnOnce(Visit<'_>) -> T) -> T {
            let headers = self.headers.iter().map(|(name, value)| {
                (http::HeaderName::from_static(name), http::HeaderValue::from_static(value))
            });
            let (uri, headers) = (http::Uri::from_static("/"), headers.collect());
            let start = Start {
                kind: StartKind::Hls,
                stream: &"cam".parse().unwrap(),
                http: HttpRequest {
                    peer: self.peer.parse().unwrap(),
                    uri: &uri,
                    headers: &headers,
                },
                is_tls: self.is_tls,
                is_http_1_0: self.is_http_1_0,
            };
            look(Visit::of(&start, &self.access, &[self.own.to_owned()], false))
        }

        fn choose(&self, urls: &[&str], are_stated: bool) -> Option<String> {
            let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
            self.visit(|visit| visit.choose(&urls, are_stated).map(str::to_owned))
        }
    }

    #[test]
    fn a_client_is_sent_only_to_an_address_that_it_can_reach() {
        let container = || case("172.17.0.1", "localhost:8080", "http://172.18.0.2:8080");
        let office = || case("10.9.0.7", "live.example", "http://10.0.0.1:8080");
        let direct = || case("198.18.0.7", "127.0.0.1:8080", "http://127.0.0.1:8080");
        let closed = || Case { access: Access::new(false), ..case("::1", "localhost", "http://a") };
        for (case, url, is_stated, is_reached) in [
            (public(), "http://203.0.113.2:8080", DEFAULT, true),
            (public(), "http://[2001:db8::2]:8080", DEFAULT, true),
            (public(), "https://b.example/live", STATED, true),
            (public(), "http://pod-2.internal:8080", DEFAULT, false),
            (public(), "http://10.0.0.2:8080", STATED, false),
            (public(), "http://100.64.0.2:8080", DEFAULT, false),
            (public(), "http://[fd00::2]:8080", DEFAULT, false),
            (public(), "http://127.0.0.1:8081", STATED, false),
            (public(), "http://a.example", STATED, false),
            (container(), "http://172.18.0.3:8080", DEFAULT, false),
            (office(), "http://10.0.0.2:8080", DEFAULT, true),
            (direct(), "http://127.0.0.2:8080", DEFAULT, true),
            (closed(), "http://127.0.0.2:8080", DEFAULT, true),
            (closed(), "http://203.0.113.2:8080", STATED, false),
        ] {
            let chosen = case.choose(&[url], is_stated);
            assert_eq!(chosen.is_some(), is_reached, "from {} to {url}", case.peer);
        }
    }

    #[test]
    fn a_client_keeps_its_scheme_and_never_leaves_https() {
        let both = ["https://b.example", "http://b.example"];
        assert_eq!(public().choose(&both, STATED).unwrap(), both[1]);
        let by_proxy = |scheme| public().with("x-forwarded-proto", scheme);
        assert_eq!(by_proxy("http").choose(&both, STATED).unwrap(), both[1]);
        let silent_proxy = public().with("x-forwarded-for", "192.0.2.1");
        for secure in [Case { is_tls: true, ..public() }, by_proxy("https"), silent_proxy] {
            assert_eq!(secure.choose(&both, STATED).unwrap(), both[0]);
            assert_eq!(secure.choose(&both[1..], STATED), None);
        }
    }

    #[test]
    fn a_proxy_shows_by_its_headers_or_its_old_protocol() {
        let is_proxied = |case: Case| case.visit(|visit| visit.is_proxied);
        assert!(!is_proxied(public()));
        assert!(is_proxied(Case { is_http_1_0: true, ..public() }));
        for header in ["via", "x-forwarded-for", "forwarded", "cdn-loop"] {
            assert!(is_proxied(public().with(header, "x")), "{header}");
        }
    }
}
