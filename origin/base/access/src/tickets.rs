//! The grants of open sessions: ends them at their expiry or revocation, and keeps their leases.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashSet;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use dashmap::DashMap;
use headwater_media::SessionId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::backend::Call;
use crate::identify::{Identifier, random, unix_now};
use crate::leases::{LIFETIME, Lease, LeaseUpdate, Leases, RENEW_INTERVAL};
use crate::limits::{Account, client_network};
use crate::log_limit::LogLimit;
use crate::question::{AccessRequest, Grant, TokenId, hash, short_hash};
use crate::refusal::{Reason, Refusal};
use crate::revoked::Revoked;
use crate::shares::{Allowance, Claim, ClientId, Exceeded, Quota, Turns};
use crate::table::{Expiring, Owner, Table};

/// A session outlives its grant by at most this long.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);
/// A session that has just closed elsewhere has freed its slot within this time.
const RELEASE_DELAY: Duration = Duration::from_millis(300);
/// Leases per call, well below the cluster's message limit.
const LEASES_PER_CALL: usize = 2_000;
/// Counted HLS players that a node tracks, and for how long after their last request.
const PLAYERS_MAX: u64 = 200_000;
const PLAYER_MEMORY: Duration = Duration::from_secs(60);
/// Of those, for each session that a token allows. Every reload of a page is a new player.
const PLAYERS_PER_SESSION: u64 = 64;
/// One holder's calls to the leader at a time, so that it cannot delay the renewals of all.
const HOLDER_CALLS_MAX: usize = 6;

/// A session's grant. Keep it for as long as the session is open.
pub struct Ticket {
    id: SessionId,
    entry: Arc<Entry>,
    tickets: Arc<Tickets>,
}

struct Entry {
    address: IpAddr,
    grant: Grant,
    _counted: Option<Counted>,
    /// A hash of the credentials, if the client will repeat them.
    credentials: Option<[u8; 32]>,
    term: Mutex<Term>,
    ended: CancellationToken,
    cause: OnceLock<Refusal>,
}

/// What a fresh token replaces.
#[derive(Clone, Copy)]
struct Term {
    expires: Option<u64>,
    token: Option<TokenId>,
    lease: Option<Lease>,
}

/// What a session holds of its client's limits.
pub(crate) struct Counted {
    pub(crate) identifier: Arc<Identifier>,
    pub(crate) account: Account,
    pub(crate) _share: Option<Claim>,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.identifier.clients.close_session(self.account);
    }
}

impl Ticket {
    /// The session's id, which the webhook was told.
    #[must_use]
    pub fn session(&self) -> SessionId {
        self.id
    }

    /// What the session was granted at its start.
    #[must_use]
    pub fn grant(&self) -> &Grant {
        &self.entry.grant
    }

    /// Cancelled when the grant ends.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        self.entry.ended.clone()
    }

    /// Why the grant ended, if it has.
    #[must_use]
    pub fn cause(&self) -> Option<&Refusal> {
        self.entry.cause.get()
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let tickets = &self.tickets;
        tickets.open.remove(&self.id);
        tickets.release(self.entry.term.lock().lease);
    }
}

/// An HLS player whose sessions are counted.
struct Player {
    lease: Lease,
    seen: Instant,
    /// When the leader was last asked about it.
    renewed: Option<Instant>,
    is_refused: bool,
}

impl Expiring for Player {
    fn is_stale(&self, now: Instant) -> bool {
        now >= self.seen + PLAYER_MEMORY
    }
}

pub(crate) struct Tickets {
    identifier: Arc<Identifier>,
    pub(crate) revoked: ArcSwap<Revoked>,
    /// Bounded by `[limits] sessions` and `downloads`, and `[rooms] listeners`.
    open: DashMap<SessionId, Arc<Entry>>,
    viewers: Quota,
    players: Table<u64, Player>,
    calls: Turns,
    released: Mutex<Vec<Lease>>,
    has_released: Notify,
    /// Used while this node is the leader.
    leases: Mutex<Leases>,
}

impl Tickets {
    pub(crate) fn address_of(&self, session: SessionId) -> Option<IpAddr> {
        self.open.get(&session).map(|entry| entry.address)
    }

