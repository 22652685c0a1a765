//! The grants of open sessions: ends them at their expiry or revocation, and keeps their leases.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use dashmap::DashMap;
use headwater_media::SessionId;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::identify::{Identifier, now, random, unix_now};
use crate::leases::{LIFETIME, Lease, Leases, Outcome, REVIEW_INTERVAL, Step};
use crate::limits::{Account, client_network};
use crate::permit::Permit;
use crate::question::{AccessRequest, Grant, TokenId, hash, short_hash};
use crate::refusal::{Reason, Refusal};
use crate::revoked::Revoked;
use crate::shares::{Allowance, Claim, ClientId, Exceeded, Quota};
use crate::table::{Expiring, Owner, Table};

/// A session outlives its grant by at most this long.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);
/// A session that has just closed elsewhere has freed its slot within this time.
const RELEASE_DELAY: Duration = Duration::from_millis(300);
/// Counted HLS players that a node tracks, and for how long after their last request.
const PLAYERS_MAX: u64 = 200_000;
const PLAYER_MEMORY: Duration = Duration::from_secs(60);
/// Of those, for each session that a token allows. Every reload of a page is a new player.
const PLAYERS_PER_SESSION: u64 = 64;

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
    /// Of a publisher at a relay.
    permit: OnceLock<Box<Permit>>,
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
    pub(crate) fn with_permit(self, permit: Option<Permit>) -> Self {
        if let Some(permit) = permit {
            self.entry.permit.get_or_init(|| Box::new(permit));
        }
        self
    }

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

/// Frees the slot of a client that leaves before the leader has answered.
struct Unanswered<'a> {
    tickets: &'a Tickets,
    lease: Option<Lease>,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        self.tickets.release(self.lease);
    }
}

/// An HLS player whose sessions are counted.
struct Player {
    lease: Lease,
    seen: Instant,
    /// The leader has granted its lease since it last was idle.
    is_confirmed: bool,
    is_refused: bool,
}

impl Expiring for Player {
    fn is_stale(&self, now: Instant) -> bool {
        now >= self.seen + PLAYER_MEMORY
    }
}

pub(crate) struct Tickets {
    pub(crate) revoked: ArcSwap<Revoked>,
    /// Bounded by `[limits] sessions` and `downloads`, and `[rooms] listeners`.
    open: DashMap<SessionId, Arc<Entry>>,
    viewers: Quota,
    players: Table<u64, Player>,
    pub(crate) leases: Arc<Leases>,
}

impl Tickets {
    pub(crate) fn address_of(&self, session: SessionId) -> Option<IpAddr> {
        self.open.get(&session).map(|entry| entry.address)
    }

    pub(crate) fn permit_of(&self, session: SessionId) -> Option<Permit> {
        self.open.get(&session)?.permit.get().map(|permit| Permit::clone(permit))
    }

