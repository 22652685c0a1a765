//! [`Access`]: the one place where every entry of a node asks.

use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use headwater_media::{SessionId, StreamName};

use crate::backend::{Backend, Call};
use crate::checks::SlowChecks;
use crate::identify::{Identifier, Verdict, now, random, unix_now};
use crate::jwks;
use crate::leases::Lease;
use crate::limits::{ClientLimits, Clients, Rate};
use crate::local::{Caller, Machine};
use crate::log_limit::LogLimit;
use crate::pass::{Pass, PassKey, Personal};
use crate::policy::Policy;
use crate::question::{AccessRequest, Action, Grant, Nearness, Protocol, TokenId};
use crate::refusal::{Reason, Refusal};
use crate::revoked::Revoked;
use crate::rtmp_login::RtmpLogins;
use crate::settings::{Audience, Settings};
use crate::shares::Claim;
use crate::tickets::{Counted, Ticket, Tickets, too_many_sessions};

/// How often key sets are checked for being due.
const JWKS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Follows the stream's name in what a pass for recordings signs. Names have no spaces.
pub(crate) const RECORDINGS: &str = " recordings";

/// The node's access control. Clones share their settings, sessions and counters.
#[derive(Clone)]
pub struct Access {
    pub(crate) machine: Machine,
    pub(crate) policy: Arc<ArcSwap<Policy>>,
    pub(crate) pass_key: Arc<ArcSwapOption<PassKey>>,
    /// Only origins have one.
    pub(crate) publish_key: Arc<ArcSwapOption<PassKey>>,
    identifier: Arc<Identifier>,
    pub(crate) tickets: Arc<Tickets>,
    pub(crate) rtmp_logins: Arc<RtmpLogins>,
    slow_checks: Arc<SlowChecks>,
    is_encrypted_only: Arc<OnceLock<StreamFilter>>,
    node: u64,
}

type StreamFilter = Box<dyn Fn(&StreamName) -> bool + Send + Sync>;

impl Access {
    /// Access without keys, users or rules. `open` is `[auth] open`: whether remote clients are
    /// allowed.
    #[must_use]
    pub fn new(open: bool) -> Self {
        let identifier = Arc::new(Identifier::new());
        let policy = Policy::new(Settings { open, ..Settings::default() }, &[]);
        // A cluster replaces it with the key that all its nodes have.
        let pass_key = random::<32>().ok().map(|secret| PassKey::new(&secret));
        Self {
            machine: Machine::default(),
            policy: Arc::new(ArcSwap::from_pointee(policy)),
            pass_key: Arc::new(ArcSwapOption::from_pointee(pass_key)),
            publish_key: Arc::default(),
            tickets: Arc::new(Tickets::new(Arc::clone(&identifier))),
            identifier,
            rtmp_logins: Arc::default(),
            slow_checks: Arc::default(),
            is_encrypted_only: Arc::default(),
            node: 0,
        }
    }

    /// Puts the node's id into those of its sessions, so that other nodes find them.
    #[doc(hidden)]
    #[must_use]
    pub fn of_node(self, node: u64) -> Self {
        Self { node, ..self }
    }

    /// Treats the node's listen address as local, like loopback. Wildcard addresses are ignored: in
    /// some containers every caller appears to connect from the container's own address.
    #[must_use]
    pub fn at(mut self, listens: IpAddr) -> Self {
        self.machine.address = Some(listens.to_canonical()).filter(|ip| !ip.is_unspecified());
        self
    }

    /// Treats `host` as a name of this machine, like `localhost`.
    #[must_use]
    pub fn named(mut self, host: String) -> Self {
        self.machine.name = Some(host).filter(|host| !host.is_empty());
        self
    }

    /// Connects it to the network and the cluster. Only the first call has an effect.
    pub fn connect(&self, backend: Arc<dyn Backend>) {
        self.identifier.backend.get_or_init(|| backend);
    }

    /// Refuses sessions that would play one of `streams`, since only HLS and DASH are encrypted. Only the
    /// first call has an effect.
    pub fn require_encryption(
        &self,
        streams: impl Fn(&StreamName) -> bool + Send + Sync + 'static,
    ) {
        self.is_encrypted_only.get_or_init(|| Box::new(streams));
    }

