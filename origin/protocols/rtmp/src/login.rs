//! Asks an encoder for its user and password (`authmod=adobe`).
//!
//! The encoder connects three times: it is told to log in, then gets a nonce for its user, and then
//! proves its password in the query of `app`. Access control checks that proof at `publish`.

use headwater_access::Credentials;

/// Encoders search the rejection for these exact words.
const LOG_IN: &str = "[ AccessManager.Reject ] : [ code=403 need auth; authmod=adobe ] : \
                      this server needs a user and a password, in the encoder's log-in fields \
                      or after the server's URL (?user=NAME&pass=PASSWORD), not after the key";

/// For an encoder that was not asked, and has shown no credentials.
pub(crate) const CONNECT_AGAIN: &str =
    "to use the encoder's log-in fields, connect again, or end the server's URL with ?login";

/// The description with which to reject a `connect` that has this query; `None` to accept it.
pub(crate) fn rejection(query: &str, nonce: &str) -> Option<String> {
    if !Credentials::from_query(query).is_empty() {
        return None;
    }
    let pairs = || query.split('&');
    let user = pairs().find_map(|pair| pair.strip_prefix("user="));
    Some(match user.filter(|_| pairs().any(|pair| pair == "authmod=adobe")) {
        None => LOG_IN.to_owned(),
        Some(user) => format!(
            "[ AccessManager.Reject ] : [ authmod=adobe ] : \
             ?reason=needauth&user={user}&salt={nonce}&challenge={nonce}&opaque={nonce}"
        ),
    })
}
