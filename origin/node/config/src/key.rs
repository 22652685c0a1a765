//! Sets one key: reads the secret that it refers to, and notes what is odd about its text.

use toml::de::DeValue;

use crate::placeholders;
use crate::read::{full_key, unknown};
use crate::secrets::{Reference, SecretError, Secrets};
use crate::section::{Section, SetError};
use crate::value::Input;

/// Why a key has no value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyError {
    /// The configuration is wrong.
    #[error("{0}")]
    Invalid(String),
    /// This process lacks a variable or a file.
    #[error(transparent)]
    NoSecret(SecretError),
}

/// Sets a key in whichever part of a section has it, and returns a warning about its text, if any.
/// `tables` are further names to suggest.
pub(crate) fn set(
    parts: Vec<&mut dyn Section>,
    tables: &[&str],
    (key, input): (&str, Input<'_>),
    secrets: &mut Secrets,
) -> Result<Option<&'static str>, KeyError> {
    let mut names = Vec::new();
    for part in parts {
        let path = full_key(part.name(), key);
        let is_secret = part.is_secret(key) || path == "auth.keys.public";
        let resolved = if is_secret { resolve(secrets, key, input)? } else { tls_path(key, input) };
        let input = resolved.as_ref().map_or(input, Input::Toml);
        let placeholder = placeholders::describe(&path, input);
        match part.set(key, input) {
            Ok(()) => return Ok(placeholder.or_else(|| slip(&path, input, part.is_secret(key)))),
            Err(SetError::NotAllowed(message)) => {
                return Err(KeyError::Invalid(explain(message, input, placeholder)));
            }
            Err(SetError::UnknownKey) => names.extend(part.keys().iter().map(|known| known.name)),
        }
    }
    Err(KeyError::Invalid(unknown("key", key, &[&names[..], tables].concat())))
}

fn resolve(
    secrets: &mut Secrets,
    key: &str,
    input: Input<'_>,
) -> Result<Option<DeValue<'static>>, KeyError> {
    secrets.resolve(key, input).map_err(|error| match error {
        SecretError::Malformed => KeyError::Invalid(error.to_string()),
        error => KeyError::NoSecret(error),
    })
}

/// A TLS key or certificate is a file anyway, which the node follows as it changes.
fn tls_path(key: &str, input: Input<'_>) -> Option<DeValue<'static>> {
    let Input::Toml(value) = input else { return None };
    match (key, Reference::of(value)?) {
        ("key" | "certificate", Reference::File(path)) => {
            Some(DeValue::String(path.to_owned().into()))
        }
        _ => None,
    }
}

/// Adds the likely cause to the message about an invalid value.
fn explain(message: String, input: Input<'_>, placeholder: Option<&str>) -> String {
    match (input, placeholder) {
        (Input::Toml(value), _) if Reference::of(value).is_some() => format!(
            "{message}; only a secret can come from {{ env = … }} or {{ file = … }}, but any key \
             can be set by HEADWATER_SECTION__KEY"
        ),
        (_, Some(placeholder)) => format!("{message}; the value {placeholder}"),
        _ => message,
    }
}

/// A slip that only the spelling of a valid value shows.
fn slip(path: &str, input: Input<'_>, is_secret: bool) -> Option<&'static str> {
    let text = input.text()?;
    if is_secret && text != text.trim() {
        return Some("starts or ends with white space, which is part of it");
    }
    // A shell or a template gives this for a variable that is not set.
    if is_secret && text.is_empty() && matches!(input, Input::Text(_)) {
        return Some("is empty, which counts as none: set it, or leave it out");
    }
    // Shorter times get a warning for their value.
    let minutes = text.strip_suffix('m').and_then(|number| number.trim().parse::<u32>().ok());
    (path == "record.keep" && minutes.is_some_and(|minutes| minutes >= 60))
        .then_some("`m` is minutes: write \"min\" if that is meant, or \"months\"")
}
