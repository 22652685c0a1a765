//! Whether what a request selects may still grow.

use super::Visit;
use crate::{Selection, Timeline};

/// A clip that ended this recently may lack its last segment.
const UPLOAD_DELAY_MICROS: i64 = 15_000_000;

/// Take it before the index is read: a recording that ends meanwhile has more than was read.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    selection: Selection,
    is_over: bool,
}

impl Progress {
    pub(super) fn of(visit: &Visit<'_>, selection: Selection) -> Self {
        let running = visit.recordings.running(&visit.target.stream);
        let is_over = match selection {
            Selection::Recording(id) | Selection::Dvr(id, _) => running != Some(id),
            Selection::Clip(_, to) => {
                running.is_none()
                    || visit.context.clock.now().micros_since(to) > UPLOAD_DELAY_MICROS
            }
        };
        Self { selection, is_over }
    }

    pub(super) fn is_complete(self, timeline: &Timeline) -> bool {
        self.is_over || matches!(self.selection, Selection::Clip(_, to) if timeline.reaches(to))
    }
}
