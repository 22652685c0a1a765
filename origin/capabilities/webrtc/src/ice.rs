//! ICE servers advertised to WebRTC clients. The node itself uses none.

use std::fmt;

use headwater_config::Item;
use headwater_sfu::TurnLogin;
use http::uri::Authority;

/// A STUN or TURN server: a URI. For TURN, a user name and a credential may follow, separated by
/// spaces: `turn:turn.example.org:3478?transport=udp alice secret`.
#[derive(Clone, PartialEq, Eq)]
pub struct IceServer {
    uri: String,
    login: Option<(String, String)>,
}

impl IceServer {
    fn parse(text: &str) -> Option<Self> {
        let plain = |c: char| c.is_ascii_graphic() && !matches!(c, '"' | '<' | '>' | '\\' | ',');
        let mut words = text.split_ascii_whitespace();
        let uri = words.next()?.to_owned();
        let (scheme, rest) = uri.split_once(':')?;
        let turn = matches!(scheme, "turn" | "turns");
        if !(turn || matches!(scheme, "stun" | "stuns")) || rest.is_empty() {
            return None;
        }
        let login = match (words.next(), words.next(), words.next()) {
            (None, None, None) => None,
            (Some(user), Some(credential), None) if turn => {
                Some((user.to_owned(), credential.to_owned()))
            }
            _ => return None,
        };
        text.chars().all(|c| plain(c) || c == ' ').then_some(Self { uri, login })
    }

    pub(crate) fn with_login(uri: String, login: TurnLogin) -> Self {
        Self { uri, login: Some((login.username, login.password)) }
    }

    /// Whether the URI has the form of RFC 7064 and 7065. Browsers refuse a list with any other.
    pub(crate) fn is_well_formed(&self) -> bool {
        let (scheme, rest) = self.uri.split_once(':').unwrap_or_default();
        let transports = ["?transport=udp", "?transport=tcp"].into_iter();
        let mut without_query = transports.filter_map(|query| rest.strip_suffix(query));
        let address = without_query.next().filter(|_| scheme.starts_with("turn")).unwrap_or(rest);
        address.parse::<Authority>().is_ok_and(|authority| {
            let host = authority.host();
            let has_port = authority.port_u16().is_some_and(|port| port > 0);
            !host.is_empty() && !address.contains('@') && (has_port || host == address)
        })
    }

    /// Whether it is a TURN server without a login.
    pub(crate) fn needs_login(&self) -> bool {
        self.uri.starts_with("turn") && self.login.is_none()
    }

    /// The server as it is announced: with `login` if it needs one.
    pub(crate) fn or_login(&self, login: Option<&TurnLogin>) -> Self {
        match login.filter(|_| self.needs_login()) {
            Some(login) => Self::with_login(self.uri.clone(), login.clone()),
            None => self.clone(),
        }
    }

    /// The value of the `Link` header (RFC 9725 §4.5).
    #[must_use]
    pub fn link(&self) -> String {
        let link = format!("<{}>; rel=\"ice-server\"", self.uri);
        match &self.login {
            None => link,
            Some((user, credential)) => format!(
                "{link}; username=\"{user}\"; credential=\"{credential}\"; \
                 credential-type=\"password\""
            ),
        }
    }
}

impl fmt::Debug for IceServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.uri)
    }
}

impl Item for IceServer {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a list such as [\"stun:stun.example.org:3478\", \"turn:turn.example.org user secret\"]"
            .into()
    }
    fn read(text: &str) -> Option<Self> {
        Self::parse(text)
    }
    fn text(&self) -> String {
        match &self.login {
            None => self.uri.clone(),
            Some((user, credential)) => format!("{} {user} {credential}", self.uri),
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_config::{Input, Value as _};

    use super::*;

    #[test]
    fn uris_that_browsers_refuse_are_noticed() {
        let is_well_formed = |uri| IceServer::parse(uri).unwrap().is_well_formed();
        for good in ["stun:a.example", "turns:a:443?transport=tcp", "turn:[::1]:3478", "turn:[::1]"]
        {
            assert!(is_well_formed(good), "{good}");
        }
        for bad in [
            "turn://a:3478",
            "turn:a:99999",
            "turn:a:0",
            "turn::3478",
            "turn:a?transport=tpc",
            "stun:a?transport=udp",
            "turn:bob:secret@a:3478",
        ] {
            assert!(!is_well_formed(bad), "{bad}");
        }
    }

    #[test]
    fn servers_become_links_with_their_logins() {
        let text = "stun:a.example:1, turn:b.example?transport=udp me pass";
        let servers = Vec::<IceServer>::read(Input::Text(text)).unwrap();
        let links: Vec<_> = servers.iter().map(IceServer::link).collect();
        let turn = "<turn:b.example?transport=udp>; rel=\"ice-server\"; username=\"me\"; \
                    credential=\"pass\"; credential-type=\"password\"";
        assert_eq!(links, ["<stun:a.example:1>; rel=\"ice-server\"", turn]);
        assert!(!format!("{servers:?}").contains("pass"));
        for bad in
            ["turn:a b", "http://a", "stun:", "stun:a b", "stun:a\"", "turn:a b c d", "stun:\u{e9}"]
        {
            assert!(Vec::<IceServer>::read(Input::Text(bad)).is_none(), "{bad}");
        }
    }
}
