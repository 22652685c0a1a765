//! Parses HTTP/1.1 responses incrementally: status, the headers that a player needs, and the end of
//! the body.
//!
//! A head that arrives in one read is parsed in place; only a split one is copied.

use httparse::{EMPTY_HEADER, Status};

/// Maximum headers of a response; servers send a dozen.
const HEADERS_MAX: usize = 48;
/// Maximum size of a response's head.
const HEAD_BYTES_MAX: usize = 16 << 10;
/// Maximum length of a chunk-size or trailer line.
const CHUNK_LINE_BYTES_MAX: usize = 1 << 10;

/// The relevant headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Head {
    /// The status code.
    pub status: u16,
    /// Whether the body is compressed with gzip.
    pub gzip: bool,
    /// Whether the connection can be reused.
    pub keep_alive: bool,
}

/// Why a response is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResponseError {
    /// The head is not valid HTTP, or too long.
    #[error("the response's head is not HTTP/1.1")]
    Head,
    /// The content encoding was not requested.
    #[error("unrequested content encoding")]
    Encoding,
    /// The chunked encoding is invalid.
    #[error("invalid chunked encoding")]
    Chunks,
    /// The connection ended before the response was complete.
    #[error("the connection ended within a response")]
    Cut,
}

/// Progress of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fed {
    /// The response is incomplete.
    More,
    /// The response is complete; this many bytes of the input follow it.
    Done(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
enum Stage {
    #[default]
    Head,
    /// This many bytes of the body remain.
    Length(u64),
    /// Within a chunk-size line.
    ChunkSize,
    /// This many bytes of the chunk and its line end remain.
    Chunk(u64),
    /// Within the trailer.
    Trailer,
    /// The body ends with the connection.
    UntilClose,
    Done,
}

/// Parses one response after the other; call [`Reader::reset`] in between.
#[derive(Debug, Default)]
pub struct Reader {
    stage: Stage,
    head: Head,
    /// The start of a head or line that has arrived only partly.
    partial: Vec<u8>,
}

impl Reader {
    /// Prepares for the next response.
    pub fn reset(&mut self) {
        self.stage = Stage::Head;
        self.head = Head::default();
        self.partial.clear();
    }

    /// The head, once it is complete.
    #[must_use]
    pub fn head(&self) -> Option<Head> {
        (self.stage != Stage::Head).then_some(self.head)
    }

    /// Whether nothing of a response has arrived.
    #[must_use]
    pub fn is_fresh(&self) -> bool {
        self.stage == Stage::Head && self.partial.is_empty()
    }

    /// Bytes of the body that remain, if the head gives its length. Only these may be discarded
    /// unread; report them to [`Reader::skip`].
    #[must_use]
    pub fn remaining(&self) -> Option<u64> {
        match self.stage {
            Stage::Length(left) => Some(left),
            _ => None,
        }
    }

    /// Reports discarded bytes of the body, at most [`Reader::remaining`].
    pub fn skip(&mut self, bytes: u64) -> Fed {
        if let Stage::Length(left) = self.stage {
            self.body(left.saturating_sub(bytes));
        }
        if self.stage == Stage::Done { Fed::Done(0) } else { Fed::More }
    }

    /// Handles the end of the connection.
    ///
    /// # Errors
    /// The response was incomplete.
    pub fn closed(&mut self) -> Result<(), ResponseError> {
        match self.stage {
            Stage::UntilClose | Stage::Done => {
                self.stage = Stage::Done;
                Ok(())
            }
            _ => Err(ResponseError::Cut),
        }
    }

    /// Parses received bytes and passes the body to `sink`.
    ///
    /// # Errors
    /// The response is invalid.
    pub fn feed(
        &mut self,
        input: &[u8],
        mut sink: impl FnMut(&[u8]),
    ) -> Result<Fed, ResponseError> {
        let mut rest = input;
        loop {
            rest = match self.stage {
                Stage::Done => return Ok(Fed::Done(rest.len())),
                _ if rest.is_empty() => return Ok(Fed::More),
                Stage::Head => self.take_head(rest)?,
                Stage::Length(left) => {
                    let (body, after) = split(rest, left);
                    sink(body);
                    self.body(left - body.len() as u64);
                    after
                }
                Stage::UntilClose => {
                    sink(rest);
                    &[]
                }
                Stage::Chunk(left) => {
                    let (chunk, after) = split(rest, left);
                    // The last two bytes are the line end.
                    sink(split(chunk, left.saturating_sub(2)).0);
                    let left = left - chunk.len() as u64;
                    self.stage = if left == 0 { Stage::ChunkSize } else { Stage::Chunk(left) };
                    after
                }
                Stage::ChunkSize | Stage::Trailer => self.take_line(rest)?,
            };
        }
    }

    fn body(&mut self, left: u64) {
        self.stage = if left == 0 { Stage::Done } else { Stage::Length(left) };
    }

    /// Parses the head, or stores its beginning. Returns the remaining input.
    fn take_head<'a>(&mut self, input: &'a [u8]) -> Result<&'a [u8], ResponseError> {
        let before = self.partial.len();
        let parsed = if before == 0 {
            parse_head(input)?
        } else {
            self.partial.extend_from_slice(split(input, HEAD_BYTES_MAX as u64).0);
            parse_head(&self.partial)?
        };
        let Some((used, head, stage)) = parsed else {
            if before == 0 {
                self.partial.extend_from_slice(input);
            }
            let too_long = self.partial.len() > HEAD_BYTES_MAX;
            return if too_long { Err(ResponseError::Head) } else { Ok(&[]) };
        };
        self.partial.clear();
        let after = input.get(used.saturating_sub(before)..).unwrap_or_default();
        if (100..200).contains(&head.status) {
            return Ok(after);
        }
        self.head = head;
        self.stage = if stage == Stage::Length(0) { Stage::Done } else { stage };
        Ok(after)
    }

    /// Parses a chunk-size or trailer line, or stores its beginning. Returns the remaining input.
    fn take_line<'a>(&mut self, input: &'a [u8]) -> Result<&'a [u8], ResponseError> {
        let end = memchr::memchr(b'\n', input);
        self.partial.extend_from_slice(&input[..end.unwrap_or(input.len())]);
        if self.partial.len() > CHUNK_LINE_BYTES_MAX {
            return Err(ResponseError::Chunks);
        }
        let Some(end) = end else { return Ok(&[]) };
        self.stage = match (self.stage, self.partial.as_slice()) {
            (Stage::Trailer, b"" | b"\r") => Stage::Done,
            (Stage::Trailer, _) => Stage::Trailer,
            (_, line) => match chunk_size(line).ok_or(ResponseError::Chunks)? {
                0 => Stage::Trailer,
                size => Stage::Chunk(size.saturating_add(2)),
            },
        };
        self.partial.clear();
        Ok(&input[end + 1..])
    }
}

