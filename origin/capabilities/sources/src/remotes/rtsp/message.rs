//! Splits an RTSP connection's bytes into messages and interleaved packets (RFC 2326 §4, §10.12).

use bytes::{Buf as _, Bytes, BytesMut};

const HEAD_BYTES_MAX: usize = 32 << 10;
const BODY_BYTES_MAX: usize = 256 << 10;
/// No session has so many tracks, so a higher channel is a `$` within something else.
const CHANNELS_MAX: u8 = 64;
/// How responses begin, and the requests that servers send.
const BEGINNINGS: [&[u8]; 9] = [
    b"RTSP/",
    b"HTTP/",
    b"OPTIONS ",
    b"GET_PARAMETER ",
    b"SET_PARAMETER ",
    b"ANNOUNCE ",
    b"REDIRECT ",
    b"TEARDOWN ",
    b"PLAY_NOTIFY ",
];

/// A response, or a request of the server.
#[derive(Debug)]
pub(super) struct Text {
    first_line: String,
    /// Their names are in lower case.
    headers: Vec<(String, String)>,
    pub(super) body: Bytes,
}

impl Text {
    /// `None` for a request.
    pub(super) fn status(&self) -> Option<u16> {
        self.first_line.strip_prefix("RTSP/")?.split_whitespace().nth(1)?.parse().ok()
    }

    pub(super) fn is_http(&self) -> bool {
        self.first_line.starts_with("HTTP/")
    }

    pub(super) fn headers(&self, name: &str) -> impl Iterator<Item = &str> {
        self.headers.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers(name).next()
    }
}

/// The value of `name=` among the fields, separated by semicolons, of a header or of `fmtp`.
pub(in crate::remotes) fn field<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = fields.split(';').filter_map(|pair| pair.split_once('='));
    pairs.find(|(known, _)| known.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

#[derive(Debug)]
pub(super) enum Message {
    /// RTP or RTCP, with its channel.
    Packet(u8, Bytes),
    Text(Text),
}

enum Start {
    Whole(Message),
    Incomplete,
    Garbage,
}

/// Takes the next message off `input`, past anything that is none. `None` means that more is needed.
pub(super) fn take(input: &mut BytesMut) -> Option<Message> {
    while !input.is_empty() {
        match if input[0] == b'$' { packet(input) } else { text(input) } {
            Start::Whole(message) => return Some(message),
            Start::Incomplete => break,
            Start::Garbage => input.advance(1),
        }
    }
    None
}

fn packet(input: &mut BytesMut) -> Start {
    let [_, channel, high, low, first, ..] = input[..] else { return Start::Incomplete };
    let length = usize::from(u16::from_be_bytes([high, low]));
    // RTP and RTCP begin with the version, 2.
    if channel >= CHANNELS_MAX || length < 4 || first >> 6 != 2 {
        return Start::Garbage;
    }
    if input.len() < 4 + length {
        return Start::Incomplete;
    }
    input.advance(4);
    Start::Whole(Message::Packet(channel, input.split_to(length).freeze()))
}

fn text(input: &mut BytesMut) -> Start {
    if !BEGINNINGS
        .iter()
        .any(|beginning| input.starts_with(beginning) || beginning.starts_with(input))
    {
        return Start::Garbage;
    }
    let (mut lines, mut size, mut is_whole) = (Vec::new(), 0, false);
    for line in input[..input.len().min(HEAD_BYTES_MAX)].split_inclusive(|byte| *byte == b'\n') {
        size += line.len();
        is_whole = matches!(line, b"\r\n" | b"\n");
        if is_whole {
            break;
        }
        lines.push(String::from_utf8_lossy(line.trim_ascii()).into_owned());
    }
    if !is_whole {
        return if size < HEAD_BYTES_MAX { Start::Incomplete } else { Start::Garbage };
    }
    let pairs = lines.iter().skip(1).filter_map(|line| line.split_once(':'));
    let headers = pairs
        .map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim().to_owned()))
        .collect();
    let mut text = Text { first_line: lines.swap_remove(0), headers, body: Bytes::new() };
    let length = text.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    if length > BODY_BYTES_MAX {
        return Start::Garbage;
    }
    if input.len() < size + length {
        return Start::Incomplete;
    }
    input.advance(size);
    text.body = input.split_to(length).freeze();
    Start::Whole(Message::Text(text))
}
