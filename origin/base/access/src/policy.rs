//! The settings in force, with their keys parsed, and what the rules say about a request.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use headwater_media::StreamName;
use ipnet::IpNet;

use crate::jwks::KeySet;
use crate::pattern_index::PatternIndex;
use crate::question::{AccessRequest, Action, Grant};
use crate::refusal::{Reason, Refusal};
use crate::settings::{Audience, Rule, Settings, User};
use crate::token::{Token, Verifier};

/// So few rules are tried faster than they are looked up.
const SCANNED_RULES_MAX: usize = 8;

/// Whose key has signed a token.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signer {
    /// One of `[[auth.keys]]`.
    OwnKey,
    /// The key with which the API signs.
    ClusterKey,
    /// One of an identity provider, which may sign for other services too.
    KeySet,
}

pub(crate) struct Policy {
    pub(crate) settings: Settings,
    pub(crate) is_protected: bool,
    keys: Vec<(Verifier, Signer)>,
    rules: PatternIndex,
    /// The position of the first user of each name.
    users: HashMap<String, usize>,
    pub(crate) key_sets: Vec<Arc<KeySet>>,
}

impl Policy {
    /// Key sets that `before` has already fetched are kept.
    pub(crate) fn new(settings: Settings, before: &[Arc<KeySet>]) -> Self {
        let own_keys = settings.keys.iter().map(|key| (key, Signer::OwnKey));
        let cluster_key = settings.cluster_key.iter().map(|key| (key, Signer::ClusterKey));
        let keys = own_keys.chain(cluster_key).filter_map(|(key, signer)| {
            let verifier = Verifier::new(key);
            Some((
                verifier.inspect_err(|error| tracing::error!(error, "skipping a key")).ok()?,
                signer,
            ))
        });
        let key_sets = settings.jwks.iter().map(|url| {
            let known = before.iter().find(|set| set.url == *url).cloned();
            known.unwrap_or_else(|| Arc::new(KeySet::new(url.clone())))
        });
        let (keys, key_sets) = (keys.collect(), key_sets.collect());
        let rules =
            PatternIndex::new(settings.rules.iter().map(|rule| rule.streams.as_str()).enumerate());
        let users = settings.users.iter().enumerate().rev();
        let users = users.map(|(position, user)| (user.name.clone(), position)).collect();
        Self { is_protected: settings.is_protected(), keys, rules, users, key_sets, settings }
    }

    /// The cluster's own tokens open the API of an unprotected node too, so that an operator who deletes
    /// the last rule is not locked out.
    pub(crate) fn checks_credentials(&self, action: Action) -> bool {
        let is_for_api = matches!(action, Action::Look | Action::Admin);
        self.is_protected || is_for_api && self.settings.cluster_key.is_some()
    }

    pub(crate) fn user(&self, name: &str) -> Option<&User> {
        self.settings.users.get(*self.users.get(name)?)
    }

    fn first_rule(&self, stream: &StreamName) -> Option<&Rule> {
        let rules = &self.settings.rules;
        let matches = |rule: &Rule| rule.streams.matches(stream);
        if rules.len() <= SCANNED_RULES_MAX {
            return rules.iter().find(|rule| matches(rule));
        }
        let candidates = self.rules.candidates(stream);
        rules.get(candidates.filter(|position| rules.get(*position).is_some_and(matches)).min()?)
    }

    /// `None` if no key verifies the token.
    pub(crate) fn signer(&self, token: &Token<'_>) -> Option<Signer> {
        if let Some((_, signer)) = self.keys.iter().find(|(key, _)| token.is_signed_by(key)) {
            return Some(*signer);
        }
        self.key_sets.iter().any(|set| set.verifies(token)).then_some(Signer::KeySet)
    }

    /// Refuses while some of the settings are unknown: any of them could forbid the request.
    pub(crate) fn check_complete(&self) -> Result<(), Refusal> {
        if !self.settings.is_incomplete {
            return Ok(());
        }
        Err(Reason::Unavailable.because(
            "this node cannot read the [auth] of an origin or a stored setting, and its log says why: use another node",
        ))
    }

    /// The rule for `stream`, and who may take `action` on it.
    pub(crate) fn rule(
        &self,
        action: Action,
        stream: Option<&StreamName>,
    ) -> (Option<&Rule>, Audience) {
        let rule = stream.and_then(|stream| self.first_rule(stream));
        let (play, publish) = self.settings.audiences(rule);
        (rule, if action == Action::Play { play } else { publish })
    }

    /// Whether every client may play `stream`, wherever it is.
    pub(crate) fn is_public(&self, stream: &StreamName) -> bool {
        let (rule, audience) = self.rule(Action::Play, Some(stream));
        let anywhere = |rule: &Rule| rule.networks.is_empty() && rule.countries.is_empty();
        !self.settings.is_incomplete && audience == Audience::Anyone && rule.is_none_or(anywhere)
    }

    /// Applies the rules to a publish or play request. `None` if it needs credentials.
    pub(crate) fn apply_rules(&self, request: &AccessRequest) -> Result<Option<Grant>, Refusal> {
        self.check_complete()?;
        let (rule, audience) = self.rule(request.action, request.stream.as_ref());
        if audience == Audience::Nobody {
            return Err(Reason::NoRight.because(format!("nobody may {}", request.wanted())));
        }
        let located = rule.map_or(Ok(()), |rule| {
            self.check_location(&rule.networks, &rule.countries, request.address)
        });
        let has_credentials =
            !request.credentials.is_empty() || request.redirect_ticket().is_some();
        match (located, request.action) {
            (Ok(()), _) if audience == Audience::Anyone => {
                let public = request.stream.as_ref().is_some_and(|it| self.is_public(it));
                Ok(Some(Grant { public, ..Grant::default() }))
            }
            (Ok(()), _) => Ok(None),
            // Encoders with credentials may be anywhere.
            (Err(_), Action::Publish) if audience == Audience::Token || has_credentials => Ok(None),
            (Err(refusal), _) => Err(refusal),
        }
    }

    /// Checks that `address` is in one of `networks` and one of `countries`; an empty list allows
    /// all.
    pub(crate) fn check_location(
        &self,
        networks: &[IpNet],
        countries: &[String],
        address: IpAddr,
    ) -> Result<(), Refusal> {
        let refuse = |why: String| Err(Reason::Location.because(why));
        if !networks.is_empty() && !networks.iter().any(|network| network.contains(&address)) {
            return refuse(format!("the network of {address} is not allowed"));
        }
        if countries.is_empty() {
            return Ok(());
        }
        let Some(geo) = &self.settings.geo else {
            return refuse(
                "access depends on the country, but this node has no [auth] geo file".into(),
            );
        };
        match geo.country(address) {
            Some(country) if countries.iter().any(|it| it.eq_ignore_ascii_case(&country)) => Ok(()),
            Some(country) => refuse(format!("not available in your country ({country})")),
            None => {
                refuse(format!("access depends on the country, and that of {address} is unknown"))
            }
        }
    }
}