/// Returns the head's length and contents and the body's first stage; `None` if it is incomplete.
fn parse_head(bytes: &[u8]) -> Result<Option<(usize, Head, Stage)>, ResponseError> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let used = match response.parse(bytes) {
        Ok(Status::Complete(used)) => used,
        Ok(Status::Partial) => return Ok(None),
        Err(_) => return Err(ResponseError::Head),
    };
    let status = response.code.ok_or(ResponseError::Head)?;
    let mut head = Head { status, gzip: false, keep_alive: response.version == Some(1) };
    let mut stage = Stage::UntilClose;
    for header in response.headers.iter() {
        let is = |name: &str| header.name.eq_ignore_ascii_case(name);
        let value = header.value.trim_ascii();
        let says = |token: &[u8]| value.eq_ignore_ascii_case(token);
        if is("content-length") {
            let length = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            stage = Stage::Length(length.ok_or(ResponseError::Head)?);
        } else if is("transfer-encoding") && says(b"chunked") {
            stage = Stage::ChunkSize;
        } else if is("content-encoding") && !says(b"identity") {
            head.gzip = says(b"gzip");
            if !head.gzip {
                return Err(ResponseError::Encoding);
            }
        } else if is("connection") {
            head.keep_alive = (head.keep_alive && !says(b"close")) || says(b"keep-alive");
        }
    }
    if status < 200 || status == 204 || status == 304 {
        stage = Stage::Length(0);
    }
    if stage == Stage::UntilClose {
        head.keep_alive = false;
    }
    Ok(Some((used, head, stage)))
}

fn chunk_size(line: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(line).ok()?;
    u64::from_str_radix(text.split(';').next()?.trim(), 16).ok()
}

