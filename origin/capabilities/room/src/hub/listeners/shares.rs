//! Counts a node's listeners, so that no subject or address takes more than its share.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use headwater_access::client_network;
use parking_lot::Mutex;

use crate::hub::{Client, Node, count_refusal};
use crate::message::Denial;

/// Somebody who has a share of a node's listeners.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Holder {
    Everybody,
    Subject(String),
    Network(IpAddr),
}

pub(crate) struct Shares {
    node: Arc<dyn Node>,
    counts: Mutex<HashMap<Holder, usize>>,
}

/// One listener's slot, which is free again when this is dropped.
pub(super) struct Slot {
    shares: Arc<Shares>,
    holders: Vec<Holder>,
}

impl Shares {
    pub(crate) fn new(node: &Arc<dyn Node>) -> Self {
        Self { node: Arc::clone(node), counts: Mutex::default() }
    }

    /// Without a client, and for the node's own machine, only the node's limit counts.
    pub(super) fn take(self: &Arc<Self>, client: Option<&Client>) -> Result<Slot, Denial> {
        let mut holders = vec![Holder::Everybody];
        if let Some(Client { subject, address: Some(address), .. }) = client {
            holders.extend(subject.clone().map(Holder::Subject));
            holders.push(Holder::Network(client_network(*address)));
        }
        let mut counts = self.counts.lock();
        for holder in &holders {
            self.check(holder, counts.get(holder).copied().unwrap_or(0))?;
        }
        for holder in &holders {
            *counts.entry(holder.clone()).or_default() += 1;
        }
        metrics::gauge!("headwater_room_listeners").increment(1);
        Ok(Slot { shares: Arc::clone(self), holders })
    }

    fn check(&self, holder: &Holder, held: usize) -> Result<(), Denial> {
        let all = self.node.settings().listeners_max;
        let limits = self.node.limits();
        let (share, limit, denial) = match holder {
            Holder::Everybody => (all, "listeners", Denial::Listeners),
            Holder::Subject(_) => {
                let share = limits.subject_listeners.min(all / 4).max(1);
                (share, "subject_listeners", Denial::SubjectListeners)
            }
            Holder::Network(_) => {
                let share = (all.saturating_mul(limits.address_share) / 100).max(1);
                (share, "address_share", Denial::AddressListeners)
            }
        };
        if held >= share {
            count_refusal(limit);
            return Err(denial);
        }
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.shares.counts.lock();
        for holder in &self.holders {
            match counts.get_mut(holder) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(counts.remove(holder)),
            }
        }
        metrics::gauge!("headwater_room_listeners").decrement(1);
    }
}
