//! Who may publish, play and administer.
//!
//! Every entry of a node asks [`Access::authorize`], or [`Access::admit`] for a session, and gets a
//! [`Grant`] or a [`Refusal`]. Rules, tokens, users and the operator's webhook decide, in that
//! order. Without any of them, only the node's own machine is allowed, or everybody if
//! `[auth] open` is set.

mod backend;
mod checks;
mod claims;
mod credentials;
mod deprecated;
mod describe;
mod gate;
mod geo;
mod identify;
mod jwks;
mod leases;
mod limits;
mod local;
pub mod log_limit;
mod logins;
mod metric_help;
mod operator_token;
mod pacer;
mod pass;
pub mod password;
mod pattern;
mod pattern_index;
mod permit;
mod playback;
mod policy;
mod question;
#[doc(hidden)]
pub mod redirect;
mod refusal;
mod renewal;
pub mod request;
mod revoked;
mod room;
mod rtmp_login;
mod settings;
#[doc(hidden)]
pub mod shares;
pub mod signing;
mod slots;
mod stored;
mod table;
#[cfg(test)]
mod tests;
mod tickets;
mod token;
mod webhook;

#[doc(hidden)]
pub use crate::permit::Permit;
pub use backend::{Backend, url_for_display};
pub use claims::parse_network;
pub use credentials::Credentials;
pub use gate::Access;
pub use geo::Geo;
pub use limits::{ClientLimits, client_network};
pub use local::{Caller, Denied};
#[doc(hidden)]
pub use metric_help::METRICS;
pub use pattern::StreamGlob;
#[doc(hidden)]
pub use playback::Viewer;
pub use question::{AccessRequest, Action, Grant, Nearness, Offer, Protocol, TokenId};
pub use refusal::{Reason, Refusal};
pub use room::RoomRights;
#[doc(hidden)]
pub use room::{CLERK, SaleRights};
pub use settings::{Audience, Key, Rule, Secret, Settings, User};
pub use tickets::Ticket;
#[doc(hidden)]
pub use {pattern_index::PatternIndex, stored::StoredAccess};

/// Parses untrusted text as a token, a pass and a query, for fuzzing.
#[doc(hidden)]
pub fn fuzz_target(text: &str) {
    let _ = token::Token::parse(text).map(|token| token.unverified_claims());
    let _ = serde_json::from_str(text).map(claims::RawClaims::read);
    let _ = pass::PassKey::new(b"fuzz").read("cam", text);
    let _ = Credentials::from_query(text);
}
