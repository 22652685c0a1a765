//! A copy-on-write map of streams in 256 shards, of which a change copies one.
//! Views and snapshots are copies, taken while the state machine keeps applying entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_media::id::StreamName;

const SHARDS: usize = 256;

type Shard<V> = Arc<BTreeMap<StreamName, Arc<V>>>;

/// A map keyed by stream name. Copies share unchanged shards.
#[derive(Clone, Debug)]
pub(crate) struct Shards<V> {
    shards: Arc<[Shard<V>; SHARDS]>,
    len: usize,
}

impl<V> Default for Shards<V> {
    fn default() -> Self {
        Self { shards: Arc::new(std::array::from_fn(|_| Shard::default())), len: 0 }
    }
}

/// FNV-1a, folded to a byte. Affects only the distribution over shards.
fn shard_of(name: &StreamName) -> usize {
    let mut hash = 0x811c_9dc5_u32;
    for byte in name.as_str().bytes() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    let [a, b, c, d] = hash.to_be_bytes();
    usize::from(a ^ b ^ c ^ d)
}

impl<V: Clone> Shards<V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, name: &StreamName) -> Option<&Arc<V>> {
        self.shards[shard_of(name)].get(name)
    }

    fn shard_mut(&mut self, name: &StreamName) -> &mut BTreeMap<StreamName, Arc<V>> {
        Arc::make_mut(&mut Arc::make_mut(&mut self.shards)[shard_of(name)])
    }

    /// The names whose records were added, changed or removed since `earlier` was copied.
    pub(crate) fn changed_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = &'a StreamName> {
        let compared = if Arc::ptr_eq(&self.shards, &earlier.shards) { 0 } else { SHARDS };
        let pairs = self.shards.iter().zip(earlier.shards.iter()).take(compared);
        pairs.filter(|(new, old)| !Arc::ptr_eq(new, old)).flat_map(|(new, old)| {
            let differs = |(name, value): &(&StreamName, &Arc<V>)| {
                old.get(*name).is_none_or(|known| !Arc::ptr_eq(known, value))
            };
            let removed = old.keys().filter(|name| !new.contains_key(*name));
            new.iter().filter(differs).map(|(name, _)| name).chain(removed)
        })
    }

    pub(crate) fn insert(&mut self, name: StreamName, value: V) {
        let shard = self.shard_mut(&name);
        if shard.insert(name, Arc::new(value)).is_none() {
            self.len += 1;
        }
    }

    /// Changes a record, if it exists.
    pub(crate) fn change<T>(
        &mut self,
        name: &StreamName,
        change: impl FnOnce(&mut V) -> T,
    ) -> Option<T> {
        // Look up first, so that a missing name does not copy the shard.
        self.get(name)?;
        let shard = self.shard_mut(name);
        shard.get_mut(name).map(|value| change(Arc::make_mut(value)))
    }

    pub(crate) fn remove(&mut self, name: &StreamName) -> Option<Arc<V>> {
        self.get(name)?;
        let removed = self.shard_mut(name).remove(name);
        if removed.is_some() {
            self.len -= 1;
        }
        removed
    }

    /// All records, in an arbitrary order that is the same on every node.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&StreamName, &Arc<V>)> {
        self.shards.iter().flat_map(|shard| shard.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_does_not_see_what_changes_later() {
        let name = |n: u32| StreamName::parse(&format!("s/{n}")).unwrap();
        let mut map = Shards::default();
        for n in 0..1000 {
            map.insert(name(n), n);
        }
        let copy = map.clone();
        map.change(&name(7), |value| *value = 70).unwrap();
        map.remove(&name(8)).unwrap();
        assert!(map.change(&name(1000), |_| ()).is_none());
        assert_eq!((map.len(), copy.len()), (999, 1000));
        assert_eq!(copy.get(&name(7)).map(|v| **v), Some(7));
        assert_eq!(copy.get(&name(8)).map(|v| **v), Some(8));
        assert_eq!(map.get(&name(7)).map(|v| **v), Some(70));
        assert_eq!(map.iter().count(), 999);
        assert!(map.shards.iter().all(|shard| shard.len() < 20), "names spread over the shards");
    }
}
