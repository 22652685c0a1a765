//! Fan-out from the bus to a shard's viewers: one reader per track, shared by all its viewers.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::bus::FrameRef;
use headwater_media::{Cursor, Group, Item, MediaKind, Start, Track};

use crate::packetize::{LocalPackets, packets};
use crate::peer::PeerKey;
use crate::sdp;

/// Identifies a feed within a shard.
pub(crate) type FeedId = u64;

/// A subscriber of a feed: the viewer's key and the index of its down track.
pub(crate) type Subscriber = (PeerKey, usize);

/// A track with at least one viewer in this shard.
struct Feed {
    track: Track,
    viewers: Vec<Subscriber>,
    /// The reader's position: the group and the index of the next frame.
    position: Option<(Arc<Group>, u32)>,
    /// The track has ended and its viewers have been notified.
    ended: bool,
}

impl Feed {
    /// The frames from the newest keyframe to the reader's position. Empty if there is no such
    /// keyframe; `None` if the feed has not started.
    fn frames_since_keyframe(&self) -> Option<Vec<FrameRef>> {
        let (current, end) = self.position.as_ref()?;
        let window = self.track.window();
        let until = window.partition_point(|group| group.seq() < current.seq());
        let mut groups = vec![(Arc::clone(current), *end)];
        let mut earlier = window.get(..until).unwrap_or_default().iter().rev();
        while let Some((first, end)) = groups.last()
            && (!first.header().independent || *end == 0)
        {
            let Some(group) = earlier.next().filter(|group| !group.is_hollow()) else {
                return Some(Vec::new());
            };
            groups.push((Arc::clone(group), group.len()));
        }
        let frames = groups.iter().rev().flat_map(|(group, end)| {
            (0..*end).map(|index| FrameRef { group: Arc::clone(group), index })
        });
        let mut frames: Vec<_> = frames.collect();
        frames.drain(..frames.iter().rposition(is_keyframe).unwrap_or(0));
        Some(frames)
    }

    /// Whether the track's newest keyframe is still ahead of the reader.
    fn is_before_keyframe(&self) -> bool {
        let Some(((current, end), newest)) = self.position.as_ref().zip(self.track.newest()) else {
            return false;
        };
        let from = if newest.seq() == current.seq() { *end } else { 0 };
        (from..newest.len()).any(|index| newest.frame(index).is_some_and(|frame| frame.keyframe))
    }
}

fn is_keyframe(frame: &FrameRef) -> bool {
    frame.frame().is_some_and(|frame| frame.keyframe)
}

/// An action for the worker, which runs the readers.
pub(crate) enum FeedChange {
    /// Start reading this cursor.
    Begin(FeedId, Cursor),
    /// Stop reading.
    End(FeedId),
}

/// An event for a feed's subscribers.
pub(crate) enum FeedEvent {
    Frame(FrameRef, Arc<LocalPackets>),
    Gap,
    /// The publisher has reconnected with a codec that WebRTC does not support.
    UnsupportedCodec,
    End,
}

/// The feeds of a shard.
#[derive(Default)]
pub(crate) struct Feeds {
    next_id: FeedId,
    feeds: HashMap<FeedId, Feed>,
    pub(crate) changes: Vec<FeedChange>,
}

impl Feeds {
    /// Subscribes a viewer to a track, and starts a feed if there is none.
    pub(crate) fn subscribe(&mut self, track: &Track, subscriber: Subscriber) {
        let is_live = |feed: &&mut Feed| !feed.ended && feed.track.is(track);
        if let Some(feed) = self.feeds.values_mut().find(is_live) {
            feed.viewers.push(subscriber);
            return;
        }
        let id = self.next_id;
        self.next_id += 1;
        // A video feed starts at the live edge; each viewer gets the backlog at its own pace.
        let newest =
            track.newest().filter(|group| track.kind() == MediaKind::Video && !group.is_hollow());
        let position = newest.map(|group| (Arc::clone(&group), group.len()));
        let start =
            position.as_ref().map_or(Start::Newest, |(group, end)| Start::At(group.seq(), *end));
        let feed = Feed { track: track.clone(), viewers: vec![subscriber], position, ended: false };
        self.feeds.insert(id, feed);
        self.changes.push(FeedChange::Begin(id, track.read(start)));
    }

    /// Removes a viewer from all feeds. Feeds without viewers end.
    pub(crate) fn unsubscribe(&mut self, key: PeerKey) {
        self.retain(|(viewer, _)| *viewer != key);
    }

    /// Removes one down track from its feed, which ends if it has no other viewers.
    pub(crate) fn leave(&mut self, subscriber: Subscriber) {
        self.retain(|viewer| *viewer != subscriber);
    }

    fn retain(&mut self, keep: impl Fn(&Subscriber) -> bool) {
        self.feeds.retain(|id, feed| {
            feed.viewers.retain(&keep);
            if feed.viewers.is_empty() {
                self.changes.push(FeedChange::End(*id));
            }
            !feed.viewers.is_empty()
        });
    }

