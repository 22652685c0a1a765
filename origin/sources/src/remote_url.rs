//! The URL of a source or a target. Anything after its host may be a secret.

use std::fmt;

use headwater_access::request::percent_decoded;
use headwater_media::StreamName;
use url::Url;

use headwater_config::{Input, Value, quoted};

/// Shorter parts of a path or a query are no secrets, and would match ordinary words.
const SECRET_CHARS_MIN: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RemoteProtocol {
    Rtsp,
    Srt,
    Rtmp,
    /// HLS for a source, WHIP for a target.
    Http,
    Whep,
    Whip,
}

/// It is displayed without credentials, path and query.
#[derive(Clone, PartialEq, Eq)]
pub struct RemoteUrl {
    /// As it was written: SRT's stream ids and RTMP's keys are not escaped as a URL would be.
    text: String,
    url: Url,
    protocol: RemoteProtocol,
}

impl RemoteUrl {
    fn parse(text: &str) -> Option<Self> {
        let url = Url::parse(text).ok().filter(|url| url.has_host())?;
        let names_whep =
            url.path().split('/').any(|part| part == "whep") && !url.path().ends_with(".m3u8");
        let protocol = match url.scheme() {
            "rtsp" => RemoteProtocol::Rtsp,
            "srt" => RemoteProtocol::Srt,
            "rtmp" | "rtmps" => RemoteProtocol::Rtmp,
            "http" | "https" if !names_whep => RemoteProtocol::Http,
            "http" | "https" | "whep" | "wheps" => RemoteProtocol::Whep,
            "whip" | "whips" => RemoteProtocol::Whip,
            _ => return None,
        };
        Some(Self { text: text.trim().to_owned(), url, protocol })
    }

    pub(crate) fn protocol(&self) -> RemoteProtocol {
        self.protocol
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.text
    }

    pub(crate) fn url(&self) -> &Url {
        &self.url
    }

    /// With `{stream}` replaced.
    pub(crate) fn for_stream(&self, stream: &StreamName) -> Self {
        Self::parse(&self.text.replace("{stream}", stream.as_str())).unwrap_or_else(|| self.clone())
    }

    /// `message` without the URL's secrets.
    pub(crate) fn redact(&self, message: &str) -> String {
        let after_host = self
            .text
            .splitn(2, "://")
            .last()
            .and_then(|rest| rest.split_once(['/', '?']))
            .map_or("", |(_, path)| path);
        let (path, query) = after_host.split_once('?').unwrap_or((after_host, ""));
        let values = path
            .split('/')
            .chain(query.split(['&', ',']))
            .flat_map(|part| part.split(['&', ',', ':']))
            .filter_map(|pair| pair.rsplit('=').next());
        let secrets =
            values.filter(|value| value.len() >= SECRET_CHARS_MIN).chain(self.url.password());
        let message = message.replace(&self.text, &self.to_string());
        secrets.fold(message, |message, secret| {
            message.replace(secret, "…").replace(&*percent_decoded(secret), "…")
        })
    }
}

impl fmt::Display for RemoteUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.url.scheme(), self.url.host_str().unwrap_or_default())?;
        self.url.port().map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl fmt::Debug for RemoteUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Value for RemoteUrl {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a URL with rtsp, srt, rtmp(s), http(s), whep(s) or whip(s); in a password, write # / ? as %23 %2F %3F".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        Self::parse(input.text()?)
    }
    fn render(&self) -> String {
        quoted(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_lose_passwords_keys_and_tokens() {
        for (url, secret) in [
            ("rtsp://admin:p%23w@cam/main", "p#w"),
            ("rtmps://host/context/live_1234", "live_1234"),
            ("srt://host:9000?passphrase=0123456789&latency=200", "0123456789"),
            ("srt://host:9000?streamid=#!::r=a,s=abcdefgh", "abcdefgh"),
        ] {
            let redacted = RemoteUrl::parse(url)
                .unwrap()
                .redact(&format!("cannot open {url}: {secret} is wrong"));
            assert!(
                redacted.starts_with("cannot open ") && redacted.ends_with(": … is wrong"),
                "{redacted}"
            );
            assert!(!redacted.contains(secret) && !redacted.contains('@'), "{redacted}");
        }
    }
}
