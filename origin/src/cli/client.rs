//! Finds a running node and calls its API.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName};
use http::{Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;

use super::FindArgs;
use crate::config::Config;
use crate::node::{api_url, read_record};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Parses `--api`.
pub(super) fn api(text: &str) -> Result<String, &'static str> {
    let url = text.starts_with("http://").then(|| text.trim_end_matches('/').to_owned());
    url.ok_or("give a URL that begins with http://")
}

/// The API's URL: `--api`, otherwise the record in an explicitly named data folder, otherwise
/// `[http] listen`. The last two are resolved from `--data`, `-c` and the environment, as for the
/// node. The folder takes precedence because nodes may share a configuration file, but never a
/// folder.
pub(super) fn find(args: &FindArgs) -> anyhow::Result<String> {
    if let Some(url) = &args.api {
        return Ok(url.clone());
    }
    let config = Config::load_parts(args.config.as_deref())?;
    let http = &config.values().http;
    let is_named = args.data.is_some() || config.is_given("data");
    // With port 0, only the node's record has the real port.
    let record = (is_named || http.listen.port() == 0)
        .then(|| read_record(args.data.as_ref().unwrap_or(&config.values().general.data)));
    match record {
        Some(Ok(record)) => return Ok(record.api),
        Some(Err(error))
            if http.listen.port() == 0
                || args.data.is_some() && !config.is_given("http.listen") =>
        {
            return Err(error.context("no node seems to run on this data folder"));
        }
        _ => {}
    }
    anyhow::ensure!(http.enabled, "a node with [http] enabled = false has no API");
    Ok(api_url(http.listen))
}

/// Sends a request without a body and returns the response's JSON (null if it is empty).
///
/// # Errors
/// The node is unreachable, or refuses with its own message.
pub(super) fn call(args: &FindArgs, method: Method, path: &str) -> anyhow::Result<Value> {
    send(args, method, path, None)
}

/// Sends a request with an optional JSON body.
///
/// # Errors
/// As [`call`].
pub(super) fn send(
    args: &FindArgs,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> anyhow::Result<Value> {
    send_with(args, (method, path), None, body)
}

/// The same with a further header.
pub(super) fn send_with(
    args: &FindArgs,
    (method, path): (Method, &str),
    header: Option<(HeaderName, &str)>,
    body: Option<&Value>,
) -> anyhow::Result<Value> {
    let url = find(args)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let answer = runtime
        .block_on(async {
            let asking = request(method, format!("{url}{path}"), header, body);
            tokio::time::timeout(ANSWER_TIMEOUT, asking).await
        })
        .with_context(|| format!("{url} does not answer"))?;
    let (status, body) = answer.with_context(|| format!("cannot reach a node at {url}"))?;
    let json: Value = if body.is_empty() {
        Value::Null
    } else {
        serde_json::from_slice(&body).with_context(|| format!("{url} is not a Headwater node"))?
    };
    if status.is_success() {
        return Ok(json);
    }
    let detail = json.get("detail").and_then(Value::as_str);
    anyhow::bail!("{}", detail.unwrap_or(status.as_str()))
}

/// A string field of a response; `-` if it is missing.
pub(super) fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value.get(key).and_then(Value::as_str).unwrap_or("-")
}

/// A list field of a response; empty if it is missing.
pub(super) fn list<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

async fn request(
    method: Method,
    url: String,
    header: Option<(HeaderName, &str)>,
    body: Option<&Value>,
) -> anyhow::Result<(StatusCode, Bytes)> {
    let mut request = Request::builder().method(method).uri(url);
    if let Some((name, value)) = header {
        request = request.header(name, value);
    }
    let text = body.map(Value::to_string);
    if text.is_some() {
        request = request.header(CONTENT_TYPE, "application/json");
    }
    let request = request.body(Full::<Bytes>::from(text.unwrap_or_default()))?;
    let response = Client::builder(TokioExecutor::new()).build_http().request(request).await?;
    let status = response.status();
    Ok((status, response.into_body().collect().await?.to_bytes()))
}
