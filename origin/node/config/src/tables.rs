//! Reads the sections that can be repeated, such as `[[auth.keys]]`.

use std::any::Any;

use toml::de::DeValue;

use crate::read::{Notes, full_key};
use crate::section::Plain;
use crate::{Entry, Input, List, Origin, Traits, key};

/// The TOML of a list, and where it stands.
pub struct ListInput<'a> {
    pub(crate) value: &'a DeValue<'a>,
    pub(crate) origin: Origin,
    /// Gives the origin of a byte offset.
    pub(crate) locate: &'a dyn Fn(usize) -> Origin,
}

/// The repeated sections of any one type.
pub trait AnyList: Plain {
    /// A section with the defaults.
    fn example(&self) -> Box<dyn Entry>;
    fn traits(&self) -> Traits;
    fn entries(&self) -> Vec<&dyn Entry>;
    /// Appends a copy of an entry of its type.
    fn add(&mut self, entry: &dyn Entry);
    fn replace(&mut self, input: ListInput<'_>, notes: &mut Notes);
    fn boxed(&self) -> Box<dyn AnyList>;
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: List> AnyList for Vec<T> {
    fn example(&self) -> Box<dyn Entry> {
        Box::new(T::default())
    }

    fn traits(&self) -> Traits {
        T::TRAITS
    }

    fn entries(&self) -> Vec<&dyn Entry> {
        self.iter().map(|entry| entry as &dyn Entry).collect()
    }

    fn add(&mut self, entry: &dyn Entry) {
        self.extend((entry as &dyn Any).downcast_ref::<T>().cloned());
    }

    fn replace(&mut self, ListInput { value, origin, locate }: ListInput<'_>, notes: &mut Notes) {
        let name = T::default().name();
        self.clear();
        notes.forget_warnings(name);
        let tables = value.as_array().and_then(|items| {
            let tables =
                items.iter().map(|item| Some((item.span().start, item.get_ref().as_table()?)));
            tables.collect::<Option<Vec<_>>>()
        });
        let Some(tables) = tables else {
            let message = format!("this is a list of sections, write [[{name}]]");
            return notes.findings.error_at(origin, name, message);
        };
        for (start, table) in tables {
            let (mut item, mut is_complete) = (T::default(), true);
            for (key, value) in table {
                let setting = (key.get_ref().as_ref(), Input::Toml(value.get_ref()));
                let outcome = key::set(vec![&mut item], &[], setting, &mut notes.secrets);
                let path = full_key(name, key.get_ref());
                is_complete &= notes.note_outcome(&path, &locate(key.span().start), outcome);
            }
            let conflict = || self.iter().find_map(|earlier| item.conflict(earlier));
            if is_complete
                && let Some(message) =
                    item.validate(&mut notes.findings.warnings).err().or_else(conflict)
            {
                notes.findings.error_at(locate(start), name, notes.secrets.redact(&message));
            }
            self.push(item);
        }
        notes.findings.origins.insert(name.to_owned(), origin);
    }

    fn boxed(&self) -> Box<dyn AnyList> {
        Box::new(self.clone())
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}
