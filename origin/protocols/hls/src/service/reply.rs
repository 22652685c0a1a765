//! Builds responses: media (with ranges and conditional requests), playlists and problems.

use std::sync::OnceLock;

use bytes::Bytes;
use headwater_media::MediaKind;
use headwater_media::fmp4::empty_fragment;
use http::header::{
    ACCEPT_RANGES, ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
    ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
    ACCESS_CONTROL_MAX_AGE, ALLOW, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE,
    CONTENT_TYPE, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH, IF_RANGE, RANGE, RETRY_AFTER,
    SERVER, USER_AGENT, VARY, WWW_AUTHENTICATE,
};
use http::{HeaderMap, Response, StatusCode};
use serde_json::json;

use super::body::HlsBody;
use super::negotiate::{self, Ranged};
use crate::packager::snapshot::Snapshot;
use crate::packager::{Encoding, Rope};

/// The methods that every route allows.
const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, OPTIONS");
/// A media URL never changes its content. No player requests a live segment after an hour.
const CACHE_MEDIA: HeaderValue = HeaderValue::from_static("public, max-age=3600, immutable");
/// For non-blocking playlist requests, which must return the newest version.
const CACHE_LIVE: HeaderValue = HeaderValue::from_static("public, max-age=0, must-revalidate");
/// Shared-cache lifetime of a response to a blocking request, in target durations. RFC 8216bis
/// (appendix B) recommends six.
const SHARED_CACHE_TARGET_DURATIONS: u32 = 6;
const CACHE_NEVER: HeaderValue = HeaderValue::from_static("no-store");
/// The only origin whose pages may play, with cookies (`[hls] allow_origin`). Process-wide, because
/// many responses are rendered once for all viewers.
static ALLOWED_ORIGIN: OnceLock<HeaderValue> = OnceLock::new();

/// An error response, `application/problem+json` (RFC 9457).
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) slug: &'static str,
    pub(super) title: &'static str,
    pub(super) detail: String,
    /// Seconds.
    pub(super) retry_after: Option<u32>,
}

impl Problem {
    pub(super) fn new(
        status: StatusCode,
        slug: &'static str,
        title: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        Self { status, slug, title, detail: detail.into(), retry_after: None }
    }

    pub(super) fn retry_after(self, seconds: u32) -> Self {
        Self { retry_after: Some(seconds), ..self }
    }

