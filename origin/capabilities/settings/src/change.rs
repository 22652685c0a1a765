//! Checks a change of one entry, and works out what to write.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_cluster::cluster::Cluster;
use headwater_config::json::{self, Values};
use headwater_config::{AnyList, Entry, Schema, Tree};
use headwater_http::api::Act;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::catalog::{self, Catalog, Stored, Writes};
use crate::error::SettingsError::{self, Invalid, Precondition};
use crate::hidden;
use crate::record::{self, REVISION, Record};

/// Room for a service account's key.
const ENTRY_BYTES_MAX: usize = 8 << 10;
/// Members of answers, which a caller may send back.
const IGNORED: [&str; 5] = ["id", "source", "etag", "problem", "warnings"];

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verb {
    Put,
    Patch,
    Delete,
}

/// A request, as it goes to the leader.
#[derive(Serialize, Deserialize)]
pub(crate) struct Change {
    pub(crate) verb: Verb,
    pub(crate) section: String,
    pub(crate) id: String,
    pub(crate) body: Values,
    pub(crate) if_match: Option<String>,
    pub(crate) if_none_match: Option<String>,
    pub(crate) act: Act,
    /// The name of the node that was asked.
    pub(crate) node: String,
}

pub(crate) struct Plan {
    pub(crate) old: Option<Arc<Stored>>,
    pub(crate) new: Option<Arc<Stored>>,
    pub(crate) warnings: Vec<String>,
    /// Empty if the entry is like that already.
    pub(crate) writes: Writes,
}

/// What the audit log says of a change.
#[derive(Serialize)]
pub(crate) struct Details<'a> {
    section: &'a str,
    id: &'a str,
    changes: BTreeMap<String, Difference>,
}

#[derive(Serialize)]
struct Difference {
    from: Option<Value>,
    to: Option<Value>,
}

pub(crate) fn list_named<'a>(
    file: &'a Tree,
    section: &str,
) -> Result<&'a dyn AnyList, SettingsError> {
    file.list_named(section).ok_or_else(|| {
        let names: Vec<_> = file.lists().iter().map(|list| list.example().name()).collect();
        SettingsError::NotFound(format!(
            "there is no section {section:?}: use one of {}",
            names.join(", ")
        ))
    })
}

/// Reads and checks an entry as if it were in `file`. Returns it with its warnings.
pub(crate) fn check_as_in_file(
    (file, schemas): (&Tree, &[Schema]),
    section: &str,
    values: &Values,
) -> Result<(Box<dyn Entry>, Vec<String>), SettingsError> {
    let mut entry = list_named(file, section)?.example();
    let mut warnings = json::read(&mut *entry, values).map_err(Invalid)?;
    warnings.extend(file.check_entry(&*entry, schemas).map_err(Invalid)?);
    Ok((entry, warnings))
}

impl Change {
    /// `now` is in microseconds. Revisions follow it, so that a restored cluster repeats none.
    pub(crate) fn plan(
        &self,
        catalog: &Catalog,
        cluster: &Cluster,
        schemas: &[Schema],
        now: u64,
    ) -> Result<Plan, SettingsError> {
        catalog.check_whole()?;
        let (section, id) = (&*self.section, &*self.id);
        let (list, old) = (list_named(&catalog.file, section)?, catalog.get(section, id).cloned());
        self.check_preconditions(old.as_deref())?;
        let revision = newest_revision(catalog)?.saturating_add(1).max(now);
        let (mut new, mut warnings, mut encoded) = (None, Vec::new(), Vec::new());
        if self.verb != Verb::Delete {
            let (values, order) = self.values(list, old.as_deref())?;
            let rank = (order, old.as_ref().map_or(revision, |old| old.rank.1));
            let entry;
            (entry, warnings) = check_as_in_file((&catalog.file, schemas), section, &values)?;
            warnings.extend(self.check_beside_others(catalog, list, (&*entry, rank))?);
            if let Some(old) = old.as_ref().and_then(|old| old.entry.as_deref()) {
                warnings.extend(entry.warnings_of_replacing(old));
            }
            if old.as_ref().is_some_and(|old| old.rank == rank && old.values() == values) {
                return Ok(Plan { new: old.clone(), old, warnings, writes: Writes::new() });
            }
            let (public, sealed) = split(cluster, list, &*entry, values)?;
            let record = Record { section, id, revision, rank, public: &public, sealed: &sealed };
            new = Some(Arc::new(Stored::read(&record, cluster, &catalog.file)));
            encoded = record.encode();
        }
        if let (Some(old), Some(new)) = (&old, &new) {
            hidden::check_recipient(&self.given(Some(old)), old, new)?;
        }
        let mut writes = catalog.place((section, id), &encoded)?;
        writes.push((REVISION.to_owned(), Some(revision.to_string().into())));
        Ok(Plan { old, new, warnings, writes })
    }

