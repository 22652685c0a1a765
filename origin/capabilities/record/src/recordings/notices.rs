//! What the cluster keeps of a recording until each receiver has its `recording.finished`.
//!
//! A notice is stored while the recording still runs, so that no node's death can lose it.

use std::collections::{BTreeMap, BTreeSet};

use crate::RecordingId;
use aws_lc_rs::digest::{SHA256, digest};
use headwater_cluster::id::NodeId;
use headwater_media::{StreamName, WallTime};
use serde::{Deserialize, Serialize};
use serde_json::json;

use headwater_context::meeting::{KeptEvent, ReceiverId};
use headwater_context::shared_map::{Shard, SharedMap, Unreadable};

/// Each stream's notices, oldest first.
pub(super) static NOTICES: SharedMap<Vec<Notice>> = SharedMap::new("recording-notices/");

pub(super) const EVENT: &str = "recording.finished";
/// A shard may have 64 KiB. This leaves its notices room to grow, and holds about 300.
const SHARD_BYTES_MAX: usize = 48 << 10;
/// How long an event waits for a receiver that no running origin has: a week.
const UNCLAIMED_MICROS_MAX: i64 = 7 * 86_400_000_000;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Notice {
    pub(super) id: RecordingId,
    /// The storage's location.
    to: String,
    /// The nodes that have some of the recording in their spool.
    pub(super) uploaders: BTreeSet<NodeId>,
    /// When it was first over and uploaded, in microseconds since 1970.
    finished: Option<i64>,
    /// The receivers that lack the event, each with the origin that sends it.
    pub(super) receivers: BTreeMap<ReceiverId, Option<NodeId>>,
}

/// What an origin knows of one recording.
pub(super) struct Facts<'a> {
    pub(super) this: NodeId,
    pub(super) now: WallTime,
    /// This origin, or a relay that has told it of its spool.
    pub(super) uploader: NodeId,
    /// The storage's location, while the uploader's spool has the recording.
    pub(super) uploading_to: Option<&'a str>,
    /// Whether the recording can no longer grow.
    pub(super) is_over: bool,
    /// This origin's receivers of the event.
    pub(super) receivers: &'a [ReceiverId],
    /// Whether a node is no longer waited for.
    pub(super) is_gone: &'a dyn Fn(NodeId) -> bool,
}

impl Notice {
    pub(super) fn new(id: RecordingId, to: String) -> Self {
        Self { id, to, uploaders: BTreeSet::new(), finished: None, receivers: BTreeMap::new() }
    }

    pub(super) fn is_due(&self) -> bool {
        self.finished.is_some() && self.uploaders.is_empty()
    }

    /// The event's id depends only on the recording.
    pub(super) fn event(&self, stream: &StreamName, now: WallTime) -> KeptEvent {
        let id = self.id.to_string();
        let hash = digest(&SHA256, format!("{EVENT} {stream} {id}").as_bytes());
        let playlist = format!("/vod/{stream}/{id}/index.m3u8");
        KeptEvent {
            id: hash.as_ref().iter().take(12).map(|byte| format!("{byte:02x}")).collect(),
            name: EVENT,
            stream: stream.clone(),
            time: self.finished.map_or(now, WallTime),
            detail: ("recording", json!({ "id": id, "to": self.to, "playlist": playlist })),
        }
    }

