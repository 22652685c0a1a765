//! Checks credentials: a token, then a user, then the webhook. A relay leaves what it cannot check
//! to an origin.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use crate::backend::{Backend, Call};
use crate::limits::{Clients, Rate};
use crate::pass::PassKey;
use crate::pattern::StreamGlob;
use crate::policy::Policy;
use crate::question::{AccessRequest, Action, Grant, hash};
use crate::refusal::{Reason, Refusal};
use crate::room::RoomRights;
use crate::settings::User;
use crate::shares::{ClientId, Turns};
use crate::table::{Expiring, Table};
use crate::token::{TOKEN_BYTES_MAX, Token};
use crate::{jwks, password, webhook};

/// Verdicts that are cached at once: a few megabytes.
const VERDICTS_MAX: u64 = 20_000;
/// Concurrent requests to the webhook or an origin.
const QUESTIONS_MAX: usize = 256;
/// Of those, for one address.
const CLIENT_QUESTIONS_MAX: usize = 64;
/// How long a right password is remembered, so that Argon2 does not run for every request.
const PASSWORD_CACHE: Duration = Duration::from_secs(60);
/// How long an offer is cached at most, so that a viewer who has paid soon goes on.
const OFFER_CACHE: Duration = Duration::from_secs(1);
/// Maximum wait for the turn to check a password.
const PASSWORD_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum wait for an origin, which may itself wait for a key set and the webhook.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// An RTMP nonce is valid in the period in which it was made, and in the next.
const NONCE_PERIOD_SECONDS: u64 = 30;

pub(crate) type Verdict = Result<Grant, Refusal>;

