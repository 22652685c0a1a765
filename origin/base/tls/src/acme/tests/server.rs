//! An ACME server without a socket, for one order at a time. It checks challenges, but
//! no signatures.

use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use instant_acme::{BodyWrapper, BytesResponse, HttpClient};
use rcgen::CertificateSigningRequestParams;
use serde_json::{Value, json};

use super::TestClock;
use crate::tests::{Authority, presented, set_validity};
use crate::{ACME_PROTOCOL, Certificates};

pub(super) const TLS_ALPN: &str = "tls-alpn-01";
pub(super) const HTTP: &str = "http-01";
const RATE_LIMITED: &str = "urn:ietf:params:acme:error:rateLimited";
pub(super) const LIFETIME_SECONDS: u64 = 900;

/// What goes wrong with the answer to a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Disconnects,
    Answers503,
    AnswersGarbage,
    Hangs,
    /// With this `Retry-After`.
    Limits(u64),
}

/// Decides by a request's number and its path.
type FaultRule = Box<dyn Fn(usize, &str) -> Option<Fault> + Send>;

pub(super) struct State {
    /// The path of each request so far, with its second.
    pub(super) requests: Vec<(String, u64)>,
    pub(super) fault: FaultRule,
    pub(super) offered: Vec<&'static str>,
    /// The challenges whose port leads to `target`.
    pub(super) reachable: Vec<&'static str>,
    /// The node to which the domain leads.
    pub(super) target: Option<Arc<Certificates>>,
    /// The names that lead nowhere.
    pub(super) dead_names: Vec<&'static str>,
    /// A name for which it takes no order.
    pub(super) forbidden_name: Option<&'static str>,
    /// When it wants certificates renewed, in seconds of the test. Without it, it has no ARI.
    pub(super) window: Option<Range<u64>>,
    /// The payload of each request for an account or an order.
    pub(super) payloads: Vec<Value>,
    /// The present order's names, each with its status.
    names: BTreeMap<String, &'static str>,
    replaces: Value,
    clock: TestClock,
    authority: Authority,
    /// Of the account's key (RFC 7638).
    thumbprint: String,
    is_issued: bool,
    chain: String,
}

#[derive(Clone)]
pub(super) struct Server(Arc<Mutex<State>>);

impl Server {
    pub(super) fn new(clock: TestClock) -> Self {
        Self(Arc::new(Mutex::new(State {
            requests: Vec::new(),
            fault: Box::new(|_, _| None),
            offered: vec![HTTP, TLS_ALPN],
            reachable: vec![HTTP, TLS_ALPN],
            target: None,
            dead_names: Vec::new(),
            forbidden_name: None,
            window: None,
            payloads: Vec::new(),
            names: BTreeMap::new(),
            replaces: Value::Null,
            clock,
            authority: Authority::new(),
            thumbprint: String::new(),
            is_issued: false,
            chain: String::new(),
        })))
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    /// The seconds at which `path` was requested.
    pub(super) fn times_of(&self, path: &str) -> Vec<u64> {
        let state = self.state();
        let requests = state.requests.iter().filter(|(requested, _)| requested == path);
        requests.map(|(_, second)| *second).collect()
    }
}

impl HttpClient for Server {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let server = self.clone();
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            let Ok(body) = request.into_body().collect().await;
            let fault = server.state().note(&path);
            // The server acts on the request, also if its answer is then lost.
            let answer = server.state().answer(&path, &body.to_bytes());
            let (status, body) = match fault {
                None if answer.contains("rejectedIdentifier") => (400, answer),
                None => (200, answer),
                Some(Fault::Limits(_)) => (429, json!({ "type": RATE_LIMITED }).to_string()),
                Some(Fault::Answers503) => (503, json!({ "detail": "try later" }).to_string()),
                Some(Fault::AnswersGarbage) => (200, "<html>".into()),
                Some(Fault::Disconnects) => return Err("the connection is reset".into()),
                Some(Fault::Hangs) => std::future::pending().await,
            };
            let mut response = Response::builder().status(status);
            if let Some(Fault::Limits(seconds)) = fault {
                response = response.header("retry-after", seconds);
            } else if path.starts_with("/renewal/") {
                response = response.header("retry-after", 61);
            }
            let response = response.header("replay-nonce", "nonce").header("location", "/order");
            Ok(response.body(Full::new(Bytes::from(body))).unwrap().into())
        })
    }
}

impl State {
    fn note(&mut self, path: &str) -> Option<Fault> {
        let fault = (self.fault)(self.requests.len(), path);
        self.requests.push((path.into(), self.clock.elapsed()));
        fault
    }