    fn advance(&mut self, facts: &Facts<'_>) {
        let Facts { this, uploader, is_gone, .. } = *facts;
        let has_joined_or_left = match facts.uploading_to {
            Some(to) => {
                to.clone_into(&mut self.to);
                self.uploaders.insert(uploader)
            }
            None => self.uploaders.remove(&uploader),
        };
        if has_joined_or_left {
            self.receivers.extend(facts.receivers.iter().map(|id| (id.clone(), Some(this))));
        }
        if facts.is_over {
            self.uploaders.retain(|node| *node == this || !is_gone(*node));
        }
        if facts.is_over && self.uploaders.is_empty() {
            self.finished.get_or_insert(facts.now.0);
        }
        let Some(finished) = self.finished.filter(|_| self.is_due()) else { return };
        for (receiver, sender) in &mut self.receivers {
            if sender.is_none_or(|node| node == this || is_gone(node)) {
                *sender = facts.receivers.contains(receiver).then_some(this);
            }
        }
        if facts.now.0.saturating_sub(finished) > UNCLAIMED_MICROS_MAX {
            self.receivers.retain(|_, sender| sender.is_some());
        }
    }
}

/// What the notice of the recording `id` becomes, given what an origin knows.
pub(super) fn advanced(
    notice: Option<&Notice>,
    id: RecordingId,
    facts: &Facts<'_>,
) -> Option<Notice> {
    let new = || Some(Notice::new(id, facts.uploading_to?.to_owned()));
    let mut notice = notice.cloned().or_else(new)?;
    notice.advance(facts);
    Some(notice).filter(|notice| !notice.receivers.is_empty())
}

/// Replaces the notice of the recording `id` by what `change` makes of it, and returns the old one.
pub(super) fn replace(
    stored: &mut Option<Vec<Notice>>,
    id: RecordingId,
    change: impl FnOnce(Option<&Notice>) -> Option<Notice>,
) -> Option<Notice> {
    let notices = stored.get_or_insert_default();
    let old = notices.extract_if(.., |notice| notice.id == id).last();
    notices.extend(change(old.as_ref()));
    notices.sort_by_key(|notice| notice.id);
    stored.take_if(|notices| notices.is_empty());
    old
}

