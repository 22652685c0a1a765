//! Parses and validates paths, headers and query parameters.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::str::FromStr;

use axum::extract::Path;
use axum::extract::rejection::PathRejection;
use headwater_access::Access;
use headwater_access::request::{HttpRequest, percent_decoded};
use headwater_media::{SessionId, StreamName};
use http::header::{CONNECTION, HOST, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Request, StatusCode, Uri, Version};

use crate::Problem;
use crate::errors::no_such_session;
use crate::service::HEADER_FIELDS_MAX;

/// A path parameter as the router extracts it.
pub type PathParam = Result<Path<String>, PathRejection>;

/// Unwraps a path parameter.
pub fn path(path: PathParam) -> Result<String, Problem> {
    path.map(|Path(text)| text).map_err(|_| path_is_not_text())
}

pub(crate) fn path_is_not_text() -> Problem {
    invalid_name("the path is not UTF-8".to_owned())
}

fn invalid_name(detail: String) -> Problem {
    let title = "Invalid stream name";
    Problem::new(StatusCode::BAD_REQUEST, "invalid-stream-name", title, detail)
}

/// The client's address, for display and fair sharing; never for authorization. Besides `[auth]
/// proxies`, a proxy on this machine is trusted for the `X-Forwarded-For` entry that it appended.
pub fn client(peer: SocketAddr, headers: &HeaderMap, access: &Access) -> SocketAddr {
    if access.is_proxy(peer.ip()) && headers.contains_key("x-forwarded-for") {
        let request = HttpRequest { peer: peer.ip(), uri: &Uri::default(), headers };
        return SocketAddr::new(request.address(access), 0);
    }
    if !access.is_own(peer.ip()) {
        return peer;
    }
    let last = headers.get_all("x-forwarded-for").iter().next_back();
    let last = last.and_then(|value| value.to_str().ok()?.rsplit(',').next());
    let ip = last.and_then(|text| text.trim().parse::<IpAddr>().ok());
    ip.map_or(peer, |ip| SocketAddr::new(ip, 0))
}

/// Requires exactly one valid `Host` in HTTP/1.1 and at most one otherwise (RFC 9112 §3.2). An
/// intermediary could interpret other requests differently than this server.
pub fn host<B>(request: &Request<B>) -> Result<(), Problem> {
    let mut hosts = request.headers().get_all(HOST).iter();
    let detail = match (hosts.next(), hosts.next()) {
        (None, _) if request.version() == Version::HTTP_11 => "HTTP/1.1 requires a Host header",
        (Some(_), Some(_)) => "send only one Host header",
        (Some(value), None) if !value.to_str().is_ok_and(is_host) => {
            "the Host header must be a name or an address with an optional port"
        }
        _ => return Ok(()),
    };
    let problem = Problem::new(StatusCode::BAD_REQUEST, "invalid-host", "Invalid host", detail);
    Err(match request.version() {
        Version::HTTP_2 | Version::HTTP_3 => problem,
        _ => problem.with_header(CONNECTION, HeaderValue::from_static("close")),
    })
}

/// Enforces [`HEADER_FIELDS_MAX`].
pub fn fields<B>(request: &Request<B>) -> Result<(), Problem> {
    if request.headers().len() <= HEADER_FIELDS_MAX {
        return Ok(());
    }
    let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
    let detail = format!("a request may have at most {HEADER_FIELDS_MAX} header fields");
    Err(Problem::new(status, "header-too-large", "Header too large", detail))
}

/// Whether `text` matches `uri-host [":" port]` (RFC 9110 §7.2), which may be empty.
pub fn is_host(text: &str) -> bool {
    let (is_valid, port) = match text.strip_prefix('[').map(|rest| rest.split_once(']')) {
        Some(Some((literal, port))) => (literal.parse::<Ipv6Addr>().is_ok(), port),
        Some(None) => return false,
        None => {
            let (name, port) = text.split_at(text.find(':').unwrap_or(text.len()));
            let is_name_byte =
                |byte: u8| byte.is_ascii_alphanumeric() || HOST_PUNCTUATION.contains(&byte);
            (name.bytes().all(is_name_byte), port)
        }
    };
    let digits = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    is_valid && (port.is_empty() || port.strip_prefix(':').is_some_and(digits))
}