    /// Checks that viewers may get the media of `stream` without encryption.
    ///
    /// # Errors
    /// They may not.
    pub fn check_clear(&self, stream: &StreamName) -> Result<(), Refusal> {
        match self.is_encrypted_only.get().is_some_and(|filter| filter(stream)) {
            true => Err(Reason::Protected
                .because(format!("{stream} is protected by DRM: play it by HLS or DASH"))),
            false => Ok(()),
        }
    }

    /// Replaces the settings. Open sessions and passes stay valid.
    pub fn configure(&self, settings: Settings) {
        let policy = Policy::new(settings, &self.policy.load().key_sets);
        self.policy.store(Arc::new(policy));
        self.identifier.verdicts.clear();
    }

    /// Sets the secret that signs HLS passes.
    pub fn set_pass_secret(&self, secret: &[u8]) {
        self.pass_key.store(Some(Arc::new(PassKey::new(secret))));
    }

    /// Replaces the revoked tokens. Their sessions end within a second.
    pub fn set_revoked(&self, tokens: HashSet<TokenId>) {
        self.tickets.revoked.store(Arc::new(Revoked { tokens, is_unknown: None }));
    }

    /// Like [`Self::set_revoked`], where some lists cannot be read. A token that `is_unknown` might
    /// be in one of those, and is refused too.
    #[doc(hidden)]
    pub fn set_revoked_and_unknown(
        &self,
        tokens: HashSet<TokenId>,
        is_unknown: impl Fn(TokenId) -> bool + Send + Sync + 'static,
    ) {
        let revoked = Revoked { tokens, is_unknown: Some(Box::new(is_unknown)) };
        self.tickets.revoked.store(Arc::new(revoked));
    }

    /// Ends sessions on time, and keeps leases and key sets fresh. Never returns.
    pub async fn run(self) {
        let refresh = async {
            loop {
                let policy = self.policy.load_full();
                for set in &policy.key_sets {
                    let Some(backend) = self.identifier.backend.get() else { break };
                    set.refresh(&**backend, jwks::REFRESH_INTERVAL).await;
                }
                tokio::time::sleep(JWKS_CHECK_INTERVAL).await;
            }
        };
        tokio::join!(self.tickets.end_lapsed(), self.tickets.keep_leases(), refresh);
    }

    /// Whether `host` can only refer to this machine.
    #[must_use]
    pub fn is_own_name(&self, host: &str) -> bool {
        self.machine.is_own_name(host)
    }

    /// Whether `address` belongs to this machine.
    #[must_use]
    pub fn is_own(&self, address: IpAddr) -> bool {
        self.machine.is_own(address)
    }

