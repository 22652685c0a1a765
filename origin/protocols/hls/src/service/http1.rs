//! Writes responses as HTTP/1.1, for connections that bypass the HTTP library.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::cell::RefCell;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode};

use super::reply::Reply;

thread_local! {
    /// A Unix second and its text for the `Date` header.
    static DATE: RefCell<(u64, String)> = const { RefCell::new((0, String::new())) };
}

/// Appends the status line and headers of `reply` to `out`; `close` ends the connection after it.
pub fn write_head(out: &mut Vec<u8>, reply: &Reply, close: bool) {
    with_date(|date| write(out, reply.status(), reply.fields(), date, close));
}

/// Serializes head and body into one buffer, to be sent on many keep-alive connections.
pub fn serialize(reply: &Reply) -> Bytes {
    let mut out = Vec::new();
    write_head(&mut out, reply, false);
    for piece in reply.body().rope().pieces() {
        out.extend_from_slice(piece);
    }
    out.into()
}

/// Calls `f` with the current `Date` header value.
fn with_date<R>(f: impl FnOnce(&str) -> R) -> R {
    let now = SystemTime::now();
    let second = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    DATE.with_borrow_mut(|(written, text)| {
        if *written != second || text.is_empty() {
            *written = second;
            *text = httpdate::fmt_http_date(now);
        }
        f(text)
    })
}

/// Writes a response head to `out`: its headers, `Date`, and `Connection: close` if `close`.
fn write<'a>(
    out: &mut Vec<u8>,
    status: StatusCode,
    fields: impl Iterator<Item = (&'a HeaderName, &'a HeaderValue)>,
    date: &str,
    close: bool,
) {
    out.extend_from_slice(b"HTTP/1.1 ");
    out.extend_from_slice(status.as_str().as_bytes());
    out.push(b' ');
    out.extend_from_slice(status.canonical_reason().unwrap_or("").as_bytes());
    out.extend_from_slice(b"\r\n");
    for (name, value) in fields {
        field(out, name.as_str().as_bytes(), value.as_bytes());
    }
    field(out, b"date", date.as_bytes());
    if close {
        field(out, b"connection", b"close");
    }
    out.extend_from_slice(b"\r\n");
}

fn field(head: &mut Vec<u8>, name: &[u8], value: &[u8]) {
    head.extend_from_slice(name);
    head.extend_from_slice(b": ");
    head.extend_from_slice(value);
    head.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use http::header::CONTENT_LENGTH;

    use super::*;

    #[test]
    fn a_response_head_has_its_headers_a_date_and_connection_close_on_request() {
        let length = HeaderValue::from(7);
        let text = |close| {
            let (mut out, fields) = (Vec::new(), [(&CONTENT_LENGTH, &length)]);
            write(&mut out, StatusCode::NOT_FOUND, fields.into_iter(), "now", close);
            String::from_utf8(out).unwrap()
        };
        let head = "HTTP/1.1 404 Not Found\r\ncontent-length: 7\r\ndate: now\r\n";
        assert_eq!(text(false), format!("{head}\r\n"));
        assert_eq!(text(true), format!("{head}connection: close\r\n\r\n"));
    }
}