/// Characters allowed in host names besides letters and digits (RFC 3986 §3.2.2).
const HOST_PUNCTUATION: &[u8] = b"-._~%!$&'()*+,;=";

/// Parses a stream name.
pub fn stream(text: &str) -> Result<StreamName, Problem> {
    StreamName::parse(text).map_err(|error| invalid_name(error.to_string()))
}

/// Parses `{stream}` or `{stream}/-/{session}`, leaving the session unparsed.
pub fn stream_and_session(path: &str) -> Result<(StreamName, Option<&str>), Problem> {
    match path.split_once("/-/") {
        Some((name, session)) => Ok((stream(name)?, Some(session))),
        None => Ok((stream(path)?, None)),
    }
}

/// Parses a session id; a malformed id is a 404.
pub fn session(text: &str) -> Result<SessionId, Problem> {
    text.parse().map_err(|_| no_such_session())
}

/// The request as access control sees it.
pub fn for_access(peer: SocketAddr, parts: &Parts) -> HttpRequest<'_> {
    HttpRequest { peer: peer.ip(), uri: &parts.uri, headers: &parts.headers }
}

/// Parses the query parameter `key`, if present. `expected` describes it in the error.
pub fn number<T: FromStr>(parts: &Parts, key: &str, expected: &str) -> Result<Option<T>, Problem> {
    query(parts, key).map(|text| text.parse()).transpose().map_err(|_| {
        let detail = format!("{key} must be {expected}");
        Problem::new(StatusCode::BAD_REQUEST, "invalid-query", "Invalid query", detail)
    })
}

/// The first value of `key` in the query, percent-decoded.
pub fn query(parts: &Parts, key: &str) -> Option<String> {
    parts.uri.query()?.split('&').find_map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        (name == key).then(|| percent_decoded(&value.replace('+', " ")).into_owned())
    })
}

/// Whether the query has `key=1` or `key=true`.
pub fn flag(parts: &Parts, key: &str) -> bool {
    query(parts, key).is_some_and(|value| value == "1" || value == "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_a_name_or_an_address_with_or_without_a_port() {
        for host in ["", "a", "a.example:80", "127.0.0.1", "[::1]", "[::1]:80", "a_b-c:", "%41"] {
            assert!(is_host(host), "{host}");
        }
        for host in ["a b", "a/b", "u@a", "a:b", "a:1:2", "[::1", "[::1]80", "[x]", "::1", "\u{e4}"]
        {
            assert!(!is_host(host), "{host}");
        }
    }

    #[test]
    fn http_1_1_has_one_host_and_other_versions_one_at_most() {
        let of = |version, hosts: &[&'static str]| {
            let mut request = Request::builder().version(version);
            for value in hosts {
                request = request.header(HOST, *value);
            }
            host(&request.body(()).unwrap()).is_ok()
        };
        let (one, two) = (&["a"][..], &["a", "a"][..]);
        for (version, is_optional) in
            [(Version::HTTP_10, true), (Version::HTTP_11, false), (Version::HTTP_2, true)]
        {
            assert_eq!(of(version, &[]), is_optional, "{version:?}");
            assert!(of(version, one) && !of(version, two), "{version:?}");
            assert!(!of(version, &["a b"]), "{version:?}");
        }
    }

    #[test]
    fn a_lone_dash_ends_the_streams_name() {
        let (name, session) = stream_and_session("a/b/-/1234").unwrap();
        assert_eq!((name.as_str(), session), ("a/b", Some("1234")));
        assert_eq!(stream_and_session("a-b").unwrap().1, None);
        for bad in ["", "a/-", "-/x", "a//b", "a b", "/-/x"] {
            assert_eq!(stream_and_session(bad).unwrap_err().status(), 400, "{bad}");
        }
    }
}
