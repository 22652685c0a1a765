//! Parses the stream id of an SRT handshake, in one of two forms:
//!
//! - SRT access control syntax, `#!::m=publish,r=auction/lot-7,token=…`. Keys may be in any order,
//!   and `m` defaults to `request`.
//! - The short form, `publish:auction/lot-7[:token]` or `read:auction/lot-7[:token]`.
//!
//! A password is `u=NAME,s=PASSWORD` or `publish:auction/lot-7:NAME:PASSWORD[:QUERY]`, as for MediaMTX.
//!
//! An id that starts with `%23` is percent-decoded, which ffmpeg 5 fails to do.

use headwater_access::Credentials;
use headwater_media::StreamName;
use headwater_media::id::StreamNameError;
use thiserror::Error;

/// Maximum length of a stream id (draft-sharabayko-srt-01 §3.2.1.3).
pub const STREAM_ID_BYTES_MAX: usize = 512;

/// The direction of media.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// The caller sends.
    Publish,
    /// The caller receives.
    Request,
}

/// A parsed stream id.
#[derive(Clone, PartialEq, Eq)]
pub struct StreamId {
    /// The direction of media.
    pub mode: Mode,
    /// The requested stream.
    pub stream: StreamName,
    /// The access token.
    pub token: Option<String>,
    /// The user name (key `u`).
    pub user: Option<String>,
}

impl std::fmt::Debug for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StreamId")
            .field("mode", &self.mode)
            .field("stream", &self.stream)
            .field("token", &self.token.as_ref().map(|_| "…"))
            .field("user", &self.user)
            .finish()
    }
}

/// An invalid stream id. The message says what to send instead.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StreamIdError {
    /// No stream id was sent.
    #[error(
        "no stream id: send streamid=publish:NAME or streamid=read:NAME (or \
         #!::m=publish,r=NAME)"
    )]
    Missing,
    /// Longer than [`STREAM_ID_BYTES_MAX`].
    #[error("the stream id has {0} bytes; the limit is {STREAM_ID_BYTES_MAX}")]
    TooLong(usize),
    /// Not printable UTF-8.
    #[error("the stream id is not printable UTF-8 text")]
    NotText,
    /// Neither of the two forms.
    #[error("unknown form of stream id {0:?}: use publish:NAME, read:NAME or #!::m=publish,r=NAME")]
    Form(String),
    /// The nested form `#!:{`, which no known client sends.
    #[error("the nested form #!:{{…}} is not supported: use #!::key=value,key=value")]
    Nested,
    /// A pair without `=`, or without a key.
    #[error("{0:?} is not a key=value pair")]
    Pair(String),
    /// A known key is repeated.
    #[error("the key {0:?} appears twice")]
    Twice(&'static str),
    /// No `r`.
    #[error("the stream is missing: add r=NAME")]
    NoResource,
    /// The stream name is invalid.
    #[error(transparent)]
    Name(#[from] StreamNameError),
    /// `m` is unsupported, for example `bidirectional`.
    #[error("mode {0:?} is not supported: use m=publish or m=request")]
    Mode(String),
    /// `t` is not `stream`.
    #[error("type {0:?} is not supported: only t=stream (or none)")]
    Type(String),
    /// More than `publish:NAME:USER:PASSWORD`.
    #[error(
        "too many parts: the short form is publish:NAME, publish:NAME:TOKEN or publish:NAME:USER:PASSWORD"
    )]
    Parts,
}

impl StreamIdError {
    /// The matching HTTP status. The reject code is 1000 plus this.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self {
            // SRT defines 1405 as "mode not supported" and 1415 as "type not supported".
            Self::Mode(_) => 405,
            Self::Type(_) => 415,
            _ => 400,
        }
    }
}

impl StreamId {
    /// The equivalent of `publish:NAME`.
    pub(super) fn publishing(stream: StreamName) -> Self {
        Self { mode: Mode::Publish, stream, token: None, user: None }
    }

    /// Parses the raw stream id from a handshake.
    ///
    /// # Errors
    /// If it does not name exactly one stream and one direction.
    pub fn parse(bytes: &[u8]) -> Result<Self, StreamIdError> {
        Self::parse_with_credentials(bytes).map(|(id, _)| id)
    }

    /// Like [`Self::parse`], with the password too.
    pub(super) fn parse_with_credentials(
        bytes: &[u8],
    ) -> Result<(Self, Credentials), StreamIdError> {
        if bytes.len() > STREAM_ID_BYTES_MAX {
            return Err(StreamIdError::TooLong(bytes.len()));
        }
        let text = std::str::from_utf8(bytes).map_err(|_| StreamIdError::NotText)?;
        // The extension is padded to whole words with zeros.
        let text = text.trim_end_matches('\0');
        if text.chars().any(char::is_control) {
            return Err(StreamIdError::NotText);
        }
        if text.is_empty() {
            return Err(StreamIdError::Missing);
        }
        let unescaped = text.starts_with("%23").then(|| unescape(text)).transpose()?;
        let text = unescaped.as_deref().unwrap_or(text);
        if let Some(pairs) = text.strip_prefix("#!::") {
            Self::from_pairs(pairs)
        } else if text.starts_with("#!:{") {
            Err(StreamIdError::Nested)
        } else {
            Self::from_short(text)
        }
    }

