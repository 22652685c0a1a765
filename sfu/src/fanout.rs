//! Fan-out from the bus to a shard's viewers: one reader per track, shared by all its viewers.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::bus::FrameRef;
use headwater_media::{Cursor, Group, Item, MediaKind, SessionId, Start, Track};

use crate::error::SfuError;
use crate::packetize::{Held, packets};
use crate::peer::Now;
use crate::sdp;
use crate::shard::{Key, Shard};
use crate::viewer::Viewer;

/// Identifies a feed within a shard.
pub(crate) type FeedId = u64;

/// A subscriber of a feed: the viewer's key and the index of its down track.
pub(crate) type Target = (Key, usize);

/// A track with at least one viewer in this shard.
struct Feed {
    track: Track,
    viewers: Vec<Target>,
    /// The reader's position: the group and the index of the next frame.
    place: Option<(Arc<Group>, u32)>,
    /// The track has ended and its viewers have been notified.
    over: bool,
}

impl Feed {
    /// The frames from the start of the newest independent group to the reader's position. Empty if
    /// there is no such group; `None` if the feed has not started.
    fn so_far(&self) -> Option<Vec<FrameRef>> {
        let (current, end) = self.place.as_ref()?;
        let window = self.track.window();
        let until = window.partition_point(|group| group.seq() < current.seq());
        let mut groups = vec![(Arc::clone(current), *end)];
        let mut earlier = window.get(..until).unwrap_or_default().iter().rev();
        while let Some((first, end)) = groups.last()
            && (!first.header().independent || *end == 0)
        {
            let Some(group) = earlier.next() else { return Some(Vec::new()) };
            groups.push((Arc::clone(group), group.len()));
        }
        let frames = groups.iter().rev().flat_map(|(group, end)| {
            (0..*end).map(|index| FrameRef { group: Arc::clone(group), index })
        });
        Some(frames.collect())
    }
}

/// An action for the worker, which runs the readers.
pub(crate) enum FeedChange {
    /// Start reading this cursor.
    Begin(FeedId, Cursor),
    /// Stop reading.
    End(FeedId),
}

/// An event for a feed's subscribers.
pub(crate) enum News {
    Frame(FrameRef, Arc<Held>),
    Gap,
    /// The publisher has reconnected with a codec that WebRTC does not support.
    Foreign,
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
    pub(crate) fn subscribe(&mut self, track: &Track, target: Target) {
        let goes_on = |feed: &&mut Feed| !feed.over && feed.track.is(track);
        if let Some(feed) = self.feeds.values_mut().find(goes_on) {
            feed.viewers.push(target);
            return;
        }
        let id = self.next_id;
        self.next_id += 1;
        // A video feed starts at the live edge; each viewer gets the backlog at its own pace.
        let newest = track.newest().filter(|_| track.kind() == MediaKind::Video);
        let place = newest.map(|group| (Arc::clone(&group), group.len()));
        let start =
            place.as_ref().map_or(Start::Newest, |(group, end)| Start::At(group.seq(), *end));
        let feed = Feed { track: track.clone(), viewers: vec![target], place, over: false };
        self.feeds.insert(id, feed);
        self.changes.push(FeedChange::Begin(id, track.read(start)));
    }

    /// Removes a viewer from all feeds. Feeds without viewers end.
    pub(crate) fn unsubscribe(&mut self, key: Key) {
        self.retain(|(viewer, _)| *viewer != key);
    }

    /// Removes one down track from its feed, which ends if it has no other viewers.
    pub(crate) fn leave(&mut self, target: Target) {
        self.retain(|viewer| *viewer != target);
    }

