//! The URL of a source or a target. Anything after its host may be a secret.

use std::fmt;
use std::net::IpAddr;
use std::ops::Range;

use headwater_access::request::percent_decoded;
use headwater_media::StreamName;
use url::Url;

use headwater_config::{HIDDEN, Input, Value, quoted};

/// Shorter parts of a path or a query are no secrets, and would match ordinary words.
const SECRET_CHARS_MIN: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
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
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RemoteUrl {
    /// As it was written: SRT's stream ids and RTMP's keys are not escaped as a URL would be.
    text: String,
    /// Without the login.
    url: Url,
    /// Where the user and password, and their `@`, are in `text`.
    login: Range<usize>,
    protocol: RemoteProtocol,
}

/// Where the login is in `rest`, which follows `://`. People paste passwords with `#`, `/`, `?` and `@`
/// as they are, so it ends at the last `@` if a more likely host follows that than the standard's.
fn login_length(rest: &str) -> usize {
    let authority = |text: &str| text.find(['/', '?', '#']).unwrap_or(text.len());
    let standard = rest[..authority(rest)].rfind('@').map_or(0, |at| at + 1);
    let last = rest.rfind('@').map_or(0, |at| at + 1);
    if last == standard || !rest[..authority(rest)].contains(':') || rest.starts_with('[') {
        return standard;
    }
    let likelihood = |from: usize| {
        let (host, path) = rest[from..].split_at(authority(&rest[from..]));
        let (name, port) =
            host.rsplit_once(':').filter(|_| !host.ends_with(']')).unwrap_or((host, "0"));
        match name {
            _ if port.parse::<u16>().is_err() || name.bytes().all(|byte| byte.is_ascii_digit()) => {
                0
            }
            _ if name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() => 4,
            "localhost" => 3,
            _ if from == last && name == host && !path.starts_with('/') => 1,
            _ if name.contains('.') => 3,
            _ => 1 + u8::from(from == last),
        }
    };
    if likelihood(last) > likelihood(standard) { last } else { standard }
}

impl RemoteUrl {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://")?;
        let length = if scheme.eq_ignore_ascii_case("srt") { 0 } else { login_length(rest) };
        let url =
            Url::parse(&format!("{scheme}://{}", &rest[length..])).ok().filter(Url::has_host)?;
        let names_whep =
            url.path().split('/').any(|part| part == "whep") && !url.path().ends_with(".m3u8");
        let protocol = match url.scheme() {
            "rtsp" | "rtsps" => RemoteProtocol::Rtsp,
            "srt" => RemoteProtocol::Srt,
            "rtmp" | "rtmps" => RemoteProtocol::Rtmp,
            "http" | "https" if !names_whep => RemoteProtocol::Http,
            "http" | "https" | "whep" | "wheps" => RemoteProtocol::Whep,
            "whip" | "whips" => RemoteProtocol::Whip,
            _ => return None,
        };
        let start = text.len() - rest.len();
        Some(Self { text: text.to_owned(), url, login: start..start + length, protocol })
    }

    /// The user and the password, as they were written.
    pub(crate) fn written_login(&self) -> Option<(&str, &str)> {
        let login = self.text[self.login.clone()].strip_suffix('@')?;
        Some(login.split_once(':').unwrap_or((login, "")))
    }

    /// The same, percent-decoded.
    pub(crate) fn login(&self) -> Option<(String, String)> {
        let (user, password) = self.written_login()?;
        Some((percent_decoded(user).into_owned(), percent_decoded(password).into_owned()))
    }

    /// What follows the host and the port, as it was written.
    pub(crate) fn after_host(&self) -> &str {
        let rest = &self.text[self.login.end..];
        &rest[rest.find(['/', '?']).unwrap_or(rest.len())..]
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

    /// Another server's `message` without the URL's secrets.
    pub(crate) fn redact(&self, message: &str) -> String {
        let after_host = self.after_host();
        let (path, query) = after_host.split_once('?').unwrap_or((after_host, ""));
        let values = path
            .split('/')
            .chain(query.split(['&', ',']))
            .flat_map(|part| part.split(['&', ',', ':']))
            .filter_map(|pair| pair.rsplit('=').next());
        let password = self.written_login().map(|(_, password)| password);
        let secrets = values.filter(|value| value.len() >= SECRET_CHARS_MIN);
        let secrets = secrets.chain(password.filter(|password| !password.is_empty()));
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
        "a URL with rtsp(s), srt, rtmp(s), http(s) or whep(s) for a source, and with rtmp(s), srt or whip(s) for a target".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        Self::parse(input.text()?)
    }
    fn masked(&self) -> String {
        quoted(&format!("{self}/{HIDDEN}"))
    }
    fn render(&self) -> String {
        quoted(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_be_pasted_as_it_is() {
        let passwords = [
            "47113#Lamp",
            "25804/Lamp",
            "31946?Lamp",
            "Tin@Lamp/58",
            "a@b.c/d",
            "100%sure",
            "a b:c",
        ];
        for password in passwords {
            for host in ["10.0.0.9", "10.0.0.9:554", "[fd00::9]:554"] {
                let url =
                    RemoteUrl::parse(&format!("rtsp://admin:{password}@{host}/main")).unwrap();
                assert_eq!(url.login(), Some(("admin".into(), password.into())));
                assert_eq!(
                    (url.to_string(), url.after_host()),
                    (format!("rtsp://{host}"), "/main")
                );
            }
        }
        for host in ["camera", "camera.local:554"] {
            let url = RemoteUrl::parse(&format!("rtsp://admin:25804/Lamp@{host}/main")).unwrap();
            assert_eq!(url.to_string(), format!("rtsp://{host}"));
        }
    }

    #[test]
    fn an_at_sign_after_the_host_is_no_login() {
        for (text, shown) in [
            ("https://cdn.example:8443/i/show_1@12345/master.m3u8", "https://cdn.example:8443"),
            ("rtsp://camera:554/main?user=ann@example.org", "rtsp://camera:554"),
            ("rtsp://ann:word@10.0.0.9/main@2", "rtsp://10.0.0.9"),
            ("rtmp://host/live/ann@10.0.0.9", "rtmp://host"),
            ("srt://host:9000?streamid=ann@10.0.0.9", "srt://host:9000"),
        ] {
            assert_eq!(RemoteUrl::parse(text).unwrap().to_string(), shown);
        }
    }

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
