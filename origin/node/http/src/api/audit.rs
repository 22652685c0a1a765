//! Tells the audit log of each call that has changed something.

use std::net::IpAddr;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

/// Who called what.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Act {
    /// The token's `sub`, or the user's name. Null for a caller without one, as on the node's machine.
    pub subject: Option<String>,
    /// The caller's address.
    pub address: IpAddr,
    /// The operation's id in the OpenAPI document.
    pub operation: String,
    pub method: String,
    /// Without the query, which may have a token.
    pub path: String,
}

/// Keeps the audit log.
pub trait Auditor: Send + Sync {
    /// Takes a call that has succeeded, before it is answered.
    fn record(&self, act: Act) -> BoxFuture<'_, ()>;
}