    pub(crate) fn new(identifier: Arc<Identifier>) -> Self {
        Self {
            identifier,
            revoked: ArcSwap::default(),
            open: DashMap::new(),
            players: Table::new("players", PLAYERS_MAX),
            viewers: Quota::default(),
            calls: Turns::new(HOLDER_CALLS_MAX),
            released: Mutex::default(),
            has_released: Notify::new(),
            leases: Mutex::default(),
        }
    }

    /// Refuses a grant that has expired or whose token is revoked.
    pub(crate) fn check(
        &self,
        expires: Option<u64>,
        token: Option<TokenId>,
        now: u64,
    ) -> Result<(), Refusal> {
        if expires.is_some_and(|at| at <= now) {
            return Err(Reason::TokenExpired.because("the token has expired"));
        }
        token.map_or(Ok(()), |id| self.revoked.load().check(id))
    }

    /// Takes one of the `max` viewers' sessions that `client` may have on this node.
    pub(crate) fn take_viewer_share(&self, client: ClientId, max: u32) -> Result<Claim, Refusal> {
        let allowance = Allowance { total: u64::MAX, share: max.into() };
        self.viewers.take(client, 1, allowance).map_err(|_| {
            metrics::counter!("headwater_access_limited_total", "limit" => "session_share")
                .increment(1);
            Reason::Limit.because(format!(
                "this subject or address has its {max} sessions on this node ([limits] \
                 client_connection_share of sessions): close some"
            ))
        })
    }

    /// Registers a session.
    pub(crate) fn issue(
        self: &Arc<Self>,
        id: SessionId,
        grant: Grant,
        lease: Option<Lease>,
        request: &AccessRequest,
        counted: Option<Counted>,
    ) -> Ticket {
        let credentials = &request.credentials;
        let term = Mutex::new(Term { expires: grant.expires, token: grant.token, lease });
        let entry = Arc::new(Entry {
            address: request.address,
            grant,
            _counted: counted,
            credentials: credentials.in_header.then(|| hash(&credentials.fields())),
            term,
            ended: CancellationToken::new(),
            cause: OnceLock::new(),
        });
        self.open.insert(id, Arc::clone(&entry));
        Ticket { id, entry, tickets: Arc::clone(self) }
    }

    /// Lets the request's session go on under `grant`, if that `fits` and is of the same subject.
    pub(crate) async fn prolong(
        &self,
        request: &AccessRequest,
        grant: &Grant,
        fits: bool,
    ) -> Result<(), Refusal> {
        let entry = request.session.and_then(|id| Some(Arc::clone(&*self.open.get(&id)?)));
        let entry = entry.filter(|entry| entry.cause.get().is_none());
        let entry = entry.ok_or_else(|| Reason::NoRight.because("the session has ended"))?;
        if !fits || entry.grant.subject != grant.subject {
            let why = "this token is for another subject (sub) or paddle: open a new session";
            return Err(Reason::NoRight.because(why));
        }
        let held = entry.term.lock().lease;
        let lease = match (grant.max_sessions, held) {
            (None, _) => None,
            (Some((holder, max)), Some(held)) if held.holder == holder => {
                Some(Lease { max, ..held })
            }
            (Some(_), _) => {
                let lease = Self::new_lease(grant, request.address, false)?;
                self.acquire(lease).await?;
                Some(lease)
            }
        };
        let term = Term { expires: grant.expires, token: grant.token, lease };
        let before = std::mem::replace(&mut *entry.term.lock(), term).lease;
        self.release(before.filter(|old| lease.is_none_or(|new| new.session != old.session)));
        Ok(())
    }

    fn release(&self, lease: Option<Lease>) {
        if let Some(lease) = lease {
            self.released.lock().push(lease);
            self.has_released.notify_one();
        }
    }

    /// Whether the request comes from the client that opened its session. Clients do not repeat
    /// credentials that were in the URL; the session's secret URL then stands for them.
    pub(crate) fn is_from_owner(&self, request: &AccessRequest) -> bool {
        let Some(entry) = request.session.and_then(|id| self.open.get(&id)) else { return false };
        entry.cause.get().is_none()
            && entry.credentials.is_none_or(|known| known == hash(&request.credentials.fields()))
    }

