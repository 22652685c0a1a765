//! The value types of `[auth]` and the TLS sections, and URLs.

use std::fmt;

use headwater_access::{Audience, Secret, StreamGlob, parse_network, url_for_display};
use http::Uri;
use ipnet::IpNet;

use crate::page_origin::PageOrigin;
use crate::value::{HIDDEN, Input, Item, Value, keywords, quoted, quoted_list};

/// Implements [`Item`] for types with `Display`.
macro_rules! lists {
    ($($type:ty: $parse:expr, $allowed:expr;)*) => {$(
        impl Item for $type {
            fn allowed() -> String {
                $allowed.into()
            }
            fn read(text: &str) -> Option<Self> {
                $parse(text)
            }
            fn text(&self) -> String {
                self.to_string()
            }
        }
    )*};
}
pub(crate) use lists;

lists! {
    StreamGlob: StreamGlob::parse, "a list of patterns of stream names such as [\"auction/*\"]";
    IpNet: parse_network, "a list of networks or addresses such as [\"198.51.100.0/24\"]";
    PageOrigin: PageOrigin::parse, "a list of origins of web pages such as [\"https://www.example.org\"]";
    Country: Country::parse, "a list of two-letter country codes such as [\"DE\", \"FR\"]";
    Domain: Domain::parse, "a list of host names such as [\"live.example.org\"], without wildcards";
}

/// Declares text types that only their `parse` can make.
macro_rules! names {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct $name(String);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }
    )*};
}

names! {
    /// An ISO 3166 country code, in capitals.
    Country;
    /// A host name for a certificate.
    Domain;
}

impl Country {
    fn parse(text: &str) -> Option<Self> {
        let is_code = text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_alphabetic());
        is_code.then(|| Self(text.to_ascii_uppercase()))
    }
}

impl Domain {
    fn parse(text: &str) -> Option<Self> {
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_name_byte);
        text.split('.').all(is_label).then(|| Self(text.to_ascii_lowercase()))
    }
}

/// An HTTP or HTTPS URL. It may contain a secret, so `Debug` shows only its host.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpUrl(String);

impl HttpUrl {
    pub(crate) fn lets_encrypt() -> Self {
        Self("https://acme-v02.api.letsencrypt.org/directory".into())
    }

    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let is_http = matches!(uri.scheme_str()?, "http" | "https") && !uri.host()?.is_empty();
        is_http.then(|| Self(text.to_owned()))
    }

    /// The whole URL.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for HttpUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&url_for_display(&self.0))
    }
}

impl Value for HttpUrl {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a URL that starts with http:// or https://".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        Self::parse(input.text()?)
    }
    fn masked(&self) -> String {
        quoted(&format!("{self:?}/{HIDDEN}"))
    }
    fn render(&self) -> String {
        quoted(&self.0)
    }
}

impl Value for Vec<HttpUrl> {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a list of URLs that start with http:// or https://".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.items()?.into_iter().map(HttpUrl::parse).collect()
    }
    fn render(&self) -> String {
        quoted_list(self.iter().map(HttpUrl::as_str))
    }
}

impl Value for String {
    fn allowed() -> String {
        "a text in quotes".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.text().map(str::to_owned)
    }
    fn render(&self) -> String {
        quoted(self)
    }
}

impl Value for Secret {
    const SECRET: bool = true;
    fn allowed() -> String {
        String::allowed()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        String::read(input).map(Self)
    }
    fn render(&self) -> String {
        quoted(&self.0)
    }
}

const AUDIENCES: [(&str, Audience); 3] =
    [("anyone", Audience::Anyone), ("token", Audience::Token), ("nobody", Audience::Nobody)];

impl Value for Audience {
    fn allowed() -> String {
        "one of \"anyone\", \"token\", \"nobody\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let text = input.text()?;
        AUDIENCES.iter().find(|(word, _)| *word == text).map(|(_, audience)| *audience)
    }
    fn render(&self) -> String {
        quoted(AUDIENCES.iter().find(|(_, it)| it == self).map_or("", |(word, _)| word))
    }
}

keywords! {
    /// How the node proves to an ACME server that a domain is its own.
    AcmeChallenge {
        /// `tls-alpn-01`, and `http-01` if that fails.
        Any = "any",
        /// A handshake on port 443.
        TlsAlpn01 = "tls-alpn-01",
        /// A request to port 80.
        Http01 = "http-01",
    }
}
