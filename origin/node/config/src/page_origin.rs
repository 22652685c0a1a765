//! The origin of a web page (RFC 6454), in the form that browsers send.

use http::uri::{Authority, Uri};

use crate::value::{Input, Value, quoted};

/// Scheme, host and, unless it is the scheme's default, port.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageOrigin(String);

impl std::fmt::Display for PageOrigin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl PageOrigin {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let default_port = match uri.scheme_str()? {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        let host = uri.host().filter(|host| !host.is_empty())?;
        let port = uri.port_u16().filter(|port| *port != default_port);
        let has_no_path = matches!(uri.path(), "" | "/") && uri.query().is_none();
        let has_user =
            uri.authority().map(Authority::as_str).is_some_and(|authority| authority.contains('@'));
        let origin = format!("{}://{host}", uri.scheme_str()?).to_ascii_lowercase();
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        (has_no_path && !has_user).then(|| Self(origin + &port))
    }

    /// Without scheme and port.
    #[doc(hidden)]
    pub fn host(&self) -> String {
        self.0.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned)).unwrap_or_default()
    }

    /// The origin.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Value for PageOrigin {
    fn allowed() -> String {
        "the origin of web pages such as \"https://www.example.org\", without a path".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        Self::parse(input.text()?)
    }
    fn render(&self) -> String {
        quoted(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_written_as_browsers_send_it() {
        for (text, expected) in [
            ("https://www.Example.org/", Some("https://www.example.org")),
            ("https://www.example.org:443", Some("https://www.example.org")),
            ("http://localhost:3000", Some("http://localhost:3000")),
            ("http://[::1]:80", Some("http://[::1]")),
            ("https://www.example.org/live", None),
            ("https://user@example.org", None),
            ("www.example.org", None),
            ("ftp://example.org", None),
            ("*", None),
        ] {
            let read = PageOrigin::read(Input::Text(text));
            assert_eq!(read.as_ref().map(PageOrigin::as_str), expected, "{text}");
        }
    }
}
