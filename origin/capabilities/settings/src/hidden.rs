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

/// The name of an item of `options` or `headers`.
fn name_of(item: &Value) -> String {
    let name = item.as_str().and_then(|text| text.split([':', '=']).next());
    name.unwrap_or_default().trim().to_lowercase()
}

/// Turns `options` and `headers` from objects into lists. The items of `base` that an object does not
/// name stay, as in any merge patch, and `null` removes one.
pub(crate) fn merge_named(values: &mut Values, base: Option<&Stored>) {
    let shown = base.map(shown).unwrap_or_default();
    for key in ["options", "headers"] {
        let Some(Value::Object(given)) = values.get(key) else { continue };
        // A reference stays as it is, to be refused.
        if given
            .iter()
            .any(|(name, value)| value.is_object() || ["env", "file"].contains(&name.as_str()))
        {
            continue;
        }
        let mut items = shown.get(key).and_then(Value::as_array).cloned().unwrap_or_default();
        for (name, value) in given {
            items.retain(|item| name_of(item) != name.to_lowercase());
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            items.extend((!value.is_null()).then(|| format!("{name}={text}").into()));
        }
        values.insert(key.to_owned(), items.into());
    }
}

/// A list in which some items have changed, and others are masks. None may name another endpoint.
fn restore_items(given: &Value, masks: &Value, whole: &Value) -> Option<Value> {
    let (masks, whole) = (masks.as_array()?, whole.as_array()?);
    let restore = |item: &Value| {
        let name = name_of(item);
        if !is_masked(item) {
            let is_server = name.contains("endpoint") || name.ends_with("url");
            return (!is_server || masks.contains(item)).then(|| item.clone());
        }
        let (_, value) = item.as_str()?.split_once([':', '='])?;
        whole.iter().rfind(|old| value.trim() == HIDDEN && name_of(old) == name).cloned()
    };
    given.as_array()?.iter().map(restore).collect()
}

/// Puts the old entry's secrets in place of the masks in `values`.
pub(crate) fn restore(values: &mut Values, old: Option<&Stored>) -> Result<(), SettingsError> {
    let (masks, mut secrets) = old.map(|old| (shown(old), old.values())).unwrap_or_default();
    let whole = old
        .and_then(|old| old.entry.as_deref())
        .map(|entry| json::whole(entry))
        .unwrap_or_default();
    for (key, value) in values.iter_mut().filter(|(_, value)| is_masked(value)) {
        let secret = match masks.get(key) {
            Some(mask) if mask == value => secrets.remove(key),
            Some(mask) => whole.get(key).and_then(|whole| restore_items(value, mask, whole)),
            None => None,
        };
        *value = secret.ok_or_else(|| {
            SettingsError::Invalid(format!(
                "{key}: {HIDDEN} keeps only a secret that is stored, and for the same address: give the whole value, with its secrets"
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
