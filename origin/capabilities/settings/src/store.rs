//! Joins a node's file and the stored settings into the configuration in force.

use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use bytes::Bytes;
use headwater_access::StoredAccess;
use headwater_cluster::cluster::Cluster;
use headwater_config::{Entry, Schema, Tree};
use headwater_context::meeting::{Borrower, Loan};
use parking_lot::{Mutex, MutexGuard};

use crate::catalog::{self, Catalog, Stored};
use crate::record::REVISION;
use crate::{SettingsError, token_key};

/// The node's configuration in force.
#[async_trait]
pub trait Configured: Send + Sync {
    /// Whether this node can use what `entry` names.
    async fn probe(&self, _entry: &dyn Entry, _file: &Arc<Tree>) -> Result<(), String> {
        Ok(())
    }
    /// Whether a reload would accept `new`.
    fn check(&self, new: &Tree) -> anyhow::Result<()>;
    /// Puts [`Store::changes`] in force. May block.
    fn apply_stored(&self);
}

/// What a node applies.
pub struct InForce {
    /// The file, followed by the stored settings.
    pub tree: Arc<Tree>,
    pub access: StoredAccess,
}

/// A node's stored settings.
pub struct Store {
    cluster: Cluster,
    pub(crate) schemas: &'static [Schema],
    node: OnceLock<Weak<dyn Configured>>,
    catalog: Mutex<Catalog>,
    /// The value of the token key that is in force.
    token_key: Mutex<Option<Bytes>>,
    /// On a relay: what its origin has lent it for its streams.
    lent: Mutex<Vec<Arc<Stored>>>,
}

impl Store {
    pub fn new(cluster: Cluster, schemas: &'static [Schema], file: Arc<Tree>) -> Arc<Self> {
        Arc::new(Self {
            cluster,
            schemas,
            catalog: Catalog::new(file).into(),
            node: OnceLock::new(),
            token_key: Mutex::default(),
            lent: Mutex::default(),
        })
    }

    /// Only the first call has an effect.
    pub fn connect(&self, node: Weak<dyn Configured>) {
        self.node.get_or_init(|| node);
    }

    pub(crate) fn node(&self) -> Result<Arc<dyn Configured>, SettingsError> {
        let node = self.node.get().and_then(Weak::upgrade);
        node.ok_or_else(|| SettingsError::Unavailable("the node is stopping".into()))
    }

    /// Whether the cluster has ever stored a setting.
    pub(crate) fn is_used(&self) -> bool {
        self.cluster.view().borrow().shared(REVISION).is_some()
    }

    /// Puts all that this node has received in force, before a decision that cannot be taken back.
    pub fn settle(&self) {
        if self.is_used()
            && let Ok(node) = self.node()
        {
            node.apply_stored();
        }
    }

    /// As of this node's view.
    pub(crate) fn catalog(&self) -> MutexGuard<'_, Catalog> {
        let mut catalog = self.catalog.lock();
        catalog.follow(&self.cluster);
        catalog
    }

    pub(crate) fn file(&self) -> Arc<Tree> {
        Arc::clone(&self.catalog.lock().file)
    }

    pub(crate) fn count(&self) -> usize {
        self.catalog.lock().count()
    }

    /// The configuration, if it has changed since it was last taken.
    pub fn changes(&self) -> Option<InForce> {
        let catalog = self.catalog();
        let has_new_key = catalog.view.shared(token_key::NAME) != self.token_key.lock().as_ref();
        (catalog.is_changed || has_new_key).then(|| self.take_from(catalog))
    }

    /// The configuration.
    pub fn take(&self) -> InForce {
        self.take_from(self.catalog())
    }

    /// The configuration with another file, which is kept unless `check` refuses the result.
    pub fn reload(
        &self,
        file: Arc<Tree>,
        check: impl FnOnce(&Tree) -> anyhow::Result<()>,
    ) -> anyhow::Result<InForce> {
        let mut new = Catalog::new(file);
        new.follow(&self.cluster);
        check(&merge(&new.file, &new.all()))?;
        *self.catalog.lock() = new;
        Ok(self.take())
    }

    fn take_from(&self, mut catalog: MutexGuard<'_, Catalog>) -> InForce {
        catalog.is_changed = false;
        *self.token_key.lock() = catalog.view.shared(token_key::NAME).cloned();
        let (file, sections) = (Arc::clone(&catalog.file), catalog.all());
        let (cluster_key, is_whole) =
            (token_key::public(&catalog.view), catalog.check_whole().is_ok());
        metrics::gauge!("headwater_settings_entries").set(catalog.count() as f64);
        drop(catalog);
        let mut left_out = sections.iter().flatten().filter(|stored| stored.problem.is_some());
        let problems = left_out.clone().count() + usize::from(!is_whole);
        metrics::gauge!("headwater_settings_problems").set(problems as f64);
        let may_protect =
            |section| file.list_named(section).is_none_or(|list| list.traits().protects);
        let is_incomplete = !is_whole
            || left_out.any(|stored| stored.entry.is_none() && may_protect(&stored.section));
        let tree = Arc::new(merge(&file, &with_lent(sections, &self.lent.lock())));
        InForce {
            access: StoredAccess { cluster_key, is_incomplete, ..tree.stored_access() },
            tree,
        }
    }
}

impl Borrower for Store {
    fn borrow_only(&self, loans: Vec<Loan>) {
        let file = self.file();
        let lent: Vec<_> = loans.iter().map(|loan| Arc::new(Stored::lent(loan, &file))).collect();
        for stored in &lent {
            if let Stored { section, id, problem: Some(problem), .. } = &**stored {
                tracing::error!(section, %id, problem, "an origin's setting is not in force on this relay");
            }
        }
        *self.lent.lock() = lent;
        self.catalog.lock().is_changed = true;
        if let Ok(node) = self.node() {
            node.apply_stored();
        }
    }
}

/// Lent entries come first in their sections, since they are in the order of the origin.
fn with_lent(mut sections: Vec<Vec<Arc<Stored>>>, lent: &[Arc<Stored>]) -> Vec<Vec<Arc<Stored>>> {
    // Backwards, since a section may come in several runs.
    for of_section in lent.chunk_by(|one, other| one.section == other.section).rev() {
        let is_same = |entries: &&mut Vec<Arc<Stored>>| {
            entries.first().is_some_and(|first| first.section == of_section[0].section)
        };
        match sections.iter_mut().find(is_same) {
            Some(entries) => drop(entries.splice(..0, of_section.iter().cloned())),
            None => sections.push(of_section.to_vec()),
        }
    }
    sections
}

fn merge(file: &Tree, sections: &[Vec<Arc<Stored>>]) -> Tree {
    let mut tree = file.clone();
    sections.iter().for_each(|entries| catalog::add_to(&mut tree, entries.iter()));
    tree
}
