//! Parses HTTP/1.1 request heads and decides whether a request is plain enough for the direct path.

use std::mem::MaybeUninit;

use bytes::Bytes;
use http::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONNECTION, CONTENT_LENGTH, EXPECT, FORWARDED, HOST, HeaderMap,
    HeaderName, HeaderValue, IF_NONE_MATCH, IF_RANGE, ORIGIN, RANGE, TRANSFER_ENCODING, UPGRADE,
    USER_AGENT, VIA,
};
use http::{Method, Request, Uri};

use crate::params::is_host;

/// Maximum header fields in a plain request. Browsers send about fifteen.
const FIELDS_MAX: usize = 48;
/// Maximum head size of a plain request. Longer ones go to hyper, whose limit is higher.
pub(super) const HEAD_BYTES_MAX: usize = 8 << 10;

/// The headers that can affect a response. Browsers send twice as many; the rest are dropped to
/// save memory while the request waits.
static RELEVANT_HEADERS: [HeaderName; 23] = [
    HOST,
    CONNECTION,
    ORIGIN,
    ACCEPT_ENCODING,
    RANGE,
    IF_RANGE,
    IF_NONE_MATCH,
    AUTHORIZATION,
    USER_AGENT,
    CONTENT_LENGTH,
    TRANSFER_ENCODING,
    UPGRADE,
    EXPECT,
    FORWARDED,
    VIA,
    HeaderName::from_static("x-forwarded-for"),
    HeaderName::from_static("x-forwarded-host"),
    HeaderName::from_static("x-forwarded-proto"),
    HeaderName::from_static("x-real-ip"),
    HeaderName::from_static("cmcd-request"),
    HeaderName::from_static("cmcd-object"),
    HeaderName::from_static("cmcd-session"),
    HeaderName::from_static("cmcd-status"),
];
/// How many of them a typical request has.
const TYPICAL_HEADERS: usize = 6;

/// What the buffered input starts with.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "taken apart where it is returned")]
pub(super) enum Parsed {
    /// An incomplete head; returns the input.
    Incomplete(Bytes),
    /// A plain request.
    Plain {
        /// The request, which has no body.
        request: Request<()>,
        /// The client sent `Connection: close`.
        close: bool,
        /// What follows the head.
        rest: Bytes,
    },
    /// Any other request, HTTP/2, or not HTTP; returns the input.
    Other(Bytes),
}

/// Parses a head. A plain request is an HTTP/1.1 `GET`, `HEAD` or `OPTIONS` for a path that `takes`
/// accepts, with one `Host`, no body, and no connection option but `close` or `keep-alive`.
pub(super) fn read(unread: Bytes, takes: impl Fn(&str) -> bool) -> Parsed {
    let mut fields = [const { MaybeUninit::uninit() }; FIELDS_MAX];
    let mut head = httparse::Request::new(&mut []);
    let length = match head.parse_with_uninit_headers(&unread, &mut fields) {
        Ok(httparse::Status::Complete(length)) => length,
        Ok(httparse::Status::Partial) if unread.len() < HEAD_BYTES_MAX => {
            return Parsed::Incomplete(unread);
        }
        Ok(httparse::Status::Partial) | Err(_) => return Parsed::Other(unread),
    };
    match plain(&unread, &head, takes) {
        Some((request, close)) => Parsed::Plain { request, close, rest: unread.slice(length..) },
        None => Parsed::Other(unread),
    }
}

fn plain(
    text: &Bytes,
    head: &httparse::Request<'_, '_>,
    takes: impl Fn(&str) -> bool,
) -> Option<(Request<()>, bool)> {
    let path = head.path.filter(|path| takes(path) && head.version == Some(1))?;
    let method = match head.method? {
        "GET" => Method::GET,
        "HEAD" => Method::HEAD,
        "OPTIONS" => Method::OPTIONS,
        _ => return None,
    };
    let mut close = false;
    let mut hosts = 0_u8;
    let mut fields = HeaderMap::with_capacity(TYPICAL_HEADERS);
    for field in head.headers.iter() {
        let is = |name: &&HeaderName| name.as_str().eq_ignore_ascii_case(field.name);
        let Some(name) = RELEVANT_HEADERS.iter().find(is).cloned() else { continue };
        // The value shares the head's bytes.
        let value = HeaderValue::from_maybe_shared(text.slice_ref(field.value)).ok()?;
        if name == CONNECTION {
            close |= closes(&value)?;
        } else if name == HOST {
            hosts = hosts.checked_add(1).filter(|_| value.to_str().is_ok_and(is_host))?;
        } else if [CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE, EXPECT].contains(&name) {
            return None;
        }
        fields.try_append(name, value).ok()?;
    }
    // The hyper path reports a missing or repeated `Host` (RFC 9112 §3.2).
    if hosts != 1 {
        return None;
    }
    let mut request = Request::new(());
    *request.method_mut() = method;
    *request.uri_mut() = Uri::from_maybe_shared(text.slice_ref(path.as_bytes())).ok()?;
    *request.headers_mut() = fields;
    Some((request, close))
}