    fn check_preconditions(&self, old: Option<&Stored>) -> Result<(), SettingsError> {
        let Self { section, id, .. } = self;
        if old.is_none() && self.verb != Verb::Put {
            return Err(SettingsError::no_entry(section, id));
        }
        // A proxy that compresses makes a tag weak, and a shell drops its quotes.
        let bare = |tag: &str| tag.trim().trim_start_matches("W/").trim_matches('"').to_owned();
        let names_old = |tags: &String| {
            old.is_some_and(|old| {
                tags.split(',').map(bare).any(|tag| tag == "*" || tag == bare(&old.etag()))
            })
        };
        if self.if_match.as_ref().is_some_and(|tags| !names_old(tags)) {
            let what = if old.is_some() { "changed" } else { "deleted" };
            return Err(Precondition(format!(
                "{section} {id} was {what} since you read it: read it again"
            )));
        }
        if self.if_none_match.as_ref().is_some_and(names_old) {
            return Err(Precondition(format!("{section} {id} exists already")));
        }
        Ok(())
    }

    /// The body, with masks for the secrets that it keeps.
    fn given(&self, old: Option<&Stored>) -> Values {
        let mut given = self.body.clone();
        hidden::merge_named(&mut given, old.filter(|_| self.verb == Verb::Patch));
        given
    }

    /// The entry's values after the change, and its order.
    fn values(
        &self,
        list: &dyn AnyList,
        old: Option<&Stored>,
    ) -> Result<(Values, i32), SettingsError> {
        let (mut given, defaults) = (self.given(old), json::whole(&*list.example()));
        given.retain(|key, _| !IGNORED.contains(&key.as_str()));
        hidden::restore(&mut given, old)?;
        let base = old.filter(|_| self.verb == Verb::Patch);
        if base.is_some_and(|old| old.entry.is_none()) {
            return Err(Invalid(
                "the entry cannot be read: replace it by PUT, or delete it".into(),
            ));
        }
        let order = match list.traits().is_ordered.then(|| given.remove("order")).flatten() {
            None => base.map_or(0, |old| old.rank.0),
            Some(Value::Null) => 0,
            Some(order) => i32::deserialize(order).map_err(|_| {
                Invalid("order: expected a whole number of up to nine digits".into())
            })?,
        };
        let mut values = base.map(Stored::values).unwrap_or_default();
        values.extend(given);
        // An unknown key stays, to be refused by its name.
        values.retain(|key, value| {
            defaults.get(key).is_none_or(|default| !value.is_null() && value != default)
        });
        values.values_mut().filter(|value| value.is_null()).for_each(|value| *value = "".into());
        if Value::Object(values.clone()).to_string().len() > ENTRY_BYTES_MAX {
            return Err(Invalid(format!("an entry has at most {ENTRY_BYTES_MAX} bytes: split it")));
        }
        Ok((values, order))
    }