    /// Handles an item from a feed's cursor. Returns the event and its recipients, or `None` if the
    /// feed no longer exists.
    pub(crate) fn take(
        &mut self,
        id: FeedId,
        item: Item,
        payload_bytes: usize,
    ) -> Option<(Option<FeedEvent>, Vec<Subscriber>)> {
        let feed = self.feeds.get_mut(&id)?;
        let event = match item {
            Item::Group { group, skipped } => {
                let header = group.header();
                let gap = (skipped > 0 && !header.independent).then_some(FeedEvent::Gap);
                let unsupported = sdp::is_unsupported(&header.config.codec)
                    .then_some(FeedEvent::UnsupportedCodec);
                // The first group may predate the feed. Packetize its frames first, so that later
                // picture ids continue from theirs.
                if feed.position.as_ref().is_some_and(|(known, _)| known.seq() == group.seq()) {
                    for frame in feed.frames_since_keyframe().iter().flatten() {
                        packets(&feed.track, frame, payload_bytes);
                    }
                } else {
                    feed.position = Some((group, 0));
                }
                unsupported.or(gap)
            }
            Item::Frame(frame) => {
                feed.position = Some((Arc::clone(&frame.group), frame.index + 1));
                let packets = packets(&feed.track, &frame, payload_bytes);
                packets.map(|packets| FeedEvent::Frame(frame, LocalPackets::new(packets)))
            }
            Item::GroupEnd(_) => None,
            Item::End => {
                feed.ended = true;
                Some(FeedEvent::End)
            }
        };
        let subscribers = if event.is_some() { feed.viewers.clone() } else { Vec::new() };
        Some((event, subscribers))
    }

    /// The frames from the newest keyframe to the position of the subscriber's feed. Empty if there
    /// are more than `frames_max`, too many for a fast start. `None` if the feed is about to deliver a
    /// keyframe itself.
    pub(crate) fn backlog(
        &self,
        subscriber: Subscriber,
        frames_max: usize,
        payload_bytes: usize,
    ) -> Option<Vec<(FrameRef, Arc<LocalPackets>)>> {
        let feed = self.feeds.values().find(|feed| feed.viewers.contains(&subscriber))?;
        let frames = feed.frames_since_keyframe().filter(|_| !feed.is_before_keyframe())?;
        if frames.len() > frames_max {
            return Some(Vec::new());
        }
        let packed = frames.into_iter().filter_map(|frame| {
            let packets = packets(&feed.track, &frame, payload_bytes)?;
            Some((frame, LocalPackets::new(packets)))
        });
        Some(packed.collect())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headwater_media::codec::Resolution;
    use headwater_media::codec::vp8::Vp8Config;
    use headwater_media::limits::BusLimits;
    use headwater_media::{
        Broadcast, ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Epoch, Frame, GroupHeader,
        GroupSeq, MediaDuration, MediaTime, PartPlan, StreamName, TrackConfig, TrackName, WallTime,
    };

    use super::*;

    #[test]
    fn a_late_subscriber_of_an_ended_track_gets_the_end_event() {
        let broadcast = Broadcast::new(StreamName::parse("cam").unwrap(), BusLimits::default());
        let writer = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let (track, mut feeds) = (writer.track(), Feeds::default());
        feeds.subscribe(&track, (1, 0));
        feeds.subscribe(&track, (2, 0));
        assert_eq!(feeds.changes.len(), 1, "one reader for both");
        let event = feeds.take(0, Item::End, 1_200).unwrap();
        assert!(
            matches!(event, (Some(FeedEvent::End), subscribers) if subscribers == [(1, 0), (2, 0)])
        );
        feeds.subscribe(&track, (3, 0));
        assert!(matches!(feeds.changes.last(), Some(FeedChange::Begin(1, _))));
        let event = feeds.take(1, Item::End, 1_200).unwrap();
        assert!(matches!(event, (Some(FeedEvent::End), subscribers) if subscribers == [(3, 0)]));
    }

    #[test]
    fn picture_ids_continue_from_frames_that_predate_the_feed() {
        let broadcast = Broadcast::new(StreamName::parse("cam").unwrap(), BusLimits::default());
        let mut writer = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let (track, mut feeds) = (writer.track(), Feeds::default());
        let config = Arc::new(TrackConfig {
            version: ConfigVersion(0),
            codec: Codec::Vp8(Vp8Config { resolution: Resolution { width: 640, height: 360 } }),
            rate: ClockRate::VIDEO,
            parts: PartPlan { target_ticks: 18_000, frame_ticks: 3_000 },
        });
        let mut write = |number: i64| {
            let (time, keyframe) =
                (MediaTime::new(number * 3_000, ClockRate::VIDEO), number % 20 == 0);
            if keyframe {
                let header = GroupHeader {
                    seq: GroupSeq(number as u64 / 20),
                    epoch: Epoch(1),
                    discontinuity: DiscontinuitySeq(0),
                    start: time,
                    wall: WallTime(0),
                    independent: true,
                    expected_frames: None,
                    target_duration_s: None,
                    config: Arc::clone(&config),
                };
                writer.begin_group(header).unwrap();
            }
            let frame = Frame {
                pts: time,
                dts: time,
                duration: MediaDuration::new(3_000, ClockRate::VIDEO),
                keyframe,
                capture: WallTime(0),
                payload: Bytes::from_static(&[1; 20]),
            };
            writer.append(frame).unwrap();
        };
        (0..30).for_each(&mut write);
        feeds.subscribe(&track, (1, 0));
        let Some(FeedChange::Begin(id, mut cursor)) = feeds.changes.pop() else { panic!() };
        (30..35).for_each(&mut write);
        while let Some(item) = cursor.try_next() {
            feeds.take(id, item, 1_200).unwrap();
        }
        let backlog = feeds.backlog((1, 0), 100, 1_200).unwrap();
        let numbers = backlog.iter().map(|(_, packets)| packets.payloads[0][3]);
        assert_eq!(numbers.collect::<Vec<_>>(), (20..35).collect::<Vec<_>>());
    }
}