    pub(super) fn into_reply(self) -> Reply {
        let body = json!({
            "type": self.slug,
            "title": self.title,
            "status": self.status.as_u16(),
            "detail": self.detail,
        });
        let body = Bytes::from(body.to_string());
        let mut reply = Reply::plain(self.status, Rope::from(body));
        let problem = HeaderValue::from_static("application/problem+json");
        reply.push_header(CONTENT_TYPE, problem);
        reply.push_header(CACHE_CONTROL, CACHE_NEVER);
        if let Some(seconds) = self.retry_after {
            reply.push_header(RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            reply.push_header(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            reply.push_header(ALLOW, METHODS);
        }
        reply
    }
}

/// Header count of the largest response, to allocate once.
const FIELDS: usize = 12;

/// A response, independent of the HTTP version. Headers are a list: they are never looked up, and a
/// `HeaderMap` is too large for the allocator's fast path.
#[derive(Debug)]
pub struct Reply {
    status: StatusCode,
    /// Names are unique.
    fields: Vec<(HeaderName, HeaderValue)>,
    body: HlsBody,
}

impl Reply {
    /// A response with the headers common to all.
    fn plain(status: StatusCode, rope: Rope) -> Self {
        let mut fields = Vec::with_capacity(FIELDS);
        if status != StatusCode::NOT_MODIFIED && status != StatusCode::NO_CONTENT {
            fields.push((CONTENT_LENGTH, HeaderValue::from(rope.len())));
        }
        let server = concat!("headwater/", env!("CARGO_PKG_VERSION"));
        fields.push((SERVER, HeaderValue::from_static(server)));
        if let Some(origin) = ALLOWED_ORIGIN.get() {
            fields.push((ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone()));
            fields.push((ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true")));
        } else {
            fields.push((ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*")));
        }
        // hls.js reads `Age` to see how old a cached playlist is.
        let exposed =
            HeaderValue::from_static("Age, Content-Length, Content-Range, Date, ETag, Retry-After");
        fields.push((ACCESS_CONTROL_EXPOSE_HEADERS, exposed));
        Self { status, fields, body: HlsBody::new(rope) }
    }

    /// Restricts CORS to `origin` and allows cookies, for all later responses of the process. Only
    /// the first call has an effect.
    pub fn allow_origin(origin: HeaderValue) {
        ALLOWED_ORIGIN.get_or_init(|| origin);
    }

    fn push_header(&mut self, name: HeaderName, value: HeaderValue) {
        debug_assert!(
            self.fields.iter().all(|(known, _)| *known != name),
            "duplicate header {name}"
        );
        self.fields.push((name, value));
    }

    /// Replaces the value of a header that the response has.
    pub(super) fn with_header(mut self, name: &HeaderName, value: HeaderValue) -> Self {
        if let Some((_, known)) = self.fields.iter_mut().find(|(known, _)| known == name) {
            *known = value;
        }
        self
    }

    /// The status code.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// The headers.
    pub fn fields(&self) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
        self.fields.iter().map(|(name, value)| (name, value))
    }

    /// The body.
    #[must_use]
    pub fn body(&self) -> &HlsBody {
        &self.body
    }

    /// A 200 response with the body `text`, for tests.
    #[doc(hidden)]
    #[must_use]
    pub fn with_body(text: impl Into<Bytes>) -> Self {
        Self::plain(StatusCode::OK, Rope::from(text.into()))
    }

    /// Converts to an [`http::Response`].
    #[must_use]
    pub fn into_response(self) -> Response<HlsBody> {
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.fields.into_iter().collect();
        response
    }
}

/// The response to `OPTIONS`.
pub(super) fn preflight() -> Reply {
    let mut reply = Reply::plain(StatusCode::NO_CONTENT, Rope::default());
    reply.push_header(ALLOW, METHODS);
    reply.push_header(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    // Allow any header. `*` does not cover `Authorization`, and is taken literally by older
    // browsers and on requests with cookies.
    let allowed = HeaderValue::from_static(
        "Authorization, Content-Type, If-None-Match, Range, CMCD-Object, CMCD-Request, CMCD-Session, \
         CMCD-Status, *",
    );
    reply.push_header(ACCESS_CONTROL_ALLOW_HEADERS, allowed);
    reply.push_header(ACCESS_CONTROL_MAX_AGE, HeaderValue::from(86_400u32));
    reply
}

/// Keeps a response out of shared caches: its URL alone does not entitle a client to it.
pub(super) fn private(reply: Reply) -> Reply {
    reply.with_header(&CACHE_CONTROL, HeaderValue::from_static("private, no-store"))
}

/// Tells a cache that a pass holds. It may rely on that for two seconds.
pub(super) fn pass_holds() -> Reply {
    let mut reply = Reply::plain(StatusCode::NO_CONTENT, Rope::default());
    reply.push_header(CACHE_CONTROL, HeaderValue::from_static("public, max-age=2"));
    reply
}

/// An empty segment, for players that do not know `EXT-X-GAP`. GStreamer's `playbin` repeats a
/// request that gets 404 until the gap has left the playlist, and may deadlock meanwhile.
///
/// VLC takes an empty response for the end of the stream, so it gets a fragment without samples. That
/// would stop GStreamer and Video.js.
pub(super) fn gap(request: &HeaderMap) -> Reply {
    let is_vlc = text(request, &USER_AGENT).is_some_and(|agent| agent.contains("LibVLC/"));
    filled_gap(if is_vlc { empty_fragment().into() } else { Rope::default() })
}

/// A gap's content, which depends on the player.
pub(super) fn filled_gap(body: Rope) -> Reply {
    let mut reply = Reply::plain(StatusCode::OK, body);
    reply.push_header(CONTENT_TYPE, media_type(MediaKind::Video));
    reply.push_header(CACHE_CONTROL, CACHE_NEVER);
    reply
}

/// Sends the client to `location`, a part of the request's own URL.
pub(super) fn redirect(status: StatusCode, location: &str) -> Reply {
    let mut reply = Reply::plain(status, Rope::default());
    reply
        .fields
        .extend(HeaderValue::from_str(location).ok().map(|value| (http::header::LOCATION, value)));
    reply.push_header(CACHE_CONTROL, CACHE_NEVER);
    reply
}

/// Strips the body for `HEAD`; `Content-Length` stays.
pub(super) fn without_body(reply: Reply) -> Reply {
    Reply { body: HlsBody::default(), ..reply }
}

/// A playlist response. `shared_seconds` is the shared-cache lifetime for a blocking request, whose
/// URL is not requested again once players advance. Browser caches never reuse a playlist, which has no
/// `max-age` then: one of 0 can keep CloudFront from collapsing requests.
pub(super) fn playlist(text: Bytes, encoding: Encoding, shared_seconds: Option<u32>) -> Reply {
    let mut reply = Reply::plain(StatusCode::OK, Rope::from(text));
    let mpegurl = HeaderValue::from_static("application/vnd.apple.mpegurl");
    reply.push_header(CONTENT_TYPE, mpegurl);
    reply.push_header(VARY, HeaderValue::from_static("Accept-Encoding"));
    if let Some(token) = encoding.token() {
        reply.push_header(CONTENT_ENCODING, HeaderValue::from_static(token));
    }
    let cache = shared_seconds
        .and_then(|seconds| HeaderValue::from_str(&format!("public, s-maxage={seconds}")).ok());
    reply.push_header(CACHE_CONTROL, cache.unwrap_or(CACHE_LIVE));
    reply
}

/// A DASH manifest. It tells the time, so no cache may keep it.
pub(super) fn manifest(text: Bytes) -> Reply {
    let mut reply = Reply::plain(StatusCode::OK, Rope::from(text));
    reply.push_header(CONTENT_TYPE, HeaderValue::from_static("application/dash+xml"));
    reply.push_header(CACHE_CONTROL, CACHE_LIVE);
    reply
}

/// The response to a blocking playlist reload.
pub(super) fn blocking(text: Bytes, encoding: Encoding, snapshot: &Snapshot) -> Reply {
    // An ended playlist must not stay cached under the next broadcast's sequence numbers. It still
    // gets one second, because caches forward requests for an uncacheable URL one at a time.
    let kept = |target: u32| {
        if snapshot.ended { 1 } else { target.saturating_mul(SHARED_CACHE_TARGET_DURATIONS) }
    };
    playlist(text, encoding, snapshot.target_duration_s.map(kept))
}

/// The encoding to send a playlist in.
pub(super) fn accepted(headers: &HeaderMap) -> Encoding {
    negotiate::encoding(text(headers, &http::header::ACCEPT_ENCODING).unwrap_or(""))
}

/// A media response: 200, 206, 304 or 416, depending on the request's headers.
pub(super) fn media(rope: &Rope, name: &str, kind: MediaKind, request: &HeaderMap) -> Reply {
    let etag = format!("\"{name}-{:x}\"", rope.len());
    let mut reply = if text(request, &IF_NONE_MATCH).is_some_and(|h| negotiate::matches(h, &etag)) {
        Reply::plain(StatusCode::NOT_MODIFIED, Rope::default())
    } else {
        ranged(rope, &etag, request)
    };
    if reply.status == StatusCode::RANGE_NOT_SATISFIABLE {
        return reply;
    }
    reply.push_header(CONTENT_TYPE, media_type(kind));
    reply.push_header(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    reply.push_header(CACHE_CONTROL, CACHE_MEDIA);
    if let Ok(etag) = HeaderValue::from_str(&etag) {
        reply.push_header(ETAG, etag);
    }
    reply
}

/// The head of a media response whose length is not known yet.
pub(super) fn growing(kind: MediaKind) -> Reply {
    let mut reply = Reply::plain(StatusCode::OK, Rope::default());
    reply.fields.retain(|(name, _)| name != CONTENT_LENGTH);
    reply.push_header(CONTENT_TYPE, media_type(kind));
    reply.push_header(CACHE_CONTROL, CACHE_MEDIA);
    reply
}

fn media_type(kind: MediaKind) -> HeaderValue {
    HeaderValue::from_static(if kind == MediaKind::Video { "video/mp4" } else { "audio/mp4" })
}

fn ranged(rope: &Rope, etag: &str, request: &HeaderMap) -> Reply {
    let current = text(request, &IF_RANGE).is_none_or(|header| header.trim() == etag);
    let wanted = text(request, &RANGE).filter(|_| current);
    let len = rope.len();
    let (mut reply, range) = match wanted.map(|header| negotiate::range(header, len)) {
        None | Some(Ranged::Whole) => return Reply::plain(StatusCode::OK, rope.clone()),
        Some(Ranged::Partial(range)) => {
            let shown = format!("bytes {}-{}/{len}", range.start, range.end - 1);
            (Reply::plain(StatusCode::PARTIAL_CONTENT, rope.slice(range)), shown)
        }
        Some(Ranged::Unsatisfiable) => {
            let (status, title) = (StatusCode::RANGE_NOT_SATISFIABLE, "Range not satisfiable");
            let detail = format!("the range starts beyond the end of the {len} bytes");
            let refused = Problem::new(status, "range-not-satisfiable", title, detail);
            (refused.into_reply(), format!("bytes */{len}"))
        }
    };
    if let Ok(range) = HeaderValue::from_str(&range) {
        reply.push_header(CONTENT_RANGE, range);
    }
    reply
}

/// A header as text.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}
