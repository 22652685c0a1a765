//! Reads request bodies, with size and time limits.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::StatusCode;
use http_body::Body as _;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};

use crate::Problem;
use crate::errors::malformed_body;

/// Maximum size of an SDP offer or ICE fragment. Browsers send 3 to 10 kB.
pub const SDP_BYTES_MAX: usize = 64 << 10;

/// Reads a body as text.
///
/// # Errors
/// 413 above [`SDP_BYTES_MAX`], 408 after `timeout`, 400 if truncated or not UTF-8.
pub async fn text(body: Body, timeout: Duration) -> Result<String, Problem> {
    String::from_utf8(bytes(body, SDP_BYTES_MAX, timeout).await?.into())
        .map_err(|_| malformed_body("the body is not UTF-8 text"))
}

/// Reads a body of up to `limit` bytes.
pub(crate) async fn bytes(body: Body, limit: usize, timeout: Duration) -> Result<Bytes, Problem> {
    let too_large = || {
        let detail = format!("the body exceeds {limit} bytes");
        let title = "Body too large";
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "body-too-large", title, detail)
    };
    // Reject on `Content-Length` without waiting for the body.
    if body.size_hint().lower() > limit as u64 {
        return Err(too_large());
    }
    let limited = Limited::new(body, limit).collect();
    let collected = tokio::time::timeout(timeout, limited).await.map_err(|_| {
        let detail = format!("the body did not arrive within {} s", timeout.as_secs_f32());
        Problem::new(StatusCode::REQUEST_TIMEOUT, "body-timeout", "Body too slow", detail)
    })?;
    let collected = collected.map_err(|error| match error.is::<LengthLimitError>() {
        true => too_large(),
        false => malformed_body("the body is truncated"),
    })?;
    Ok(collected.to_bytes())
}