/// Whether a `Connection` header says `close`; `None` if it has an unsupported option.
fn closes(value: &HeaderValue) -> Option<bool> {
    let mut close = false;
    for option in value.to_str().ok()?.split(',').map(str::trim) {
        if option.eq_ignore_ascii_case("close") {
            close = true;
        } else if !option.is_empty() && !option.eq_ignore_ascii_case("keep-alive") {
            return None;
        }
    }
    Some(close)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Parsed {
        read(Bytes::copy_from_slice(text.as_bytes()), |path| path.starts_with("/hls/"))
    }

    #[test]
    fn a_plain_request_is_parsed_and_the_rest_is_kept() {
        let text = "GET /hls/a/index.m3u8?x=1 HTTP/1.1\r\nHost: a\r\nVia: 1\r\nVIA: 2\r\nX-A: 3\r\n\r\nGET /h";
        let Parsed::Plain { request, close, rest } = parse(text) else { panic!("plain") };
        assert_eq!(
            (request.uri().path(), request.uri().query()),
            ("/hls/a/index.m3u8", Some("x=1"))
        );
        assert_eq!(request.method(), Method::GET);
        assert_eq!(request.headers().get_all("via").iter().count(), 2);
        assert_eq!(request.headers().len(), 3, "other headers are dropped");
        assert_eq!((close, &rest[..]), (false, &b"GET /h"[..]));
        for (option, expected) in
            [("close", true), ("keep-alive", false), ("Keep-Alive, Close", true)]
        {
            let text =
                format!("HEAD /hls/a HTTP/1.1\r\nHost: [::1]:80\r\nConnection: {option}\r\n\r\n");
            let Parsed::Plain { close, .. } = parse(&text) else { panic!("{option}") };
            assert_eq!(close, expected, "{option}");
        }
    }

    #[test]
    fn an_incomplete_head_is_buffered_up_to_a_limit() {
        let whole = "GET /hls/a HTTP/1.1\r\nHost: a\r\n\r\n";
        for end in 0..whole.len() {
            assert!(matches!(parse(&whole[..end]), Parsed::Incomplete(_)), "{end}");
        }
        let long = format!("GET /hls/a HTTP/1.1\r\nX: {}", "a".repeat(HEAD_BYTES_MAX));
        let Parsed::Other(input) = parse(&long) else { panic!("too long") };
        assert_eq!(input.len(), long.len(), "nothing is lost");
    }

    #[test]
    fn other_requests_are_left_to_hyper() {
        let many = "X: 1\r\n".repeat(FIELDS_MAX + 1);
        for text in [
            "nonsense\r\n\r\n",
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            "GET /hls/a HTTP/1.0\r\nHost: a\r\n\r\n",
            "GET /api HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET http://a/hls/a HTTP/1.1\r\nHost: a\r\n\r\n",
            "POST /hls/a HTTP/1.1\r\nHost: a\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nUpgrade: h2c\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nHo st: a\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\n folded\r\n\r\n",
            &format!("GET /hls/a HTTP/1.1\r\nHost: a\r\n{many}\r\n"),
            "GET /hls/a HTTP/1.1\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a\r\nhost: a\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a@b\r\n\r\n",
            "GET /hls/a HTTP/1.1\r\nHost: a, b\r\n\r\n",
        ] {
            let Parsed::Other(input) = parse(text) else { panic!("{text:?}") };
            assert_eq!(input, text.as_bytes());
        }
    }
}