    /// A new lease for `grant`; its `max` is 0 if sessions are not counted.
    pub(crate) fn new_lease(
        grant: &Grant,
        address: IpAddr,
        is_replaceable: bool,
    ) -> Result<Lease, Refusal> {
        let (holder, max) = grant.max_sessions.unwrap_or_default();
        // With the holder, so that the pass does not reveal the address.
        let client = short_hash(&[&holder.to_string(), &client_network(address).to_string()]);
        Ok(Lease { holder, max, session: u64::from_be_bytes(random()?), client, is_replaceable })
    }

    /// Takes one of the holder's slots.
    pub(crate) async fn acquire(&self, lease: Lease) -> Result<(), Refusal> {
        let update = || LeaseUpdate { acquire: Some(lease), ..LeaseUpdate::default() };
        if self.is_granted(lease, update()).await? {
            return Ok(());
        }
        tokio::time::sleep(RELEASE_DELAY).await;
        let is_granted = self.is_granted(lease, update()).await?;
        if is_granted { Ok(()) } else { Err(too_many_sessions(lease.max)) }
    }

    /// The session that the lease's address has of its holder.
    pub(crate) async fn find_session(&self, lease: Lease) -> Result<Option<u64>, Refusal> {
        let _turn = self.calls.wait(ClientId::Subject(lease.holder)).await;
        Ok(self.send(LeaseUpdate { find: Some(lease), ..LeaseUpdate::default() }).await?.pop())
    }

    /// Refuses if other addresses have all of the holder's slots.
    pub(crate) async fn probe(&self, lease: Lease) -> Result<(), Refusal> {
        let update = LeaseUpdate { probe: Some(lease), ..LeaseUpdate::default() };
        let is_granted = self.is_granted(lease, update).await?;
        if is_granted { Ok(()) } else { Err(too_many_sessions(lease.max)) }
    }

    /// Sends an update that is about `lease` alone.
    async fn is_granted(&self, lease: Lease, update: LeaseUpdate) -> Result<bool, Refusal> {
        let _turn = self.calls.wait(ClientId::Subject(lease.holder)).await;
        Ok(self.send(update).await?.is_empty())
    }

    /// Keeps an HLS player's lease alive, and refuses a player that has lost it.
    pub(crate) fn note_player(&self, lease: Lease) -> Result<(), Refusal> {
        let now = Instant::now();
        let new = || Player { lease, seen: now, renewed: None, is_refused: false };
        let entries_max = u64::from(lease.max) * PLAYERS_PER_SESSION;
        let owner = Owner { client: ClientId::Subject(lease.holder), entries_max };
        let is_refused = self.players.with(lease.session, owner, now, new, |player| {
            player.seen = now;
            player.is_refused
        });
        match is_refused {
            Ok(false) => Ok(()),
            Ok(true) => Err(too_many_sessions(lease.max)),
            Err(Exceeded::Share) => Err(Reason::Limit
                .because("this token has started too many players: try again in a minute")),
            Err(Exceeded::Total) => Err(Reason::Unavailable
                .because("this node cannot count more players with max_sessions: use another")),
        }
    }

    /// Renews a noted player's lease now, unless it is known to hold.
    pub(crate) async fn confirm_player(&self, lease: Lease) -> Result<(), Refusal> {
        let renewed = self.players.entries.get(&lease.session).and_then(|row| row.value.renewed);
        if renewed.is_some_and(|at| at.elapsed() < LIFETIME) {
            return Ok(());
        }
        let update = LeaseUpdate { renew: vec![lease], ..LeaseUpdate::default() };
        let is_granted = self.is_granted(lease, update).await?;
        self.note_renewal(lease, is_granted);
        if is_granted { Ok(()) } else { Err(too_many_sessions(lease.max)) }
    }

    fn note_renewal(&self, lease: Lease, is_granted: bool) {
        if let Some(mut row) = self.players.entries.get_mut(&lease.session) {
            row.value.is_refused = !is_granted;
            row.value.renewed = Some(Instant::now());
        }
    }

    /// Applies a node's update on the leader.
    pub(crate) fn apply(&self, node: u64, update: &LeaseUpdate) -> Vec<u64> {
        let is_serving = |node| self.identifier.backend.get().is_none_or(|it| it.is_serving(node));
        self.leases.lock().update(node, update, is_serving, Instant::now())
    }

