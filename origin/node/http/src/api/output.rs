//! What a handler returns, as a response and as its description.

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::CACHE_CONTROL;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;

/// A response that an operation may have.
pub enum Answer {
    Json(StatusCode, Schema),
    /// 200, with the operation's media type.
    File,
    NoContent,
}

/// The result of a handler that has succeeded.
pub trait Output: 'static {
    fn respond(self) -> Response;
    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer>;
}

/// 200, which no cache may store.
pub struct Json<T>(pub T);

/// The same with 201.
pub struct Created<T>(pub T);

/// The same with 202.
pub struct Accepted<T>(pub T);

/// 204.
pub struct NoContent;

impl<T: Serialize> axum::response::IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        ([(CACHE_CONTROL, "no-store")], axum::Json(self.0)).into_response()
    }
}

impl<T: Serialize + JsonSchema + 'static> Output for Json<T> {
    fn respond(self) -> Response {
        self.into_response()
    }

    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer> {
        vec![Answer::Json(StatusCode::OK, generator.subschema_for::<T>())]
    }
}

impl<T: Serialize + JsonSchema + 'static> Output for Created<T> {
    fn respond(self) -> Response {
        (StatusCode::CREATED, Json(self.0)).into_response()
    }

    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer> {
        vec![Answer::Json(StatusCode::CREATED, generator.subschema_for::<T>())]
    }
}

impl<T: Serialize + JsonSchema + 'static> Output for Accepted<T> {
    fn respond(self) -> Response {
        (StatusCode::ACCEPTED, Json(self.0)).into_response()
    }

    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer> {
        vec![Answer::Json(StatusCode::ACCEPTED, generator.subschema_for::<T>())]
    }
}

impl Output for NoContent {
    fn respond(self) -> Response {
        StatusCode::NO_CONTENT.into_response()
    }

    fn describe(_: &mut SchemaGenerator) -> Vec<Answer> {
        vec![Answer::NoContent]
    }
}

/// `None` is 204.
impl<O: Output> Output for Option<O> {
    fn respond(self) -> Response {
        self.map_or_else(|| NoContent.respond(), O::respond)
    }

    fn describe(generator: &mut SchemaGenerator) -> Vec<Answer> {
        O::describe(generator).into_iter().chain([Answer::NoContent]).collect()
    }
}

impl Output for Response {
    fn respond(self) -> Response {
        self
    }

    fn describe(_: &mut SchemaGenerator) -> Vec<Answer> {
        vec![Answer::File]
    }
}
