//! Checks users' passwords.

use std::net::IpAddr;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::credentials::Proof;
use crate::identify::{Verdict, now, random, unix_now};
use crate::limits::{ClientLimits, Clients, Rate};
use crate::pass::PassKey;
use crate::password;
use crate::pattern::StreamGlob;
use crate::question::{AccessRequest, Action, Grant, hash};
use crate::refusal::{Reason, Refusal};
use crate::room::RoomRights;
use crate::settings::User;
use crate::shares::ClientId;
use crate::slots::{Slots, shed};
use crate::table::{Expiring, Table};

/// How long a right password is remembered, so that Argon2 does not run for every request.
pub(crate) const PASSWORD_CACHE: Duration = Duration::from_secs(60);
/// Right passwords that are remembered at once.
const REMEMBERED_MAX: u64 = 20_000;
/// An RTMP nonce is valid in the period in which it was made, and in the next.
const NONCE_PERIOD_SECONDS: u64 = 30;

/// A password that was right.
struct Remembered {
    until: Instant,
}

impl Expiring for Remembered {
    fn is_stale(&self, now: Instant) -> bool {
        self.until <= now
    }
}

pub(crate) struct Logins {
    /// One at a time: each check takes a core and 19 MiB.
    slots: Slots,
    /// For all addresses, since a crowd may share one password.
    remembered: Table<[u8; 32], Remembered>,
    nonce_key: OnceLock<Option<PassKey>>,
}

impl Logins {
    pub(crate) fn new() -> Self {
        Self {
            slots: Slots::new("password", 1, 1),
            remembered: Table::new("passwords", REMEMBERED_MAX),
            nonce_key: OnceLock::new(),
        }
    }

    pub(crate) async fn log_in(
        &self,
        clients: &Clients,
        limits: &ClientLimits,
        user: &User,
        request: &AccessRequest,
    ) -> Verdict {
        let address = request.address;
        let may_try = || clients.check(limits, Rate::FailedLogins, address, now());
        may_try()?;
        let _turn = self.slots.turn(ClientId::at(address)).await?;
        // Attempts that waited together count against each other.
        may_try()?;
        let is_right = match &request.credentials.proof {
            Some(proof) => self.is_proven(user, proof, address)?,
            None => self.is_right(user, request).await?,
        };
        if !is_right {
            clients.take(limits, Rate::FailedLogins, address, now())?;
            return Err(wrong_password());
        }
        user_grant(user, request)
    }

    async fn is_right(&self, user: &User, request: &AccessRequest) -> Result<bool, Refusal> {
        let stored = user.password.0.clone();
        let given = request.credentials.password.clone().unwrap_or_default();
        let key = hash(&[&stored, &given]);
        let is_remembered =
            || self.remembered.entries.get(&key).is_some_and(|row| !row.value.is_stale(now()));
        if is_remembered() {
            return Ok(true);
        }
        let slot = self.slots.slot().await?;
        if is_remembered() {
            return Ok(true);
        }
        let verify = move || (password::verify(&stored, &given), slot);
        let verified = tokio::task::spawn_blocking(verify).await;
        let (is_right, _slot) = verified.map_err(|_| shed("password"))?;
        if is_right {
            let (owner, until) = (ClientId::at(request.address).into(), now() + PASSWORD_CACHE);
            let new = || Remembered { until };
            // A full table is counted, and the password is then checked again.
            let _ = self.remembered.with(key, owner, now(), new, |known| known.until = until);
        }
        Ok(is_right)
    }

    /// Whether an RTMP client has answered this node's challenge with the user's password.
    fn is_proven(&self, user: &User, proof: &Proof, address: IpAddr) -> Result<bool, Refusal> {
        let stored = &user.password.0;
        if !password::is_plain(stored) {
            let why = "this user's password is hashed, so the encoder's log-in fields cannot \
                       work: add ?user=NAME&pass=PASSWORD to the server's URL";
            return Err(Reason::WrongPassword.because(why));
        }
        let is_ours = |age| {
            self.nonce(address, age).is_some_and(|nonce| password::is_same(&nonce, &proof.opaque))
        };
        Ok((is_ours(0) || is_ours(1)) && password::verify_proof(stored, &user.name, proof))
    }

    /// The nonce for an RTMP client's address, `age` periods ago.
    pub(crate) fn nonce(&self, address: IpAddr, age: u64) -> Option<String> {
        let key = self.nonce_key.get_or_init(|| random::<32>().ok().map(|it| PassKey::new(&it)));
        let period = (unix_now() / NONCE_PERIOD_SECONDS).saturating_sub(age);
        let nonce = key.as_ref()?.sign(&address.to_string(), &period.to_be_bytes());
        Some(format!("{:032x}", u128::from_be_bytes(nonce)))
    }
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

pub(crate) fn wrong_password() -> Refusal {
    Reason::WrongPassword.because("wrong user or password")
}
