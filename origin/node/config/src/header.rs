//! An HTTP header for a request that the node makes. Its value may be a secret.

use http::request::Builder;
use http::{HeaderName, HeaderValue};

use crate::value::{HIDDEN, Input, Value, quoted_list};

/// Written as `NAME: VALUE` or `NAME=VALUE`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Header {
    name: HeaderName,
    /// Marked as sensitive, so `Debug` hides it.
    value: HeaderValue,
}

impl Header {
    /// Adds this header to a request.
    #[doc(hidden)]
    pub fn add_to(&self, request: Builder) -> Builder {
        request.header(&self.name, &self.value)
    }

    fn parse(text: &str) -> Option<Self> {
        let (name, value) = text.split_once([':', '='])?;
        let mut value: HeaderValue = value.trim().parse().ok()?;
        value.set_sensitive(true);
        Some(Self { name: name.trim().parse().ok()?, value })
    }
}

impl Value for Vec<Header> {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a list of headers such as [\"api-key: KEY\"]".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.items()?.into_iter().map(Header::parse).collect()
    }
    fn masked(&self) -> String {
        quoted_list(self.iter().map(|header| format!("{}: {HIDDEN}", header.name)))
    }
    fn render(&self) -> String {
        quoted_list(self.iter().map(|header| {
            format!("{}: {}", header.name, String::from_utf8_lossy(header.value.as_bytes()))
        }))
    }
}
