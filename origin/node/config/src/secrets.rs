//! Secrets that the configuration only refers to: `{ env = "NAME" }` and `{ file = "PATH" }`.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Read as _;

use headwater_access::Secret;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::value::Input;

/// Well above a key in PEM or a service account's JSON; a larger file is the wrong one.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Lists of `NAME=VALUE`, which may also be tables, so that a value alone can be a reference.
pub(crate) const NAMED_LISTS: [&str; 2] = ["headers", "options"];

/// Where a secret is kept.
#[derive(Clone, Copy)]
pub(crate) enum Reference<'a> {
    Variable(&'a str),
    File(&'a str),
}

impl<'a> Reference<'a> {
    pub(crate) fn of(value: &'a DeValue<'a>) -> Option<Self> {
        let table = value.as_table().filter(|table| table.len() == 1)?;
        let (kind, name) = table.iter().next()?;
        let name = name.get_ref().as_str()?;
        match kind.get_ref().as_ref() {
            "env" => Some(Self::Variable(name)),
            "file" => Some(Self::File(name)),
            _ => None,
        }
    }
}

/// Why a secret has no value. No message contains a secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SecretError {
    #[error("expected a text in quotes, {{ env = \"NAME\" }} or {{ file = \"PATH\" }}")]
    Malformed,
    #[error("the environment variable {0} is not set, or is not UTF-8")]
    NoVariable(String),
    #[error("cannot read {path}: {cause}")]
    Unreadable { path: String, cause: std::io::Error },
    #[error("{0} is larger than {FILE_BYTES_MAX} bytes: name a file that holds only the secret")]
    TooLarge(String),
    /// An empty value would turn off what the secret protects.
    #[error("{0} is empty: put the secret there, or remove this key")]
    Empty(String),
}

/// Reads the secrets of one configuration.
#[derive(Debug, Default)]
pub(crate) struct Secrets {
    environment: HashMap<String, Secret>,
    used_variables: HashSet<String>,
    /// The values that were read.
    values: Vec<Secret>,
}

impl Secrets {
    pub(crate) fn new(environment: &[(String, String)]) -> Self {
        let hidden = environment.iter().map(|(name, value)| (name.clone(), Secret(value.clone())));
        Self { environment: hidden.collect(), ..Self::default() }
    }

    /// Whether a reference has named this variable.
    pub(crate) fn uses(&self, variable: &str) -> bool {
        self.used_variables.contains(variable)
    }

    /// The value of `key` with its references replaced; `None` if it has none.
    pub(crate) fn resolve(
        &mut self,
        key: &str,
        input: Input<'_>,
    ) -> Result<Option<DeValue<'static>>, SecretError> {
        match input {
            Input::Toml(value) => self.resolve_toml(key, value),
            Input::Text(text) => match DeValue::parse(text.trim()) {
                Ok(value) if Reference::of(value.get_ref()).is_some() => {
                    self.resolve_toml(key, value.get_ref())
                }
                _ => Ok(None),
            },
        }
    }

    fn resolve_toml(
        &mut self,
        key: &str,
        value: &DeValue<'_>,
    ) -> Result<Option<DeValue<'static>>, SecretError> {
        let string = |text: String| DeValue::String(text.into());
        let items = match value {
            DeValue::Table(table)
                if Reference::of(value).is_none() && NAMED_LISTS.contains(&key) =>
            {
                self.pairs(table)?
            }
            DeValue::Table(_) => return Ok(Some(string(self.text(value)?))),
            DeValue::Array(items) if items.iter().any(|item| item.get_ref().is_table()) => {
                items.iter().map(|item| self.text(item.get_ref())).collect::<Result<_, _>>()?
            }
            _ => return Ok(None),
        };
        let items = items.into_iter().map(|item| Spanned::new(0..0, string(item)));
        Ok(Some(DeValue::Array(items.collect())))
    }

    fn pairs(&mut self, table: &DeTable<'_>) -> Result<Vec<String>, SecretError> {
        let mut pairs = Vec::new();
        for (name, value) in table {
            let text = match value.get_ref() {
                DeValue::Boolean(flag) => flag.to_string(),
                other => self.text(other)?,
            };
            pairs.push(format!("{}={text}", name.get_ref()));
        }
        Ok(pairs)
    }

    /// A text as it is written, or as its reference gives it.
    fn text(&mut self, value: &DeValue<'_>) -> Result<String, SecretError> {
        if let Some(text) = value.as_str() {
            return Ok(text.to_owned());
        }
        let (source, text) = match Reference::of(value).ok_or(SecretError::Malformed)? {
            Reference::Variable(name) => {
                self.used_variables.insert(name.to_owned());
                let found = self.environment.get(name);
                let Secret(text) = found.ok_or_else(|| SecretError::NoVariable(name.into()))?;
                (format!("the environment variable {name}"), text.clone())
            }
            Reference::File(path) => (path.to_owned(), read_file(path)?),
        };
        let text = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        if text.trim().is_empty() {
            return Err(SecretError::Empty(source));
        }
        self.values.push(Secret(text.to_owned()));
        Ok(text.to_owned())
    }

    /// `message` without the quotations that are part of a secret.
    pub(crate) fn redact(&self, message: &str) -> String {
        let is_secret = |part: &str| {
            let part = part.to_lowercase();
            self.values.iter().any(|Secret(value)| value.to_lowercase().contains(&part))
        };
        let mut parts: Vec<_> = message.split('"').collect();
        for quoted in parts.iter_mut().skip(1).step_by(2).filter(|quoted| is_secret(quoted)) {
            *quoted = "…";
        }
        parts.join("\"")
    }
}

fn read_file(path: &str) -> Result<String, SecretError> {
    let mut text = String::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
    let length = read.map_err(|cause| SecretError::Unreadable { path: path.into(), cause })?;
    if length as u64 > FILE_BYTES_MAX {
        return Err(SecretError::TooLarge(path.into()));
    }
    Ok(text)
}