    pub(crate) fn new(identifier: Arc<Identifier>) -> Self {
        Self {
            revoked: ArcSwap::default(),
            open: DashMap::new(),
            players: Table::new("players", PLAYERS_MAX),
            viewers: Quota::default(),
            leases: Leases::new(identifier),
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
            permit: OnceLock::new(),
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
            self.leases.end(lease);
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
        if self.start(lease).await? {
            return Ok(());
        }
        tokio::time::sleep(RELEASE_DELAY).await;
        if self.start(lease).await? { Ok(()) } else { Err(too_many_sessions(lease.max)) }
    }

    async fn start(&self, lease: Lease) -> Result<bool, Refusal> {
        let mut unanswered = Unanswered { tickets: self, lease: Some(lease) };
        let outcome = self.leases.ask(Step::Start, lease).await;
        unanswered.lease = None;
        Ok(outcome? != Outcome::Refused)
    }

    /// The session that the lease's address has of its holder.
    pub(crate) async fn find_session(&self, lease: Lease) -> Result<Option<u64>, Refusal> {
        match self.leases.ask(Step::Find, lease).await? {
            Outcome::Found(session) => Ok(Some(session)),
            Outcome::Done | Outcome::Refused => Ok(None),
        }
    }

    /// Refuses if other addresses have all of the holder's slots.
    pub(crate) async fn probe(&self, lease: Lease) -> Result<(), Refusal> {
        match self.leases.ask(Step::Probe, lease).await? {
            Outcome::Refused => Err(too_many_sessions(lease.max)),
            Outcome::Done | Outcome::Found(_) => Ok(()),
        }
    }

    /// Keeps an HLS player's lease alive, and refuses a player that has lost it.
    pub(crate) fn note_player(&self, lease: Lease) -> Result<(), Refusal> {
        let now = now();
        let new = || Player { lease, seen: now, is_confirmed: false, is_refused: false };
        let entries_max = u64::from(lease.max) * PLAYERS_PER_SESSION;
        let owner = Owner { client: ClientId::Subject(lease.holder), entries_max };
        let is_refused = self.players.with(lease.session, owner, now, new, |player| {
            player.is_confirmed &= now < player.seen + LIFETIME;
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

    /// Asks the leader about a noted player's lease now, unless it is known to hold.
    pub(crate) async fn confirm_player(&self, lease: Lease) -> Result<(), Refusal> {
        if self.players.entries.get(&lease.session).is_some_and(|row| row.value.is_confirmed) {
            return Ok(());
        }
        let is_granted = self.leases.ask(Step::Keep, lease).await? != Outcome::Refused;
        self.note_verdict(lease.session, is_granted);
        if is_granted { Ok(()) } else { Err(too_many_sessions(lease.max)) }
    }

    fn note_verdict(&self, session: u64, is_granted: bool) {
        if let Some(mut row) = self.players.entries.get_mut(&session) {
            row.value.is_refused = !is_granted;
            row.value.is_confirmed = is_granted;
        }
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

    /// Keeps the leader's leases in step with this node's sessions, and ends those that it refuses.
    pub(crate) async fn keep_leases(&self) {
        let review = async {
            loop {
                headwater_media::tick::next(REVIEW_INTERVAL).await;
                self.leases.review(self.counted_sessions(now())).await;
            }
        };
        let enforce = async {
            loop {
                self.enforce(&self.leases.take_verdicts().await);
            }
        };
        tokio::join!(review, enforce);
    }

    /// The leases of open sessions and of active players, by session.
    fn counted_sessions(&self, now: Instant) -> BTreeMap<u64, Lease> {
        let is_active = |player: &Player| {
            // A refused player asks for a slot only while it really sends requests.
            let patience = if player.is_refused { 2 * REVIEW_INTERVAL } else { LIFETIME };
            now < player.seen + patience
        };
        let players = self.players.entries.iter().filter(|row| is_active(&row.value));
        let open = self.open.iter().filter(|entry| entry.cause.get().is_none());
        let open = open.filter_map(|entry| entry.term.lock().lease);
        let leases = players.map(|row| row.value.lease).chain(open);
        leases.map(|lease| (lease.session, lease)).collect()
    }

    /// `verdicts` says for some sessions whether they may go on.
    fn enforce(&self, verdicts: &BTreeMap<u64, bool>) {
        for (session, is_granted) in verdicts {
            self.note_verdict(*session, *is_granted);
        }
        if verdicts.values().all(|is_granted| *is_granted) {
            return;
        }
        self.end_if(|entry| {
            let lease = entry.term.lock().lease?;
            let is_refused = verdicts.get(&lease.session) == Some(&false);
            is_refused.then(|| too_many_sessions(lease.max))
        });
    }
}

pub(crate) fn too_many_sessions(max: u32) -> Refusal {
    Reason::MaxSessions.because(format!(
        "too many sessions: the token allows {max} at a time (max_sessions); close another player"
    ))
}