/// Keeps a shard within its limit: the stream with the most due notices loses its oldest. Returns
/// what was removed.
pub(super) fn trim(
    shard: &mut Shard<Vec<Notice>>,
) -> Result<Vec<(StreamName, Notice)>, Unreadable> {
    let mut removed = Vec::new();
    while shard.bytes() > SHARD_BYTES_MAX {
        let mut streams = shard.readable();
        streams.iter_mut().for_each(|(_, notices)| notices.retain(Notice::is_due));
        let most = streams.into_iter().max_by_key(|(_, due)| due.len());
        let Some((stream, id)) = most.and_then(|(stream, due)| Some((stream, due.first()?.id)))
        else {
            break;
        };
        let oldest = shard.change(&stream, |stored| replace(stored, id, |_| None))?;
        removed.extend(oldest.map(|notice| (stream, notice)));
    }
    Ok(removed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What one origin knows, by default of a recording that is over and not in its spool.
    #[derive(Clone, Copy)]
    struct Origin {
        id: u64,
        is_uploading: bool,
        is_over: bool,
        receivers: &'static [&'static str],
        gone: &'static [u64],
        now: i64,
    }

    const FIRST: Origin =
        Origin { id: 1, is_uploading: false, is_over: true, receivers: &["a"], gone: &[], now: 9 };
    const SECOND: Origin = Origin { id: 2, ..FIRST };
    const RECORDING: Origin = Origin { is_uploading: true, is_over: false, ..FIRST };

    fn id(second: i64) -> RecordingId {
        RecordingId::at(WallTime(1_800_000_000_000_000 + second * 1_000_000))
    }

    fn after(origins: &[Origin]) -> Option<Notice> {
        origins.iter().fold(None, |notice, origin| {
            let receivers: Vec<_> = origin.receivers.iter().map(|id| id.to_string()).collect();
            let facts = Facts {
                this: NodeId(origin.id),
                uploader: NodeId(origin.id),
                now: WallTime(origin.now),
                uploading_to: origin.is_uploading.then_some("folder"),
                is_over: origin.is_over,
                receivers: &receivers,
                is_gone: &|node| origin.gone.contains(&node.0),
            };
            let next = advanced(notice.as_ref(), id(0), &facts);
            assert_eq!(advanced(next.as_ref(), id(0), &facts), next, "one step settles it");
            next
        })
    }

    /// The origin that sends the event to the receiver "a", once it is due.
    fn sender(origins: &[Origin]) -> Option<u64> {
        after(origins).filter(Notice::is_due)?.receivers["a"].map(|node| node.0)
    }

    #[test]
    fn the_event_follows_the_end_and_the_last_upload_of_all_origins() {
        assert_eq!(sender(&[RECORDING, Origin { is_over: false, ..FIRST }]), None);
        assert_eq!(sender(&[RECORDING, Origin { is_over: true, ..RECORDING }, SECOND]), None);
        assert_eq!(sender(&[RECORDING, FIRST, SECOND]), Some(1));
        let next_owner = Origin { id: 2, ..RECORDING };
        assert_eq!(sender(&[RECORDING, next_owner, SECOND]), None);
        assert_eq!(sender(&[RECORDING, next_owner, SECOND, FIRST]), Some(1));
    }

    #[test]
    fn an_origin_that_has_the_receiver_takes_over_from_one_that_is_gone() {
        let survivor = Origin { gone: &[1], ..SECOND };
        let without_receiver = Origin { id: 3, receivers: &[], ..survivor };
        assert_eq!(sender(&[RECORDING, survivor]), Some(2));
        assert_eq!(sender(&[RECORDING, FIRST, survivor]), Some(2));
        assert_eq!(sender(&[RECORDING, without_receiver]), None);
        assert_eq!(sender(&[RECORDING, without_receiver, survivor]), Some(2));
        assert_eq!(sender(&[RECORDING, without_receiver, FIRST]), Some(1));
    }

    #[test]
    fn the_event_is_the_same_from_every_origin() {
        let stream = StreamName::parse("cam").unwrap();
        let later = Origin { gone: &[1], now: 99, ..SECOND };
        let [first, second] = [&[RECORDING, FIRST][..], &[RECORDING, FIRST, later]]
            .map(|origins| after(origins).unwrap().event(&stream, WallTime(0)));
        assert_eq!((&first.id, first.time), (&second.id, second.time));
        assert_ne!(Notice::new(id(1), String::new()).event(&stream, WallTime(0)).id, first.id);
    }

    #[test]
    fn nothing_is_kept_without_a_receiver_or_for_ever_for_one_that_no_origin_has() {
        assert_eq!(after(&[Origin { receivers: &[], ..RECORDING }]), None);
        let much_later = Origin { now: 10 + UNCLAIMED_MICROS_MAX, ..FIRST };
        assert_eq!(sender(&[RECORDING, FIRST, much_later]), Some(1));
        assert!(after(&[RECORDING, FIRST, Origin { receivers: &[], ..FIRST }]).is_some());
        assert_eq!(after(&[RECORDING, FIRST, Origin { receivers: &[], ..much_later }]), None);
    }

    #[test]
    fn at_the_limit_the_stream_with_the_most_events_loses_its_oldest() {
        let [busy, quiet] = ["busy", "quiet"].map(|name| StreamName::parse(name).unwrap());
        let (running, due) = (after(&[RECORDING]).unwrap(), after(&[RECORDING, FIRST]).unwrap());
        let many = (1..600).map(|second| Notice { id: id(second), ..due.clone() });
        let mut shard = Shard::read("test", None).unwrap();
        shard
            .change(&busy, |all| *all = Some([running].into_iter().chain(many).collect()))
            .unwrap();
        shard.change(&quiet, |all| *all = Some(vec![due.clone()])).unwrap();

        let removed = trim(&mut shard).unwrap();
        assert!(shard.bytes() <= SHARD_BYTES_MAX && !removed.is_empty());
        for ((stream, notice), second) in removed.iter().zip(1..) {
            assert_eq!((stream, notice.id), (&busy, id(second)));
        }
    }
}