    /// Sends an update to the leader, and returns the refused sessions. Without a leader nobody is
    /// refused: the next renewals end the surplus. An unreadable answer is logged, and refuses.
    async fn send(&self, update: LeaseUpdate) -> Result<Vec<u64>, Refusal> {
        static UNREADABLE: LogLimit = LogLimit::new();
        let Some(backend) = self.identifier.backend.get() else {
            return Ok(self.apply(0, &update));
        };
        let count_failure = || metrics::counter!("headwater_access_uncounted_total").increment(1);
        let answer = match backend.ask_leader(Call::Leases(update).encode()).await {
            Ok(answer) => answer,
            Err(error) => {
                count_failure();
                tracing::debug!(error, "cannot count sessions at the leader");
                return Ok(Vec::new());
            }
        };
        serde_json::from_slice(&answer).map_err(|error| {
            count_failure();
            if UNREADABLE.may_log() {
                tracing::error!(
                    %error,
                    "cannot read the leader's count of sessions, so tokens with max_sessions are \
                     refused: run the same release on all nodes"
                );
            }
            Reason::Unavailable.because("this node cannot count the token's sessions: use another")
        })
    }

    /// Ends sessions whose grant has ended.
    pub(crate) async fn end_lapsed(&self) {
        loop {
            headwater_media::tick::next(EXPIRY_INTERVAL).await;
            self.end_lapsed_at(unix_now());
        }
    }

    pub(crate) fn end_lapsed_at(&self, now: u64) {
        self.end_if(|entry| {
            let Term { expires, token, .. } = *entry.term.lock();
            self.check(expires, token, now).err()
        });
    }

    fn end_if(&self, cause: impl Fn(&Entry) -> Option<Refusal>) {
        for entry in self.open.iter().filter(|entry| entry.cause.get().is_none()) {
            let Some(cause) = cause(&entry) else { continue };
            let (session, subject) = (entry.key(), entry.grant.subject());
            tracing::info!(%session, subject, %cause, "ending a session");
            metrics::counter!("headwater_access_sessions_ended_total", "reason" => cause.reason.label())
                .increment(1);
            entry.cause.get_or_init(|| cause);
            entry.ended.cancel();
        }
    }

    /// Releases the leases of closed sessions at once, and renews the others regularly.
    pub(crate) async fn keep_leases(&self) {
        let mut renewed = Instant::now();
        loop {
            let due = tokio::time::timeout_at(
                (renewed + RENEW_INTERVAL).into(),
                self.has_released.notified(),
            );
            // Either is a reason to go on.
            let _ = due.await;
            let released = std::mem::take(&mut *self.released.lock());
            for release in released.chunks(LEASES_PER_CALL) {
                let update = LeaseUpdate { release: release.to_vec(), ..LeaseUpdate::default() };
                // A failure is logged, and the leases then run out.
                let _ = self.send(update).await;
            }
            if renewed.elapsed() >= RENEW_INTERVAL {
                self.renew(std::mem::replace(&mut renewed, Instant::now())).await;
            }
        }
    }

    /// Renews the leases of open sessions, and of the players seen `since`.
    async fn renew(&self, since: Instant) {
        self.leases.lock().sweep(Instant::now());
        let mut leases: Vec<_> =
            self.open.iter().filter_map(|entry| entry.term.lock().lease).collect();
        let active = self.players.entries.iter().filter(|row| row.value.seen >= since);
        leases.extend(active.map(|row| row.value.lease));
        for renew in leases.chunks(LEASES_PER_CALL) {
            let update = LeaseUpdate { renew: renew.to_vec(), ..LeaseUpdate::default() };
            // Without a verdict, each session stays allowed or refused as it was.
            let Ok(refused) = self.send(update).await else { continue };
            let refused: HashSet<_> = refused.into_iter().collect();
            for lease in renew {
                self.note_renewal(*lease, !refused.contains(&lease.session));
            }
            self.end_if(|entry| {
                let lost = entry.term.lock().lease.filter(|lease| refused.contains(&lease.session));
                lost.map(|lease| too_many_sessions(lease.max))
            });
        }
    }
}

pub(crate) fn too_many_sessions(max: u32) -> Refusal {
    Reason::MaxSessions.because(format!(
        "too many sessions: the token allows {max} at a time (max_sessions); close another player"
    ))
}
