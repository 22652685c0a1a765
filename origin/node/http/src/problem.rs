//! Error responses as `application/problem+json` (RFC 9457).

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use headwater_access::Offer;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use http_body_util::Full;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

/// The media type of [`Problem`]'s body.
pub const PROBLEM_TYPE: &str = "application/problem+json";

/// An error response.
#[derive(Clone, Debug)]
pub struct Problem {
    status: StatusCode,
    headers: Vec<(HeaderName, HeaderValue)>,
    body: Box<Members>,
}

/// An error, as in RFC 9457.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub(crate) struct Members {
    /// A stable name such as `stream-not-found`. The manual lists them, in `docs/operate.md`.
    #[serde(rename = "type")]
    slug: &'static str,
    title: &'static str,
    status: u16,
    /// Cause and remedy.
    detail: String,
    /// The id prefix of the session that publishes the stream on another node.
    #[serde(skip_serializing_if = "Option::is_none")]
    publisher_elsewhere: Option<String>,
    /// How a refused viewer can get access.
    #[serde(skip_serializing_if = "Option::is_none")]
    offer: Option<Box<Offer>>,
    /// Why a room has refused it, as in a receipt.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// What is wrong in the rows of a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    errors: Option<Vec<RowError>>,
    /// Those that only some operations have.
    #[serde(flatten)]
    #[schemars(skip)]
    others: Map<String, Value>,
}

/// A mistake in a file.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[doc(hidden)]
pub struct RowError {
    /// From 1, as a spreadsheet counts; null for the file as a whole.
    pub row: Option<usize>,
    pub column: Option<String>,
    /// Cause and remedy.
    pub detail: String,
}

/// `detail` is truncated to this length, since it may echo client input.
const DETAIL_BYTES_MAX: usize = 1 << 10;

impl Problem {
    /// `slug` is the stable `type`, `title` summarizes the type, and `detail` gives this
    /// occurrence's cause and remedy.
    #[must_use]
    pub fn new(
        status: StatusCode,
        slug: &'static str,
        title: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        let mut detail = detail.into();
        if detail.len() > DETAIL_BYTES_MAX {
            detail.truncate(detail.floor_char_boundary(DETAIL_BYTES_MAX));
            detail.push('…');
        }
        let body = Members {
            slug,
            title,
            status: status.as_u16(),
            detail,
            publisher_elsewhere: None,
            offer: None,
            reason: None,
            errors: None,
            others: Map::new(),
        };
        Self { status, headers: Vec::new(), body: Box::new(body) }
    }

    /// Adds the id prefix of the session that publishes the stream on another node.
    #[must_use]
    pub fn published_by(mut self, session: Option<String>) -> Self {
        self.body.publisher_elsewhere = session;
        self
    }

    /// Adds how a refused viewer can get access.
    pub(crate) fn offering(mut self, offer: Option<&Offer>) -> Self {
        self.body.offer = offer.cloned().map(Box::new);
        self
    }

    /// Adds a room's reason.
    #[doc(hidden)]
    #[must_use]
    pub fn with_reason(mut self, reason: String) -> Self {
        self.body.reason = Some(reason);
        self
    }

    /// Adds the mistakes in a file.
    #[doc(hidden)]
    #[must_use]
    pub fn with_errors(mut self, errors: Vec<RowError>) -> Self {
        self.body.errors = Some(errors);
        self
    }

    /// Adds the members of a JSON object. None may have the name of a problem's usual members.
    #[doc(hidden)]
    #[must_use]
    pub fn with_members(mut self, object: Value) -> Self {
        if let Value::Object(members) = object {
            self.body.others.extend(members);
        }
        self
    }

    /// The status code.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Its `type`.
    #[doc(hidden)]
    #[must_use]
    pub fn slug(&self) -> &'static str {
        self.body.slug
    }

    /// Adds a response header.
    #[must_use]
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }

    /// Adds `Retry-After`.
    #[must_use]
    pub fn retry_after(self, seconds: u32) -> Self {
        self.with_header(RETRY_AFTER, HeaderValue::from(seconds))
    }

    /// Converts to a plain `http` response.
    #[must_use]
    pub fn into_hyper(self) -> http::Response<Full<Bytes>> {
        // Strings and a number always serialize.
        let body = serde_json::to_vec(&self.body).unwrap_or_default();
        let mut response = http::Response::new(Full::new(Bytes::from(body)));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.extend(self.headers);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_TYPE));
        headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
        response
    }
}

impl std::fmt::Display for Problem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}: {}", self.status.as_u16(), self.body.slug, self.body.detail)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.into_hyper().map(axum::body::Body::new)
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;

    use super::*;

    #[test]
    fn long_details_are_truncated() {
        let long = "ä".repeat(DETAIL_BYTES_MAX);
        let problem = Problem::new(StatusCode::NOT_FOUND, "not-found", "Not found", long);
        assert_eq!(problem.body.detail, "ä".repeat(DETAIL_BYTES_MAX / 2) + "…");
    }

    #[tokio::test]
    async fn a_problem_has_the_members_of_rfc_9457_and_its_headers() {
        let detail = "no stream \"x\"";
        let problem =
            Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", detail)
                .retry_after(2);
        let response = problem.into_hyper();
        assert_eq!(response.status(), 404);
        assert_eq!(response.headers()[CONTENT_TYPE], PROBLEM_TYPE);
        assert_eq!(response.headers()[RETRY_AFTER], "2");
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let json: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(
            json,
            serde_json::json!({
                "type": "stream-not-found",
                "title": "Stream not found",
                "status": 404,
                "detail": detail,
            })
        );
    }
}
