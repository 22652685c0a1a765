//! Limits per client address: an IPv4 address, or an IPv6 /64.

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::refusal::{Reason, Refusal};
use crate::shares::ClientId;
use crate::table::{Expiring, Table};

/// Addresses that are tracked at once: about 20 MB.
const CLIENTS_MAX: u64 = 100_000;
/// Addresses for which the table has no room are counted together, in this many groups.
const OVERFLOW_GROUPS: usize = 1_024;

/// The `client_*` keys of `[limits]`. 0 is unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ClientLimits {
    /// Open sessions.
    pub sessions: u32,
    /// HTTP requests per second.
    pub requests: u32,
    /// TLS handshakes and new sessions per second.
    pub handshakes: u32,
    /// Wrong passwords per minute.
    pub failed_logins: u32,
    /// Invalid tokens and refusals by the webhook per minute.
    pub refusals: u32,
    /// Viewers' sessions of one subject, or else address: its share of the node's.
    #[doc(hidden)]
    pub viewer_sessions: u32,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            sessions: 0,
            requests: 0,
            handshakes: 100,
            failed_logins: 20,
            refusals: 600,
            viewer_sessions: 0,
        }
    }
}

/// Something that a client may do only so often.
#[derive(Clone, Copy)]
pub(crate) enum Rate {
    Requests,
    Handshakes,
    FailedLogins,
    Refusals,
}

impl Rate {
    /// The time that one event uses up, and the time that may be used in advance; `None` if it is
    /// unlimited.
    fn allowance(self, limits: &ClientLimits) -> Option<(Duration, Duration)> {
        let (second, minute) = (Duration::from_secs(1), Duration::from_secs(60));
        let (count, per, burst) = match self {
            Self::Requests => (limits.requests, second, 5 * second),
            Self::Handshakes => (limits.handshakes, second, 5 * second),
            Self::FailedLogins => (limits.failed_logins, minute, minute),
            Self::Refusals => (limits.refusals, minute, minute),
        };
        Some((per.checked_div(count)?, burst))
    }

    fn refusal(self) -> Refusal {
        match self {
            Self::Requests => reached("client_requests", "requests"),
            Self::Handshakes => reached("client_handshakes", "new connections"),
            Self::FailedLogins => reached("client_failed_logins", "failed log-ins"),
            Self::Refusals => reached("client_refusals", "refused requests"),
        }
    }
}

fn reached(key: &'static str, what: &str) -> Refusal {
    metrics::counter!("headwater_access_limited_total", "limit" => key).increment(1);
    Reason::Limit.because(format!(
        "too many {what} from this address ([limits] {key}; behind a proxy, set [auth] proxies)"
    ))
}

struct Client {
    /// For each [`Rate`], the time up to which the allowance is used (GCRA).
    used_until: [Instant; 4],
    sessions: u32,
}

impl Client {
    fn new(now: Instant) -> Self {
        Self { used_until: [now; 4], sessions: 0 }
    }
}

impl Expiring for Client {
    fn is_stale(&self, now: Instant) -> bool {
        self.sessions == 0 && self.used_until.iter().all(|until| *until <= now)
    }
}

/// Where an address is counted.
#[derive(Clone, Copy)]
pub(crate) enum Account {
    Own(IpAddr),
    Overflow(usize),
}

/// What each address has used.
pub(crate) struct Clients {
    table: Table<IpAddr, Client>,
    overflow: Vec<Mutex<Option<Client>>>,
    /// Keeps a client from choosing its overflow group.
    hasher: RandomState,
}

impl Clients {
    pub(crate) fn new() -> Self {
        Self::with_capacity(CLIENTS_MAX)
    }

