//! Reads and validates the sections that can be repeated, such as `[[auth.keys]]`.

use headwater_access::{Key, StreamGlob, password};
use headwater_hls::service::SteeringOffer;
use toml::de::DeValue;

use super::extended::{AuthKey, AuthRule, AuthUser, Pathway, PlayRule, Renditions, Webhook};
use super::key;
use super::read::{Origin, Reading, full_key};
use super::schema::Section;
use super::value::Input;

/// Their full names.
pub(super) const TABLES: [&str; 12] = [
    "auth.keys",
    "auth.users",
    "auth.rules",
    "webhooks",
    "renditions",
    "play.rules",
    "steering.pathways",
    "drm",
    "ads",
    "record",
    "pull",
    "push",
];

/// RFC 7518 §3.2 asks for as many bytes as the hash has.
const SECRET_BYTES_MIN: usize = 32;
/// Each rendition is a track, and `[limits] tracks` is 16 by default.
const RUNGS_MAX: usize = 8;

/// A section that can be repeated.
pub(super) trait Table: Section + Default {
    /// What is wrong with the section as a whole.
    fn validate(&self, earlier: &[Self], warnings: &mut Vec<String>) -> Result<(), String>;
}

impl Reading {
    /// Replaces the sections called `name`. `locate` gives the origin of a byte offset.
    pub(super) fn tables(
        &mut self,
        name: &str,
        value: &DeValue<'_>,
        origin: Origin,
        locate: &dyn Fn(usize) -> Origin,
    ) {
        self.forget_warnings(name);
        match name {
            "auth.keys" => self.extended.keys = self.list(value, origin, locate),
            "auth.users" => self.extended.users = self.list(value, origin, locate),
            "auth.rules" => self.extended.rules = self.list(value, origin, locate),
            "renditions" => self.extended.renditions = self.list(value, origin, locate),
            "play.rules" => self.extended.play_rules = self.list(value, origin, locate),
            "steering.pathways" => self.extended.pathways = self.list(value, origin, locate),
            "drm" => self.extended.drm = self.list(value, origin, locate),
            "ads" => self.extended.ads = self.list(value, origin, locate),
            "record" => self.extended.record = self.list(value, origin, locate),
            "pull" => self.extended.pull = self.list(value, origin, locate),
            "push" => self.extended.push = self.list(value, origin, locate),
            _ => self.extended.webhooks = self.list(value, origin, locate),
        }
    }

    fn list<T: Table>(
        &mut self,
        value: &DeValue<'_>,
        origin: Origin,
        locate: &dyn Fn(usize) -> Origin,
    ) -> Vec<T> {
        let (name, mut list) = (T::default().name(), Vec::new());
        let items = value.as_array().and_then(|items| {
            let tables = items.iter().map(|it| Some((it.span().start, it.get_ref().as_table()?)));
            tables.collect::<Option<Vec<_>>>()
        });
        let Some(items) = items else {
            self.error(origin, name, format!("this is a list of sections, write [[{name}]]"));
            return list;
        };
        for (start, table) in items {
            let (mut item, mut is_complete) = (T::default(), true);
            for (key, value) in table {
                let setting = (key.get_ref().as_ref(), Input::Toml(value.get_ref()));
                let outcome = key::set(vec![&mut item], &[], setting, &mut self.secrets);
                let path = full_key(name, key.get_ref());
                is_complete &= self.note_outcome(&path, &locate(key.span().start), outcome);
            }
            if is_complete && let Err(message) = item.validate(&list, &mut self.warnings) {
                self.error(locate(start), name, self.secrets.redact(&message));
            }
            list.push(item);
        }
        self.note_origin(name, origin);
        list
    }
}

impl AuthKey {
    /// `None` unless exactly one of `public` and `secret` is set.
    pub(super) fn key(&self) -> Option<Key> {
        self.public.clone().map(Key::Public).xor(self.secret.clone().map(Key::Secret))
    }
}

impl Table for AuthKey {
    fn validate(&self, _: &[Self], warnings: &mut Vec<String>) -> Result<(), String> {
        self.key().ok_or("give either `public` or `secret`")?.validate()?;
        if self.secret.as_ref().is_some_and(|secret| !secret.0.contains(char::is_alphanumeric)) {
            return Err("the secret is a placeholder: `headwater token new-key` makes a key".into());
        }
        if self.secret.as_ref().is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN) {
            warnings.push(format!(
                "auth.keys: a secret is shorter than {SECRET_BYTES_MIN} bytes, so it can be guessed \
                 from a token; `headwater token new-key` makes a good key"
            ));
        }
        Ok(())
    }
}

impl Table for AuthUser {
    fn validate(&self, earlier: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        let name = self.name.as_ref().ok_or("`name` is missing")?;
        if name.contains(':') {
            return Err("a name cannot contain a colon".into());
        }
        if earlier.iter().any(|user| user.name == self.name) {
            return Err(format!("there is already a user {name:?}"));
        }
        Ok(password::validate(&self.password.as_ref().ok_or("`password` is missing")?.0)?)
    }
}

impl Table for AuthRule {
    fn validate(&self, _: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)
    }
}

impl Table for PlayRule {
    fn validate(&self, _: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)
    }
}

impl Table for Pathway {
    fn validate(&self, earlier: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        let name = self.name.as_ref().ok_or("`name` is missing")?;
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err("a name has only letters, digits, `-` and `_`".into());
        }
        if name == SteeringOffer::OWN || earlier.iter().any(|other| other.name == self.name) {
            return Err(format!("the name {name:?} is taken"));
        }
        self.url.as_ref().map(drop).ok_or_else(|| "`url` is missing".into())
    }
}

pub(super) fn require_streams(streams: &[StreamGlob]) -> Result<(), String> {
    match streams {
        [] => Err("`streams` is missing; \"**\" matches every stream".into()),
        _ => Ok(()),
    }
}

impl Table for Webhook {
    fn validate(&self, _: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        self.url.as_ref().map(drop).ok_or_else(|| "`url` is missing".into())
    }
}

impl Table for Renditions {
    fn validate(&self, _: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        if self.ladder.len() > RUNGS_MAX {
            return Err(format!("a ladder has at most {RUNGS_MAX} sizes"));
        }
        let mut lines: Vec<_> = self.ladder.iter().map(|rung| rung.lines()).collect();
        lines.sort_unstable();
        match lines.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(format!("the ladder has {}p twice", pair[0])),
            None => Ok(()),
        }
    }
}
