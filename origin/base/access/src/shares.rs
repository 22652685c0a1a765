//! Limits that all clients share, and of which one client gets only a part.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

use crate::limits::client_network;

/// Whom a share belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ClientId {
    /// A hash of a subject, or of a token whose sessions are counted.
    Subject(u64),
    /// An IPv4 address, or an IPv6 network.
    Network(IpAddr),
}

impl ClientId {
    /// The client at `address`.
    #[must_use]
    pub fn at(address: IpAddr) -> Self {
        Self::Network(client_network(address))
    }
}

/// How much there is of something.
#[derive(Clone, Copy, Debug)]
pub struct Allowance {
    /// For all clients together.
    pub total: u64,
    /// For one client.
    pub share: u64,
}

/// Which part of an [`Allowance`] is used up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exceeded {
    /// The client's own.
    Share,
    /// That of all clients.
    Total,
}

/// What clients hold of an [`Allowance`]. Clones count together.
#[derive(Clone, Default)]
pub struct Quota(Arc<Ledger>);

#[derive(Default)]
struct Ledger {
    used: Mutex<Used>,
    freed: Notify,
}

#[derive(Default)]
struct Used {
    total: u64,
    /// Only clients that hold something.
    by_client: HashMap<ClientId, u64>,
}

impl Quota {
    /// Takes `amount` until the claim is dropped.
    ///
    /// # Errors
    /// Less than that is free.
    pub fn take(
        &self,
        client: ClientId,
        amount: u64,
        allowance: Allowance,
    ) -> Result<Claim, Exceeded> {
        let mut claim = Claim { quota: self.clone(), client, amount: 0 };
        claim.resize(amount, allowance)?;
        Ok(claim)
    }

    /// Like [`Self::take`], but waits for other claims to shrink.
    ///
    /// # Errors
    /// Too little is free even after `timeout`.
    pub async fn take_within(
        &self,
        client: ClientId,
        amount: u64,
        allowance: Allowance,
        timeout: Duration,
    ) -> Result<Claim, Exceeded> {
        let deadline = Instant::now() + timeout;
        loop {
            let mut freed = pin!(self.0.freed.notified());
            freed.as_mut().enable();
            let taken = self.take(client, amount, allowance);
            if taken.is_ok() || timeout_at(deadline, freed).await.is_err() {
                return taken;
            }
        }
    }
}

/// What one request holds of a [`Quota`].
pub struct Claim {
    quota: Quota,
    client: ClientId,
    amount: u64,
}

impl Claim {
    /// Holds `amount` from now on.
    ///
    /// # Errors
    /// That is more than before, and the difference is not free. The claim stays as it was.
    pub fn resize(&mut self, amount: u64, allowance: Allowance) -> Result<(), Exceeded> {
        if amount <= self.amount {
            self.shrink_to(amount);
            return Ok(());
        }
        let more = amount - self.amount;
        let mut used = self.quota.0.used.lock();
        let own = used.by_client.get(&self.client).copied().unwrap_or(0);
        if more > allowance.share.saturating_sub(own) {
            return Err(Exceeded::Share);
        }
        if more > allowance.total.saturating_sub(used.total) {
            return Err(Exceeded::Total);
        }
        used.total += more;
        used.by_client.insert(self.client, own + more);
        self.amount = amount;
        Ok(())
    }

    /// Gives back what it holds beyond `amount`.
    pub fn shrink_to(&mut self, amount: u64) {
        let less = self.amount.saturating_sub(amount);
        if less == 0 {
            return;
        }
        self.amount = amount;
        let mut used = self.quota.0.used.lock();
        used.total -= less;
        let own = used.by_client.remove(&self.client).unwrap_or(0);
        if own > less {
            used.by_client.insert(self.client, own - less);
        }
        drop(used);
        self.quota.0.freed.notify_waiters();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

type Queues = Arc<Mutex<HashMap<ClientId, Queue>>>;

/// A queue for each client, in front of one that all share: a client's backlog delays only itself.
pub struct Turns {
    at_once: usize,
    queues: Queues,
}

struct Queue {
    slots: Arc<Semaphore>,
    /// Requests that have a turn or wait for one. The queue goes with the last.
    requests: usize,
}

impl Turns {
    /// Each client has `at_once` turns at a time.
    #[must_use]
    pub fn new(at_once: usize) -> Self {
        Self { at_once, queues: Queues::default() }
    }

    /// Waits for a turn of `client`.
    pub async fn wait(&self, client: ClientId) -> Turn {
        let slots = {
            let mut queues = self.queues.lock();
            let new = || Queue { slots: Arc::new(Semaphore::new(self.at_once)), requests: 0 };
            let queue = queues.entry(client).or_insert_with(new);
            queue.requests += 1;
            Arc::clone(&queue.slots)
        };
        // Made first, so that a cancelled wait leaves the queue too.
        let mut turn = Turn { queues: Arc::clone(&self.queues), client, _slot: None };
        // The semaphore is never closed.
        turn._slot = slots.acquire_owned().await.ok();
        turn
    }
}

/// A client's turn, until it is dropped.
pub struct Turn {
    queues: Queues,
    client: ClientId,
    _slot: Option<OwnedSemaphorePermit>,
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = self.queues.lock();
        let Some(queue) = queues.get_mut(&self.client) else { return };
        queue.requests -= 1;
        if queue.requests == 0 {
            queues.remove(&self.client);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    const ONE: ClientId = ClientId::Subject(1);
    const OTHER: ClientId = ClientId::Subject(2);
    const ALLOWANCE: Allowance = Allowance { total: 10, share: 6 };
    const WAIT: Duration = Duration::from_secs(1);

    #[test]
    fn a_client_gets_its_share_and_all_get_the_total() {
        let quota = Quota::default();
        let mut first = quota.take(ONE, 6, ALLOWANCE).unwrap();
        assert_eq!(quota.take(ONE, 1, ALLOWANCE).err(), Some(Exceeded::Share));
        assert_eq!(quota.take(OTHER, 5, ALLOWANCE).err(), Some(Exceeded::Total));
        assert_eq!(first.resize(u64::MAX, ALLOWANCE), Err(Exceeded::Share));
        first.shrink_to(5);
        drop((quota.take(OTHER, 5, ALLOWANCE).unwrap(), first));
        let used = quota.0.used.lock();
        assert_eq!((used.total, used.by_client.len()), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_when_enough_is_free_or_at_its_timeout() {
        let quota = Quota::default();
        let first = quota.take(ONE, 6, ALLOWANCE).unwrap();
        let wait = || quota.take_within(ONE, 1, ALLOWANCE, WAIT);
        assert_eq!(wait().await.err(), Some(Exceeded::Share));
        let (second, ()) = tokio::join!(biased; wait(), async { drop(first) });
        assert!(second.is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_waits_only_for_itself_and_leaves_nothing_behind() {
        let turns = Turns::new(1);
        let first = turns.wait(ONE).await;
        assert!(timeout(WAIT, turns.wait(ONE)).await.is_err());
        assert!(timeout(WAIT, turns.wait(OTHER)).await.is_ok());
        drop(first);
        assert!(timeout(WAIT, turns.wait(ONE)).await.is_ok());
        assert!(turns.queues.lock().is_empty());
    }
}