    fn from_pairs(pairs: &str) -> Result<(Self, Credentials), StreamIdError> {
        let (mut mode, mut resource, mut token) = (None, None, None);
        let (mut kind, mut user, mut password) = (None, None, None);
        // Blackmagic encoders send their stream key as `u` and no mode. Their device name may
        // contain commas.
        let is_blackmagic = pairs.split(',').any(|pair| pair.starts_with("bmd_uuid="));
        for pair in pairs.split(',').filter(|pair| !pair.is_empty()) {
            // Quote only the start: it may be part of a token or password.
            let unusable = || StreamIdError::Pair(pair.chars().take(4).collect());
            let (key, value) = match pair.split_once('=') {
                Some(both) => both,
                None if is_blackmagic => continue,
                None => return Err(unusable()),
            };
            let (name, field) = match key {
                "" => return Err(unusable()),
                "m" => ("m", &mut mode),
                "r" => ("r", &mut resource),
                "t" => ("t", &mut kind),
                "u" => ("u", &mut user),
                "token" => ("token", &mut token),
                "s" => ("s", &mut password),
                // Ignore `h` and other services' keys.
                _ => continue,
            };
            if field.replace(value).is_some() {
                return Err(StreamIdError::Twice(name));
            }
        }
        if is_blackmagic {
            mode = mode.or(Some("publish"));
            resource = resource.or_else(|| user.take());
        }
        let mode = match mode {
            Some("publish") => Mode::Publish,
            Some("request") | None => Mode::Request,
            Some(other) => return Err(StreamIdError::Mode(other.to_owned())),
        };
        if let Some(other) = kind.filter(|kind| *kind != "stream") {
            return Err(StreamIdError::Type(other.to_owned()));
        }
        Self::from_fields(mode, resource.ok_or(StreamIdError::NoResource)?, token, user, password)
    }

    /// `resource` is the name, which may have a query instead of the other fields.
    fn from_fields(
        mode: Mode,
        resource: &str,
        token: Option<&str>,
        user: Option<&str>,
        password: Option<&str>,
    ) -> Result<(Self, Credentials), StreamIdError> {
        let (name, query) = resource.split_once('?').unwrap_or((resource, ""));
        let is_query = |token: &&str| {
            token.starts_with("jwt=") || token.starts_with("token=") || token.starts_with("role=")
        };
        let credentials = match token.filter(is_query).unwrap_or(query) {
            "" => Credentials::new(token, user, password),
            query => {
                Credentials::from_query(query).or_login(Credentials::new(None, user, password))
            }
        };
        let [token, user] =
            [token, user].map(|it| it.filter(|it| !it.is_empty()).map(str::to_owned));
        Ok((Self { mode, stream: StreamName::parse(name)?, token, user }, credentials))
    }

    fn from_short(text: &str) -> Result<(Self, Credentials), StreamIdError> {
        // Quote only the start: a token may follow.
        let unknown = || StreamIdError::Form(text.chars().take(12).collect());
        let mut parts = text.split(':');
        let mode = match parts.next() {
            Some("publish") => Mode::Publish,
            Some("read" | "request" | "play") => Mode::Request,
            _ => return Err(unknown()),
        };
        match parts.collect::<Vec<_>>()[..] {
            [] => Err(unknown()),
            [name] => Self::from_fields(mode, name, None, None, None),
            [name, token] => Self::from_fields(mode, name, Some(token), None, None),
            [name, user, password] => {
                Self::from_fields(mode, name, None, Some(user), Some(password))
            }
            [name, user, password, query] if query.contains('=') => Self::from_fields(
                mode,
                &format!("{name}?{query}"),
                None,
                Some(user),
                Some(password),
            ),
            _ => Err(StreamIdError::Parts),
        }
    }
}