/// The current time in Unix seconds. Unlike the node's clock, it follows corrections.
pub fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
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
    questions: Semaphore,
    question_turns: Turns,
    /// One at a time: each check takes a core and 19 MiB.
    passwords: Arc<Semaphore>,
    password_turns: Turns,
    nonce_key: OnceLock<Option<PassKey>>,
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
        let now = Instant::now();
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
            questions: Semaphore::new(QUESTIONS_MAX),
            question_turns: Turns::new(CLIENT_QUESTIONS_MAX),
            passwords: Arc::new(Semaphore::new(1)),
            password_turns: Turns::new(1),
            nonce_key: OnceLock::new(),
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
                return self
                    .verdicts
                    .get(request, PASSWORD_CACHE, self.log_in(policy, user, request))
                    .await;
            }
            (None, None) if credentials.is_empty() => {
                let why = format!("to {}, send a token or log in", request.wanted());
                Reason::NoCredentials.because(why)
            }
            (None, None) => wrong_password(),
        };
        let origin_may_know =
            matches!(undecided.reason, Reason::TokenWrongKey | Reason::WrongPassword);
        let asks_origin =
            settings.origin_has_webhook || settings.origin_checks_credentials && origin_may_know;
        let url = settings.webhook.as_ref().filter(|_| !asks_origin).map(|url| url.0.as_str());
        if asks_origin || url.is_some() {
            return self
                .verdicts
                .get(request, settings.webhook_cache, self.ask(policy, url, request))
                .await;
        }
        if undecided.reason == Reason::WrongPassword {
            self.clients.take(
                &settings.limits,
                Rate::FailedLogins,
                request.address,
                Instant::now(),
            )?;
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

    async fn log_in(&self, policy: &Policy, user: &User, request: &AccessRequest) -> Verdict {
        let (limits, address) = (&policy.settings.limits, request.address);
        let may_try = || self.clients.check(limits, Rate::FailedLogins, address, Instant::now());
        may_try()?;
        let busy = || Reason::Unavailable.because("too many log-ins are waiting: try again");
        let queued = async {
            let own = self.password_turns.wait(ClientId::at(address)).await;
            (own, Arc::clone(&self.passwords).acquire_owned().await)
        };
        let turn = timeout(PASSWORD_TIMEOUT, queued).await.map_err(|_| busy())?;
        // Attempts that waited together count against each other.
        may_try()?;
        let stored = user.password.0.clone();
        let (is_right, _turn) = match &request.credentials.proof {
            Some(_) if !password::is_plain(&stored) => {
                let why = "this user's password is hashed, so the encoder's log-in fields cannot \
                           work: add ?user=NAME&pass=PASSWORD to the server's URL";
                return Err(Reason::WrongPassword.because(why));
            }
            Some(proof) => {
                let is_ours = |age| {
                    self.nonce(address, age).is_some_and(|it| password::is_same(&it, &proof.opaque))
                };
                (
                    (is_ours(0) || is_ours(1))
                        && password::verify_proof(&stored, &user.name, proof),
                    turn,
                )
            }
            None => {
                let given = request.credentials.password.clone().unwrap_or_default();
                let verify = move || (password::verify(&stored, &given), turn);
                tokio::task::spawn_blocking(verify).await.map_err(|_| busy())?
            }
        };
        if !is_right {
            self.clients.take(limits, Rate::FailedLogins, address, Instant::now())?;
            return Err(wrong_password());
        }
        user_grant(user, request)
    }

    /// The nonce for an RTMP client's address, `age` periods ago.
    pub(crate) fn nonce(&self, address: IpAddr, age: u64) -> Option<String> {
        let key = self.nonce_key.get_or_init(|| random::<32>().ok().map(|it| PassKey::new(&it)));
        let period = (unix_now() / NONCE_PERIOD_SECONDS).saturating_sub(age);
        let nonce = key.as_ref()?.sign(&address.to_string(), &period.to_be_bytes());
        Some(format!("{:032x}", u128::from_be_bytes(nonce)))
    }

    /// Asks the webhook at `url`, or else an origin.
    async fn ask(&self, policy: &Policy, url: Option<&str>, request: &AccessRequest) -> Verdict {
        let unavailable = |why: &str| {
            Reason::Unavailable.because(format!("no origin could check the credentials: {why}"))
        };
        let Some(backend) = self.backend.get() else { return Err(unavailable("no connection")) };
        let asked = async {
            let _turn = self.question_turns.wait(ClientId::at(request.address)).await;
            let _slot = self.questions.acquire().await;
            self.clients.check(
                &policy.settings.limits,
                Rate::Refusals,
                request.address,
                Instant::now(),
            )?;
            if let Some(url) = url {
                return webhook::ask(&**backend, url, request, unix_now()).await;
            }
            let call = Call::Identify(Box::new(request.clone())).encode();
            let answer = backend.ask_origin(call).await.map_err(|why| unavailable(&why))?;
            serde_json::from_slice(&answer).map_err(|_| unavailable("its answer is unreadable"))?
        };
        match url {
            Some(_) => timeout(webhook::TIMEOUT, asked).await.unwrap_or_else(|_| {
                Err(webhook::failed(format!("no answer within {:?}", webhook::TIMEOUT)))
            }),
            None => timeout(ORIGIN_TIMEOUT, asked)
                .await
                .unwrap_or_else(|_| Err(unavailable("no answer"))),
        }
    }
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

fn user_grant(user: &User, request: &AccessRequest) -> Verdict {
    let matches = |patterns: &[StreamGlob]| {
        request.stream.as_ref().is_some_and(|name| patterns.iter().any(|it| it.matches(name)))
    };
    let is_allowed = match request.action {
        Action::Publish => matches(&user.publish),
        Action::Play => matches(&user.play),
        Action::Look => user.api || user.admin,
        Action::Admin => user.admin,
    };
    if !is_allowed {
        return Err(Reason::NoRight.because(format!("{} may not {}", user.name, request.wanted())));
    }
    let (subject, networks) = (Some(user.name.clone()), user.networks.clone());
    Ok(Grant {
        subject,
        networks,
        admin: user.admin,
        room: RoomRights::PARTICIPANT,
        ..Grant::default()
    })
}

fn wrong_password() -> Refusal {
    Reason::WrongPassword.because("wrong user or password")
}