    /// Returns a warning if an earlier entry takes some of its streams.
    fn check_beside_others(
        &self,
        catalog: &Catalog,
        list: &dyn AnyList,
        (entry, rank): (&dyn Entry, (i32, u64)),
    ) -> Result<Option<String>, SettingsError> {
        let (Self { section, id, .. }, traits) = (self, list.traits());
        if catalog.get(section, id).is_none() && catalog.count_in(section) >= traits.stored_max {
            let max = traits.stored_max;
            return Err(SettingsError::Full(format!(
                "{section} has {max} stored entries, which is its limit: delete one"
            )));
        }
        let mut warning = None;
        for stored in catalog.entries(section).filter(|stored| stored.rank.1 != rank.1) {
            let Some(other) = stored.entry.as_deref() else { continue };
            if let Some(conflict) = entry.conflict_with(other) {
                return Err(Invalid(format!("{conflict} (see the entry {})", stored.id)));
            }
            if traits.is_ordered && warning.is_none() && stored.rank < rank {
                warning = shadowed(entry, other).map(|pattern| format!(
                    "streams: \"{pattern}\" never applies, since the entry {} matches first: give this one an `order` below {}",
                    stored.id, stored.rank.0
                ));
            }
        }
        Ok(warning)
    }

    /// The file and this section's entries after the change.
    pub(crate) fn outcome(&self, catalog: &Catalog, plan: &Plan) -> Tree {
        let others = catalog.entries(&self.section).filter(|stored| *stored.id != self.id);
        let mut entries: Vec<_> = others.chain(&plan.new).collect();
        entries.sort_by_key(|stored| stored.rank);
        let mut tree = Tree::clone(&catalog.file);
        catalog::add_to(&mut tree, entries.into_iter());
        tree
    }

    /// A changed secret is listed, with its mask on both sides.
    pub(crate) fn details(&self, plan: &Plan) -> Details<'_> {
        let [(old, old_shown), (new, new_shown)] = [&plan.old, &plan.new].map(|stored| {
            let Some(stored) = stored else { return Default::default() };
            let (mut values, mut shown) = (stored.values(), hidden::shown(stored));
            let order = ("order".to_owned(), Value::from(stored.rank.0));
            values.extend((stored.rank.0 != 0).then(|| order.clone()));
            shown.extend([order]);
            (values, shown)
        });
        let changed = old.keys().chain(new.keys()).filter(|key| old.get(*key) != new.get(*key));
        let difference =
            |key| Difference { from: old_shown.get(key).cloned(), to: new_shown.get(key).cloned() };
        let changes = changed.map(|key| (key.clone(), difference(key))).collect();
        Details { section: &self.section, id: &self.id, changes }
    }
}

/// A pattern of `entry` whose streams all match `earlier` too.
fn shadowed<'a>(entry: &'a dyn Entry, earlier: &dyn Entry) -> Option<&'a str> {
    for wide in earlier.selection().patterns {
        for narrow in entry.selection().patterns {
            if wide.covers(narrow) {
                return Some(narrow.as_str());
            }
        }
    }
    None
}

fn newest_revision(catalog: &Catalog) -> Result<u64, SettingsError> {
    let Some(text) = catalog.view.shared(REVISION) else { return Ok(0) };
    serde_json::from_slice(text).map_err(|_| SettingsError::Unreadable(REVISION.into()))
}

/// A record's `public` and `sealed`.
fn split(
    cluster: &Cluster,
    list: &dyn AnyList,
    entry: &dyn Entry,
    values: Values,
) -> Result<(String, Vec<u8>), SettingsError> {
    let public = match entry.relay_part().map(|part| json::whole(&*part)) {
        None => String::new(),
        Some(part) if part == json::whole(entry) => {
            return Ok((Value::Object(values).to_string(), Vec::new()));
        }
        Some(mut part) => {
            let defaults = json::whole(&*list.example());
            part.retain(|key, value| defaults.get(key) != Some(value));
            Value::Object(part).to_string()
        }
    };
    Ok((public, record::seal(cluster, &values)?.into()))
}
