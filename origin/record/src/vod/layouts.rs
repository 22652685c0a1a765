//! The layouts of the MP4 files that were last asked for: a player asks again at every seek.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use headwater_media::StreamName;
use parking_lot::Mutex;

use crate::Timeline;
use crate::download::Layout;

const LAYOUTS_MAX: usize = 64;

/// Tells files apart: the stream, the dates, and a hash of the segments.
#[derive(PartialEq)]
pub(super) struct Key(StreamName, [i64; 2], u64);

impl Key {
    pub(super) fn new(stream: &StreamName, timeline: &Timeline) -> Self {
        let mut hasher = DefaultHasher::new();
        for track in timeline.tracks() {
            for entry in timeline.entries(track) {
                (track, entry.recording, entry.segment.seq, entry.segment.bytes).hash(&mut hasher);
            }
        }
        Self(stream.clone(), [timeline.dates.start, timeline.dates.end], hasher.finish())
    }
}

/// The most recently used first.
#[derive(Default)]
pub(super) struct Layouts(Mutex<VecDeque<(Key, Arc<Layout>)>>);

impl Layouts {
    pub(super) fn get(&self, key: &Key) -> Option<Arc<Layout>> {
        let mut layouts = self.0.lock();
        let at = layouts.iter().position(|(known, _)| known == key)?;
        layouts.make_contiguous()[..=at].rotate_right(1);
        layouts.front().map(|(_, layout)| Arc::clone(layout))
    }

    /// Keeps a layout, if all together take no more than `bytes_max`.
    pub(super) fn insert(&self, key: Key, layout: &Arc<Layout>, bytes_max: u64) {
        let (mut layouts, mut bytes) = (self.0.lock(), 0);
        if layout.memory() <= bytes_max {
            layouts.retain(|(known, _)| *known != key);
            layouts.push_front((key, Arc::clone(layout)));
            layouts.truncate(LAYOUTS_MAX);
            layouts.retain(|(_, layout)| {
                bytes += layout.memory();
                bytes <= bytes_max
            });
        }
    }
}
