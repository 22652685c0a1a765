//! `POST …/{session}/token`: gives a WHIP or WHEP session a fresh token, so that it outlasts its first.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_access::Credentials;
use headwater_http::{Problem, errors, params};
use headwater_media::StreamName;
use http::{Method, StatusCode};
use serde::Deserialize;

use crate::reply;
use crate::signalling::{JSON, Request};

/// The last path segment of the URL.
pub(crate) const PATH: &str = "token";
const METHODS: &str = "POST, OPTIONS";

#[derive(Deserialize)]
struct Renewal {
    token: String,
}

/// The token is in the body, or else where any request has it.
pub(crate) async fn answer(
    request: &Request,
    stream: &StreamName,
    session: &str,
    body: Body,
) -> Result<Response, Problem> {
    match request.parts.method {
        Method::OPTIONS => return Ok(reply::options(METHODS, Some((reply::ACCEPT_POST, JSON)))),
        Method::POST => {}
        _ => return Err(reply::wrong_method(METHODS)),
    }
    let id = params::session(session)?;
    request.check_session(stream, id)?;
    let mut question = request.question(stream);
    question.session = Some(id);
    if let Some(token) = token_in(&request.text(body).await?)? {
        question = question.with(Credentials::new(Some(&token), None, None));
    }
    let renewed = request.context.access.renew(&question, |_| true).await;
    renewed.map_err(|refusal| request.refused(&refusal))?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The token of `{"token": "…"}`, or of a body that is the token alone.
fn token_in(body: &str) -> Result<Option<String>, Problem> {
    let body = body.trim();
    if !body.starts_with('{') {
        return Ok((!body.is_empty()).then(|| body.to_owned()));
    }
    // The parser's message may quote the token.
    let malformed = |_| errors::malformed_body(r#"send {"token": "…"}"#);
    serde_json::from_str(body).map(|Renewal { token }| Some(token)).map_err(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_body_is_json_or_the_token_or_empty() {
        let read = |body| token_in(body).map_err(|problem| problem.status().as_u16());
        assert_eq!(read(r#"{"token": "a.b.c", "kind": "token"}"#), Ok(Some("a.b.c".into())));
        assert_eq!(read("a.b.c\n"), Ok(Some("a.b.c".into())));
        assert_eq!(read(""), Ok(None));
        assert_eq!(read(r#"{"token": 7}"#), Err(400));
        assert_eq!(read("{"), Err(400));
    }
}
