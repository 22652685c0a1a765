//! A node's decoded copy of the stored settings. It reads only the records that have changed.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::Role;
use headwater_cluster::state::POLICY_BYTES_MAX;
use headwater_cluster::view::View;
use headwater_config::json::{self, Values};
use headwater_config::{Entry, Tree};
use headwater_context::meeting::Loan;

use crate::SettingsError;
use crate::record::{self, PAGES, PAGES_MAX, Record};

/// Shared values to write, or with `None` to delete.
pub(crate) type Writes = Vec<(String, Option<Bytes>)>;

/// One entry, as far as this node may read it.
pub(crate) struct Stored {
    pub(crate) section: String,
    pub(crate) id: Arc<str>,
    pub(crate) revision: u64,
    pub(crate) rank: (i32, u64),
    /// In JSON, as they were given. A text takes a tenth of the memory of a map.
    values: String,
    /// `None` if it is unreadable, or nothing for a relay.
    pub(crate) entry: Option<Box<dyn Entry>>,
    /// Why it is not in force here.
    pub(crate) problem: Option<String>,
}

impl Stored {
    pub(crate) fn read(record: &Record<'_>, cluster: &Cluster, file: &Tree) -> Self {
        let mut stored = Self {
            section: record.section.to_owned(),
            id: record.id.into(),
            revision: record.revision,
            rank: record.rank,
            values: String::new(),
            entry: None,
            problem: None,
        };
        let values = match cluster.role() {
            Role::Relay if record.public.is_empty() => return stored,
            Role::Origin if !record.sealed.is_empty() => record::unseal(cluster, record.sealed),
            _ => serde_json::from_str(record.public).ok(),
        };
        stored.problem = stored.take(values, file).err();
        stored
    }

    /// An origin has checked it, so this node's file need not allow what it reaches.
    pub(crate) fn lent(loan: &Loan, file: &Tree) -> Self {
        let mut stored = Self {
            section: loan.section.clone(),
            id: loan.id.as_str().into(),
            revision: 0,
            rank: (0, 0),
            values: String::new(),
            entry: None,
            problem: None,
        };
        stored.problem = stored.parse(Some(loan.values.clone()), file).err();
        stored
    }

    fn take(&mut self, values: Option<Values>, file: &Tree) -> Result<(), String> {
        self.parse(values, file)?.fits(file)
    }

    fn parse(&mut self, values: Option<Values>, file: &Tree) -> Result<&dyn Entry, String> {
        let values = values.ok_or("it is damaged: store it again, or delete it")?;
        let list = file.list_named(&self.section).ok_or("this release has no such section")?;
        let mut entry = list.example();
        json::read(&mut *entry, &values)
            .map_err(|why| format!("this release cannot read it: {why}"))?;
        self.values = serde_json::Value::Object(values).to_string();
        Ok(&**self.entry.insert(entry))
    }

    /// Empty if it is unreadable.
    pub(crate) fn values(&self) -> Values {
        serde_json::from_str(&self.values).unwrap_or_default()
    }

    pub(crate) fn etag(&self) -> String {
        format!("\"{:x}\"", self.revision)
    }
}

/// Adds those of one section's entries that apply here.
pub(crate) fn add_to<'a>(tree: &mut Tree, entries: impl Iterator<Item = &'a Arc<Stored>>) {
    let usable = entries.filter(|stored| stored.problem.is_none());
    let entries = usable.filter_map(|stored| Some((&stored.id, stored.entry.as_deref()?)));
    tree.add_stored(&entries.collect::<Vec<_>>());
}

struct Page {
    bytes: Bytes,
    /// `None` if it is unreadable.
    entries: Option<Vec<Arc<Stored>>>,
}

#[derive(Default)]
struct Section {
    by_rank: BTreeMap<(i32, u64), Arc<Stored>>,
    /// Each with the name of its page.
    by_id: HashMap<Arc<str>, (Arc<Stored>, String)>,
}

pub(crate) struct Catalog {
    /// The node's configuration without them.
    pub(crate) file: Arc<Tree>,
    /// What it was last read from.
    pub(crate) view: Arc<View>,
    /// Whether an entry has changed since this was last cleared.
    pub(crate) is_changed: bool,
    pages: BTreeMap<String, Page>,
    sections: BTreeMap<String, Section>,
}

impl Catalog {
    pub(crate) fn new(file: Arc<Tree>) -> Self {
        let (view, pages, sections) = Default::default();
        Self { file, view, is_changed: true, pages, sections }
    }

