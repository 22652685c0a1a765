//! What a handler gets: the caller, the names in the path, the query and the body.

use std::marker::PhantomData;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use headwater_access::{Access, Action, Grant, Protocol};
use headwater_media::StreamName;
use http::StatusCode;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;

use super::Act;
use super::template::Values;
use crate::{Problem, body, errors, params};

/// Bytes per second of the slowest upload that is waited for.
const SLOW_UPLOAD_RATE: usize = 128 << 10;

/// A request to the API, whose body is a `B` in JSON.
pub struct Call<B = NoBody> {
    pub peer: SocketAddr,
    pub parts: Parts,
    body: Mutex<Body>,
    body_type: PhantomData<fn() -> B>,
    body_timeout: Duration,
    values: Values,
    access: Access,
    is_operator: bool,
    /// The dispatcher reads it after the handler has ended.
    pub(super) act: Arc<Mutex<Act>>,
}

/// The body type of a call.
pub trait Input: 'static {
    fn describe(generator: &mut SchemaGenerator) -> Option<Schema>;
}

/// The body of a call that takes none.
pub struct NoBody;

impl Input for NoBody {
    fn describe(_: &mut SchemaGenerator) -> Option<Schema> {
        None
    }
}

impl<T: JsonSchema + DeserializeOwned + 'static> Input for T {
    fn describe(generator: &mut SchemaGenerator) -> Option<Schema> {
        Some(generator.subschema_for::<T>())
    }
}

/// A parameter of the type `T`, for its handler and for the document.
pub struct Parameter<T> {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    expected: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T> Parameter<T> {
    pub const fn new(name: &'static str, description: &'static str) -> Self {
        Self { name, description, expected: "a whole number", value: PhantomData }
    }

    /// What a refusal says that it must be, in place of "a whole number".
    pub const fn expecting(self, expected: &'static str) -> Self {
        Self { expected, ..self }
    }
}

/// Authorizes a request to the API.
///
/// # Errors
/// Access control refuses it.
pub async fn allow(
    access: &Access,
    peer: SocketAddr,
    parts: &Parts,
    action: Action,
) -> Result<Grant, Problem> {
    let http = params::for_access(peer, parts);
    let question = http.question(access, action, None, Protocol::Api);
    access.authorize(&question).await.map_err(|refusal| errors::refused(&refusal, http, access))
}

impl Call {
    pub(super) fn new(
        peer: SocketAddr,
        (parts, body): (Parts, Body),
        (operation, values): (&str, Values),
        access: Access,
        body_timeout: Duration,
    ) -> Self {
        let (body, body_type) = (Mutex::new(body), PhantomData);
        let act = Arc::new(Mutex::new(Act {
            subject: None,
            address: params::for_access(peer, &parts).address(&access),
            operation: operation.to_owned(),
            method: parts.method.to_string(),
            path: parts.uri.path().to_owned(),
        }));
        Self { peer, parts, body, body_type, body_timeout, values, access, is_operator: false, act }
    }

    pub(super) async fn require(&mut self, action: Action) -> Result<(), Problem> {
        self.is_operator = self.allow(action).await?.is_admin();
        // Access control trusts any page on the node's machine, also one of another server there.
        let site = self.parts.headers.get("sec-fetch-site");
        let is_foreign = site.is_some_and(|site| site == "cross-site" || site == "same-site");
        if is_foreign && !self.parts.method.is_safe() && self.confirmed().await.is_none() {
            let detail = "a page of another site needs a token to administer the node";
            return Err(Problem::new(StatusCode::FORBIDDEN, "not-allowed", "Not allowed", detail));
        }
        Ok(())
    }

    pub(super) fn with_body_type<B>(self) -> Call<B> {
        let Self { peer, parts, body, body_timeout, values, access, is_operator, act, .. } = self;
        Call {
            peer,
            parts,
            body,
            body_type: PhantomData,
            body_timeout,
            values,
            access,
            is_operator,
            act,
        }
    }
}

impl<B> Call<B> {
    /// Whether the caller has `admin`. False in a handler that checks access itself.
    pub fn is_operator(&self) -> bool {
        self.is_operator
    }

