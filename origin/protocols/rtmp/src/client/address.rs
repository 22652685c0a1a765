//! Splits an RTMP URL into its application and its stream key, and logs in (`authmod=adobe`).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};

/// What a client asks a server for.
#[derive(Clone)]
pub struct Address {
    /// Such as `rtmp://host:1935`.
    origin: String,
    app: String,
    key: String,
    login: Option<(String, String)>,
    /// The query that answers the server's last request to log in.
    proof: String,
}

impl Address {
    /// `rest` follows the host's `/`. As with ffmpeg, the application is its first part, or its
    /// first two if there are more and the second has no `:`.
    #[must_use]
    pub fn new(origin: String, rest: &str, login: Option<(String, String)>) -> Self {
        // A query after the key may have slashes, unlike one after the application.
        let first = rest.find('/').unwrap_or(rest.len());
        let after = rest.get(first + 1..).unwrap_or_default();
        let second = after.find(['/', ':', '?']).filter(|at| after[*at..].starts_with('/'));
        let (app, key) = rest.split_at(second.map_or(first, |at| first + 1 + at));
        let key = key.strip_prefix('/').unwrap_or(key);
        let is_file = !key.contains(':') && [".mp4", ".f4v"].iter().any(|end| key.ends_with(end));
        let key = if is_file { format!("mp4:{key}") } else { key.trim_end_matches(".flv").into() };
        Self { origin, app: app.into(), key, login, proof: String::new() }
    }

    pub(super) fn app(&self) -> String {
        let separator = if self.proof.is_empty() {
            ""
        } else if self.app.contains('?') {
            "&"
        } else {
            "?"
        };
        format!("{}{separator}{}", self.app, self.proof)
    }

    pub(super) fn tc_url(&self) -> String {
        format!("{}/{}", self.origin, self.app())
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    /// Takes a rejection of `connect`, and returns whether another connection can answer it. `nonce`
    /// should be random.
    pub fn log_in(&mut self, rejection: &str, nonce: u32) -> bool {
        let Some((user, password)) =
            self.login.as_ref().filter(|_| rejection.contains("authmod=adobe"))
        else {
            return false;
        };
        let field = |name: &str| {
            let query = rejection.split_once("?reason=needauth")?.1;
            query.trim().split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
        };
        let mut proof = format!("authmod=adobe&user={user}");
        match field("salt") {
            None if self.proof.is_empty() => {}
            Some(salt) if !self.proof.contains("&response=") => {
                let hash = |text: String| BASE64_STANDARD.encode(Md5::digest(text));
                let secret = hash(format!("{user}{salt}{password}"));
                let theirs = field("opaque").or(field("challenge")).unwrap_or_default();
                let response = hash(format!("{secret}{theirs}{nonce:08x}"));
                proof += &format!("&challenge={nonce:08x}&response={response}");
                proof.extend(field("opaque").map(|opaque| format!("&opaque={opaque}")));
            }
            _ => return false,
        }
        self.proof = proof;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_split_as_services_expect() {
        for (rest, app, key) in [
            ("live/key", "live", "key"),
            ("cam", "cam", ""),
            ("live/_definst_/a/b", "live/_definst_", "a/b"),
            ("vod/mp4:folder/a.mp4", "vod", "mp4:folder/a.mp4"),
            ("rtmp/FB-1?s_bl=1&a=Ab/cd", "rtmp", "FB-1?s_bl=1&a=Ab/cd"),
            ("live2?backup=1/key", "live2?backup=1", "key"),
        ] {
            let address = Address::new("rtmp://host".into(), rest, None);
            assert_eq!((address.app().as_str(), address.key()), (app, key));
        }
    }
}
