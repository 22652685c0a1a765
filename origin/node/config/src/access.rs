//! Turns `[auth]` and the TLS sections into settings, reading the files that they name.

use crate::{Acme, AcmeChallenge, AuthKey, AuthRule, AuthUser, Tree};
use anyhow::Context as _;
use headwater_access::{Geo, Rule, Secret, Settings, StoredAccess, User};
use headwater_tls::{AcmeOptions, CertificateFiles, ChallengeKind, ExternalAccount};

impl Tree {
    /// The node's own access settings.
    ///
    /// # Errors
    /// The file in `auth.geo` cannot be used.
    pub fn access_settings(&self) -> anyhow::Result<Settings> {
        let (auth, limits) = (&self.auth, &self.limits);
        let mut settings = Settings::default();
        settings.open = self.auth.open;
        settings.strict = auth.strict;
        settings.short_lived = auth.short_lived;
        settings.keys = self.keys.iter().filter_map(|key| key.key()).collect();
        settings.jwks = auth.jwks.iter().map(|url| url.as_str().to_owned()).collect();
        settings.issuer.clone_from(&auth.issuer);
        settings.audience.clone_from(&auth.audience);
        settings.jwks_issuer.clone_from(&auth.jwks_issuer);
        settings.jwks_audience.clone_from(&auth.jwks_audience);
        settings.users = self.users.iter().map(user).collect();
        settings.rules = self.rules.iter().flat_map(rules).collect();
        settings.webhook = auth.webhook.as_ref().map(|url| Secret(url.as_str().to_owned()));
        settings.webhook_cache = auth.webhook_cache;
        settings.proxies.clone_from(&auth.proxies);
        settings.proxy_protocol.clone_from(&auth.proxy_protocol);
        let geo = auth.geo.as_deref().map(Geo::open).transpose();
        settings.geo = geo.map_err(anyhow::Error::msg).context("auth.geo")?;
        settings.limits.sessions = limits.client_sessions;
        settings.limits.requests = limits.client_requests;
        settings.limits.handshakes = limits.client_handshakes;
        settings.limits.failed_logins = limits.client_failed_logins;
        settings.limits.refusals = limits.client_refusals;
        let sessions = self.limits.sessions;
        settings.limits.viewer_sessions = (sessions * limits.client_connection_share).div_ceil(100);
        Ok(settings)
    }

    /// The stored keys, users and rules. On a relay, those with a secret are blank.
    pub fn stored_access(&self) -> StoredAccess {
        let (keys, users) = (self.by_source::<AuthKey>().1, self.by_source::<AuthUser>().1);
        StoredAccess {
            keys: keys.iter().filter_map(AuthKey::key).collect(),
            users: users.iter().filter(|user| user.name.is_some()).map(user).collect(),
            rules: self.by_source().1.iter().flat_map(rules).collect(),
            origin_has_users: users.iter().any(|user| user.name.is_none()),
            origin_has_secrets: keys.iter().any(|key| key.key().is_none()),
            ..StoredAccess::default()
        }
    }

    /// The certificate in `[http.tls]`.
    pub fn https_files(&self) -> Option<CertificateFiles> {
        let tls = &self.http_tls;
        Some(CertificateFiles::new(tls.certificate.as_ref()?, tls.key.as_deref()))
    }

    /// The certificate in `[rtmp.tls]`, if RTMPS is on.
    pub fn rtmps_files(&self) -> Option<CertificateFiles> {
        let tls = &self.rtmp_tls;
        let certificate = tls.certificate.as_ref().filter(|_| tls.enabled)?;
        Some(CertificateFiles::new(certificate, tls.key.as_deref()))
    }
}

impl Acme {
    /// `None` unless both of its keys are given, and valid.
    pub(crate) fn external_account(&self) -> Option<ExternalAccount> {
        ExternalAccount::new(self.eab_key_id.as_ref()?, &self.eab_hmac_key.as_ref()?.0)
    }

    /// What the node orders.
    #[doc(hidden)]
    #[must_use]
    pub fn options(&self) -> AcmeOptions {
        let domains: Vec<_> = self.domains.iter().map(ToString::to_string).collect();
        let mut options = AcmeOptions::new(&domains, self.directory.as_str().to_owned());
        options.email.clone_from(&self.email);
        options.profile.clone_from(&self.profile);
        options.external_account = self.external_account();
        match self.challenge {
            AcmeChallenge::Any => {}
            AcmeChallenge::TlsAlpn01 => options.challenges = vec![ChallengeKind::TlsAlpn01],
            AcmeChallenge::Http01 => options.challenges = vec![ChallengeKind::Http01],
        }
        options
    }
}

fn user(given: &AuthUser) -> User {
    let mut user = User::default();
    user.name = given.name.clone().unwrap_or_default();
    user.password = given.password.clone().unwrap_or_default();
    user.publish.clone_from(&given.publish);
    user.play.clone_from(&given.play);
    (user.api, user.admin) = (given.api, given.admin);
    user.networks.clone_from(&given.networks);
    user
}

/// One rule for each pattern.
fn rules(given: &AuthRule) -> impl Iterator<Item = Rule> {
    given.streams.iter().map(|pattern| {
        let mut rule = Rule::new(pattern.clone());
        (rule.play, rule.publish) = (given.play, given.publish);
        rule.networks.clone_from(&given.networks);
        rule.countries = given.countries.iter().map(ToString::to_string).collect();
        rule
    })
}
