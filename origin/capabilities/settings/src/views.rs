//! Sections and their entries, as the API shows them.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use headwater_config::json::{self, Values};
use headwater_config::{AnyList, Entry, KeyDoc, file_id};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::catalog::Stored;
use crate::hidden;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub(crate) enum Source {
    File,
    Api,
}

/// One entry. It also has every key of its section in the configuration file, with `<hidden>` in place
/// of secrets.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Setting")]
pub(crate) struct EntryView {
    pub(crate) id: String,
    /// Entries from the file come first, and are read-only.
    pub(crate) source: Source,
    /// The value for `If-Match`.
    pub(crate) etag: String,
    /// Where the first match counts: lower comes first, and of equal ones the older.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) order: Option<i32>,
    /// Why the entry is not in force on this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
    /// In the answer to a change: what is valid, but probably a mistake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warnings: Option<Vec<String>>,
    #[serde(flatten)]
    pub(crate) values: Values,
}

impl EntryView {
    pub(crate) fn stored(stored: &Stored, is_ordered: bool) -> Self {
        let mut values = hidden::shown(stored);
        values.remove("id");
        Self {
            id: stored.id.to_string(),
            source: Source::Api,
            etag: stored.etag(),
            order: is_ordered.then_some(stored.rank.0),
            problem: stored.problem.clone(),
            warnings: None,
            values,
        }
    }

    pub(crate) fn of_file(position: usize, entry: &dyn Entry) -> Self {
        let (mut values, mut hasher) = (json::masked(entry), DefaultHasher::new());
        // A key may have an id of its own.
        let own_id = values.remove("id").and_then(|id| id.as_str().map(str::to_owned));
        values.hash(&mut hasher);
        Self {
            id: own_id.unwrap_or_else(|| file_id(position)),
            source: Source::File,
            etag: format!("\"{:x}\"", hasher.finish()),
            order: None,
            problem: None,
            warnings: None,
            values,
        }
    }

    /// Whether its id or a value that it shows contains `text`, which is in lower case.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        let values = self.values.values().filter(|value| !value.is_null()).map(Value::to_string);
        values.chain([self.id.clone()]).any(|value| value.to_lowercase().contains(text))
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "SettingsSection")]
pub(crate) struct SectionView {
    name: &'static str,
    description: String,
    /// Whether the first entry that matches a stream applies.
    ordered: bool,
    /// Their number, with those of the file.
    entries: usize,
    keys: Vec<KeyView>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "SettingsKey")]
struct KeyView {
    name: &'static str,
    description: String,
    /// The valid values, in words.
    allowed: String,
    #[serde(rename = "type")]
    #[schemars(extend("enum" = ["text", "list", "boolean", "integer"]))]
    kind: &'static str,
    /// Whether answers hide the value, or a part of it.
    secret: bool,
    default: Value,
}

impl SectionView {
    pub(crate) fn of(list: &dyn AnyList, stored: usize) -> Self {
        let example = list.example();
        let describe = |(KeyDoc { name, doc, value }, allowed)| {
            let default = json::of_toml(&value);
            let kind = match default {
                Value::Array(_) => "list",
                Value::Bool(_) => "boolean",
                Value::Number(_) => "integer",
                _ => "text",
            };
            KeyView {
                name,
                description: for_api(doc),
                allowed,
                kind,
                secret: example.is_secret(name),
                default,
            }
        };
        let keys = example.keys().into_iter().zip(example.allowed());
        Self {
            name: example.name(),
            description: for_api(example.doc()),
            ordered: list.traits().is_ordered,
            entries: list.entries().len() + stored,
            keys: keys.filter(|(key, _)| key.name != "id").map(describe).collect(),
        }
    }
}

/// A doc comment without what holds only for a file.
fn for_api(doc: &[&str]) -> String {
    let text = doc.concat().trim().replace("; repeat the section for more", "");
    let is_for_file =
        |sentence: &str| sentence.starts_with("Set it alike") || sentence.starts_with("In a file");
    let sentences = text.split_inclusive(". ").filter(|sentence| !is_for_file(sentence));
    sentences.collect::<String>().trim_end().to_owned()
}