/// Percent-decodes `text`.
fn unescape(text: &str) -> Result<String, StreamIdError> {
    let mut bytes = text.bytes();
    let mut plain = Vec::with_capacity(text.len());
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            plain.push(byte);
            continue;
        }
        let mut digit =
            || char::from(bytes.next()?).to_digit(16).and_then(|d| u8::try_from(d).ok());
        let value = digit().zip(digit()).map(|(high, low)| high << 4 | low);
        plain.push(value.ok_or(StreamIdError::NotText)?);
    }
    let plain = String::from_utf8(plain).map_err(|_| StreamIdError::NotText)?;
    if plain.chars().any(char::is_control) { Err(StreamIdError::NotText) } else { Ok(plain) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(mode: Mode, stream: &str, token: Option<&str>) -> StreamId {
        let stream = StreamName::parse(stream).unwrap();
        StreamId { mode, stream, token: token.map(str::to_owned), user: None }
    }

    #[test]
    fn both_forms_name_a_stream_a_direction_and_a_token() {
        for (text, expected) in [
            ("publish:cam", id(Mode::Publish, "cam", None)),
            ("publish:auction/lot-7:a.b.c", id(Mode::Publish, "auction/lot-7", Some("a.b.c"))),
            ("read:cam", id(Mode::Request, "cam", None)),
            ("read:cam:", id(Mode::Request, "cam", None)),
            ("request:cam", id(Mode::Request, "cam", None)),
            ("#!::m=publish,r=cam", id(Mode::Publish, "cam", None)),
            ("#!::r=cam,m=publish,token=a.b.c", id(Mode::Publish, "cam", Some("a.b.c"))),
            ("#!::token=x=y,r=a/b,m=request", id(Mode::Request, "a/b", Some("x=y"))),
            ("#!::r=cam", id(Mode::Request, "cam", None)),
            ("#!::r=cam,t=stream,s=1,h=example.org,x=1", id(Mode::Request, "cam", None)),
            ("#!::,r=cam,,m=publish,", id(Mode::Publish, "cam", None)),
            (
                "#!::bmd_uuid=1-2,bmd_name=Hall, left,u=live/cam",
                id(Mode::Publish, "live/cam", None),
            ),
            ("%23!::r=a/b,m=publish", id(Mode::Publish, "a/b", None)),
            ("%23%21%3a%3Ar%3Da%2Fb%2Cm=publish", id(Mode::Publish, "a/b", None)),
            ("publish:cam\0\0", id(Mode::Publish, "cam", None)),
        ] {
            assert_eq!(StreamId::parse(text.as_bytes()), Ok(expected), "{text}");
        }
        let with_user = StreamId::parse(b"#!::u=ann,r=cam,m=publish").unwrap();
        assert_eq!(with_user.user.as_deref(), Some("ann"));
    }

    #[test]
    fn a_password_may_be_followed_by_a_query() {
        let credentials = |id: &str| StreamId::parse_with_credentials(id.as_bytes()).unwrap().1;
        let login = Credentials::new(None, Some("studio"), Some("secret"));
        assert_eq!(credentials("publish:cam:studio:secret"), login);
        assert_eq!(credentials("#!::r=cam,u=studio,s=secret"), login);
        assert_eq!(
            credentials("publish:cam:studio:secret:a=b"),
            Credentials::from_query("a=b").or_login(login)
        );
    }

    #[test]
    fn unusable_ids_say_why_and_carry_a_status() {
        let long = vec![b'a'; STREAM_ID_BYTES_MAX + 1];
        for (bytes, status, part) in [
            (&b""[..], 400, "no stream id"),
            (b"\0\0\0\0", 400, "no stream id"),
            (b"cam", 400, "unknown form"),
            (b"publish", 400, "unknown form"),
            (b"Publish:cam", 400, "unknown form"),
            (b"publish:", 400, "may not be empty"),
            (b"publish:/cam", 400, "segment"),
            (b"publish:a%2Fb", 400, "segment"),
            (b"publish:cam:user:password:more", 400, "too many parts"),
            (b"#!::m=publish", 400, "stream is missing"),
            (b"#!::", 400, "stream is missing"),
            (b"#!::r=,m=publish", 400, "may not be empty"),
            (b"#!::r=../etc", 400, "segment"),
            (b"#!::r=cam,publish", 400, "key=value"),
            (b"#!::=cam", 400, "key=value"),
            (b"#!::r=a,r=b", 400, "twice"),
            (b"#!::r=a,token=1,token=2", 400, "twice"),
            (b"#!::r=a,m=bidirectional", 405, "bidirectional"),
            (b"#!::r=a,m=", 405, "not supported"),
            (b"#!::r=a,t=file", 415, "t=stream"),
            (b"#!:{r=a}", 400, "nested"),
            (b"\xff\xfe", 400, "UTF-8"),
            (b"publish:a\nb", 400, "printable"),
            (b"%23!::r=a%0Ab", 400, "printable"),
            (b"%23!::r=a%0", 400, "printable"),
            (b"%23!::r=a%zz", 400, "printable"),
            (b"%23!::r=a%ff", 400, "printable"),
            (&long, 400, "513 bytes"),
        ] {
            let error = StreamId::parse(bytes).unwrap_err();
            assert_eq!(error.status(), status, "{:?}: {error}", String::from_utf8_lossy(bytes));
            assert!(error.to_string().contains(part), "{error} lacks {part:?}");
        }
    }

    #[test]
    fn a_token_is_not_shown_in_logs() {
        let parsed = StreamId::parse(b"publish:cam:secret-token").unwrap();
        assert!(!format!("{parsed:?}").contains("secret"));
    }
}
