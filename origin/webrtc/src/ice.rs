//! ICE servers advertised to WebRTC clients. The node itself uses none.

use std::fmt;

use headwater_config::Item;
use headwater_sfu::TurnLogin;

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
