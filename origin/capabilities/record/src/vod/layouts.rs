//! The layouts of the MP4 files that were last asked for: a player asks again at every seek.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use headwater_media::StreamName;
use parking_lot::Mutex;

use crate::Timeline;
use crate::archive::Windows;
use crate::download::Mp4File;

const LAYOUTS_MAX: usize = 64;

/// Tells files apart: the stream, the dates, and a hash of the segments.
#[derive(PartialEq)]
pub(super) struct Key(StreamName, [i64; 2], u64);

impl Key {
    /// `timeline` is the last window. The files of the others stand for their segments.
    pub(super) fn new(stream: &StreamName, windows: &Windows, timeline: &Timeline) -> Self {
        let mut hasher = DefaultHasher::new();
        (0..windows.count() - 1).for_each(|number| windows.files(number).hash(&mut hasher));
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
pub(super) struct Layouts(Mutex<VecDeque<(Key, Mp4File)>>);

impl Layouts {
    pub(super) fn get(&self, key: &Key) -> Option<Mp4File> {
        let mut files = self.0.lock();
        let at = files.iter().position(|(known, _)| known == key)?;
        files.make_contiguous()[..=at].rotate_right(1);
        files.front().map(|(_, file)| file.clone())
    }

    /// Keeps a file. All together take no more than `bytes_max`.
    pub(super) fn insert(&self, key: Key, file: Mp4File, bytes_max: u64) {
        let (mut files, mut free) = (self.0.lock(), bytes_max);
        files.retain(|(known, _)| *known != key);
        files.push_front((key, file));
        files.truncate(LAYOUTS_MAX);
        files.retain_mut(|(_, file)| {
            if file.memory() > free {
                file.shrink();
            }
            free.checked_sub(file.memory()).inspect(|left| free = *left).is_some()
        });
    }
}
