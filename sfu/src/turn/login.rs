//! TURN logins that expire (draft-uberti-behave-turn-rest-00), as coturn's `use-auth-secret` checks
//! them.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// How long a login is valid. Some servers check it again at each refresh of an allocation.
const LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

/// A user name and a password for a TURN server.
#[derive(Clone, PartialEq, Eq)]
pub struct TurnLogin {
    /// The Unix time at which it expires, a colon and the user.
    pub username: String,
    /// The user name's HMAC in Base64.
    pub password: String,
}

impl TurnLogin {
    /// A login for a day from `now`, for a server that knows `secret`.
    #[must_use]
    pub fn new(secret: &[u8], user: &str, now: SystemTime) -> Self {
        Self::named(secret, format!("{}:{user}", unix_seconds(now + LIFETIME)))
    }

    /// The login with this user name, unless that has expired.
    pub(super) fn find(secret: &[u8], username: &str, now: SystemTime) -> Option<Self> {
        let expires: u64 = username.split(':').next()?.parse().ok()?;
        (unix_seconds(now) < expires).then(|| Self::named(secret, username.to_owned()))
    }

    fn named(secret: &[u8], username: String) -> Self {
        Self { password: STANDARD.encode(sha1_hmac(secret, &[username.as_bytes()])), username }
    }
}

fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs()
}

pub(super) fn sha1_hmac(key: &[u8], parts: &[&[u8]]) -> [u8; 20] {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key);
    let mut context = hmac::Context::with_key(&key);
    parts.iter().for_each(|part| context.update(part));
    let mut tag = [0; 20];
    tag.copy_from_slice(context.sign().as_ref());
    tag
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_names_its_expiry_and_is_found_until_then() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        let login = TurnLogin::new(b"secret", "ann", now);
        assert_eq!(login.username, "1800086400:ann");
        // printf 1800086400:ann | openssl sha1 -hmac secret -binary | base64
        assert_eq!(login.password, "vmIhO1OCN09ybovn4a/8H1FZmPE=");
        assert!(TurnLogin::find(b"secret", &login.username, now + LIFETIME / 2) == Some(login));
        for username in ["1800000000:ann", "ann", "", "-1:ann"] {
            assert!(TurnLogin::find(b"secret", username, now).is_none(), "{username}");
        }
    }
}