/// Splits off the first `count` bytes, or all if there are fewer.
fn split(bytes: &[u8], count: u64) -> (&[u8], &[u8]) {
    bytes.split_at(usize::try_from(count).unwrap_or(usize::MAX).min(bytes.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &[u8] =
        b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\nContent-Encoding: gzip\r\n\r\nhello";
    const CHUNKED: &[u8] = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
        3;x=y\r\nhel\r\n2\r\nlo\r\n0\r\nTrailer: 1\r\n\r\n";

    /// Feeds `bytes` in pieces of at most `size`; returns the body.
    fn read(reader: &mut Reader, bytes: &[u8], size: usize) -> Result<Vec<u8>, ResponseError> {
        let mut body = Vec::new();
        let mut fed = Fed::More;
        for piece in bytes.chunks(size) {
            assert_eq!(fed, Fed::More, "done too early");
            fed = reader.feed(piece, |bytes| body.extend_from_slice(bytes))?;
        }
        assert_eq!(fed, Fed::Done(0));
        Ok(body)
    }

    #[test]
    fn a_response_is_the_same_however_its_bytes_are_split() {
        for size in 1..PLAIN.len() + 1 {
            let mut reader = Reader::default();
            assert_eq!(read(&mut reader, PLAIN, size).unwrap(), b"hello");
            let head = Head { status: 200, gzip: true, keep_alive: true };
            assert_eq!(reader.head(), Some(head), "in pieces of {size}");
        }
        for size in 1..CHUNKED.len() + 1 {
            let mut reader = Reader::default();
            assert_eq!(read(&mut reader, CHUNKED, size).unwrap(), b"hello", "in pieces of {size}");
        }
    }

    #[test]
    fn an_interim_response_is_skipped() {
        let bytes = [b"HTTP/1.1 103 Early Hints\r\nLink: <a>\r\n\r\n", PLAIN].concat();
        for size in [1, 7, bytes.len()] {
            assert_eq!(read(&mut Reader::default(), &bytes, size).unwrap(), b"hello");
        }
    }

    #[test]
    fn bytes_after_a_response_are_counted_and_not_consumed() {
        let mut reader = Reader::default();
        let two = [PLAIN, b"HTTP/1.1"].concat();
        assert_eq!(reader.feed(&two, |_| {}), Ok(Fed::Done(8)));
        reader.reset();
        assert!(reader.is_fresh());
    }

    #[test]
    fn a_body_can_be_discarded_unread() {
        let mut reader = Reader::default();
        let head = b"HTTP/1.1 200 OK\r\nContent-Length: 1000\r\n\r\n1234";
        assert_eq!(reader.feed(head, |_| {}), Ok(Fed::More));
        assert_eq!(reader.remaining(), Some(996));
        assert_eq!(reader.skip(900), Fed::More);
        assert_eq!(reader.skip(96), Fed::Done(0));
    }

    #[test]
    fn a_body_without_a_length_ends_with_the_connection() {
        let mut reader = Reader::default();
        let mut body = Vec::new();
        let bytes = b"HTTP/1.1 200 OK\r\n\r\nhello";
        let fed = reader.feed(bytes, |bytes| body.extend_from_slice(bytes));
        assert_eq!((fed, &*body), (Ok(Fed::More), &b"hello"[..]));
        assert_eq!(reader.closed(), Ok(()));
        assert!(!reader.head().unwrap().keep_alive);
    }

    #[test]
    fn a_connection_that_ends_within_a_response_is_an_error() {
        for cut in 1..PLAIN.len() {
            let mut reader = Reader::default();
            assert_eq!(reader.feed(&PLAIN[..cut], |_| {}), Ok(Fed::More));
            assert_eq!(reader.closed(), Err(ResponseError::Cut));
        }
    }

    #[test]
    fn statuses_without_a_body_end_with_their_head() {
        let bytes = b"HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n";
        assert_eq!(Reader::default().feed(bytes, |_| {}), Ok(Fed::Done(0)));
    }

    #[test]
    fn invalid_http_is_an_error() {
        let feed = |bytes: &[u8]| Reader::default().feed(bytes, |_| {});
        assert_eq!(feed(b"SSH-2.0-server\r\n"), Err(ResponseError::Head));
        let wrong_size = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nxyz\r\n";
        assert_eq!(feed(wrong_size), Err(ResponseError::Chunks));
        let brotli = b"HTTP/1.1 200 OK\r\nContent-Encoding: br\r\n\r\n";
        assert_eq!(feed(brotli), Err(ResponseError::Encoding));
        let endless = [b"HTTP/1.1 200 OK\r\nA: ", &[b'a'; HEAD_BYTES_MAX][..]].concat();
        assert_eq!(feed(&endless), Err(ResponseError::Head));
    }
}