    fn answer(&mut self, path: &str, signed: &[u8]) -> String {
        let answer = match path.split('/').skip(1).collect::<Vec<_>>()[..] {
            ["directory"] => json!({
                "newNonce": "/nonce", "newAccount": "/account", "newOrder": "/new-order",
                "renewalInfo": self.window.as_ref().map(|_| "/renewal"),
            }),
            ["nonce"] => json!({}),
            ["account"] => {
                self.thumbprint = thumbprint(&member(signed, "protected")["jwk"]);
                self.payloads.push(member(signed, "payload"));
                json!({})
            }
            ["new-order"] => self.new_order(member(signed, "payload")),
            ["order"] => self.order(),
            ["authorization", name] => self.authorization(name),
            ["finalize"] => {
                self.issue(member(signed, "payload")["csr"].as_str().unwrap());
                self.order()
            }
            ["certificate"] => return self.chain.clone(),
            ["renewal", _] => {
                let Range { start, end } = self.window.clone().unwrap();
                json!({ "suggestedWindow": { "start": date_of(start), "end": date_of(end) } })
            }
            ["challenge", kind, name] => {
                let status = if self.validates(kind, name) { "valid" } else { "invalid" };
                self.names.insert(name.into(), status);
                challenge(kind, name)
            }
            _ => panic!("{path}"),
        };
        answer.to_string()
    }

    fn new_order(&mut self, payload: Value) -> Value {
        let identifiers = payload["identifiers"].as_array().unwrap().iter();
        let names = identifiers.map(|it| (it["value"].as_str().unwrap().to_owned(), "pending"));
        (self.names, self.is_issued) = (names.collect(), false);
        self.replaces = payload["replaces"].clone();
        self.payloads.push(payload);
        match self.forbidden_name.filter(|name| self.names.contains_key(*name)) {
            Some(name) => json!({
                "type": "urn:ietf:params:acme:error:rejectedIdentifier",
                "detail": format!("Cannot issue for \"{name}\": forbidden by policy"),
            }),
            None => self.order(),
        }
    }

    fn status(&self) -> &'static str {
        let has = |status| self.names.values().any(|own| *own == status);
        let unfinished = ["invalid", "pending"].into_iter().find(|status| has(*status));
        unfinished.unwrap_or(if self.is_issued { "valid" } else { "ready" })
    }

    fn order(&self) -> Value {
        let urls: Vec<_> = self.names.keys().map(|name| format!("/authorization/{name}")).collect();
        json!({
            "status": self.status(),
            "authorizations": urls,
            "finalize": "/finalize",
            "certificate": "/certificate",
            "replaces": self.replaces,
        })
    }

    fn authorization(&self, name: &str) -> Value {
        let challenges: Vec<_> = self.offered.iter().map(|kind| challenge(kind, name)).collect();
        json!({
            "identifier": { "type": "dns", "value": name },
            "status": self.names[name],
            "challenges": challenges,
        })
    }

    fn validates(&self, kind: &str, name: &str) -> bool {
        let is_reached = self.reachable.contains(&kind) && !self.dead_names.contains(&name);
        let Some(target) = self.target.as_ref().filter(|_| is_reached) else { return false };
        let expected = format!("{}.{}", token_of(name), self.thumbprint);
        if kind == HTTP {
            return target.http_challenge(&token_of(name)) == Some(expected);
        }
        let hash = digest(&SHA256, expected.as_bytes());
        let certificate = presented(target, name, &[ACME_PROTOCOL]);
        certificate.is_some_and(|der| der.windows(32).any(|part| part == hash.as_ref()))
    }

    fn issue(&mut self, request: &str) {
        assert_eq!(self.status(), "ready");
        let der = BASE64_URL_SAFE_NO_PAD.decode(request).unwrap();
        let mut request = CertificateSigningRequestParams::from_der(&der.into()).unwrap();
        let now = self.clock.now();
        set_validity(&mut request.params, now..now + LIFETIME_SECONDS);
        request.params.use_authority_key_identifier_extension = true;
        self.chain = request.signed_by(&self.authority.0).unwrap().pem();
        self.is_issued = true;
    }
}

pub(super) fn token_of(name: &str) -> String {
    format!("token-of-{name}")
}

fn challenge(kind: &str, name: &str) -> Value {
    let url = format!("/challenge/{kind}/{name}");
    json!({ "type": kind, "url": url, "token": token_of(name), "status": "pending" })
}

/// A second within the first hour of [`TestClock`].
fn date_of(second: u64) -> String {
    format!("2027-01-15T08:{:02}:{:02}Z", second / 60, second % 60)
}

/// The JSON within a member of a JWS.
fn member(signed: &[u8], name: &str) -> Value {
    let signed: Value = serde_json::from_slice(signed).unwrap();
    let json = BASE64_URL_SAFE_NO_PAD.decode(signed[name].as_str().unwrap()).unwrap();
    serde_json::from_slice(&json).unwrap()
}

fn thumbprint(key: &Value) -> String {
    let required = json!({ "crv": key["crv"], "kty": key["kty"], "x": key["x"], "y": key["y"] });
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, required.to_string().as_bytes()))
}