    fn retain(&mut self, stays: impl Fn(&Target) -> bool) {
        self.feeds.retain(|id, feed| {
            feed.viewers.retain(&stays);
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
    ) -> Option<(Option<News>, Vec<Target>)> {
        let feed = self.feeds.get_mut(&id)?;
        let news = match item {
            Item::Group { group, skipped } => {
                let header = group.header();
                let gap = (skipped > 0 && !header.independent).then_some(News::Gap);
                let foreign = sdp::is_foreign(&header.config.codec).then_some(News::Foreign);
                // The first group may predate the feed. Packetize its frames first, so that later
                // picture ids continue from theirs.
                if feed.place.as_ref().is_some_and(|(known, _)| known.seq() == group.seq()) {
                    for frame in feed.so_far().iter().flatten() {
                        packets(&feed.track, frame, payload_bytes);
                    }
                } else {
                    feed.place = Some((group, 0));
                }
                foreign.or(gap)
            }
            Item::Frame(frame) => {
                feed.place = Some((Arc::clone(&frame.group), frame.index + 1));
                let packets = packets(&feed.track, &frame, payload_bytes);
                packets.map(|packets| News::Frame(frame, Held::new(packets)))
            }
            Item::GroupEnd(_) => None,
            Item::End => {
                feed.over = true;
                Some(News::End)
            }
        };
        let targets = if news.is_some() { feed.viewers.clone() } else { Vec::new() };
        Some((news, targets))
    }

    /// The frames from the start of the newest independent group to the position of the
    /// subscriber's feed. Empty if there are more than `frames_max`, too many for a fast start.
    /// `None` if the feed has not started, as it will then deliver these frames itself.
    fn backlog(
        &self,
        target: Target,
        frames_max: usize,
        payload_bytes: usize,
    ) -> Option<Vec<(FrameRef, Arc<Held>)>> {
        let feed = self.feeds.values().find(|feed| feed.viewers.contains(&target))?;
        let frames = feed.so_far()?;
        if frames.len() > frames_max {
            return Some(Vec::new());
        }
        let packed = frames.into_iter().filter_map(|frame| {
            let packets = packets(&feed.track, &frame, payload_bytes)?;
            Some((frame, Held::new(packets)))
        });
        Some(packed.collect())
    }
}

impl Shard {
    /// Delivers a feed's event to the given subscribers.
    pub(crate) fn tell(&mut self, news: &News, targets: &[Target], now: Now) {
        for (key, outlet) in targets {
            self.with(*key, now, None, |peer, out| match news {
                News::Frame(frame, packets) => peer.offer(now, out, *outlet, frame, packets),
                News::Gap => peer.feed(now, out, |viewer| viewer.gap(*outlet)),
                News::Foreign => peer.feed(now, out, Viewer::renegotiate),
                News::End => peer.feed(now, out, |viewer| viewer.end(*outlet)),
            });
        }
    }

    /// Switches a viewer's video to another track.
    ///
    /// # Errors
    /// The viewer does not exist or receives no video.
    pub(crate) fn show(
        &mut self,
        session: SessionId,
        track: &Track,
        now: Now,
    ) -> Result<(), SfuError> {
        let target = self.video_of(session).ok_or(SfuError::UnknownSession)?;
        self.feeds.leave(target);
        self.feeds.subscribe(track, target);
        let (key, outlet) = target;
        self.with(key, now, None, |peer, out| {
            peer.feed(now, out, |viewer| viewer.change(outlet, track.clone()));
        });
        Ok(())
    }

    /// Turns keyframe-only mode on or off for a viewer.
    ///
    /// # Errors
    /// The viewer does not exist or receives no video.
    pub(crate) fn thin(
        &mut self,
        session: SessionId,
        keyframes_only: bool,
        now: Now,
    ) -> Result<(), SfuError> {
        let (key, outlet) = self.video_of(session).ok_or(SfuError::UnknownSession)?;
        self.with(key, now, None, |peer, out| {
            peer.feed(now, out, |viewer| viewer.thin(outlet, keyframes_only));
        });
        Ok(())
    }

    /// Sends the video backlog to a viewer that has just connected or switched tracks.
    pub(crate) fn start_viewer(&mut self, key: Key, outlet: usize, now: Now) {
        let (frames_max, payload_bytes) =
            (self.config.viewer_queue_frames / 2, self.config.payload_bytes);
        let backlog = self.feeds.backlog((key, outlet), frames_max, payload_bytes);
        let Some(backlog) = backlog else { return };
        self.with(key, now, None, |peer, out| {
            peer.feed(now, out, |viewer| viewer.start(outlet, backlog));
        });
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
    fn who_comes_to_a_track_that_is_over_is_told_so_too() {
        let broadcast = Broadcast::new(StreamName::parse("cam").unwrap(), BusLimits::default());
        let writer = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let (track, mut feeds) = (writer.track(), Feeds::default());
        feeds.subscribe(&track, (1, 0));
        feeds.subscribe(&track, (2, 0));
        assert_eq!(feeds.changes.len(), 1, "one reader for both");
        let told = feeds.take(0, Item::End, 1_200).unwrap();
        assert!(matches!(told, (Some(News::End), targets) if targets == [(1, 0), (2, 0)]));
        feeds.subscribe(&track, (3, 0));
        assert!(matches!(feeds.changes.last(), Some(FeedChange::Begin(1, _))));
        let told = feeds.take(1, Item::End, 1_200).unwrap();
        assert!(matches!(told, (Some(News::End), targets) if targets == [(3, 0)]));
    }

    #[test]
    fn pictures_of_a_feed_are_numbered_on_from_those_that_were_there_before() {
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
