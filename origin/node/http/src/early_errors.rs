//! HTTP/1 error responses sent before a request is parsed: listener full, or malformed request.
//! hyper's own are bare; this replaces them with a problem body and our `Server` header.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use headwater_live::slots::Idle;
use http::StatusCode;
use hyper::rt::{Read, ReadBufCursor, Write};
use tokio::sync::oneshot;

use crate::problem::PROBLEM_TYPE;

/// A complete response that closes the connection.
fn response(
    status: StatusCode,
    slug: &str,
    title: &str,
    detail: &str,
    extra_headers: &str,
) -> Vec<u8> {
    let body = serde_json::json!({
        "type": slug, "title": title, "status": status.as_u16(), "detail": detail,
    })
    .to_string();
    format!(
        "HTTP/1.1 {status}\r\nServer: headwater/{version}\r\nContent-Type: {PROBLEM_TYPE}\r\n\
         Cache-Control: no-store\r\n{extra_headers}Connection: close\r\nContent-Length: {length}\r\n\r\n\
         {body}",
        version = env!("CARGO_PKG_VERSION"),
        length = body.len(),
    )
    .into_bytes()
}

/// The response of a listener at its connection limit.
pub(crate) fn full() -> Vec<u8> {
    too_many_connections(
        "the node is at its HTTP connection limit ([limits] http_connections): try again \
         in a moment",
    )
}

/// The response to an address that has its share of the connections.
pub(crate) fn share_used() -> Vec<u8> {
    too_many_connections(
        "too many connections from this address ([limits] client_connection_share; behind a proxy, \
         set [auth] proxies)",
    )
}

fn too_many_connections(detail: &str) -> Vec<u8> {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    response(status, "too-many-connections", "Too many connections", detail, "Retry-After: 2\r\n")
}

/// The response to plain HTTP on the HTTPS port.
pub(crate) fn needs_tls() -> Vec<u8> {
    let detail = "this port speaks HTTPS: start the URL with https://";
    response(StatusCode::BAD_REQUEST, "needs-https", "HTTPS needed", detail, "")
}

/// The replacement for `written` if it is one of hyper's bare error responses.
fn replacement_for(written: &[u8], header_bytes_max: u32) -> Option<Vec<u8>> {
    // Every response passes through here, so check cheaply for `HTTP/1.1 4xx` first.
    if written.get(..7) != Some(b"HTTP/1.") || written.get(9) != Some(&b'4') {
        return None;
    }
    let head = std::str::from_utf8(written).ok()?.strip_suffix("\r\n\r\n")?;
    let ours = |line: &str| line.to_ascii_lowercase().starts_with("server:");
    if head.contains("\r\n\r\n") || head.split("\r\n").any(ours) {
        return None;
    }
    let too_large =
        format!("a request header may have at most {header_bytes_max} bytes and 100 fields");
    let status: StatusCode = head.get(9..12)?.parse().ok()?;
    let (slug, title, detail) = match status.as_u16() {
        400 => ("malformed-request", "Malformed request", "the request is not valid HTTP"),
        414 => ("uri-too-long", "URI too long", "the request's path and query are too long"),
        431 => ("header-too-large", "Header too large", too_large.as_str()),
        _ => return None,
    };
    Some(response(status, slug, title, detail, ""))
}

/// A socket that replaces hyper's bare error responses and passes everything else through.
pub(crate) struct ErrorRewriter<T> {
    inner: T,
    /// Bytes that the direct path has already read.
    unread: Bytes,
    header_bytes_max: u32,
    /// Refreshed on each write: hyper considers a response finished once it is queued, while a slow
    /// client may still be reading.
    idle: Idle,
    /// Everything has been flushed, so the next write starts a response.
    at_response_start: bool,
    /// The replacement response and how much of it is sent. Nothing may follow it.
    replacement: Option<(Vec<u8>, usize)>,
    /// Dropped with the socket.
    open: Option<oneshot::Sender<()>>,
}

impl<T: Write + Unpin> ErrorRewriter<T> {
    /// `unread` is returned before anything from `inner`.
    pub(crate) fn new(inner: T, unread: Bytes, header_bytes_max: u32, idle: Idle) -> Self {
        Self {
            inner,
            unread,
            header_bytes_max,
            idle,
            at_response_start: true,
            replacement: None,
            open: None,
        }
    }

    /// Resolves once the socket is closed, whoever owns it by then.
    pub(crate) fn closed(&mut self) -> impl Future<Output = ()> + use<T> {
        let (open, dropped) = oneshot::channel();
        self.open = Some(open);
        async { drop(dropped.await) }
    }

    /// Inspects a write; true if it is replaced.
    fn intercept(&mut self, written: &[u8]) -> io::Result<bool> {
        if self.replacement.is_some() {
            return Err(ErrorKind::BrokenPipe.into());
        }
        if !std::mem::replace(&mut self.at_response_start, false) {
            return Ok(false);
        }
        self.replacement =
            replacement_for(written, self.header_bytes_max).map(|replacement| (replacement, 0));
        if self.replacement.is_some() {
            metrics::counter!("headwater_http_malformed_total").increment(1);
        }
        Ok(self.replacement.is_some())
    }

    fn poll_replacement(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some((replacement, sent)) = &mut self.replacement else { return Poll::Ready(Ok(())) };
        while let Some(rest) = replacement.get(*sent..).filter(|rest| !rest.is_empty()) {
            match ready!(Pin::new(&mut self.inner).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                count => *sent += count,
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: Read + Unpin> Read for ErrorRewriter<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let room = buffer.remaining().min(self.unread.len());
            buffer.put_slice(&self.unread.split_to(room));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<T: Write + Unpin> Write for ErrorRewriter<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.intercept(bytes)? {
            return Poll::Ready(Ok(bytes.len()));
        }
        self.idle.touch();
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A bare response is a single slice.
        let alone = match slices {
            [one] => one,
            _ => &[][..],
        };
        if self.intercept(alone)? {
            return Poll::Ready(Ok(alone.len()));
        }
        self.idle.touch();
        Pin::new(&mut self.inner).poll_write_vectored(context, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_replacement(context))?;
        self.at_response_start = true;
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_replacement(context))?;
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bare_error_responses_are_replaced() {
        let replacement = |text: &str| replacement_for(text.as_bytes(), 1_000);
        let bare = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        let replaced = String::from_utf8(replacement(bare).unwrap()).unwrap();
        let (head, body) = replaced.split_once("\r\n\r\n").unwrap();
        assert!(head.contains("\r\nServer: headwater/"), "{head}");
        assert!(head.contains(&format!("\r\nContent-Length: {}", body.len())), "{head}");
        let json: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!((&json["type"], &json["status"]), (&"malformed-request".into(), &400.into()));
        for other in [
            "",
            "HTTP/1.1 4",
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.1 400 Bad Request\r\nserver: headwater/1\r\n\r\n",
            "HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 400 Bad Request\r\n\r\nmore",
            "HTTP/1.1 400 Bad Request\r\n\r\nmore\r\n\r\n",
        ] {
            assert_eq!(replacement(other), None, "{other:?}");
        }
    }
}