    /// Whether `[auth] open` is in force.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.policy.load().settings.open
    }

    /// Whether a key, user, rule or webhook is in force.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.policy.load().is_protected
    }

    /// Whether the client is on the node's own machine, and so may administer it.
    #[must_use]
    pub fn is_operator(&self, peer: IpAddr, nearness: Nearness) -> bool {
        self.machine.check(false, Caller { peer, token: None, nearness }, Action::Admin).is_ok()
    }

    /// Decides a request.
    ///
    /// # Errors
    /// The refusal, which has been counted.
    pub async fn authorize(&self, request: &AccessRequest) -> Result<Grant, Refusal> {
        let policy = self.policy.load_full();
        // Boxed, so that the many requests that never get here stay small.
        let verdict = Box::pin(self.decide(&policy, request)).await;
        verdict.map_err(|refusal| self.refuse(request, refusal))
    }

    /// Decides a request that opens a session.
    ///
    /// # Errors
    /// As [`Self::authorize`], or a limit on sessions is reached.
    pub async fn admit(&self, mut request: AccessRequest) -> Result<Ticket, Refusal> {
        let policy = self.policy.load_full();
        let (limits, address) = (&policy.settings.limits, request.address);
        let admitted = Box::pin(async {
            if policy.is_protected {
                self.clients().take(limits, Rate::Handshakes, address, now())?;
            }
            if let (Action::Play, Some(stream)) = (request.action, &request.stream) {
                self.check_clear(stream)?;
            }
            let id = SessionId::from_random(random()?).of_node(self.node);
            request.session = Some(id);
            let permission = self.ask_permission(&policy, &request).await?;
            let (grant, permit) = permission.map(|it| (it.grant, it.permit)).unzip();
            let grant = match grant.flatten() {
                Some(grant) => self.within_limits(&policy, &request, grant)?,
                None => self.decide(&policy, &request).await?,
            };
            let _share = self.take_viewer_share(limits, &request, &grant)?;
            let account = self.clients().open_session(limits, address, now())?;
            let counted = Counted { identifier: Arc::clone(&self.identifier), account, _share };
            let ticket = self.open_session(id, grant, &request, Some(counted)).await?;
            Ok(ticket.with_permit(permit))
        });
        let admitted = admitted.await;
        admitted.map_err(|refusal| self.refuse(&request, refusal))
    }

    /// Rooms have shares of their own. This machine and proxies may stand for many viewers.
    fn take_viewer_share(
        &self,
        limits: &ClientLimits,
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<Option<Claim>, Refusal> {
        let is_viewer = request.action == Action::Play && request.protocol != Protocol::Room;
        let is_exempt = self.is_own(request.address) || self.is_proxy(request.address);
        if !is_viewer || is_exempt || limits.viewer_sessions == 0 {
            return Ok(None);
        }
        let client = grant.client(request.address);
        self.tickets.take_viewer_share(client, limits.viewer_sessions).map(Some)
    }

    /// Registers a session, and takes one of its token's `max_sessions`.
    pub(crate) async fn open_session(
        &self,
        id: SessionId,
        grant: Grant,
        request: &AccessRequest,
        counted: Option<Counted>,
    ) -> Result<Ticket, Refusal> {
        let new_lease = || Tickets::new_lease(&grant, request.address, false);
        let lease = grant.limits_sessions().then(new_lease).transpose()?;
        if let Some(lease) = lease {
            self.tickets.acquire(lease).await?;
        }
        Ok(self.tickets.issue(id, grant, lease, request, counted))
    }

    /// Decides a request about the open session `request.session`. Its own client is allowed even
    /// if the key of its token has been withdrawn since.
    ///
    /// # Errors
    /// As [`Self::authorize`].
    pub async fn authorize_session(&self, request: &AccessRequest) -> Result<(), Refusal> {
        if self.is_protected() && self.tickets.is_from_owner(request) {
            return Ok(());
        }
        self.authorize(request).await.map(drop)
    }

    pub(crate) async fn decide(&self, policy: &Policy, request: &AccessRequest) -> Verdict {
        let Some(anonymous) = self.without_credentials(policy, request)? else {
            let signed = self.check_redirect_ticket(request);
            let grant = match signed.or_else(|| self.check_operator_token(request)) {
                Some(verdict) => verdict?,
                None => self.identifier.identify(policy, request).await?,
            };
            return self.within_limits(policy, request, grant);
        };
        if request.protocol == Protocol::Room
            && policy.is_protected
            && !request.credentials.is_empty()
        {
            // Anybody may listen here, but credentials decide the rest.
            return match self.identifier.identify(policy, request).await {
                Err(refusal) if refusal.reason == Reason::NoRight => Ok(anonymous),
                identified => self.within_limits(policy, request, identified?),
            };
        }
        let may_get_more = request.action == Action::Look && !anonymous.admin;
        if may_get_more
            && policy.checks_credentials(request.action)
            && !request.credentials.is_empty()
        {
            // An open node shows addresses to an operator who has signed in.
            let identified = self.identifier.identify(policy, request).await;
            return identified
                .and_then(|grant| self.within_limits(policy, request, grant))
                .or(Ok(anonymous));
        }
        Ok(anonymous)
    }

    /// The verdict if credentials do not matter; `None` if they decide.
    pub(crate) fn without_credentials(
        &self,
        policy: &Policy,
        request: &AccessRequest,
    ) -> Result<Option<Grant>, Refusal> {
        if policy.is_protected && matches!(request.action, Action::Publish | Action::Play) {
            return policy.apply_rules(request);
        }
        let AccessRequest { peer, nearness, .. } = *request;
        let caller = Caller { peer, token: None, nearness };
        match self.machine.check(policy.settings.open, caller, request.action) {
            Ok(()) => Ok(Some(Grant {
                admin: self.is_operator(peer, nearness),
                public: true,
                ..Grant::default()
            })),
            Err(denied) if !policy.checks_credentials(request.action) => {
                Err(Reason::NoRight.because(denied.with_remedy(request.action)))
            }
            Err(_) if policy.settings.is_incomplete => policy.check_complete().map(|()| None),
            // Browsers add a remembered password, and their address, to any site's requests.
            Err(_)
                if request.action == Action::Admin
                    && request.cross_site
                    && request.credentials.token.is_none() =>
            {
                Err(Reason::NoRight
                    .because("a page of another site needs a token to administer the node"))
            }
            Err(_) => Ok(None),
        }
    }

    pub(crate) fn within_limits(
        &self,
        policy: &Policy,
        request: &AccessRequest,
        grant: Grant,
    ) -> Verdict {
        self.tickets.check(grant.expires, grant.token, unix_now())?;
        policy.check_location(&grant.networks, &grant.countries, request.address)?;
        if request.is_for_recordings {
            Self::check_recordings(&grant)?;
        }
        match grant.max_sessions {
            // A room accompanies a session.
            _ if request.protocol == Protocol::Room => Ok(Grant { max_sessions: None, ..grant }),
            Some((_, 0)) => Err(too_many_sessions(0)),
            _ => Ok(grant),
        }
    }

    /// Counts a refusal. A client that keeps sending bad credentials gets a limit's refusal.
    pub(crate) fn refuse(&self, request: &AccessRequest, refusal: Refusal) -> Refusal {
        count(request.protocol, &refusal);
        let reason = refusal.reason;
        let is_bad =
            reason.is_about_token() || matches!(reason, Reason::Webhook | Reason::WebhookFailed);
        // A player with an offer polls until its viewer has paid.
        if is_bad && refusal.offer.is_none() {
            let limits = self.limits();
            if let Err(limit) = self.clients().take(&limits, Rate::Refusals, request.address, now())
            {
                return limit;
            }
        }
        Refusal { anonymous: request.credentials.is_empty(), ..refusal }
    }

    /// Whether this client may play `stream` without credentials or a pass, and caches may share
    /// the response. Cheap, for every HLS request.
    pub fn is_public(
        &self,
        stream: &StreamName,
        peer: IpAddr,
        nearness: impl FnOnce() -> Nearness,
    ) -> bool {
        let policy = self.policy.load();
        if policy.is_protected {
            return policy.is_public(stream);
        }
        let caller = || Caller { peer, token: None, nearness: nearness() };
        policy.settings.open || self.machine.check(false, caller(), Action::Play).is_ok()
    }

    /// The pass for an HLS viewer with `grant`; `None` if the stream needs none.
    ///
    /// # Errors
    /// The token's `max_sessions` is reached.
    pub async fn issue_pass(
        &self,
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<Option<String>, Refusal> {
        self.issue_pass_for(("", false), request, grant).await
    }

    /// Like [`Self::issue_pass`], for a replay or another angle. It is part of the session that the client's
    /// address has, if there is one.
    #[doc(hidden)]
    pub async fn issue_pass_beside(
        &self,
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<Option<String>, Refusal> {
        self.issue_pass_for(("", true), request, grant).await
    }

    /// Like [`Self::issue_pass`], for the stream's recordings.
    ///
    /// # Errors
    /// As there, or the grant is a preview, in which a client could download all.
    pub async fn issue_recording_pass(
        &self,
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<Option<String>, Refusal> {
        Self::check_recordings(grant)?;
        self.issue_pass_for((RECORDINGS, false), request, grant).await
    }

    /// Checks that a grant to play a stream covers its recordings.
    ///
    /// # Errors
    /// It is a preview.
    pub fn check_recordings(grant: &Grant) -> Result<(), Refusal> {
        if grant.preview {
            Err(Reason::NoRight.because("a preview does not include recordings"))
        } else {
            Ok(())
        }
    }

    /// An operator's pass for a stream's recordings. It stays the same for hours, and lasts a day at most.
    #[must_use]
    pub fn operator_recording_pass(&self, stream: &StreamName) -> Option<String> {
        let lease = Lease { holder: 0, max: 0, session: 0, client: 0, is_replaceable: true };
        let pass =
            Pass { personal: Some(Personal { token: None, lease }), ..Pass::shared(unix_now()) };
        Some(self.pass_key.load().as_ref()?.write(&format!("{stream}{RECORDINGS}"), &pass))
    }

    pub(crate) async fn issue_pass_for(
        &self,
        (scope, is_beside): (&str, bool),
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<Option<String>, Refusal> {
        let (Some(stream), false) = (&request.stream, grant.public) else { return Ok(None) };
        let (policy, now) = (self.policy.load_full(), unix_now());
        let settings = &policy.settings;
        let is_short = grant.expires.is_some_and(|at| at <= now + settings.short_lived.as_secs());
        let mut pass = Pass::shared(now);
        if settings.strict || is_short || grant.preview || grant.limits_sessions() {
            let mut lease = Tickets::new_lease(grant, request.address, true)?;
            if grant.limits_sessions()
                && is_beside
                && let Some(session) = self.tickets.find_session(lease).await?
            {
                lease.session = session;
            } else if grant.limits_sessions() {
                self.tickets.acquire(lease).await.map_err(|it| self.refuse(request, it))?;
            }
            pass.expires = grant.expires.unwrap_or(pass.expires);
            pass.personal = Some(Personal { token: grant.token, lease });
        }
        let no_key = || Reason::Unavailable.because("the system's random number generator failed");
        Ok(Some(
            self.pass_key.load_full().ok_or_else(no_key)?.write(&format!("{stream}{scope}"), &pass),
        ))
    }

    /// Checks the pass in an HLS address.
    ///
    /// # Errors
    /// It is forged or has ended. The refusal is not counted; [`Self::count_pass_refusal`] does it.
    pub fn check_pass(&self, stream: &StreamName, pass: &str) -> Result<(), Refusal> {
        self.check_pass_for(stream.as_str(), stream, pass).map(drop)
    }

    /// Like [`Self::check_pass`], for the stream's recordings.
    ///
    /// # Errors
    /// As there.
    pub fn check_recording_pass(&self, stream: &StreamName, pass: &str) -> Result<(), Refusal> {
        self.check_pass_for(&format!("{stream}{RECORDINGS}"), stream, pass).map(drop)
    }

    pub(crate) fn check_pass_for(
        &self,
        signed: &str,
        stream: &StreamName,
        pass: &str,
    ) -> Result<Pass, Refusal> {
        let policy = self.policy.load();
        policy.check_complete()?;
        let start_again = |why| {
            let first = if signed.ends_with(RECORDINGS) {
                "the first playlist".into()
            } else {
                format!("/hls/{stream}/index.m3u8")
            };
            Reason::Pass.because(format!("{why}: start again at {first}, with a token"))
        };
        let key = self.pass_key.load();
        let pass = key.as_ref().and_then(|key| key.read(signed, pass));
        let pass = pass.ok_or_else(|| start_again("the pass in this address is invalid"))?;
        let is_operators = pass.personal.is_some_and(|it| it.lease.session == 0);
        if !is_operators && policy.rule(Action::Play, Some(stream)).1 == Audience::Nobody {
            return Err(Reason::NoRight.because(format!("nobody may play {stream}")));
        }
        match pass.personal {
            None if pass.expires <= unix_now() || policy.settings.strict => {
                Err(start_again("the pass in this address has expired"))
            }
            None => Ok(pass),
            Some(Personal { token, lease }) => {
                self.tickets.check(Some(pass.expires), token, unix_now())?;
                if lease.max > 0 {
                    self.tickets.note_player(lease)?;
                }
                Ok(pass)
            }
        }
    }

    /// Counts a refusal of [`Self::check_pass`] that is sent to the client.
    pub fn count_pass_refusal(&self, refusal: &Refusal) {
        count(Protocol::Hls, refusal);
    }

    /// Counts a TLS handshake of `peer`.
    ///
    /// # Errors
    /// `[limits] client_handshakes` is reached.
    pub fn count_handshake(&self, peer: IpAddr) -> Result<(), Refusal> {
        if self.is_proxy(peer) {
            return Ok(());
        }
        self.clients().take(&self.limits(), Rate::Handshakes, peer, now())
    }

    /// Counts an HTTP request of the client at `address`.
    ///
    /// # Errors
    /// `[limits] client_requests` is reached.
    pub fn count_request(&self, address: impl FnOnce() -> IpAddr) -> Result<(), Refusal> {
        let limits = self.limits();
        if limits.requests == 0 {
            return Ok(());
        }
        self.clients().take(&limits, Rate::Requests, address(), now())
    }

    /// Whether `[limits] client_requests` is set.
    #[must_use]
    pub fn limits_requests(&self) -> bool {
        self.limits().requests > 0
    }

    /// Whether `peer` is one of `[auth] proxies`.
    #[must_use]
    pub fn is_proxy(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.policy.load().settings.proxies.iter().any(|network| network.contains(&peer))
    }

    /// Whether `peer` is one of `[auth] proxy_protocol`.
    #[doc(hidden)]
    #[must_use]
    pub fn is_load_balancer(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.policy.load().settings.proxy_protocol.iter().any(|network| network.contains(&peer))
    }

    /// The `iss` and the `aud` that tokens must have.
    #[doc(hidden)]
    #[must_use]
    pub fn issuer_and_audience(&self) -> (Option<String>, Option<String>) {
        let settings = &self.policy.load().settings;
        (settings.issuer.clone(), settings.audience.clone())
    }

    /// The countries of addresses, if `[auth] geo` is set.
    #[doc(hidden)]
    #[must_use]
    pub fn geo(&self) -> Option<crate::Geo> {
        self.policy.load().settings.geo.clone()
    }

    /// The address of a session's client, also behind a proxy.
    #[doc(hidden)]
    #[must_use]
    pub fn address_of(&self, session: SessionId) -> Option<IpAddr> {
        self.tickets.address_of(session)
    }

    /// Whether clients can log in with a password.
    pub(crate) fn has_users(&self) -> bool {
        let settings = &self.policy.load().settings;
        !settings.users.is_empty() || settings.origin_has_users
    }

    pub(crate) fn rtmp_nonce(&self, peer: IpAddr) -> Option<String> {
        self.identifier.logins.nonce(peer.to_canonical(), 0)
    }

    /// Answers a call that `node` sent through its [`Backend`].
    pub async fn answer(&self, node: u64, call: &[u8]) -> Vec<u8> {
        let answer = match serde_json::from_slice(call) {
            Ok(Call::Identify(request)) => {
                serde_json::to_vec(&self.check_for_relay(*request).await)
            }
            Ok(Call::Checks(checks)) => {
                let check = |request| self.check_for_relay(request);
                self.slow_checks.answer(node, checks, check).await
            }
            Ok(Call::Publisher(request)) => {
                serde_json::to_vec(&Box::pin(self.give_permission(node, &request)).await)
            }
            Ok(Call::Leases(update)) => {
                serde_json::to_vec(&self.tickets.leases.answer(node, &update).await)
            }
            Err(error) => Err(error),
        };
        answer.unwrap_or_else(|error| {
            static UNREADABLE: LogLimit = LogLimit::new();
            if UNREADABLE.may_log() {
                // The error's text could quote credentials.
                let error = error.classify();
                tracing::error!(
                    node,
                    ?error,
                    "cannot read a node's question about access: run the same release on all nodes"
                );
            }
            // The caller takes an empty answer for unreadable, and refuses.
            Vec::new()
        })
    }

    fn check_for_relay(&self, request: AccessRequest) -> impl Future<Output = Verdict> + use<> {
        let (identifier, policy) = (Arc::clone(&self.identifier), self.policy.load_full());
        async move {
            policy.check_complete()?;
            identifier.identify(&policy, &request).await
        }
    }

    pub(crate) fn backend(&self) -> Option<&Arc<dyn Backend>> {
        self.identifier.backend.get()
    }

    pub(crate) fn clients(&self) -> &Clients {
        &self.identifier.clients
    }

    fn limits(&self) -> ClientLimits {
        self.policy.load().settings.limits
    }
}

fn count(protocol: Protocol, refusal: &Refusal) {
    let (protocol, reason) = (protocol.name(), refusal.reason.label());
    tracing::debug!(protocol, reason, "access refused");
    metrics::counter!("headwater_access_refused_total", "protocol" => protocol, "reason" => reason)
        .increment(1);
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("open", &self.is_open()).finish_non_exhaustive()
    }
}
