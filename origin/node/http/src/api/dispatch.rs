//! Finds a request's operation, checks access, and calls its handler.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use bytes::Bytes;
use headwater_access::Access;
use http::header::{ALLOW, CONTENT_TYPE, HeaderValue, WARNING};
use http::request::Parts;
use http::{Method, StatusCode};
use percent_encoding::percent_decode_str;

use super::{Api, Auditor, Call, Operation, document, template};
use crate::cors::{ANY_ORIGIN, preflight};
use crate::{Peer, Problem, errors};

/// The operations to which the router sends the same paths.
struct Group {
    operations: Vec<Arc<Operation>>,
    access: Access,
    auditor: Option<Arc<dyn Auditor>>,
    body_timeout: Duration,
}

impl Api {
    /// The routes of all operations, and of the document that describes them.
    pub fn into_router(self, access: &Access, body_timeout: Duration) -> Router {
        let operations: Vec<_> = self.operations.into_iter().map(Arc::new).collect();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for operation in &operations {
            groups.entry(template::route(operation.path)).or_default().push(Arc::clone(operation));
        }
        // Made at the first request, which most nodes never get.
        let document = Arc::new((OnceLock::new(), operations));
        let describe = move || async move {
            let (text, operations) = &*document;
            let text = text.get_or_init(|| Bytes::from(document::of(operations).to_string()));
            ([(CONTENT_TYPE, "application/json")], text.clone())
        };
        let mut router = Router::new().route(document::PATH, get(describe));
        for (route, operations) in groups {
            let group = Arc::new(Group {
                operations,
                access: access.clone(),
                auditor: self.auditor.clone(),
                body_timeout,
            });
            let handler = move |Extension(peer), parts, body| group.respond(peer, parts, body);
            router = router.route(&route, any(handler));
        }
        router
    }
}

impl Group {
    async fn respond(self: Arc<Self>, Peer(peer): Peer, parts: Parts, body: Body) -> Response {
        let is_options = parts.method == Method::OPTIONS;
        if is_options && self.operations.iter().any(|operation| operation.answers_preflight) {
            return preflight().await;
        }
        let decoded = percent_decode_str(parts.uri.path()).decode_utf8_lossy();
        let Some((path, values)) = self.template_of(&parts, &decoded) else {
            return if is_options {
                StatusCode::NO_CONTENT.into_response()
            } else {
                self.not_found(parts.uri.path()).into_response()
            };
        };
        let method = if parts.method == Method::HEAD { &Method::GET } else { &parts.method };
        let Some(operation) = self.at(path).find(|operation| operation.method == method) else {
            return self.other_method(path, is_options);
        };
        let warning = operation.warning_for(parts.uri.query()).map(|text| [(WARNING, text)]);
        let mut call = Call::new(
            peer,
            (parts, body),
            (operation.id, values),
            self.access.clone(),
            self.body_timeout,
        );
        if let Some(right) = operation.right
            && let Err(refusal) = call.require(right).await
        {
            return refusal.into_response();
        }
        let answer = self.run(operation, call).await;
        (operation.allows_any_origin.then_some(ANY_ORIGIN), warning, answer).into_response()
    }

    async fn run(&self, operation: &Operation, call: Call) -> Result<Response, Problem> {
        let act = Arc::clone(&call.act);
        let handling = (operation.handler)(call);
        let Some(auditor) = self.auditor.clone().filter(|_| operation.is_audited) else {
            return handling.await;
        };
        let audited = async move {
            let response = handling.await?;
            let act = act.lock().clone();
            auditor.record(act).await;
            Ok(response)
        };
        // Until access is checked, a caller must not be able to leave tasks behind.
        if operation.right.is_none() {
            return audited.await;
        }
        // It goes on if the caller hangs up, so that the change is still recorded.
        tokio::spawn(audited).await?
    }

    /// Of `lots/{lot}` and `lots/{lot}/close`, the longer applies where both fit.
    fn template_of(&self, parts: &Parts, path: &str) -> Option<(&'static str, template::Values)> {
        let longest = |is_candidate: &dyn Fn(&Operation) -> bool| {
            let candidates = self.operations.iter().filter(|operation| is_candidate(operation));
            let fitting =
                candidates.filter_map(|known| Some((known, template::bind(known.path, path)?)));
            fitting.max_by_key(|(known, _)| known.path.len())
        };
        let mut found = longest(&|_| true)?;
        let has_body = parts.headers.contains_key(CONTENT_TYPE);
        let may_be_for_name =
            parts.method == Method::POST || parts.method == Method::PUT && has_body;
        if found.0.yields_to_names && found.0.method != parts.method && may_be_for_name {
            found = longest(&|operation| operation.method == parts.method).unwrap_or(found);
        }
        Some((found.0.path, found.1))
    }

    fn at(&self, path: &'static str) -> impl Iterator<Item = &Arc<Operation>> {
        self.operations.iter().filter(move |operation| operation.path == path)
    }

    fn not_found(&self, path: &str) -> Problem {
        let paths = self.operations.iter().map(|operation| operation.path);
        let mut resources: Vec<_> = paths.filter_map(template::resource).collect();
        resources.dedup();
        errors::not_found(match resources.is_empty() {
            true => format!("there is nothing at {path}"),
            false => format!("after /-/ comes one of {}", resources.join(", ")),
        })
    }

    fn other_method(&self, path: &'static str, is_options: bool) -> Response {
        let names = self.at(path).map(|operation| match operation.method {
            Method::GET => "GET,HEAD",
            ref other => other.as_str(),
        });
        let methods = names.collect::<Vec<_>>().join(",");
        let allow = HeaderValue::from_str(&methods).ok().map(|value| [(ALLOW, value)]);
        // Load balancers use `OPTIONS` as a health check.
        if is_options {
            return (StatusCode::NO_CONTENT, allow, ()).into_response();
        }
        (allow, errors::wrong_method(format!("use {methods}"))).into_response()
    }
}