    /// For a handler that checks access itself.
    pub async fn allow(&self, action: Action) -> Result<Grant, Problem> {
        let grant = allow(&self.access, self.peer, &self.parts, action).await?;
        // The node's own machine needs no credentials, but those that it sends name the caller.
        match grant.is_anonymous() && action == Action::Admin {
            true => self.name_caller(self.confirmed().await.as_ref().and_then(Grant::subject)),
            false => self.name_caller(grant.subject()),
        }
        Ok(grant)
    }

    /// The grant of the request's credentials, if they are known to be an operator's.
    async fn confirmed(&self) -> Option<Grant> {
        let http = params::for_access(self.peer, &self.parts);
        let question = http.question(&self.access, Action::Admin, None, Protocol::Api);
        if question.credentials.is_empty() {
            return None;
        }
        self.access.confirm(&question).await.ok().flatten()
    }

    /// Sets the subject for the audit log, where [`Self::allow`] does not decide.
    pub fn name_caller(&self, subject: Option<&str>) {
        self.act.lock().subject = subject.map(str::to_owned);
    }

    /// For a handler that writes to the audit log itself.
    pub fn act(&self) -> Act {
        self.act.lock().clone()
    }

    /// The path's `{stream}`.
    pub fn stream(&self) -> Result<StreamName, Problem> {
        params::stream(&self.name("stream").map_err(|_| params::path_is_not_text())?)
    }

    /// The path's `{name}`.
    pub fn name(&self, name: &str) -> Result<String, Problem> {
        let is_text = percent_decode_str(self.parts.uri.path()).decode_utf8().is_ok();
        let value = self.values.iter().find(|(known, _)| *known == name).filter(|_| is_text);
        value.map(|(_, text)| text.clone()).ok_or_else(|| errors::invalid("the path is not UTF-8"))
    }

    /// A parameter of the query, if it is given.
    pub fn query<T: FromStr>(&self, parameter: &Parameter<T>) -> Result<Option<T>, Problem> {
        params::number(&self.parts, parameter.name, parameter.expected)
    }

    /// A parameter of the query that names a stream.
    pub fn query_stream(
        &self,
        parameter: &Parameter<String>,
    ) -> Result<Option<StreamName>, Problem> {
        self.query(parameter)?.map(|name| params::stream(&name)).transpose()
    }

    /// Whether a parameter of the query is `1` or `true`.
    pub fn flag(&self, parameter: &Parameter<bool>) -> bool {
        params::flag(&self.parts, parameter.name)
    }

    /// The body's media type, in lower case and without parameters.
    pub fn media_type(&self) -> String {
        let kind = self.parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        kind.and_then(|kind| kind.split(';').next()).unwrap_or_default().trim().to_ascii_lowercase()
    }

    /// Reads a body of any type and up to `limit` bytes, once. A large one gets more time.
    pub async fn bytes(&self, limit: usize) -> Result<Bytes, Problem> {
        let body = std::mem::take(&mut *self.body.lock());
        let timeout = self.body_timeout + Duration::from_secs((limit / SLOW_UPLOAD_RATE) as u64);
        body::bytes(body, limit, timeout).await
    }
}

impl<B: DeserializeOwned> Call<B> {
    /// Reads the body, once.
    pub async fn body(&self) -> Result<B, Problem> {
        if self.media_type() != "application/json" {
            return Err(errors::unsupported_media_type(
                "send an application/json body, at least {}",
            ));
        }
        parse_body(&self.text().await?)
    }

    /// Like [`Self::body`], but `None` for an empty body. The media type does not matter.
    pub async fn optional_body(&self) -> Result<Option<B>, Problem> {
        let text = self.text().await?;
        (!text.trim().is_empty()).then(|| parse_body(&text)).transpose()
    }

    async fn text(&self) -> Result<String, Problem> {
        let body = std::mem::take(&mut *self.body.lock());
        body::text(body, self.body_timeout).await
    }
}

fn parse_body<B: DeserializeOwned>(text: &str) -> Result<B, Problem> {
    parse(text).map_err(|why| errors::invalid(format!("invalid JSON body: {why}")))
}

/// An error names the member at fault.
fn parse<B: DeserializeOwned>(text: &str) -> Result<B, String> {
    let mut json = serde_json::Deserializer::from_str(text);
    let body = serde_path_to_error::deserialize(&mut json).map_err(|error| {
        let is_object = text.trim_start().starts_with('{');
        if is_object { error.to_string() } else { "expected an object, at least {}".to_owned() }
    })?;
    json.end().map_err(|error| error.to_string())?;
    Ok(body)
}
