//! What each keyframe repeats for viewers who join there: the state, and the captions on screen.

use std::collections::BTreeMap;

use headwater_media::event::{Content, Event, Format};

pub(super) const STATE_BYTES_MAX: usize = 64 << 10;
const CAPTIONS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Standing {
    /// The newest event of each track.
    pub(super) state: Vec<Event>,
    captions: Vec<Event>,
}

impl Standing {
    /// Whether the state stays within its limit, in whatever order `coming` takes effect.
    pub(super) fn has_room_for<'a>(&'a self, coming: impl Iterator<Item = &'a Content>) -> bool {
        let mut largest = BTreeMap::new();
        for content in self.state.iter().map(|event| &event.content).chain(coming) {
            if content.is_state && !content.clears_state() {
                let cost = largest.entry((&content.track, content.format as u8)).or_insert(0);
                *cost = content.cost().max(*cost);
            }
        }
        largest.values().sum::<usize>() <= STATE_BYTES_MAX
    }

    /// Takes an event that goes out. One that is older than its track's state does not count as state.
    pub(super) fn note(&mut self, event: &mut Event) {
        let Content { track, format, is_state, .. } = &event.content;
        if *format == Format::Caption && self.captions.iter().all(|known| known.id != event.id) {
            self.captions.retain(|known| known.end() > event.due);
            self.captions.drain(..self.captions.len().saturating_sub(CAPTIONS_MAX - 1));
            self.captions.push(event.clone());
        }
        if !is_state {
            return;
        }
        let is_same =
            |known: &Event| known.content.track == *track && known.content.format == *format;
        if self
            .state
            .iter()
            .any(|known| is_same(known) && (known.at, known.id) > (event.at, event.id))
        {
            event.content.is_state = false;
            return;
        }
        self.state.retain(|known| !is_same(known));
        self.state.extend((!event.content.clears_state()).then(|| event.clone()));
    }

    /// For a keyframe that is shown at `time`.
    pub(super) fn repeats(&self, time: i64) -> impl Iterator<Item = Event> {
        let state = self.state.iter().map(move |event| (event, event.due.max(time)));
        let captions = self.captions.iter().filter(move |event| event.end() > time);
        let all = state.chain(captions.map(|event| (event, event.due)));
        all.map(|(event, due)| Event { due, is_repeat: true, ..event.clone() })
    }
}
