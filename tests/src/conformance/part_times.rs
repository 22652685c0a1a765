//! Records when the last frame of each part reached the frame bus. Part boundaries are derived from
//! the documented rule, independently of the packager.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use headwater_media::{Item, Start, Track};

/// Completion times of parts, by media sequence number and part index.
#[derive(Clone, Debug, Default)]
pub struct PartTimes {
    known: Arc<Mutex<HashMap<(u64, u64), Instant>>>,
}

impl PartTimes {
    /// Spawns a task that watches `track` until it ends.
    #[must_use]
    pub fn watch(track: &Track) -> Self {
        let part_times = Self::default();
        let (writing, mut cursor) = (part_times.clone(), track.read(Start::Oldest));
        tokio::spawn(async move {
            let (mut part, mut ticks) = (0u64, 0u64);
            loop {
                match cursor.next().await {
                    Item::Group { .. } => (part, ticks) = (0, 0),
                    Item::Frame(at) => {
                        let Some(frame) = at.frame() else { continue };
                        ticks += u64::try_from(frame.duration.ticks()).unwrap_or(0);
                        if at.group.header().config.parts.is_full(ticks) {
                            writing.record(at.group.seq().0, part);
                            (part, ticks) = (part + 1, 0);
                        }
                    }
                    Item::GroupEnd(group) if ticks > 0 => writing.record(group.seq().0, part),
                    Item::GroupEnd(_) => {}
                    Item::End => return,
                }
            }
        });
        part_times
    }

    fn record(&self, group: u64, part: u64) {
        let now = Instant::now();
        if let Ok(mut known) = self.known.lock() {
            known.insert((group, part), now);
        }
    }

    /// When the part's last frame arrived, if it has.
    #[must_use]
    pub fn of(&self, msn: u64, part: u64) -> Option<Instant> {
        self.known.lock().ok()?.get(&(msn, part)).copied()
    }
}
