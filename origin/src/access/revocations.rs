//! Revoked tokens, in shared values of the cluster.
//!
//! A value is a list of 16-byte records: the token's id, and the Unix second after which the record
//! may be dropped. It holds at most 4,096, so the ids are spread over several values.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use headwater_access::{Access, TokenId};
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::view::View;

const NAME: &str = "revoked/";
const SHARDS: u64 = 64;
const RECORD_BYTES: usize = 16;

/// Why a token was not revoked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RevokeError {
    #[error(transparent)]
    Shared(#[from] SharedError),
    #[error(
        "the list of revocations for this token cannot be read, and stays as it is; nodes that \
         cannot read it refuse the token already"
    )]
    Unreadable,
}

/// What the cluster's lists say.
#[derive(Default)]
pub(super) struct Revocations {
    tokens: HashSet<TokenId>,
    /// The shards whose tokens may or may not be revoked.
    unreadable: BTreeSet<u64>,
}

impl Revocations {
    pub(super) fn of(view: &View) -> Self {
        Self::read(view.shared_below(NAME))
    }

    fn read<'a>(lists: impl Iterator<Item = (&'a str, &'a Bytes)>) -> Self {
        let mut all = Self::default();
        for (name, list) in lists {
            match name.parse().ok().filter(|shard| *shard < SHARDS) {
                Some(shard) if is_whole(list, shard) => {
                    all.tokens.extend(records(list).map(|(id, _)| id));
                }
                Some(shard) => all.unreadable.extend([shard]),
                // It may be about any token.
                None => all.unreadable.extend(0..SHARDS),
            }
        }
        all
    }

    /// Puts them in force, and logs unreadable lists unless they are those `reported` last.
    pub(super) fn apply(self, access: &Access, reported: &mut BTreeSet<u64>) {
        let Self { tokens, unreadable } = self;
        if !unreadable.is_empty() && unreadable != *reported {
            tracing::error!(
                lists = ?unreadable,
                "cannot read some of the {SHARDS} lists of revoked tokens, so every token whose jti \
                 belongs in them is refused: run the same release on all nodes, or restore a backup"
            );
        }
        reported.clone_from(&unreadable);
        access.set_revoked_and_unknown(tokens, move |id| unreadable.contains(&shard_of(id)));
    }
}

/// Revokes a token until `until`, and drops the records that have ended by `now`.
pub(crate) async fn revoke(
    cluster: &Cluster,
    id: TokenId,
    until: u64,
    now: u64,
) -> Result<(), RevokeError> {
    let (shard, mut is_unreadable) = (shard_of(id), false);
    let change = |list: Option<&Bytes>| {
        is_unreadable = list.is_some_and(|list| !is_whole(list, shard));
        if is_unreadable {
            return list.cloned();
        }
        Some(with(list.map_or(&[], |list| list), id, until, now))
    };
    cluster.change_shared(&format!("{NAME}{shard}"), change).await?;
    if is_unreadable { Err(RevokeError::Unreadable) } else { Ok(()) }
}

fn shard_of(id: TokenId) -> u64 {
    id.0 % SHARDS
}

/// Whether [`with`] may have made `list` for `shard`.
fn is_whole(list: &[u8], shard: u64) -> bool {
    !list.is_empty()
        && list.len().is_multiple_of(RECORD_BYTES)
        && records(list).all(|(id, _)| shard_of(id) == shard)
}

fn records(list: &[u8]) -> impl Iterator<Item = (TokenId, u64)> {
    let records =
        list.as_chunks::<RECORD_BYTES>().0.iter().map(|record| u128::from_be_bytes(*record));
    records.map(|record| (TokenId((record >> 64) as u64), record as u64))
}

fn with(list: &[u8], id: TokenId, until: u64, now: u64) -> Bytes {
    let until = records(list)
        .filter(|(revoked, _)| *revoked == id)
        .map(|(_, until)| until)
        .fold(until, u64::max);
    let kept = records(list).filter(|(other, until)| *other != id && *until > now);
    kept.chain([(id, until)])
        .flat_map(|(id, until)| [id.0, until])
        .flat_map(u64::to_be_bytes)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_kept_once_and_until_its_latest_end() {
        let list = with(&with(&[], TokenId(1), 100, 0), TokenId(2), 300, 0);
        let list = with(&list, TokenId(2), 200, 50);
        assert_eq!(records(&list).collect::<Vec<_>>(), [(TokenId(1), 100), (TokenId(2), 300)]);
        let list = with(&list, TokenId(3), u64::MAX, 100);
        assert_eq!(records(&list).collect::<Vec<_>>(), [(TokenId(2), 300), (TokenId(3), u64::MAX)]);
    }

    #[test]
    fn a_list_that_is_cut_misplaced_or_unknown_is_unreadable() {
        let list = with(&[], TokenId(SHARDS + 5), 100, 0);
        let unreadable =
            |name, list: Bytes| Revocations::read([(name, &list)].into_iter()).unreadable;
        assert!(unreadable("5", list.clone()).is_empty());
        assert_eq!(unreadable("5", list.slice(..15)), [5].into());
        assert_eq!(unreadable("5", Bytes::new()), [5].into());
        assert_eq!(unreadable("6", list.clone()), [6].into());
        for name in ["64", "new"] {
            assert_eq!(unreadable(name, list.clone()).len() as u64, SHARDS);
        }
    }
}
