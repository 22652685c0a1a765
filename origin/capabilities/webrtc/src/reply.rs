//! Builds WHIP and WHEP responses.

use headwater_http::Problem;
use std::net::IpAddr;

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ALLOW, CACHE_CONTROL, CONTENT_TYPE,
    ETAG, HeaderName, HeaderValue, LINK, LOCATION,
};

use crate::IceServer;

/// RFC 5789 §3.1.
pub(crate) const ACCEPT_PATCH: HeaderName = HeaderName::from_static("accept-patch");
/// The media type that a session's `PATCH` accepts.
pub(crate) const FRAGMENT_VALUE: HeaderValue =
    HeaderValue::from_static(crate::signalling::FRAGMENT);
/// Sent in response to `OPTIONS` on an endpoint (RFC 9725 §4.6).
pub(crate) const ACCEPT_POST: HeaderName = HeaderName::from_static("accept-post");
const SDP_VALUE: HeaderValue = HeaderValue::from_static(crate::signalling::SDP);

/// How long a browser may cache a preflight response, in seconds.
const PREFLIGHT_AGE: &str = "86400";
/// Browsers with OpenTelemetry add the last two to every request.
const ALLOWED_HEADERS: &str = "Authorization, Content-Type, If-Match, traceparent, tracestate";

/// Adds CORS headers, so that pages of any origin may publish and play.
pub(crate) fn allow_any_origin(response: &mut Response) {
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static("Location, ETag, Link, Retry-After, Accept-Patch"),
    );
}

/// 200 for `OPTIONS`, preflight or not (RFC 9725 §4.2). `accept` advertises the body's media type.
pub(crate) fn options(
    methods: &'static str,
    accept: Option<(HeaderName, &'static str)>,
) -> Response {
    let headers = [
        (ALLOW, methods),
        (ACCESS_CONTROL_ALLOW_METHODS, methods),
        (ACCESS_CONTROL_ALLOW_HEADERS, ALLOWED_HEADERS),
        (ACCESS_CONTROL_MAX_AGE, PREFLIGHT_AGE),
        (
            HeaderName::from_static(headwater_whip::events::CHANNEL_HEADER),
            headwater_media::event::CHANNEL_LABEL,
        ),
    ];
    (StatusCode::OK, headers, accept.map(|accept| [accept]), ()).into_response()
}

/// The response to `GET` and `HEAD` on an endpoint. Players recognize an endpoint by its content
/// type (draft-ietf-wish-whep-03 §4.2).
pub(crate) fn endpoint() -> Response {
    ([(CONTENT_TYPE, SDP_VALUE), (ACCEPT_POST, SDP_VALUE)], ()).into_response()
}

/// 307: the client repeats its offer at `location` (RFC 9725 §4.5).
pub(crate) fn redirect(location: &str) -> Response {
    let redirect = value(location).map(|location| {
        let headers = [(LOCATION, location), (CACHE_CONTROL, HeaderValue::from_static("no-store"))];
        (StatusCode::TEMPORARY_REDIRECT, headers)
    });
    let mut response = redirect.into_response();
    allow_any_origin(&mut response);
    response
}

/// 405 with `Allow`.
pub(crate) fn wrong_method(methods: &'static str) -> Problem {
    Problem::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method-not-allowed",
        "Wrong method",
        format!("this resource supports {methods}"),
    )
    .with_header(ALLOW, HeaderValue::from_static(methods))
}

/// 201 with the SDP answer and its links.
pub(crate) fn created(
    location: &str,
    sdp: String,
    etag: &str,
    servers: &[IceServer],
    extensions: &[String],
) -> Result<Response, Problem> {
    let mut response = (StatusCode::CREATED, sdp).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, SDP_VALUE);
    headers.insert(LOCATION, value(location)?);
    headers.insert(ETAG, quoted(etag)?);
    headers.insert(ACCEPT_PATCH, FRAGMENT_VALUE);
    for link in extensions {
        headers.append(LINK, value(link)?);
    }
    with_servers(response, servers)
}

/// Adds a `Link` for each configured STUN or TURN server (RFC 9725 §4.6).
pub(crate) fn with_servers(
    mut response: Response,
    servers: &[IceServer],
) -> Result<Response, Problem> {
    for server in servers {
        response.headers_mut().append(LINK, value(&server.link())?);
    }
    Ok(response)
}

/// Moves the candidates for `here`, where the offer arrived, to the front. Some clients (ffmpeg)
/// try only the first, and other addresses of a multihomed host may be unreachable. With `may_add`,
/// adds candidates for an address acquired after startup.
pub(crate) fn prefer_address(answer: &str, here: IpAddr, may_add: bool) -> String {
    let ip_of = |line: &str| line.split(' ').nth(4).and_then(|ip| ip.parse::<IpAddr>().ok());
    let is_candidate = |line: &&str| line.starts_with("a=candidate:");
    let (mut near, others): (Vec<String>, Vec<String>) = answer
        .split_inclusive('\n')
        .filter(is_candidate)
        .map(str::to_owned)
        .partition(|line| ip_of(line) == Some(here));
    if near.is_empty() && may_add {
        // Copy another address's UDP and TCP candidates.
        let alike = others.first().and_then(|line| ip_of(line));
        let of_it = others.iter().filter(|line| ip_of(line) == alike);
        let named = |line: &String| {
            let line = line.replacen(&format!(" {} ", alike?), &format!(" {here} "), 1);
            Some(line.replacen("a=candidate:", "a=candidate:9", 1))
        };
        near = of_it.filter_map(named).collect();
    }
    let mut candidates = near.into_iter().chain(others).collect::<String>();
    let lines = answer.split_inclusive('\n').map(|line| match is_candidate(&line) {
        true => std::mem::take(&mut candidates),
        false => line.to_owned(),
    });
    lines.collect()
}

/// 201 with the URL of an event feed.
pub(crate) fn feed_created(location: &str) -> Result<Response, Problem> {
    Ok((StatusCode::CREATED, [(LOCATION, value(location)?)]).into_response())
}

/// An entity tag as a header value.
pub(crate) fn quoted(etag: &str) -> Result<HeaderValue, Problem> {
    value(&format!("\"{etag}\""))
}

fn value(text: &str) -> Result<HeaderValue, Problem> {
    HeaderValue::from_str(text).map_err(|_| {
        let status = StatusCode::INTERNAL_SERVER_ERROR;
        Problem::new(status, "internal", "Internal error", "a header could not be written")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_that_received_the_offer_is_the_first_candidate() {
        let candidate = |ip: &str| format!("a=candidate:1 1 udp 1 {ip} 8189 typ host\r\n");
        let [bridge, near, far] = ["172.17.0.1", "192.168.1.5", "fd00::3"].map(candidate);
        let answer = format!("v=0\r\n{bridge}{near}a=mid:0\r\n{far}a=sendonly\r\n");
        let called = |here: &str, may_add| prefer_address(&answer, here.parse().unwrap(), may_add);
        let expected = format!("v=0\r\n{near}{bridge}{far}a=mid:0\r\na=sendonly\r\n");
        assert_eq!(called("192.168.1.5", true), expected);
        let same = format!("v=0\r\n{bridge}{near}{far}a=mid:0\r\na=sendonly\r\n");
        assert_eq!(called("10.0.0.9", false), same);
        let new = candidate("10.0.0.9").replace("candidate:", "candidate:9");
        let more = format!("v=0\r\n{new}{bridge}{near}{far}a=mid:0\r\na=sendonly\r\n");
        assert_eq!(called("10.0.0.9", true), more);
    }
}
