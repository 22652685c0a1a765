//! What the access check needs from the node around it.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::checks::Check;
use crate::leases::LeaseUpdate;
use crate::question::AccessRequest;

/// The network and the cluster. Errors are messages for the log, without secrets.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Sends a `GET`, or a `POST` if there is a JSON body, and returns the status and the body.
    async fn fetch(&self, url: &str, json: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String>;

    /// Passes `call` to [`crate::Access::answer`] on an origin.
    async fn ask_origin(&self, call: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Passes `call` to [`crate::Access::answer`] on the leader.
    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String>;

    /// Whether a node is up and not draining.
    fn is_serving(&self, node: u64) -> bool;

    /// Whether the origin of [`Self::ask_origin`] checks many credentials in one call.
    #[doc(hidden)]
    fn origin_takes_batches(&self) -> bool {
        false
    }

    /// Whether this is a relay that takes publishers, each of whom an origin must let in.
    #[doc(hidden)]
    fn needs_permits(&self) -> bool {
        false
    }

    /// Whether [`Self::ask_leader`] stays on this node.
    #[doc(hidden)]
    fn is_leader(&self) -> bool {
        false
    }
}

/// A question to another node, as JSON.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// A relay cannot check these credentials. Answered by a grant or a refusal.
    Identify(Box<AccessRequest>),
    /// Answered by the sessions that exceed their limit, or by the outcome of its batch.
    Leases(LeaseUpdate),
    /// Many of [`Self::Identify`]. Answered by a verdict for each, or `null` for "ask again".
    Checks(Vec<Check>),
    /// A relay has this publisher. Answered by a permission or a refusal.
    Publisher(Box<AccessRequest>),
}

impl Call {
    pub(crate) fn encode(&self) -> Vec<u8> {
        // Texts, numbers and lists always serialize.
        serde_json::to_vec(self).unwrap_or_default()
    }
}

/// The scheme and host of a URL, for messages.
#[must_use]
pub fn url_for_display(url: &str) -> String {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let (scheme, rest) = url.split_once("://").unwrap_or(("", url));
    // The path may be the secret, as in chat services' webhooks.
    let authority = rest.split('/').next().unwrap_or_default();
    format!("{scheme}://{}", authority.rsplit('@').next().unwrap_or_default())
}
