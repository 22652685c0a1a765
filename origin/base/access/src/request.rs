//! Extracts what the access check needs from an HTTP request.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_media::StreamName;
use http::header::{AUTHORIZATION, HOST, HeaderValue, ORIGIN, USER_AGENT};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, Uri};

use crate::{Access, AccessRequest, Action, Credentials, Nearness, Protocol};

/// The parts of an HTTP request that bear on access.
#[derive(Clone, Copy)]
pub struct HttpRequest<'a> {
    /// The connection's source address.
    pub peer: IpAddr,
    /// The request's target.
    pub uri: &'a Uri,
    /// Its headers.
    pub headers: &'a HeaderMap,
}

impl HttpRequest<'_> {
    /// The question for `access`.
    #[must_use]
    pub fn question(
        self,
        access: &Access,
        action: Action,
        stream: Option<&StreamName>,
        protocol: Protocol,
    ) -> AccessRequest {
        let mut request =
            AccessRequest::new(action, stream, protocol, self.peer).with(self.credentials());
        request.address = self.address(access);
        request.nearness = nearness(self.headers, self.uri, access);
        request.cross_site = self.is_cross_site();
        request.user_agent = self.text(&USER_AGENT).unwrap_or_default().to_owned();
        request
    }

    /// The client's address: the last in `X-Forwarded-For` that a trusted proxy added.
    #[must_use]
    pub fn address(self, access: &Access) -> IpAddr {
        let lists = self.headers.get_all("x-forwarded-for").iter().rev();
        let mut hops = lists.flat_map(|list| list.to_str().unwrap_or_default().rsplit(','));
        let mut address = self.peer.to_canonical();
        while access.is_proxy(address)
            && let Some(hop) = hops.next().and_then(parse_hop)
        {
            address = hop;
        }
        address
    }

    /// `WWW-Authenticate` for a 401. Browsers would answer `Basic` with a dialog of their own;
    /// ffmpeg and VLC send a password only if it comes first.
    #[must_use]
    pub fn challenge(self, access: &Access) -> HeaderValue {
        let is_browser = self.text(&USER_AGENT).is_some_and(|agent| agent.starts_with("Mozilla/"));
        let basic = access.has_users() && !is_browser;
        HeaderValue::from_static(if basic { "Basic realm=\"headwater\", Bearer" } else { "Bearer" })
    }

    fn credentials(self) -> Credentials {
        let mut credentials = Credentials::from_query(self.uri.query().unwrap_or_default());
        let values = self.headers.get_all(AUTHORIZATION).iter();
        for (scheme, value) in values.filter_map(|value| value.to_str().ok()?.split_once(' ')) {
            let value = value.trim();
            let login = match scheme.to_ascii_lowercase().as_str() {
                "basic" => {
                    String::from_utf8(BASE64_STANDARD.decode(value).unwrap_or_default()).ok()
                }
                // MediaMTX's form for encoders that have only a token field.
                "bearer" if value.contains(':') => Some(value.to_owned()),
                "bearer" => {
                    credentials.add_token(value);
                    None
                }
                _ => continue,
            };
            if let Some((user, password)) = login.as_deref().and_then(|it| it.split_once(':')) {
                (credentials.user, credentials.password) =
                    (Some(user.into()), Some(password.into()));
            }
            credentials.in_header = true;
        }
        credentials
    }

    /// A proxy may have replaced `Host`. No page can set the other two headers.
    fn is_cross_site(self) -> bool {
        if !self.headers.contains_key(ORIGIN) || self.text(&FETCH_SITE) == Some("same-origin") {
            return false;
        }
        let host = self.uri.authority().map(Authority::as_str).or(self.text(&HOST));
        let page = self.text(&ORIGIN).and_then(|origin| Some(origin.split_once("://")?.1));
        page.is_none() || ![host, self.text(&FORWARDED_HOST)].contains(&page)
    }

    fn text(&self, name: &http::HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// An entry of `X-Forwarded-For`; some load balancers add the port.
fn parse_hop(text: &str) -> Option<IpAddr> {
    let with_port = || text.trim().parse::<SocketAddr>().ok().map(|it| it.ip());
    text.trim().parse().ok().or_else(with_port).map(|ip: IpAddr| ip.to_canonical())
}

/// Classifies a request by its proxy, `Host` and `Origin` headers.
pub fn nearness(headers: &HeaderMap, uri: &Uri, access: &Access) -> Nearness {
    if FORWARDED.iter().any(|name| headers.contains_key(name)) {
        return Nearness::Proxied;
    }
    let host = headers.get(HOST).and_then(|value| value.to_str().ok());
    let authority = uri.authority().map(Authority::as_str).or(host);
    match authority.map(str::parse::<Authority>) {
        Some(Ok(authority)) if !is_local_host(authority.host(), access) => Nearness::ForeignHost,
        _ if headers.get(ORIGIN).is_some_and(|it| !is_local_origin(it, access)) => {
            Nearness::ForeignPage
        }
        _ => Nearness::Direct,
    }
}

/// Whether `origin` is a page on this machine. Any page open in a local browser can send requests.
fn is_local_origin(origin: &HeaderValue, access: &Access) -> bool {
    let origin = origin.to_str().ok().and_then(|text| text.parse::<Uri>().ok());
    // Sandboxed pages send `null`.
    let page = origin.as_ref().filter(|origin| origin.scheme().is_some());
    page.and_then(Uri::host).is_some_and(|host| is_local_host(host, access))
}

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// Headers that reveal a proxy.
static FORWARDED: [HeaderName; 6] = [
    http::header::FORWARDED,
    HeaderName::from_static("x-forwarded-for"),
    FORWARDED_HOST,
    HeaderName::from_static("x-forwarded-proto"),
    HeaderName::from_static("x-real-ip"),
    http::header::VIA,
];

/// Whether `host` can only refer to this machine.
fn is_local_host(host: &str, access: &Access) -> bool {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    match bare.parse::<IpAddr>() {
        Ok(address) => access.is_own(address),
        Err(_) => access.is_own_name(host),
    }
}

/// The token of an `Authorization: Bearer` header.
pub fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Decodes `%XX` escapes, replacing invalid UTF-8.
pub fn percent_decoded(text: &str) -> Cow<'_, str> {
    // Fast path: few requests have escapes.
    if !text.contains('%') {
        return Cow::Borrowed(text);
    }
    percent_encoding::percent_decode_str(text).decode_utf8_lossy()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(uri: &str) -> http::request::Parts {
        http::Request::builder().uri(uri).body(()).unwrap().into_parts().0
    }

    #[test]
    fn proxy_host_and_origin_headers_classify_a_request() {
        let of = |uri: &str, name: &'static str, value: &'static str| {
            let mut parts = parts(uri);
            parts.headers.insert(name, http::HeaderValue::from_static(value));
            let access = Access::new(false).named(String::from("Box"));
            nearness(&parts.headers, &parts.uri, &access)
        };
        for host in ["127.0.0.1:8080", "[::1]:8080", "localhost", "a.localhost:1", "box", "%x%"] {
            assert_eq!(of("/", "host", host), Nearness::Direct, "{host}");
        }
        for host in ["example.org", "evil.example.:80", "foo", "10.0.0.1", "[2001:db8::1]:80"] {
            assert_eq!(of("/", "host", host), Nearness::ForeignHost, "{host}");
        }
        assert_eq!(of("http://example.org/", "host", "localhost"), Nearness::ForeignHost);
        for page in ["http://localhost:3000", "http://127.0.0.1:8080"] {
            assert_eq!(of("/", "origin", page), Nearness::Direct, "{page}");
        }
        for page in ["https://evil.example", "http://10.0.0.1:80", "null"] {
            assert_eq!(of("/", "origin", page), Nearness::ForeignPage, "{page}");
        }
        assert_eq!(of("/", "x-forwarded-for", "10.0.0.1"), Nearness::Proxied);
        assert_eq!(of("/", "forwarded", "for=10.0.0.1"), Nearness::Proxied);
        assert_eq!(of("/", "via", "1.1 example.org"), Nearness::Proxied);
    }

    #[test]
    fn the_nodes_own_page_is_known_behind_a_proxy_that_replaces_host() {
        for (name, value, is_cross_site) in [
            ("sec-fetch-site", "same-origin", false),
            ("x-forwarded-host", "live.example", false),
            ("host", "live.example", false),
            ("sec-fetch-site", "same-site", true),
            ("x-forwarded-host", "shop.example", true),
        ] {
            let mut parts = parts("/");
            for (name, value) in
                [("host", "upstream"), ("origin", "https://live.example"), (name, value)]
            {
                parts.headers.insert(name, HeaderValue::from_static(value));
            }
            let (peer, uri, headers) = ([127, 0, 0, 1].into(), &parts.uri, &parts.headers);
            assert_eq!(
                HttpRequest { peer, uri, headers }.is_cross_site(),
                is_cross_site,
                "{value}"
            );
        }
    }

    #[test]
    fn the_listen_address_is_a_local_host_and_origin() {
        let access = Access::new(false).at(IpAddr::from([10, 0, 0, 1]));
        let of = |host: &'static str, origin: &'static str| {
            let mut parts = parts("/");
            for (name, value) in [(HOST, host), (ORIGIN, origin)] {
                parts.headers.insert(name, HeaderValue::from_static(value));
            }
            nearness(&parts.headers, &parts.uri, &access)
        };
        let page = "http://10.0.0.1:8080";
        assert_eq!(of("10.0.0.1:8080", page), Nearness::Direct);
        assert_eq!(of("10.0.0.2:8080", page), Nearness::ForeignHost);
        assert_eq!(of("10.0.0.1:8080", "https://evil.example"), Nearness::ForeignPage);
        assert_eq!(of("evil.example", page), Nearness::ForeignHost);
    }
}
