//! Secrets can be written and never read. A caller keeps one by sending back what it was shown.

use headwater_config::HIDDEN;
use headwater_config::json::{self, Values};
use serde_json::Value;

use crate::SettingsError;
use crate::catalog::Stored;

/// These are sent to the server that another key of their entry names.
const CREDENTIALS: [&str; 2] = ["token", "headers"];
const SERVERS: [&str; 3] = ["from", "to", "keys"];

pub(crate) fn is_masked(value: &Value) -> bool {
    value.to_string().contains(HIDDEN)
}

/// All keys without their secrets. Other texts are spelt as they were given.
pub(crate) fn shown(stored: &Stored) -> Values {
    let Some(entry) = &stored.entry else { return Values::new() };
    let mut shown = json::masked(&**entry);
    for (key, given) in stored.values() {
        if !entry.is_secret(&key)
            && given.is_string()
            && shown.get(&key).is_some_and(Value::is_string)
        {
            shown.insert(key, given);
        }
    }
    shown
}

/// Puts the old entry's secrets in place of the masks in `values`.
pub(crate) fn restore(values: &mut Values, old: Option<&Stored>) -> Result<(), SettingsError> {
    let (masks, mut secrets) = old.map(|old| (shown(old), old.values())).unwrap_or_default();
    for (key, value) in values.iter_mut().filter(|(_, value)| is_masked(value)) {
        let secret = secrets.remove(key).filter(|_| masks.get(key) == Some(value));
        *value = secret.ok_or_else(|| {
            SettingsError::Invalid(format!(
                "{key}: {HIDDEN} keeps a secret only in a value that is unchanged: give the whole value, with its secrets"
            ))
        })?;
    }
    Ok(())
}

/// Refuses to send a kept secret to another server, where the caller could read it.
pub(crate) fn check_recipient(
    given: &Values,
    old: &Stored,
    new: &Stored,
) -> Result<(), SettingsError> {
    let (before, after) = (shown(old), shown(new));
    let moved = SERVERS.into_iter().find(|key| before.get(*key) != after.get(*key));
    let is_kept = |key: &&str| {
        after.get(*key).is_some_and(is_masked) && given.get(*key).is_none_or(is_masked)
    };
    match moved.zip(CREDENTIALS.into_iter().find(is_kept)) {
        Some((server, kept)) => Err(SettingsError::Invalid(format!(
            "{kept}: give it again, or null, since `{server}` names another server"
        ))),
        None => Ok(()),
    }
}