    pub(crate) fn follow(&mut self, cluster: &Cluster) {
        let view = cluster.view().borrow().clone();
        let before = std::mem::replace(&mut self.view, Arc::clone(&view));
        if Arc::ptr_eq(before.config(), view.config()) {
            return;
        }
        let mut current: BTreeMap<_, _> = view
            .shared_below(PAGES)
            .map(|(number, bytes)| (format!("{PAGES}{number}"), bytes))
            .collect();
        let is_outdated = |name: &String, page: &mut Page| {
            // A page that is held here cannot have given its address to another.
            current.get(name).is_none_or(|bytes| !std::ptr::eq(&bytes[..], &page.bytes[..]))
        };
        let outdated: Vec<_> = self.pages.extract_if(.., is_outdated).collect();
        current.retain(|name, _| !self.pages.contains_key(name));
        self.is_changed |= !outdated.is_empty() || !current.is_empty();
        let gone = outdated.into_iter().flat_map(|(_, page)| page.entries).flatten();
        let mut gone: BTreeMap<_, _> = gone.map(|stored| (stored.revision, stored)).collect();
        let mut added = Vec::new();
        for (name, bytes) in current {
            let read = |(record, _): &(Record<'_>, _)| {
                gone.remove(&record.revision).unwrap_or_else(|| {
                    let stored = Arc::new(Stored::read(record, cluster, &self.file));
                    added.push((Arc::clone(&stored), name.clone()));
                    stored
                })
            };
            let entries = Record::all_in(bytes).map(|records| records.iter().map(read).collect());
            if entries.is_none() {
                tracing::error!("{}", SettingsError::Unreadable(name.clone()));
            }
            self.pages.insert(name, Page { bytes: bytes.clone(), entries });
        }
        for stored in gone.values() {
            let section = self.sections.entry(stored.section.clone()).or_default();
            section.by_rank.remove(&stored.rank);
            section.by_id.remove(&stored.id);
        }
        added.into_iter().for_each(|(stored, page)| self.insert(stored, page));
    }

    fn insert(&mut self, stored: Arc<Stored>, page: String) {
        if let Stored { section, id, problem: Some(problem), .. } = &*stored {
            tracing::warn!(section, %id, problem, "a stored setting is not in force on this node");
        }
        let section = self.sections.entry(stored.section.clone()).or_default();
        section.by_rank.insert(stored.rank, Arc::clone(&stored));
        section.by_id.insert(Arc::clone(&stored.id), (stored, page));
    }

    /// In the order in which they apply.
    pub(crate) fn entries(&self, section: &str) -> impl Iterator<Item = &Arc<Stored>> {
        self.sections.get(section).into_iter().flat_map(|section| section.by_rank.values())
    }

    pub(crate) fn get(&self, section: &str, id: &str) -> Option<&Arc<Stored>> {
        self.sections.get(section)?.by_id.get(id).map(|(stored, _)| stored)
    }

    pub(crate) fn count_in(&self, section: &str) -> usize {
        self.sections.get(section).map_or(0, |section| section.by_id.len())
    }

    /// All entries, by section.
    pub(crate) fn all(&self) -> Vec<Vec<Arc<Stored>>> {
        self.sections.keys().map(|section| self.entries(section).cloned().collect()).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.sections.values().map(|section| section.by_id.len()).sum()
    }

    /// An unreadable page may have any entry.
    pub(crate) fn check_whole(&self) -> Result<(), SettingsError> {
        let unreadable = self.pages.iter().find(|(_, page)| page.entries.is_none());
        unreadable.map_or(Ok(()), |(name, _)| Err(SettingsError::Unreadable(name.clone())))
    }

    /// The pages after an entry's record is replaced by `record`, which is empty to delete it.
    pub(crate) fn place(
        &self,
        (section, id): (&str, &str),
        record: &[u8],
    ) -> Result<Writes, SettingsError> {
        let page = |name: &str| self.pages.get(name).map_or(&[][..], |page| &page.bytes);
        let value = |bytes: Vec<u8>| (!bytes.is_empty()).then(|| bytes.into());
        let mut writes = Writes::new();
        if let Some((old, name)) = self.sections.get(section).and_then(|all| all.by_id.get(id)) {
            let records = Record::all_in(page(name))
                .ok_or_else(|| SettingsError::Unreadable(name.clone()))?;
            let with = |new: &[u8]| {
                let all =
                    records.iter().map(
                        |(record, bytes)| if record.revision == old.revision { new } else { bytes },
                    );
                all.collect::<Vec<_>>().concat()
            };
            let in_place = with(record);
            if in_place.len() <= POLICY_BYTES_MAX {
                return Ok(vec![(name.clone(), value(in_place))]);
            }
            writes.push((name.clone(), value(with(&[]))));
        }
        let mut names = (0..PAGES_MAX).map(|number| format!("{PAGES}{number}"));
        let name = names.find(|name| page(name).len() + record.len() <= POLICY_BYTES_MAX);
        let name = name.ok_or_else(|| {
            let why = "the stored settings fill their 8 MiB: delete some, or let one pattern cover many streams";
            SettingsError::Full(why.into())
        })?;
        let grown = value([page(&name), record].concat());
        writes.push((name, grown));
        Ok(writes)
    }
}
