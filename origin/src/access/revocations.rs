//! Revoked tokens, in shared values of the cluster.
//!
//! A value is a list of 16-byte records: the token's id, and the Unix second after which the record
//! may be dropped. It holds at most 4,096, so the ids are spread over several values.

use std::collections::HashSet;

use bytes::Bytes;
use headwater_access::TokenId;
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::view::View;

const NAME: &str = "revoked/";
const SHARDS: u64 = 64;

/// Every revoked token.
pub(super) fn all(view: &View) -> HashSet<TokenId> {
    view.shared_below(NAME).flat_map(|(_, list)| records(list)).map(|(id, _)| id).collect()
}

/// Revokes a token until `until`, and drops the records that have ended by `now`.
pub(crate) async fn revoke(
    cluster: &Cluster,
    id: TokenId,
    until: u64,
    now: u64,
) -> Result<(), SharedError> {
    let change = |list: Option<&Bytes>| Some(with(list.map_or(&[], |list| list), id, until, now));
    cluster.change_shared(&format!("{NAME}{}", id.0 % SHARDS), change).await
}

fn records(list: &[u8]) -> impl Iterator<Item = (TokenId, u64)> {
    let records = list.as_chunks::<16>().0.iter().map(|record| u128::from_be_bytes(*record));
    records.map(|record| (TokenId((record >> 64) as u64), record as u64))
}

fn with(list: &[u8], id: TokenId, until: u64, now: u64) -> Bytes {
    let until = records(list).filter(|it| it.0 == id).map(|it| it.1).fold(until, u64::max);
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
}
