//! Entries of repeated sections that the cluster stores. In a [`Tree`] they follow those of the file.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_access::PatternIndex;
use headwater_media::StreamName;

use crate::section::Plain;
use crate::{AnyList, Findings, List, Schema, Section, Selection, Tree, check};

/// One repeated section of any type. See [`List`] for its methods.
pub trait Entry: Section + Plain {
    fn selection(&self) -> Selection<'_>;
    fn relay_part(&self) -> Option<Box<dyn Entry>>;
    fn owner_part(&self) -> Option<Box<dyn Entry>>;
    fn conflict_with(&self, other: &dyn Entry) -> Option<String>;
    fn warnings_of_replacing(&self, old: &dyn Entry) -> Vec<String>;
    fn validate_alone(&self, warnings: &mut Vec<String>) -> Result<(), String>;
    /// Checks that a node with this file may apply it.
    fn fits(&self, file: &Tree) -> Result<(), String>;
}

impl<T: List> Entry for T {
    fn selection(&self) -> Selection<'_> {
        self.streams()
    }

    fn relay_part(&self) -> Option<Box<dyn Entry>> {
        Some(Box::new(self.for_relays()?))
    }

    fn owner_part(&self) -> Option<Box<dyn Entry>> {
        Some(Box::new(self.for_owner()?))
    }

    fn conflict_with(&self, other: &dyn Entry) -> Option<String> {
        self.conflict((other as &dyn Any).downcast_ref()?)
    }

    fn warnings_of_replacing(&self, old: &dyn Entry) -> Vec<String> {
        let old = (old as &dyn Any).downcast_ref();
        old.map(|old| self.warnings_of_change(old)).unwrap_or_default()
    }

    fn validate_alone(&self, warnings: &mut Vec<String>) -> Result<(), String> {
        self.validate(warnings)
    }

    fn fits(&self, file: &Tree) -> Result<(), String> {
        match file.list::<T>().iter().find_map(|other| self.conflict(other)) {
            Some(conflict) => Err(format!("{conflict} (see the configuration file)")),
            None => self.check_reach(file),
        }
    }
}

/// The stored entries of one list.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct StoredPart {
    /// The position of the first.
    start: usize,
    ids: Vec<Arc<str>>,
    index: PatternIndex,
}

/// The id under which the API lists the file's section at this position.
pub fn file_id(position: usize) -> String {
    format!("file-{}", position + 1)
}

impl Tree {
    /// The repeated sections called `name`.
    pub fn list_named(&self, name: &str) -> Option<&dyn AnyList> {
        self.lists().into_iter().find(|list| list.example().name() == name)
    }

    /// Appends all stored entries of one section, each with its id, to those of the file.
    pub fn add_stored(&mut self, entries: &[(&Arc<str>, &dyn Entry)]) {
        let Some((_, first)) = entries.first() else { return };
        let mut lists = self.lists_mut().into_iter();
        let Some(list) = lists.find(|list| list.example().name() == first.name()) else { return };
        let start = list.entries().len();
        entries.iter().for_each(|(_, entry)| list.add(*entry));
        let patterns = (start..).zip(entries).flat_map(|(position, (_, entry))| {
            entry.selection().texts().map(move |text| (position, text))
        });
        let ids = entries.iter().map(|(id, _)| Arc::clone(id)).collect();
        let part = StoredPart { start, ids, index: PatternIndex::new(patterns) };
        self.stored.insert(Any::type_id(*first as &dyn Any), part);
    }

    fn stored_part<T: List>(&self) -> Option<&StoredPart> {
        self.stored.get(&std::any::TypeId::of::<T>())
    }

    /// The sections of the file, and the stored ones.
    pub fn by_source<T: List>(&self) -> (&[T], &[T]) {
        let all = self.list::<T>();
        all.split_at(self.stored_part::<T>().map_or(all.len(), |part| part.start))
    }

    /// The API's id of the section at this position.
    pub fn id_of<T: List>(&self, position: usize) -> String {
        let part = self.stored_part::<T>();
        let id = part.and_then(|part| part.ids.get(position.checked_sub(part.start)?));
        id.map_or_else(|| file_id(position), ToString::to_string)
    }

    /// The sections that match a stream, in order and with their positions. The number of stored ones
    /// hardly matters.
    pub fn all_for<T: List>(&self, stream: &StreamName) -> Vec<(usize, &T)> {
        let (all, in_file) = (self.list::<T>(), self.by_source::<T>().0.len());
        let part = self.stored_part::<T>();
        let candidates = part.into_iter().flat_map(|part| part.index.candidates(stream));
        let sections = (0..in_file).chain(candidates).map(|position| (position, &all[position]));
        let mut found: Vec<_> =
            sections.filter(|(_, section)| section.streams().includes(stream)).collect();
        found.sort_unstable_by_key(|(position, _)| *position);
        found.dedup_by_key(|(position, _)| *position);
        found
    }

    /// What the owner of these streams needs of all lists, in order, each with its id.
    pub fn for_owner_of(&self, streams: &[StreamName]) -> Vec<(String, Box<dyn Entry>)> {
        let mut needed = Vec::new();
        for list in self.lists().into_iter().filter(|list| list.example().owner_part().is_some()) {
            let part = self.stored.get(&Any::type_id(&*list.example() as &dyn Any));
            let entries = list.entries();
            let in_file = part.map_or(entries.len(), |part| part.start);
            let mut positions = BTreeSet::new();
            for stream in streams {
                let stored = part.into_iter().flat_map(|part| part.index.candidates(stream));
                let matches = |position: &usize| entries[*position].selection().includes(stream);
                positions.extend((0..in_file).chain(stored).filter(matches));
            }
            for position in positions {
                let id = part.and_then(|part| part.ids.get(position.checked_sub(part.start)?));
                let id = id.map_or_else(|| file_id(position), ToString::to_string);
                needed.extend(entries[position].owner_part().map(|entry| (id, entry)));
            }
        }
        needed
    }

    /// The first section that matches a stream.
    pub fn first_for<T: List>(&self, stream: &StreamName) -> Option<&T> {
        self.all_for(stream).first().map(|(_, section)| *section)
    }

    /// Checks an entry as if it were added to this file. Returns the warnings that it causes.
    ///
    /// # Errors
    /// Why the file would be refused, or the API may not store this.
    pub fn check_entry(
        &self,
        entry: &dyn Entry,
        schemas: &[Schema],
    ) -> Result<Vec<String>, String> {
        let (mut findings, mut tree) = (Findings::default(), self.clone());
        entry.validate_alone(&mut findings.warnings)?;
        entry.fits(self)?;
        tree.add_stored(&[(&Arc::default(), entry)]);
        check::check(&tree, schemas, &mut findings);
        if let Some(error) = findings.errors.first() {
            return Err(format!("{}: {}", error.key, error.message));
        }
        let count = tree.list_named(entry.name()).map_or(0, |list| list.entries().len());
        let new = findings.warnings.iter().filter(|warning| !self.warnings.contains(warning));
        Ok(new.map(|warning| warning.replace(&format!(" (section {count})"), "")).collect())
    }
}
