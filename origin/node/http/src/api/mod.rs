//! The JSON API: a table of operations, from which both the routes and the OpenAPI document come.
//!
//! A handler's types are its description: it takes a [`Call`] with the type of its body, and returns
//! an [`Output`].

mod audit;
mod call;
mod dispatch;
mod document;
mod output;
mod template;
#[cfg(test)]
mod tests;
mod unknown_parameters;

use std::sync::Arc;

use axum::response::Response;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_access::Action;
use http::Method;
use schemars::{Schema, SchemaGenerator};

pub use self::audit::{Act, Auditor};
pub use self::call::{Call, Input, NoBody, Parameter, allow};
pub use self::output::{Accepted, Answer, Created, Json, NoContent, Output};
use crate::Problem;

type Handler = Box<dyn Fn(Call) -> BoxFuture<'static, Result<Response, Problem>> + Send + Sync>;

/// The operations of a node.
#[derive(Default)]
pub struct Api {
    operations: Vec<Operation>,
    auditor: Option<Arc<dyn Auditor>>,
}

/// One method of one path.
pub struct Operation {
    method: Method,
    /// `{stream}` ends at `/-/`. Other names may contain slashes only after that.
    path: &'static str,
    id: &'static str,
    summary: &'static str,
    /// What the caller must be allowed; `None` if the handler decides.
    right: Option<Action>,
    is_audited: bool,
    allows_any_origin: bool,
    answers_preflight: bool,
    parameters: Vec<document::Described>,
    /// Of an answer that is not JSON.
    media_type: &'static str,
    /// Of the bodies that it takes in place of JSON.
    other_inputs: Vec<&'static str>,
    needs_body: bool,
    yields_to_names: bool,
    failures: &'static [u16],
    input: fn(&mut SchemaGenerator) -> Option<Schema>,
    output: fn(&mut SchemaGenerator) -> Vec<Answer>,
    handler: Handler,
}

/// Adds operations whose handlers share a state.
pub struct Scope<'a, S> {
    api: &'a mut Api,
    state: Arc<S>,
}

impl Api {
    pub fn audit_with(&mut self, auditor: Arc<dyn Auditor>) {
        self.auditor = Some(auditor);
    }

    pub fn with<S>(&mut self, state: Arc<S>) -> Scope<'_, S> {
        Scope { api: self, state }
    }
}

impl<S: Send + Sync + 'static> Scope<'_, S> {
    /// `GET` needs the right to read the API, and other methods `admin`. `id` names the operation in
    /// generated clients, so it must never change.
    pub fn add<B: Input, O: Output, F>(
        &mut self,
        (method, path): (Method, &'static str),
        id: &'static str,
        summary: &'static str,
        handler: fn(Arc<S>, Call<B>) -> F,
    ) -> &mut Operation
    where
        F: Future<Output = Result<O, Problem>> + Send + 'static,
    {
        let state = Arc::clone(&self.state);
        let handler = move |call: Call| {
            let answer = handler(Arc::clone(&state), call.with_body_type());
            answer.map(|output| output.map(O::respond)).boxed()
        };
        self.api.operations.push_mut(Operation {
            right: Some(if method.is_safe() { Action::Look } else { Action::Admin }),
            is_audited: !method.is_safe(),
            method,
            path,
            id,
            summary,
            allows_any_origin: false,
            answers_preflight: false,
            parameters: Vec::new(),
            media_type: "application/octet-stream",
            other_inputs: Vec::new(),
            needs_body: true,
            yields_to_names: false,
            failures: &[],
            input: B::describe,
            output: O::describe,
            handler: Box::new(handler),
        })
    }
}

impl Operation {
    /// Leaves access control to the handler.
    pub fn checks_access_itself(&mut self) -> &mut Self {
        self.right = None;
        self
    }

    /// It needs `admin`, although it only reads.
    pub fn for_operators(&mut self) -> &mut Self {
        self.right = Some(Action::Admin);
        self
    }

    /// Whether its calls go to the [`Auditor`]. By default all but those by `GET` do.
    pub fn audited(&mut self, is_audited: bool) -> &mut Self {
        self.is_audited = is_audited;
        self
    }

    /// Lets pages of any origin read what the handler returns.
    pub fn any_origin(&mut self) -> &mut Self {
        self.allows_any_origin = true;
        self
    }

    /// Answers `OPTIONS` on its path as a CORS preflight.
    pub fn preflight(&mut self) -> &mut Self {
        self.answers_preflight = true;
        self
    }

    /// Describes a parameter of the query, of the path if that has its name, or an `If-` header.
    pub fn parameter<T: schemars::JsonSchema>(&mut self, parameter: &Parameter<T>) -> &mut Self {
        self.parameters.push(document::Described {
            name: parameter.name,
            description: parameter.description,
            schema: T::json_schema,
        });
        self
    }

    /// The media type of a handler that returns a plain response.
    pub fn sends(&mut self, media_type: &'static str) -> &mut Self {
        self.media_type = media_type;
        self
    }

    /// It also takes a body of this media type.
    pub fn also_takes(&mut self, media_type: &'static str) -> &mut Self {
        self.other_inputs.push(media_type);
        self
    }

    /// A `POST`, or a `PUT` with a body, that it does not take goes to a shorter template, as part of
    /// that one's last name.
    pub fn yields_to_names(&mut self) -> &mut Self {
        self.yields_to_names = true;
        self
    }

    /// Its body may be left out.
    pub fn optional_body(&mut self) -> &mut Self {
        self.needs_body = false;
        self
    }

    /// The statuses of its own problems, besides those of access control and of malformed input.
    pub fn fails(&mut self, statuses: &'static [u16]) -> &mut Self {
        self.failures = statuses;
        self
    }
}
