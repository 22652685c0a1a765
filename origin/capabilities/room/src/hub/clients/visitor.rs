//! A client with what a sale must know of it.

use headwater_sale::Identity;

use super::Client;

/// Precedes the name that a client without credentials has chosen.
pub(crate) const GUEST_PREFIX: &str = "guest:";

#[derive(Clone)]
pub(crate) struct Visitor {
    /// Its subject is the paddle, if it has one.
    pub(crate) client: Client,
    pub(crate) identity: Identity,
    pub(crate) is_clerk: bool,
    /// On a relay: its credentials, without which no origin tells the relay a secret.
    pub(crate) proof: Vec<u8>,
}

impl From<Client> for Visitor {
    fn from(client: Client) -> Self {
        Self { client, identity: Identity::default(), is_clerk: false, proof: Vec::new() }
    }
}

impl Visitor {
    /// The paddle whose standings it gets.
    pub(crate) fn paddle(&self) -> Option<&str> {
        self.client.subject.as_deref().filter(|_| self.client.rights.bid)
    }

    /// Whether its token has anything that a clerk needs to know.
    pub(crate) fn has_particulars(&self) -> bool {
        self.identity != Identity::default()
    }
}
