//! Answers and refusals as HTTP responses.

use axum::Json;
use axum::response::{IntoResponse as _, Response};
use headwater_http::Problem;
use headwater_http::problem::PROBLEM_TYPE;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, RETRY_AFTER};

use crate::message::{Answer, Reason, Refused};

/// A problem document's status, type and title.
type ProblemKind = (StatusCode, &'static str, &'static str);

const UNAVAILABLE: ProblemKind = (StatusCode::SERVICE_UNAVAILABLE, "unavailable", "Unavailable");
const PROBLEMS: [(Reason, ProblemKind); 7] = [
    (Reason::Invalid, (StatusCode::BAD_REQUEST, "invalid-request", "Invalid request")),
    (Reason::TooLarge, (StatusCode::PAYLOAD_TOO_LARGE, "body-too-large", "Too large")),
    (Reason::NotAllowed, (StatusCode::FORBIDDEN, "not-allowed", "Not allowed")),
    (Reason::NotFound, (StatusCode::NOT_FOUND, "not-found", "Not found")),
    (Reason::TooMany, (StatusCode::TOO_MANY_REQUESTS, "too-many", "Too many")),
    (Reason::Unavailable, UNAVAILABLE),
    (Reason::FilterFailed, UNAVAILABLE),
];

/// `None` for a refusal by the room's rules, such as a bid that is too low.
fn problem_for(code: &str) -> Option<ProblemKind> {
    PROBLEMS.iter().find(|(reason, _)| reason.code() == code).map(|(_, kind)| *kind)
}

impl From<Refused> for Problem {
    fn from(Refused { reason, detail }: Refused) -> Self {
        let by_the_rules = (StatusCode::CONFLICT, "refused", "Refused");
        let (status, slug, title) = problem_for(&reason).unwrap_or(by_the_rules);
        Self::new(status, slug, title, detail).with_reason(reason)
    }
}

/// A refusal by the room's rules is a receipt like any other. Other refusals are also problem documents.
pub(super) fn response(answer: &Answer) -> Response {
    let no_store = [(CACHE_CONTROL, "no-store")];
    let mut body = answer.to_json();
    let Some((status, slug, title)) = answer.verdict.reason().and_then(problem_for) else {
        return (no_store, Json(body)).into_response();
    };
    body["type"] = slug.into();
    body["title"] = title.into();
    body["status"] = status.as_u16().into();
    let wait_ms = body["retry_after"].as_u64().unwrap_or(1);
    let mut response = (status, no_store, Json(body)).into_response();
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_TYPE));
    if matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE) {
        headers.insert(RETRY_AFTER, HeaderValue::from(wait_ms.div_ceil(1_000)));
    }
    response
}
