//! `headwater settings`: the settings that the cluster stores.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use headwater_config::HIDDEN;
use headwater_config::json::Values;
use headwater_settings::{ID_RULE, is_id};
use http::Method;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use serde_json::Value;

use super::client::{call, list, send_with, text};
use super::{FindArgs, print, print_error, print_json, table};

#[derive(Subcommand, Debug)]
pub(super) enum SettingsCommand {
    /// List the entries of one section or of all, without their secrets
    List {
        /// Such as pull, record or auth.rules
        section: Option<String>,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Store an entry for all nodes, or change some of its keys
    Set {
        /// Such as pull, record or auth.rules
        section: String,
        /// A name of your choice
        #[arg(value_parser = id)]
        id: String,
        /// Keys as in the configuration file. Commas separate a list's items; KEY= restores the default
        #[arg(value_name = "KEY=VALUE", required_unless_present = "file")]
        values: Vec<String>,
        /// Keys as a JSON object, or - for standard input, which keeps secrets off the command line
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Delete an entry
    Delete {
        /// Such as pull, record or auth.rules
        section: String,
        /// The entry's id
        #[arg(value_parser = id)]
        id: String,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Print the stored entries as a configuration file, with their secrets left to fill in
    Export {
        /// Such as pull, record or auth.rules
        section: Option<String>,
        #[command(flatten)]
        find: FindArgs,
    },
}

fn id(text: &str) -> Result<String, &'static str> {
    is_id(text).then(|| text.to_owned()).ok_or(ID_RULE)
}

pub(super) fn run(command: SettingsCommand) -> anyhow::Result<()> {
    match command {
        SettingsCommand::List { section, json, find } => {
            let all = entries(&find, section.as_deref())?;
            if !json {
                return print(&listing(&all));
            }
            let by_section = all
                .into_iter()
                .map(|(section, entries)| (text(&section, "name").to_owned(), entries.into()));
            print_json(&Value::Object(by_section.collect()))
        }
        SettingsCommand::Set { section, id, values, file, find } => {
            set(&find, (&section, &id), &values, file.as_deref())
        }
        SettingsCommand::Delete { section, id, find } => {
            sections(&find, Some(&section))?;
            call(&find, Method::DELETE, &format!("/api/v1/settings/{section}/{id}"))?;
            print(&format!("deleted {section} {id}\n"))
        }
        SettingsCommand::Export { section, find } => {
            print(&export(&entries(&find, section.as_deref())?))
        }
    }
}

/// The description of one section, or of all.
fn sections(find: &FindArgs, only: Option<&str>) -> anyhow::Result<Vec<Value>> {
    let mut all = list(&call(find, Method::GET, "/api/v1/settings")?, "sections").to_vec();
    let names = all.iter().map(|section| text(section, "name")).collect::<Vec<_>>().join(", ");
    all.retain(|section| only.is_none_or(|name| section["name"] == name));
    anyhow::ensure!(!all.is_empty(), "there is no such section: use one of {names}");
    Ok(all)
}

fn entries(find: &FindArgs, only: Option<&str>) -> anyhow::Result<Vec<(Value, Vec<Value>)>> {
    let with_entries = |section: Value| {
        let answer =
            call(find, Method::GET, &format!("/api/v1/settings/{}", text(&section, "name")))?;
        Ok((section, list(&answer, "entries").to_vec()))
    };
    sections(find, only)?.into_iter().map(with_entries).collect()
}

/// The keys that differ from their defaults.
fn given<'a>(section: &'a Value, entry: &'a Value) -> impl Iterator<Item = (&'a str, &'a Value)> {
    list(section, "keys").iter().filter_map(|key| {
        let name = text(key, "name");
        entry.get(name).filter(|value| **value != key["default"]).map(|value| (name, value))
    })
}

fn listing(all: &[(Value, Vec<Value>)]) -> String {
    let mut rows = vec![["SECTION", "ID", "SOURCE", "KEYS"].map(String::from)];
    for (section, entries) in all {
        for entry in entries {
            let extra = ["order", "problem"]
                .into_iter()
                .filter_map(|name| Some((name, entry.get(name).filter(|value| **value != 0)?)));
            let keys: Vec<_> = given(section, entry)
                .chain(extra)
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            rows.push(
                [text(section, "name"), text(entry, "id"), text(entry, "source"), &keys.join(" ")]
                    .map(String::from),
            );
        }
    }
    if rows.len() == 1 { "no entries\n".into() } else { table::align(&rows) }
}

/// A line with a secret is a comment, so that no node takes the mask for a password.
fn export(all: &[(Value, Vec<Value>)]) -> String {
    let mut toml = format!(
        "# The stored settings. Fill in each {HIDDEN}, and remove the # before its line.\n"
    );
    for (section, entries) in all {
        for entry in entries.iter().filter(|entry| entry["source"] == "api") {
            toml += &format!("\n[[{}]] # {}\n", text(section, "name"), text(entry, "id"));
            for (name, value) in given(section, entry) {
                let mark = if value.to_string().contains(HIDDEN) { "# " } else { "" };
                toml += &format!("{mark}{name} = {value}\n");
            }
        }
    }
    toml
}

fn set(
    find: &FindArgs,
    (section, id): (&str, &str),
    pairs: &[String],
    file: Option<&Path>,
) -> anyhow::Result<()> {
    let described = sections(find, Some(section))?.remove(0);
    let mut values = file.map(read_json).transpose()?.unwrap_or_default();
    for pair in pairs {
        let (name, value) = pair.split_once('=').context("write each key as KEY=VALUE")?;
        let key = list(&described, "keys").iter().find(|key| key["name"] == name);
        values.insert(name.to_owned(), typed(key.map(|key| text(key, "type")), value));
    }
    let similar = call(find, Method::GET, &format!("/api/v1/settings/{section}?search={id}"))?;
    let (method, condition, done, action) =
        match list(&similar, "entries").iter().find(|entry| entry["id"] == id) {
            Some(old) => (Method::PATCH, (IF_MATCH, text(old, "etag")), "changed", "change the"),
            None => (Method::PUT, (IF_NONE_MATCH, "*"), "stored", "store a new"),
        };
    let path = format!("/api/v1/settings/{section}/{id}");
    let entry = send_with(find, (method, &path), Some(condition), Some(&values.into()))
        .with_context(|| format!("cannot {action} entry {id:?} in {section}"))?;
    for warning in list(&entry, "warnings").iter().filter_map(Value::as_str) {
        print_error(&format!("warning: {warning}"));
    }
    print(&format!("{done} {section} {id}\n"))
}

/// What does not fit its type goes as a text, for the node to name the fault.
fn typed(kind: Option<&str>, value: &str) -> Value {
    match kind {
        _ if value.is_empty() => Value::Null,
        Some("text") => value.into(),
        Some("list") if !value.starts_with('[') => value.split(',').map(str::trim).collect(),
        _ => serde_json::from_str(value).unwrap_or_else(|_| value.into()),
    }
}

fn read_json(file: &Path) -> anyhow::Result<Values> {
    let read = if file == "-" {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(file)
    };
    let json = read.with_context(|| format!("cannot read {} as UTF-8 text", file.display()))?;
    serde_json::from_str(json.trim_start_matches('\u{feff}'))
        .with_context(|| format!("{} is not a JSON object", file.display()))
}
