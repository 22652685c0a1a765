//! The ids of the keys that a cluster derives from its secret.
//!
//! An id is ten bytes of its stream's hash, and six with its period's start in milliseconds. A cluster
//! that tags its ids puts a MAC into the start, and so recognizes the id of another cluster's key. The
//! start stays in the past, so released relays still accept it.

use aws_lc_rs::hmac;
use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::id::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use headwater_context::shared_map::{ChangeError, Unreadable};

/// The shared value with the cluster's [`Style`]. It never changes, and belongs in a backup.
const STYLE: &str = "drm/key-ids";
pub(crate) const STREAM_BYTES: usize = 10;
/// The tag of a key that never rotates is a start before the year 2005.
const FIXED_TAGS: u64 = 1 << 40;
/// That of one that does replaces the start's last bits. Periods are longer, so their ids stay apart.
const ROTATING_TAGS: u64 = 1 << 12;

pub(crate) type KeyId = [u8; 16];

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Style {
    /// The cluster is from a release without tags, whose origins and recordings it may still have.
    Plain,
    Tagged,
}

impl Style {
    /// The cluster's style. The first origin to ask decides it.
    pub(crate) async fn of(cluster: &Cluster) -> Result<Self, ChangeError> {
        let mut stored = cluster.view().borrow().shared(STYLE).cloned();
        if stored.is_none() {
            let is_founder = (cluster.node(), cluster.incarnation()) == (NodeId(1), Incarnation(1));
            let own = Bytes::from(if is_founder { "\"tagged\"" } else { "\"plain\"" });
            let decide = |known: Option<&Bytes>| {
                stored = Some(known.unwrap_or(&own).clone());
                stored.clone()
            };
            cluster.change_shared(STYLE, decide).await?;
        }
        let style = serde_json::from_slice(&stored.unwrap_or_default());
        Ok(style.map_err(|error| Unreadable::logged(STYLE.to_owned(), error))?)
    }

    /// The id under which the cluster issues the key of a period, whose untagged id is `plain`.
    pub(crate) fn issue(self, secret: &hmac::Key, plain: KeyId) -> KeyId {
        if self == Self::Plain {
            return plain;
        }
        let tag = |tags: u64, untagged: u64| {
            let signed = [b"tag ", &with_start(plain, untagged)[..]].concat();
            let mac = hmac::sign(secret, &signed);
            u64::from_be_bytes(mac.as_ref().first_chunk().copied().unwrap_or_default()) % tags
        };
        match start(&plain) {
            0..FIXED_TAGS => with_start(plain, tag(FIXED_TAGS, 0).max(1)),
            _ => with_start(plain, earliest(&plain) + tag(ROTATING_TAGS, earliest(&plain))),
        }
    }

    /// False if the id is certainly not of a key of this cluster.
    pub(crate) fn may_have_issued(self, secret: &hmac::Key, id: KeyId) -> bool {
        match self {
            Self::Plain => !(1..FIXED_TAGS).contains(&start(&id)),
            Self::Tagged => self.issue(secret, id) == id,
        }
    }
}

pub(crate) fn start(id: &KeyId) -> u64 {
    id[STREAM_BYTES..].iter().fold(0, |start, byte| start << 8 | u64::from(*byte))
}

/// The earliest start of the period that a tagged id may stand for.
pub(crate) fn earliest(id: &KeyId) -> u64 {
    start(id) / ROTATING_TAGS * ROTATING_TAGS
}

/// The latest start of the period that an id may stand for; `None` if its key does not rotate.
pub(crate) fn latest(id: &KeyId) -> Option<u64> {
    (start(id) >= FIXED_TAGS).then(|| earliest(id) + ROTATING_TAGS)
}

fn with_start(mut id: KeyId, start: u64) -> KeyId {
    id[STREAM_BYTES..].copy_from_slice(&u128::from(start).to_be_bytes()[STREAM_BYTES..]);
    id
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn secret(text: &str) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes())
    }

    /// The untagged ids of a key that never rotates, and of 100 of the shortest periods.
    fn plain_ids() -> impl Iterator<Item = KeyId> {
        let starts = (0..100).map(|period| NOW_MS + period * 5_000);
        [0].into_iter().chain(starts).map(|start| with_start([7; 16], start))
    }

    #[test]
    fn a_tag_never_makes_a_key_seem_older_than_it_is() {
        for plain in plain_ids() {
            let latest = latest(&Style::Tagged.issue(&secret("own"), plain));
            assert_eq!(latest.is_none(), start(&plain) == 0);
            assert!(latest.is_none_or(|latest| latest >= start(&plain)));
        }
    }

    #[test]
    fn a_new_cluster_knows_its_own_ids_from_those_of_other_clusters() {
        let (own, other) = (secret("own"), secret("other"));
        for plain in plain_ids() {
            assert!(Style::Tagged.may_have_issued(&own, Style::Tagged.issue(&own, plain)));
            assert!(!Style::Tagged.may_have_issued(&own, Style::Tagged.issue(&other, plain)));
            assert!(!Style::Tagged.may_have_issued(&own, plain));
        }
    }

    #[test]
    fn an_upgraded_cluster_keeps_its_ids() {
        let own = secret("own");
        for plain in plain_ids() {
            assert_eq!(Style::Plain.issue(&own, plain), plain);
            assert!(Style::Plain.may_have_issued(&own, plain));
        }
        let foreign = Style::Tagged.issue(&secret("other"), with_start([7; 16], 0));
        assert!(!Style::Plain.may_have_issued(&own, foreign));
    }

    #[test]
    fn tagged_ids_keep_their_stream_and_their_period() {
        let issue = |plain| Style::Tagged.issue(&secret("own"), plain);
        assert_eq!(plain_ids().map(issue).collect::<BTreeSet<_>>().len(), 101);
        for plain in plain_ids() {
            assert_eq!(issue(plain)[..STREAM_BYTES], plain[..STREAM_BYTES]);
            assert!(earliest(&issue(plain)) <= start(&plain).max(FIXED_TAGS));
        }
    }
}
