//! Checks a client's rights, and keeps its rates.

use std::net::IpAddr;
use std::sync::Arc;

use headwater_access::{RoomRights, client_network};
use parking_lot::Mutex;

use super::Client;
use crate::hub::Node;
use crate::limits::RateLimit;
use crate::message::{Denial, Request};

/// Kinds of message that do not use up each other's limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Class {
    Durable,
    Text,
    Counted,
    Read,
}

#[derive(Default)]
struct Rates {
    subjects: RateLimit<(String, Class)>,
    addresses: RateLimit<IpAddr>,
}

pub(crate) struct Gate {
    node: Arc<dyn Node>,
    rates: Mutex<Rates>,
}

impl Gate {
    pub(super) fn new(node: &Arc<dyn Node>) -> Self {
        Self { node: Arc::clone(node), rates: Mutex::default() }
    }

    pub(super) fn admit(&self, client: &Client, request: &Request) -> Result<(), Denial> {
        let RoomRights { chat, bid, .. } = client.rights;
        let (class, is_allowed, right) = match request {
            Request::Ping => return Ok(()),
            Request::Bid(_) | Request::CancelMaximum { .. } => (Class::Durable, bid, "bid"),
            Request::Vote { .. } => (Class::Durable, chat || bid, "chat"),
            Request::Text { .. } => (Class::Text, chat, "chat"),
            Request::Upvote(_) | Request::Reaction(_) => (Class::Counted, chat || bid, "chat"),
        };
        if !is_allowed {
            return Err(Denial::LacksRight(right));
        }
        client.check_subject()?;
        self.keep_rates(client, Some(class))
    }

    /// Counts a request for a sale's catalogue or log. Anonymous clients may share an address.
    pub(crate) fn admit_read(&self, client: &Client) -> Result<(), Denial> {
        self.keep_rates(client, client.subject.as_ref().map(|_| Class::Read))
    }

    /// Without a class, only the address is limited.
    fn keep_rates(&self, client: &Client, class: Option<Class>) -> Result<(), Denial> {
        let settings = self.node.settings();
        let now = self.node.now();
        let mut rates = self.rates.lock();
        // The address first: a guest chooses its subjects, and each takes memory.
        if let Some(address) = client.address
            && !rates.addresses.take(client_network(address), settings.address_rate, now)
        {
            return Err(Denial::AddressRate);
        }
        if let Some(class) = class
            && !rates.subjects.take((client.key(), class), settings.subject_rate, now)
        {
            return Err(Denial::SubjectRate);
        }
        Ok(())
    }
}
