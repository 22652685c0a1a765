//! An ACME server without a socket, for one order of one domain at a time. It checks challenges, but
//! no signatures.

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
use crate::tests::{Authority, DOMAIN, presented, set_validity};
use crate::{ACME_PROTOCOL, Certificates};

pub(super) const TLS_ALPN: &str = "tls-alpn-01";
pub(super) const HTTP: &str = "http-01";
pub(super) const LIFETIME_SECONDS: u64 = 900;
const TOKEN: &str = "token";

/// What goes wrong with the answer to a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Disconnects,
    Answers503,
    AnswersGarbage,
    Hangs,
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
    clock: TestClock,
    authority: Authority,
    /// Of the account's key (RFC 7638).
    thumbprint: String,
    /// Of the present order.
    status: &'static str,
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
            clock,
            authority: Authority::new(),
            thumbprint: String::new(),
            status: "pending",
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
                None => (200, answer),
                Some(Fault::Answers503) => (503, json!({ "detail": "try later" }).to_string()),
                Some(Fault::AnswersGarbage) => (200, "<html>".into()),
                Some(Fault::Disconnects) => return Err("the connection is reset".into()),
                Some(Fault::Hangs) => std::future::pending().await,
            };
            let response = Response::builder().status(status);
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
        let answer = match path {
            "/directory" => {
                json!({ "newNonce": "/nonce", "newAccount": "/account", "newOrder": "/new-order" })
            }
            "/nonce" => json!({}),
            "/account" => {
                self.thumbprint = thumbprint(&member(signed, "protected")["jwk"]);
                json!({})
            }
            "/new-order" => {
                self.status = "pending";
                self.order()
            }
            "/order" => self.order(),
            "/authorization" => self.authorization(),
            "/finalize" => {
                self.issue(member(signed, "payload")["csr"].as_str().unwrap());
                self.order()
            }
            "/certificate" => return self.chain.clone(),
            _ => {
                let kind = path.strip_prefix("/challenge/").unwrap();
                self.status = if self.validates(kind) { "ready" } else { "invalid" };
                challenge(kind)
            }
        };
        answer.to_string()
    }

    fn order(&self) -> Value {
        json!({
            "status": self.status,
            "authorizations": ["/authorization"],
            "finalize": "/finalize",
            "certificate": "/certificate",
        })
    }

    fn authorization(&self) -> Value {
        let challenges: Vec<_> = self.offered.iter().copied().map(challenge).collect();
        json!({
            "identifier": { "type": "dns", "value": DOMAIN },
            "status": if self.status == "ready" { "valid" } else { self.status },
            "challenges": challenges,
        })
    }

    fn validates(&self, kind: &str) -> bool {
        let Some(target) = self.target.as_ref().filter(|_| self.reachable.contains(&kind)) else {
            return false;
        };
        let expected = format!("{TOKEN}.{}", self.thumbprint);
        if kind == HTTP {
            return target.http_challenge(TOKEN) == Some(expected);
        }
        let hash = digest(&SHA256, expected.as_bytes());
        let certificate = presented(target, DOMAIN, &[ACME_PROTOCOL]);
        certificate.is_some_and(|der| der.windows(32).any(|part| part == hash.as_ref()))
    }

    fn issue(&mut self, request: &str) {
        assert_eq!(self.status, "ready");
        let der = BASE64_URL_SAFE_NO_PAD.decode(request).unwrap();
        let mut request = CertificateSigningRequestParams::from_der(&der.into()).unwrap();
        let now = self.clock.now();
        set_validity(&mut request.params, now..now + LIFETIME_SECONDS);
        self.chain = request.signed_by(&self.authority.0).unwrap().pem();
        self.status = "valid";
    }
}

fn challenge(kind: &str) -> Value {
    json!({ "type": kind, "url": format!("/challenge/{kind}"), "token": TOKEN, "status": "pending" })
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
