//! The configuration as one tree: the node's own sections as fields, and the capabilities' by type.

use std::any::{Any, TypeId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headwater_media::StreamName;

use crate::node::*;
use crate::read::full_key;
use crate::section::Plain;
use crate::stored::StoredPart;
use crate::tables::AnyList;
use crate::{Findings, List, Section};

/// What a capability adds to the configuration.
#[derive(Clone, Copy)]
pub struct Schema {
    /// Adds its sections, with [`Tree::add_section`] and [`Tree::add_list`].
    pub add: fn(&mut Tree),
    /// Checks them against each other and against the node's.
    pub check: fn(&Tree, &mut Findings),
    /// Its keys that start like this need no restart. Lists never do.
    pub reloaded: &'static [&'static str],
}

/// A section of any type.
trait AnySection: Section + Plain {
    fn boxed(&self) -> Box<dyn AnySection>;
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<T: Section + Plain + Clone + PartialEq> AnySection for T {
    fn boxed(&self) -> Box<dyn AnySection> {
        Box::new(self.clone())
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

/// The capabilities' sections.
#[derive(Debug, Default)]
struct Added {
    sections: Vec<Box<dyn AnySection>>,
    lists: Vec<Box<dyn AnyList>>,
}

impl Clone for Added {
    fn clone(&self) -> Self {
        Self {
            sections: self.sections.iter().map(|section| section.boxed()).collect(),
            lists: self.lists.iter().map(|list| list.boxed()).collect(),
        }
    }
}

impl PartialEq for Added {
    fn eq(&self, other: &Self) -> bool {
        let sizes = |added: &Self| (added.sections.len(), added.lists.len());
        sizes(self) == sizes(other)
            && self.sections.iter().zip(&other.sections).all(|(a, b)| a.equals(&**b))
            && self.lists.iter().zip(&other.lists).all(|(a, b)| a.equals(&**b))
    }
}

/// Declares [`Tree`] and the access to all of its sections from one list.
macro_rules! tree {
    (sections { $($section:ident: $section_type:ty,)* } lists { $($list:ident: $item:ty,)* }) => {
        /// The whole configuration. Several sections may have keys of one TOML table.
        #[derive(Clone, PartialEq, Debug, Default)]
        pub struct Tree {
            $(pub $section: $section_type,)*
            $(pub $list: Vec<$item>,)*
            added: Added,
            pub(crate) stored: BTreeMap<TypeId, StoredPart>,
            pub(crate) given: BTreeSet<String>,
            pub(crate) warnings: Vec<String>,
        }

        impl Tree {
            /// The sections that occur once.
            pub fn sections(&self) -> Vec<&dyn Section> {
                let added = self.added.sections.iter().map(|section| &**section as &dyn Section);
                [$(&self.$section as &dyn Section),*].into_iter().chain(added).collect()
            }

            pub(crate) fn sections_mut(&mut self) -> Vec<&mut dyn Section> {
                let added = self.added.sections.iter_mut();
                let added = added.map(|section| &mut **section as &mut dyn Section);
                [$(&mut self.$section as &mut dyn Section),*].into_iter().chain(added).collect()
            }

            /// The repeated sections of one type.
            pub fn list<T: List>(&self) -> &[T] {
                let added = self.added.lists.iter().map(|list| &**list as &dyn Any);
                let mut lists = [$(&self.$list as &dyn Any),*].into_iter().chain(added);
                lists.find_map(|list| list.downcast_ref::<Vec<T>>()).map_or(&[], Vec::as_slice)
            }

            pub fn lists(&self) -> Vec<&dyn AnyList> {
                let added = self.added.lists.iter().map(|list| &**list);
                [$(&self.$list as &dyn AnyList),*].into_iter().chain(added).collect()
            }

            pub(crate) fn lists_mut(&mut self) -> Vec<&mut dyn AnyList> {
                let added = self.added.lists.iter_mut().map(|list| &mut **list);
                [$(&mut self.$list as &mut dyn AnyList),*].into_iter().chain(added).collect()
            }
        }
    };
}

tree! {
    sections {
        general: GeneralSection,
        http: HttpSection,
        http_tls: HttpTls,
        acme: Acme,
        srt: SrtSection,
        rtmp: RtmpSection,
        rtmp_tls: RtmpTls,
        cluster: ClusterSection,
        media: MediaSection,
        ingest: IngestSection,
        hls: HlsSection,
        auth: AuthSection,
        limits: LimitsSection,
        log: LogSection,
        transcode: Transcode,
        play: Play,
    }
    lists {
        keys: AuthKey,
        users: AuthUser,
        rules: AuthRule,
        renditions: Renditions,
        play_rules: PlayRule,
    }
}

impl Tree {
    /// The defaults of the node and of these capabilities.
    pub fn new(schemas: &[Schema]) -> Self {
        let mut tree = Self::default();
        schemas.iter().for_each(|schema| (schema.add)(&mut tree));
        tree
    }

    /// Adds a capability's section, or replaces it.
    pub fn add_section<T>(&mut self, section: T)
    where
        T: Section + Plain + Clone + PartialEq,
    {
        let mut sections = self.added.sections.iter_mut();
        match sections.find_map(|known| (&mut **known as &mut dyn Any).downcast_mut()) {
            Some(known) => *known = section,
            None => self.added.sections.push(Box::new(section)),
        }
    }

    /// Adds a capability's repeated section, or replaces all of that type.
    pub fn add_list<T: List>(&mut self, list: Vec<T>) {
        let mut lists = self.added.lists.iter_mut();
        match lists.find_map(|known| (&mut **known as &mut dyn Any).downcast_mut()) {
            Some(known) => *known = list,
            None => self.added.lists.push(Box::new(list)),
        }
    }

    /// A capability's section; its default if it was not added.
    pub fn section<T: Section + Any + Clone + Default>(&self) -> Cow<'_, T> {
        let mut sections = self.added.sections.iter();
        let found = sections.find_map(|known| (&**known as &dyn Any).downcast_ref());
        found.map(Cow::Borrowed).unwrap_or_default()
    }

    /// Whether a key such as `cluster.listen` was set by file, flag or variable.
    pub fn is_given(&self, key: &str) -> bool {
        self.given.contains(key)
    }

    /// Warnings to log at startup.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The keys whose value differs in a tree of the same capabilities, apart from repeated sections.
    pub fn differences(&self, other: &Self) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for (one, other) in self.sections().into_iter().zip(other.sections()) {
            let pairs = one.keys().into_iter().zip(other.keys());
            let changed = pairs.filter(|(a, b)| a.value != b.value);
            keys.extend(changed.map(|(key, _)| full_key(one.name(), key.name)));
        }
        keys
    }

    /// Whether HTTPS is on.
    pub fn has_https(&self) -> bool {
        self.http_tls.certificate.is_some() || !self.acme.domains.is_empty()
    }

    /// The latency that players of `stream` hold, if any.
    pub fn target_latency(&self, stream: &StreamName) -> Option<Duration> {
        let rule = self.first_for::<PlayRule>(stream);
        let target = rule.map_or(self.play.target_latency, |rule| rule.target_latency);
        (!target.is_zero()).then_some(target)
    }

    /// Whether this node's own settings can tell clients apart.
    pub fn takes_credentials(&self) -> bool {
        let Self { auth, keys, users, .. } = self;
        !keys.is_empty() || !users.is_empty() || !auth.jwks.is_empty() || auth.webhook.is_some()
    }

    /// Whether any client may publish and play every stream.
    pub fn is_open(&self) -> bool {
        self.auth.open && self.rules.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Sources, reference, section};

    section! {
        /// A capability's keys in a table of the node.
        More ["limits"] {
            /// How many.
            widgets: u32 = 1, in (1, 9);
        }
    }

    section! {
        /// A capability's list.
        Widget ["widgets"] {
            /// Its name.
            name: Option<String> = None;
        }
    }

    impl List for Widget {
        fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
            self.name.as_ref().map(drop).ok_or_else(|| "`name` is missing".into())
        }
    }

