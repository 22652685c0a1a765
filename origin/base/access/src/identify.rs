//! Checks credentials: a token, then a user, then the webhook. A relay leaves what it cannot check
//! to an origin.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::checks::{self, CheckOutbox, no_origin};
use crate::limits::{Clients, Rate};
use crate::logins::{Logins, PASSWORD_CACHE, wrong_password};
use crate::policy::Policy;
use crate::question::{AccessRequest, Grant, hash};
use crate::refusal::{Reason, Refusal};
use crate::shares::ClientId;
use crate::slots::Slots;
use crate::table::{Expiring, Table};
use crate::token::{TOKEN_BYTES_MAX, Token};
use crate::{jwks, webhook};

/// Verdicts that are cached at once: a few megabytes.
const VERDICTS_MAX: u64 = 20_000;
/// Concurrent requests to the webhook or an origin.
const QUESTIONS_MAX: usize = 256;
/// Of those, for one address.
const CLIENT_QUESTIONS_MAX: usize = 64;
/// How long an offer is cached at most, so that a viewer who has paid soon goes on.
const OFFER_CACHE: Duration = Duration::from_secs(1);

pub(crate) type Verdict = Result<Grant, Refusal>;

/// The current time in Unix seconds. Unlike the node's clock, it follows corrections.
pub fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// The monotonic time, which is virtual in a simulation.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// Random bytes.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], Refusal> {
    let mut bytes = [0; N];
    let failed = |_| Reason::Unavailable.because("the system's random number generator failed");
    rand::fill(&mut bytes).map_err(failed)?;
    Ok(bytes)
}

/// A verdict that equal requests share, also while it is pending.
#[derive(Clone)]
struct Cached {
    verdict: Arc<OnceCell<Verdict>>,
    since: Instant,
    until: Instant,
}

impl Expiring for Cached {
    fn is_stale(&self, now: Instant) -> bool {
        let has_ended = |grant: &Grant| grant.expires.is_some_and(|at| at <= unix_now());
        let has_offer =
            |it: &Verdict| it.as_ref().map_or_else(Refusal::offer, Grant::offer).is_some();
        self.until <= now
            || (self.since + OFFER_CACHE <= now && self.verdict.get().is_some_and(has_offer))
            || self.verdict.get().is_some_and(|it| it.as_ref().is_ok_and(has_ended))
    }
}

pub(crate) struct Identifier {
    pub(crate) backend: OnceLock<Arc<dyn Backend>>,
    pub(crate) clients: Clients,
    pub(crate) verdicts: Verdicts,
    pub(crate) logins: Logins,
    /// For the webhook, or an origin that takes no batches.
    questions: Slots,
    checks: OnceLock<Arc<CheckOutbox>>,
}

/// Recent verdicts of the slow checks.
pub(crate) struct Verdicts(Table<[u8; 32], Cached>);

impl Verdicts {
    pub(crate) fn clear(&self) {
        self.0.entries.clear();
    }

    /// The verdict on an equal request within `lifetime`, or else that of `decide`. Failures to
    /// decide are not kept, nor are verdicts for which the address has no room.
    async fn get(
        &self,
        request: &AccessRequest,
        lifetime: Duration,
        decide: impl Future<Output = Verdict>,
    ) -> Verdict {
        let [token, user, password] = request.credentials.fields();
        let what = format!("{} {} {}", request.address, request.protocol.name(), request.wanted());
        let key =
            hash(&[&what, token, user, password, &request.credentials.query, &request.user_agent]);
        let now = now();
        let new = || Cached { verdict: Arc::default(), since: now, until: now + lifetime };
        let owner = ClientId::at(request.address).into();
        let cached = self.0.with(key, owner, now, new, |cached| {
            if cached.is_stale(now) {
                *cached = new();
            }
            cached.clone()
        });
        let Ok(cached) = cached else { return decide.await };
        let verdict = cached.verdict.get_or_init(|| decide).await.clone();
        if verdict.as_ref().is_err_and(|refusal| {
            matches!(refusal.reason, Reason::WebhookFailed | Reason::Unavailable | Reason::Limit)
        }) {
            self.0.entries.remove(&key);
        }
        verdict
    }
}

impl Identifier {
    pub(crate) fn new() -> Self {
        Self {
            backend: OnceLock::new(),
            clients: Clients::new(),
            verdicts: Verdicts(Table::new("verdicts", VERDICTS_MAX)),
            logins: Logins::new(),
            questions: Slots::new("credentials", QUESTIONS_MAX, CLIENT_QUESTIONS_MAX),
            checks: OnceLock::new(),
        }
    }

