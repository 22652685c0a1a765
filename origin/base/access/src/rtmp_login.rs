//! Decides whether an RTMP encoder is asked for its user and password (`authmod=adobe`).
//!
//! The question comes before the stream key, and an encoder without a password gives up at it. One with
//! a password sends that only when asked. So the node goes by the application, the first part of the
//! stream's name, and does the opposite at the next attempt if it was wrong.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use headwater_media::StreamName;

use crate::gate::Access;
use crate::identify::now;
use crate::password;
use crate::pattern::StreamGlob;
use crate::settings::{Audience, Settings, User};
use crate::shares::ClientId;
use crate::table::{Expiring, Table};

const ENCODERS_MAX: u64 = 10_000;
/// Long enough for a person to press Start again.
const CORRECTION_LIFE: Duration = Duration::from_secs(600);
/// Longer than from one weekly show to the next.
const LOGIN_MEMORY: Duration = Duration::from_secs(30 * 86_400);

/// What is known of the encoders at one address that publish to one application.
struct Encoder {
    /// Whether the next attempt is asked, after one that has failed.
    correction: Option<bool>,
    has_logged_in: bool,
    until: Instant,
}

impl Expiring for Encoder {
    fn is_stale(&self, now: Instant) -> bool {
        self.until <= now
    }
}

pub(crate) struct RtmpLogins {
    encoders: Table<(IpAddr, String), Encoder>,
    /// The applications for which the cluster has signed stream keys.
    key_applications: ArcSwap<Vec<StreamGlob>>,
}

impl Default for RtmpLogins {
    fn default() -> Self {
        let encoders = Table::new("rtmp_logins", ENCODERS_MAX);
        Self { encoders, key_applications: ArcSwap::default() }
    }
}

impl RtmpLogins {
    /// Forgets the encoder, and returns its correction and whether it has logged in.
    fn take(&self, key: &(IpAddr, String)) -> (Option<bool>, bool) {
        let known = self.encoders.entries.remove(key).map(|(_, row)| row.value);
        let known = known.filter(|encoder| !encoder.is_stale(now()));
        known.map_or((None, false), |encoder| (encoder.correction, encoder.has_logged_in))
    }

    /// Without a correction, the encoder is one that has logged in.
    fn note(&self, key: (IpAddr, String), correction: Option<bool>) {
        let life = if correction.is_some() { CORRECTION_LIFE } else { LOGIN_MEMORY };
        let new =
            || Encoder { correction, has_logged_in: correction.is_none(), until: now() + life };
        let owner = ClientId::at(key.0).into();
        // A full table is counted, and the application alone then decides.
        let _ = self.encoders.with(key, owner, now(), new, |known| *known = new());
    }
}

impl StreamGlob {
    /// The pattern for the first part of its streams' names.
    #[doc(hidden)]
    #[must_use]
    pub fn application(&self) -> Self {
        Self::parse(first_part(self.as_str())).unwrap_or_else(|| self.clone())
    }

    /// Some encoders send no application, and the whole name as the key.
    fn fits_application(&self, application: &str) -> bool {
        StreamName::parse(application).ok().is_none_or(|name| self.application().matches(&name))
    }
}

fn first_part(path: &str) -> &str {
    path.trim_start_matches('/').split(['/', '?']).next().unwrap_or_default()
}

fn can_answer(user: &User) -> bool {
    !user.publish.is_empty() && password::is_plain(&user.password.0)
}

impl Settings {
    fn has_logins_for(&self, application: &str) -> bool {
        let mut patterns = self.users.iter().filter(|it| can_answer(it)).flat_map(|it| &it.publish);
        patterns.any(|pattern| pattern.fits_application(application))
    }

    fn lets_anyone_publish(&self, application: &str) -> bool {
        let rules = self.rules.iter().filter(|rule| rule.streams.fits_application(application));
        rules.map(Some).chain([None]).any(|rule| self.audiences(rule).1 == Audience::Anyone)
    }

    fn takes_only_logins(&self) -> bool {
        let has_other_ways =
            self.takes_tokens() || self.cluster_key.is_some() || self.lets_anyone_publish("");
        !has_other_ways && self.users.iter().any(can_answer)
    }
}

impl Access {
    /// The nonce with which to ask every RTMP client at `peer` to log in (`authmod=adobe`). `None`
    /// unless that is the only way to publish.
    #[must_use]
    pub fn rtmp_challenge(&self, peer: IpAddr) -> Option<String> {
        self.policy.load().settings.takes_only_logins().then(|| self.rtmp_nonce(peer))?
    }

    /// Like [`Self::rtmp_challenge`], for a client that has connected to `app` with a `query` that has no
    /// credentials.
    #[doc(hidden)]
    #[must_use]
    pub fn rtmp_challenge_at(&self, peer: IpAddr, app: &str, query: &str) -> Option<String> {
        let (settings, application) = (&self.policy.load_full().settings, first_part(app));
        let key = (peer.to_canonical(), application.to_owned());
        let has = |wanted| query.split('&').any(|pair| pair == wanted);
        if has("authmod=adobe") {
            self.rtmp_logins.note(key, None);
            return self.rtmp_nonce(peer);
        }
        if has("login") || settings.takes_only_logins() {
            return self.rtmp_nonce(peer);
        }
        if !settings.has_logins_for(application) {
            return None;
        }
        let (correction, has_logged_in) = self.rtmp_logins.take(&key);
        let key_applications = self.rtmp_logins.key_applications.load();
        let may_have_key = key_applications.iter().any(|it| it.fits_application(application))
            || settings.lets_anyone_publish(application)
            || settings.takes_tokens() && !has_logged_in;
        if !correction.unwrap_or(!may_have_key) {
            return None;
        }
        // It holds unless the encoder answers.
        self.rtmp_logins.note(key, Some(false));
        self.rtmp_nonce(peer)
    }

    /// Notes that a publisher without credentials was refused. Returns whether it will be asked to log
    /// in at its next attempt.
    #[doc(hidden)]
    #[must_use]
    pub fn ask_rtmp_login_next(&self, peer: IpAddr, app: &str) -> bool {
        let application = first_part(app);
        let has_logins = self.policy.load().settings.has_logins_for(application);
        if has_logins {
            self.rtmp_logins.note((peer.to_canonical(), application.to_owned()), Some(true));
        }
        has_logins
    }

    /// Sets the applications for which the cluster has signed stream keys.
    #[doc(hidden)]
    pub fn set_key_applications(&self, applications: Vec<StreamGlob>) {
        self.rtmp_logins.key_applications.store(Arc::new(applications));
    }
}
