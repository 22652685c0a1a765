//! Sends a viewer each event once: also those of frames that it does not get, and across a change of layer.

use headwater_media::bus::FrameRef;
use headwater_media::event::{Message, SentEvents};
use headwater_media::{GroupSeq, Track};

use crate::down_track::DownTrack;
use crate::event_channel::EventChannel;

#[derive(Default)]
pub(crate) struct EventFeed {
    pub(crate) channel: EventChannel,
    sent: SentEvents,
}

/// How far the events of a down track have been sent.
#[derive(Clone, Copy, Default)]
pub(crate) struct EventPosition {
    group: Option<GroupSeq>,
    /// Whether all events of this track are sent, up to the frames that are still to be passed.
    pub(crate) is_current: bool,
}

/// Whether a viewer who starts now needs events for its first frame.
pub(crate) fn has_state(track: &Track) -> bool {
    let window = track.window();
    let mut events = window.iter().rev().take(2).flat_map(|group| group.events());
    events.any(|event| event.content.is_state && !event.content.format.is_text())
}

impl EventFeed {
    /// Takes each new frame of a down track, and the last of a backlog.
    pub(crate) fn pass(&mut self, down_track: &mut DownTrack, frame: &FrameRef) {
        if !self.channel.is_open() {
            return;
        }
        let seq = frame.group.seq();
        let before = std::mem::replace(
            &mut down_track.events,
            EventPosition { group: Some(seq), is_current: true },
        );
        if before.is_current {
            return self.send(down_track, frame);
        }
        let missed = before.group.map_or(seq, |before| before.min(seq))..=seq;
        for group in down_track
            .track
            .window()
            .iter()
            .filter(|group| missed.contains(&group.seq()) && group.has_events())
        {
            for index in 0..if group.seq() == seq { frame.index + 1 } else { group.len() } {
                self.send(down_track, &FrameRef { group: group.clone(), index });
            }
        }
    }

    fn send(&mut self, down_track: &DownTrack, FrameRef { group, index }: &FrameRef) {
        let Some(slot) = group.has_events().then(|| group.slot(*index)).flatten() else { return };
        for event in slot.events().iter() {
            if !self.sent.insert(event.id) {
                continue;
            }
            let (frame, zero) = (slot.frame(), group.date_of_zero(slot.frame()));
            let date = zero.plus_micros(frame.pts.micros());
            let ahead = down_track.clock.ahead_of(frame.pts, date, group.header().discontinuity);
            let due = zero.plus_micros(event.due).plus_micros(ahead).0 as f64 / 1e3;
            if !self.channel.queue(Message { due, ..Message::of(event) }.to_json()) {
                // The next keyframe then brings the state again.
                self.sent = SentEvents::default();
            }
        }
    }
}