    /// What the request's credentials allow. The caller applies the grant's limits.
    /// Boxed here, or each crate that authorizes would compile its own copy.
    #[inline(never)]
    pub(crate) fn identify<'a>(
        &'a self,
        policy: &'a Policy,
        request: &'a AccessRequest,
    ) -> Pin<Box<dyn Future<Output = Verdict> + Send + 'a>> {
        Box::pin(self.check_credentials(policy, request))
    }

    async fn check_credentials(&self, policy: &Policy, request: &AccessRequest) -> Verdict {
        let (settings, credentials) = (&policy.settings, &request.credentials);
        if credentials.conflicting {
            return Err(
                Reason::TokenMalformed.because("the request has different tokens: send one")
            );
        }
        if credentials.fields().iter().any(|field| field.len() > TOKEN_BYTES_MAX) {
            let why = format!("a token or password may have at most {TOKEN_BYTES_MAX} bytes");
            return Err(Reason::TokenMalformed.because(why));
        }
        let user = credentials.user.as_ref().and_then(|name| policy.user(name));
        let undecided = match (credentials.jwt(), user) {
            (Some(token), _) => {
                self.refresh_keys_for(policy, token).await;
                match check_token(policy, token, request) {
                    Ok(verdict) => return verdict,
                    Err(undecided) => undecided,
                }
            }
            (None, Some(user)) => {
                let log_in = self.logins.log_in(&self.clients, &settings.limits, user, request);
                return self.verdicts.get(request, PASSWORD_CACHE, log_in).await;
            }
            (None, None) if credentials.is_empty() => {
                let why = format!("to {}, send a token or log in", request.wanted());
                Reason::NoCredentials.because(why)
            }
            (None, None) => wrong_password(),
        };
        let origin_may_know = is_unknown(&undecided);
        let asks_origin =
            settings.origin_has_webhook || settings.origin_checks_credentials && origin_may_know;
        let url = settings.webhook.as_ref().filter(|_| !settings.origin_has_webhook);
        let url = url.map(|url| url.0.as_str());
        if asks_origin || url.is_some() {
            let ask = async {
                if !asks_origin {
                    return self.ask(policy, url, request).await;
                }
                match self.ask(policy, None, request).await {
                    // What no origin knows is for a relay's own webhook.
                    Err(refusal) if url.is_some() && is_unknown(&refusal) => {
                        self.ask(policy, url, request).await
                    }
                    verdict => verdict,
                }
            };
            return self.verdicts.get(request, settings.webhook_cache, ask).await;
        }
        if undecided.reason == Reason::WrongPassword {
            self.clients.take(&settings.limits, Rate::FailedLogins, request.address, now())?;
        }
        Err(undecided)
    }

    /// Fetches the key sets again if the token may be signed by a new key.
    async fn refresh_keys_for(&self, policy: &Policy, token: &str) {
        let Some(backend) = self.backend.get().filter(|_| !policy.key_sets.is_empty()) else {
            return;
        };
        if Token::parse(token)
            .is_ok_and(|token| token.is_asymmetric() && policy.signer(&token).is_none())
        {
            for set in &policy.key_sets {
                set.refresh(&**backend, jwks::RETRY_INTERVAL).await;
            }
        }
    }

    /// Asks the webhook at `url`, or else an origin.
    async fn ask(&self, policy: &Policy, url: Option<&str>, request: &AccessRequest) -> Verdict {
        let backend = self.backend.get().ok_or_else(|| no_origin("no connection"))?;
        let limits = &policy.settings.limits;
        let may_ask = || self.clients.check(limits, Rate::Refusals, request.address, now());
        if url.is_none() && backend.origin_takes_batches() {
            may_ask()?;
            let outbox = self.checks.get_or_init(|| CheckOutbox::new(Arc::clone(backend)));
            return outbox.ask(request).await;
        }
        let _turn = self.questions.turn(ClientId::at(request.address)).await?;
        let _slot = self.questions.slot().await?;
        may_ask()?;
        let Some(url) = url else { return checks::ask_alone(&**backend, request).await };
        let asked = timeout(webhook::TIMEOUT, webhook::ask(&**backend, url, request, unix_now()));
        let silent = || webhook::failed(format!("no answer within {:?}", webhook::TIMEOUT));
        asked.await.map_err(|_| silent())?
    }
}

/// Whether the credentials are well formed, and may be known elsewhere.
fn is_unknown(refusal: &Refusal) -> bool {
    matches!(refusal.reason, Reason::TokenWrongKey | Reason::WrongPassword)
}

/// The verdict on a token that one of the policy's keys signed. Otherwise the refusal that applies
/// if nobody else knows the token.
pub(crate) fn check_token(
    policy: &Policy,
    text: &str,
    request: &AccessRequest,
) -> Result<Verdict, Refusal> {
    let token = Token::parse(text)?;
    let signer = policy.signer(&token).ok_or_else(|| {
        Reason::TokenWrongKey.because("the token is signed with a wrong key, or was changed")
    })?;
    let claims = token.unverified_claims();
    Ok(claims
        .and_then(|claims| claims.grant((text, signer), request, &policy.settings, unix_now())))
}
