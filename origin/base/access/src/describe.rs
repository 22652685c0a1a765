//! Says in words what is open to whom, for `headwater check` and the log.

use std::fmt::Display;

use crate::backend::url_for_display;
use crate::password;
use crate::settings::{Audience, Key, Rule, Settings, User};

impl Settings {
    /// One sentence for each group of streams, each user and the API. Contains no secret.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        if self.is_incomplete {
            let line = "NOBODY may publish or play, and only this machine may use the API: the \
                        [auth] of an origin cannot be read, or a stored setting.";
            return vec![line.into()];
        }
        let mut lines = Vec::new();
        if self.is_protected() {
            for (index, rule) in self.rules.iter().enumerate() {
                let earlier =
                    self.rules.iter().take(index).find(|it| it.streams.covers(&rule.streams));
                lines.push(match earlier {
                    Some(earlier) => format!(
                        "The rule for {} NEVER APPLIES: move it before the one for {}.",
                        rule.streams, earlier.streams
                    ),
                    None => self.describe_streams(Some(rule)),
                });
            }
            if !self.rules.iter().any(|rule| rule.streams.to_string() == "**") {
                lines.push(self.describe_streams(None));
            }
            lines.extend(self.describe_tokens());
            if !self.jwks.is_empty() && self.audience.is_none() && self.jwks_audience.is_none() {
                let line = "Without [auth] audience, a key set's tokens for ANY service may publish \
                            and play; only those with \"aud\": \"headwater\" may use the API or moderate.";
                lines.push(line.into());
            }
            lines.extend(self.users.iter().map(describe_user));
            lines.extend(self.webhook.iter().map(|url| {
                format!(
                    "The webhook at {} decides where no token or user does, also who may read the API.",
                    url_for_display(&url.0)
                )
            }));
        } else if self.open {
            lines.push("ANYONE may publish and play every stream ([auth] open).".into());
        } else {
            lines.push("Only this machine may publish and play.".into());
        }
        let (readers, admins) = match self.knows_clients() {
            true => (
                "This machine, and clients with the right `api`,",
                "this machine, and clients with the right `admin`,",
            ),
            false => ("Only this machine", "only this machine"),
        };
        let readers = if self.open { "ANYONE" } else { readers };
        lines
            .push(format!("{readers} may read the API and metrics; {admins} may change the node."));
        lines
    }

    fn knows_clients(&self) -> bool {
        self.takes_credentials() || self.cluster_key.is_some()
    }

    fn describe_streams(&self, rule: Option<&Rule>) -> String {
        let streams = match rule {
            Some(rule) => format!("Streams {}", rule.streams),
            None if self.rules.is_empty() => "All streams".to_owned(),
            None => "All other streams".to_owned(),
        };
        let places = rule.iter().flat_map(|rule| [list(&rule.networks), list(&rule.countries)]);
        let place: String =
            places.filter(|it| !it.is_empty()).map(|it| format!(" in {it}")).collect();
        let who = |audience, place: &str| match audience {
            Audience::Anyone => format!("ANYONE{place}"),
            Audience::Token if self.knows_clients() => {
                format!("clients with credentials{place}")
            }
            Audience::Token | Audience::Nobody => "nobody".to_owned(),
        };
        let (play, publish) = self.audiences(rule);
        let publishers = who(publish, if publish == Audience::Anyone { &place } else { "" });
        format!("{streams}: {} may play; {publishers} may publish.", who(play, &place))
    }

    fn describe_tokens(&self) -> Option<String> {
        let secrets = self.keys.iter().filter(|key| matches!(key, Key::Secret(_))).count();
        let counts = [(self.keys.len() - secrets, "public key"), (secrets, "HS256 secret")];
        let counts = counts.into_iter().filter(|(count, _)| *count > 0);
        let counts = counts
            .map(|(count, what)| format!("{count} {what}{}", if count > 1 { "s" } else { "" }));
        let sets = self.jwks.iter().map(|url| format!("the keys at {}", url_for_display(url)));
        let keys: Vec<_> = counts.chain(sets).collect();
        let hls = match self.strict {
            true => "Over HLS, a viewer stops when the token expires or is revoked",
            false => {
                "Over HLS, a viewer who has started may go on for up to 24 hours, unless the token \
                      is short-lived, a preview or limits sessions ([auth] strict)"
            }
        };
        (!keys.is_empty()).then(|| format!("Tokens are verified with {}. {hls}.", list(&keys)))
    }
}

fn describe_user(user: &User) -> String {
    let streams = [("publish", &user.publish), ("play", &user.play)].into_iter();
    let streams =
        streams.filter(|(_, it)| !it.is_empty()).map(|(verb, it)| format!("{verb} {}", list(it)));
    let api = [(user.api || user.admin, "read the API"), (user.admin, "change the node")];
    let rights: Vec<_> =
        streams.chain(api.iter().filter(|it| it.0).map(|it| it.1.to_owned())).collect();
    let rights = if rights.is_empty() { "do nothing".to_owned() } else { rights.join(" and ") };
    let from = if user.networks.is_empty() { "anywhere".to_owned() } else { list(&user.networks) };
    let plain =
        if password::is_plain(&user.password.0) { " The password is not hashed." } else { "" };
    format!("User {} may {rights}, from {from}.{plain}", user.name)
}

fn list(items: &[impl Display]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