    const SCHEMA: Schema = Schema {
        add: |tree| {
            tree.add_section(More::default());
            tree.add_list(Vec::<Widget>::new());
        },
        check: |tree, findings| {
            let is_over = tree.list::<Widget>().len() > tree.section::<More>().widgets as usize;
            findings.error_if(is_over, "widgets", "are too many");
        },
        reloaded: &[],
    };

    #[test]
    fn a_capability_adds_keys_lists_and_checks_from_outside() {
        let file =
            Some(("f", "[limits]\nstreams = 5\n[[widgets]]\nname = 'a'\n[[widgets]]\nname = 'b'"));
        let read =
            |variables| Tree::read(&[SCHEMA], Sources { file, variables, ..Sources::default() });
        assert_eq!(read(vec![]).unwrap_err().to_string(), "f:3: widgets: are too many");
        let tree = read(vec![("HEADWATER_LIMITS__WIDGETS".into(), "2".into())]).unwrap();
        assert_eq!(
            (tree.limits.streams, tree.section::<More>().widgets, tree.list::<Widget>().len()),
            (5, 2, 2)
        );
        let defaults = Tree::new(&[SCHEMA]);
        assert_eq!(
            Vec::from_iter(tree.differences(&defaults)),
            ["limits.streams", "limits.widgets"]
        );
        assert_eq!(tree, tree.clone());
        assert!(Tree::parse(&[], "[limits]\nwidgets = 2").is_err());
    }

    #[test]
    fn the_reference_has_each_table_once_and_reads_back_as_the_defaults() {
        let defaults = Tree::new(&[SCHEMA]);
        let text = reference(&defaults, &["", "limits"]);
        assert!(text.contains("# How many.\nwidgets = 1\n") && text.contains("# [[widgets]]"));
        assert!(Tree::parse(&[SCHEMA], &text).unwrap().differences(&defaults).is_empty());
    }
}