    fn with_capacity(addresses: u64) -> Self {
        Self {
            table: Table::new("clients", addresses),
            overflow: (0..OVERFLOW_GROUPS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    fn with<R>(
        &self,
        address: IpAddr,
        now: Instant,
        change: impl Fn(&mut Client) -> R,
    ) -> (R, Account) {
        let (network, site) = (client_network(address), ClientId::Network(site(address)));
        if let Ok(result) = self.table.with(network, site.into(), now, || Client::new(now), &change)
        {
            return (result, Account::Own(network));
        }
        let group = self.hasher.hash_one(site) as usize % OVERFLOW_GROUPS;
        let result = change(self.overflow[group].lock().get_or_insert_with(|| Client::new(now)));
        (result, Account::Overflow(group))
    }

    /// Counts one event, or refuses it.
    pub(crate) fn take(
        &self,
        limits: &ClientLimits,
        rate: Rate,
        address: IpAddr,
        now: Instant,
    ) -> Result<(), Refusal> {
        let Some((cost, burst)) = rate.allowance(limits) else { return Ok(()) };
        let (is_allowed, _) = self.with(address, now, |client| {
            let until = &mut client.used_until[rate as usize];
            let next = now.max(*until) + cost;
            (next <= now + burst).then(|| *until = next).is_some()
        });
        if is_allowed { Ok(()) } else { Err(rate.refusal()) }
    }

    /// Refuses if [`Self::take`] would, without counting.
    pub(crate) fn check(
        &self,
        limits: &ClientLimits,
        rate: Rate,
        address: IpAddr,
        now: Instant,
    ) -> Result<(), Refusal> {
        let Some((cost, burst)) = rate.allowance(limits) else { return Ok(()) };
        let (until, _) = self.with(address, now, |client| client.used_until[rate as usize]);
        if until + cost > now + burst { Err(rate.refusal()) } else { Ok(()) }
    }

    /// Counts a session until [`Self::close_session`].
    pub(crate) fn open_session(
        &self,
        limits: &ClientLimits,
        address: IpAddr,
        now: Instant,
    ) -> Result<Account, Refusal> {
        let (is_allowed, account) = self.with(address, now, |client| {
            let has_room = limits.sessions == 0 || client.sessions < limits.sessions;
            client.sessions += u32::from(has_room);
            has_room
        });
        if is_allowed { Ok(account) } else { Err(reached("client_sessions", "sessions")) }
    }

    pub(crate) fn close_session(&self, account: Account) {
        let close = |client: &mut Client| client.sessions = client.sessions.saturating_sub(1);
        match account {
            Account::Own(network) => {
                self.table.entries.entry(network).and_modify(|row| close(&mut row.value));
            }
            Account::Overflow(group) => self.overflow[group].lock().iter_mut().for_each(close),
        }
    }
}

/// What one customer of a provider may control: an IPv4 address, or an IPv6 /48.
fn site(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, ..] = address.segments();
            IpAddr::from([a, b, c, 0, 0, 0, 0, 0])
        }
        address => address,
    }
}

/// The network that one client may control: an IPv4 address, or an IPv6 /64.
#[must_use]
pub fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            IpAddr::from([a, b, c, d, 0, 0, 0, 0])
        }
        address => address,
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests read the clock")]
mod tests {
    use super::*;

    #[test]
    fn an_address_gets_its_burst_and_then_its_rate() {
        let (clients, limits, start) = (Clients::new(), ClientLimits::default(), Instant::now());
        let allowed = |address: &str, seconds| {
            let (address, now) = (address.parse().unwrap(), start + Duration::from_secs(seconds));
            let take = |_: &u32| clients.take(&limits, Rate::FailedLogins, address, now).is_ok();
            (0..100).filter(take).count()
        };
        assert_eq!(allowed("2001:db8::1", 0), 20);
        assert_eq!(allowed("2001:db8::2", 0), 0, "the same /64");
        assert_eq!(allowed("2001:db8:1::1", 0), 20);
        assert_eq!(allowed("2001:db8::1", 9), 3);
        assert_eq!(allowed("2001:db8::1", 3_600), 20);
    }

    #[test]
    fn the_table_is_bounded_and_forgets_idle_addresses() {
        let (clients, limits, start) =
            (Clients::with_capacity(8), ClientLimits::default(), Instant::now());
        for host in 0..100 {
            clients.take(&limits, Rate::Refusals, [10, 0, 0, host].into(), start).unwrap();
        }
        assert_eq!(clients.table.entries.len(), 8);
        let later = start + Duration::from_secs(60);
        clients.take(&limits, Rate::Refusals, [10, 0, 1, 1].into(), later).unwrap();
        assert_eq!(clients.table.entries.len(), 1);
    }

    #[test]
    fn one_site_can_neither_fill_the_table_nor_escape_its_limits() {
        let (clients, limits, now) =
            (Clients::with_capacity(8), ClientLimits::default(), Instant::now());
        let guess = |subnet: &u16| {
            let address = IpAddr::from([0x2001, 0xdb8, 0, *subnet, 0, 0, 0, 1]);
            clients.take(&limits, Rate::FailedLogins, address, now).is_ok()
        };
        assert_eq!((0..1_000).filter(guess).count(), 2 + 20, "two entries, and one group");
        assert_eq!(clients.table.entries.len(), 2);
        assert!(clients.take(&limits, Rate::FailedLogins, [10, 0, 0, 1].into(), now).is_ok());
    }

    #[test]
    fn sessions_are_counted_while_the_table_is_full() {
        let (clients, now) = (Clients::with_capacity(0), Instant::now());
        let limits = ClientLimits { sessions: 1, ..ClientLimits::default() };
        let open = || clients.open_session(&limits, [10, 0, 0, 1].into(), now);
        let account = open().unwrap();
        assert!(open().is_err());
        clients.close_session(account);
        assert!(open().is_ok());
    }
}
