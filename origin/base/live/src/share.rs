//! The part of a connection limit that one client address may hold.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use dashmap::DashMap;
use headwater_access::log_limit::LogLimit;
use headwater_access::{Access, client_network};

/// The percentage that means no limit.
pub(crate) const WHOLE: u32 = 100;

static REFUSALS: LogLimit = LogLimit::new();

/// `[limits] client_connection_share`. Clones follow a reload.
#[derive(Clone)]
pub struct ClientShare {
    percent: Arc<AtomicU32>,
    access: Access,
}

impl ClientShare {
    /// `access` names the addresses that are exempt: this machine's, and those of proxies.
    #[must_use]
    pub fn new(percent: Arc<AtomicU32>, access: Access) -> Self {
        Self { percent, access }
    }

    /// A share that lets any address hold everything.
    #[must_use]
    pub fn whole() -> Self {
        Self::new(Arc::new(AtomicU32::new(WHOLE)), Access::new(false))
    }

    /// How many of `limit` slots `peer` may hold, at least one; `None` if it may hold all.
    #[must_use]
    pub fn of(&self, peer: IpAddr, limit: usize) -> Option<usize> {
        let percent = self.percent.load(Ordering::Relaxed);
        let access = &self.access;
        if percent >= WHOLE
            || self.is_own(peer)
            || access.is_proxy(peer)
            || access.is_load_balancer(peer)
        {
            return None;
        }
        Some(limit.saturating_mul(percent as usize).div_ceil(WHOLE as usize).max(1))
    }

    #[doc(hidden)]
    #[must_use]
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Whether `peer` is this machine.
    #[must_use]
    pub fn is_own(&self, peer: IpAddr) -> bool {
        self.access.is_own(peer)
    }
}

/// Counts and logs that `peer` has its share of the limit called `key`.
pub(crate) fn report_refusal(peer: IpAddr, key: &'static str) {
    metrics::counter!("headwater_access_limited_total", "limit" => "client_connection_share")
        .increment(1);
    if REFUSALS.may_log() {
        tracing::info!(
            %peer,
            limit = key,
            "an address has its share of connections: raise [limits] client_connection_share, or \
             list a proxy in [auth] proxies"
        );
    }
}

/// The slots of one limit that each client network holds. The limit's owner keeps the total, which
/// bounds this table.
pub struct ClientSlots {
    /// The limit's key in `[limits]`.
    key: &'static str,
    limit: usize,
    held: Arc<DashMap<IpAddr, usize>>,
}

impl ClientSlots {
    /// Divides the `limit` slots of `[limits] key`.
    #[must_use]
    pub fn new(key: &'static str, limit: usize) -> Self {
        Self { key, limit, held: Arc::default() }
    }

    /// Takes a slot, unless the network of `peer` has its share.
    #[must_use]
    pub fn take(&self, peer: IpAddr, share: &ClientShare) -> Option<ClientSlot> {
        let (network, most) = (client_network(peer), share.of(peer, self.limit));
        let mut held = self.held.entry(network).or_default();
        if most.is_some_and(|most| *held >= most) {
            drop(held);
            report_refusal(peer, self.key);
            return None;
        }
        *held += 1;
        Some(ClientSlot { network, held: Arc::clone(&self.held) })
    }
}

/// Freed on drop.
pub struct ClientSlot {
    network: IpAddr,
    held: Arc<DashMap<IpAddr, usize>>,
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        self.held.remove_if_mut(&self.network, |_, held| {
            *held -= 1;
            *held == 0
        });
    }
}

#[cfg(test)]
mod tests {
    use headwater_access::{Settings, parse_network};

    use super::*;

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[test]
    fn this_machine_and_proxies_may_hold_all() {
        let (access, mut settings) = (Access::new(true).at(ip("192.0.2.1")), Settings::default());
        settings.proxies = vec![parse_network("10.1.0.0/24").unwrap()];
        access.configure(settings);
        let percent = Arc::new(AtomicU32::new(25));
        let share = ClientShare::new(Arc::clone(&percent), access);
        for exempt in ["127.0.0.1", "::1", "::ffff:127.0.0.1", "192.0.2.1", "10.1.0.9"] {
            assert_eq!(share.of(ip(exempt), 100), None, "{exempt}");
        }
        assert_eq!([100, 1, 0].map(|limit| share.of(ip("10.2.0.9"), limit)), [25, 1, 1].map(Some));
        percent.store(WHOLE, Ordering::Relaxed);
        assert_eq!(share.of(ip("10.2.0.9"), 100), None);
    }

    #[test]
    fn an_ipv6_network_has_one_share_and_gets_freed_slots_back() {
        let share = ClientShare::new(Arc::new(AtomicU32::new(25)), Access::new(true));
        let slots = ClientSlots::new("test", 8);
        let take = |peer| slots.take(ip(peer), &share);
        let held = [take("2001:db8::1").unwrap(), take("2001:db8::2").unwrap()];
        assert!(take("2001:db8::3").is_none());
        assert!(take("2001:db8:0:1::1").is_some());
        drop(held);
        assert!(take("2001:db8::3").is_some());
        assert!(slots.held.is_empty());
    }
}
