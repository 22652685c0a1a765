//! Decides at which node a stream's rendition runs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::video::Transcoder;
use crate::video::capacity::{Need, Slot};
use crate::video::helpers::Helpers;

/// For how long a stream does without a helper that has failed it.
const AVOIDANCE: Duration = Duration::from_secs(30);

/// Where a rendition runs.
pub(super) enum Place {
    Here { _slot: Slot },
    Helper(Helper),
}

/// Counted in a gauge until it is dropped.
pub(super) struct Helper {
    pub(super) node: u64,
    pub(super) helpers: Arc<dyn Helpers>,
}

impl Drop for Helper {
    fn drop(&mut self) {
        metrics::gauge!("headwater_renditions_elsewhere").decrement(1.0);
    }
}

/// One stream's view of the nodes.
pub(super) struct Placing {
    transcoder: Arc<Transcoder>,
    pub(super) helpers: Option<Arc<dyn Helpers>>,
    /// The source needs an ffmpeg that this node does not have.
    pub(super) lacks_ffmpeg: bool,
    /// Each until when.
    avoided: Vec<(u64, Instant)>,
    unmet_millicores: u32,
}

impl Placing {
    pub(super) fn new(transcoder: Arc<Transcoder>) -> Self {
        let avoided = Vec::new();
        Self { transcoder, helpers: None, lacks_ffmpeg: false, avoided, unmet_millicores: 0 }
    }

    /// Here if it fits, or else at a helper. Without one it is tried here, since needs are estimates.
    pub(super) fn place(&self, need: &Need, now: Instant) -> Option<Place> {
        let fitting = self.fits_here(need, now).then(|| self.here(need)).flatten();
        fitting.or_else(|| self.at_helper(need, now)).or_else(|| self.here(need))
    }

    pub(super) fn here(&self, need: &Need) -> Option<Place> {
        let slot = (!self.lacks_ffmpeg).then(|| self.transcoder.reserve(need))??;
        Some(Place::Here { _slot: slot })
    }

    fn at_helper(&self, need: &Need, now: Instant) -> Option<Place> {
        let helper = Helper { node: self.helper(need, now)?, helpers: self.helpers.clone()? };
        metrics::gauge!("headwater_renditions_elsewhere").increment(1.0);
        Some(Place::Helper(helper))
    }

    pub(super) fn fits_here(&self, need: &Need, now: Instant) -> bool {
        !self.lacks_ffmpeg && self.transcoder.spare_millicores(now) >= need.millicores
    }

    pub(super) fn helper(&self, need: &Need, now: Instant) -> Option<u64> {
        let avoided = self.avoided.iter().filter(|(_, until)| now < *until);
        let avoided: Vec<_> = avoided.map(|(node, _)| *node).collect();
        self.helpers.as_ref()?.choose(need, &avoided)
    }

    /// A rendition has failed or fallen behind there.
    pub(super) fn avoid(&mut self, place: &Place, now: Instant) {
        self.avoided.retain(|(_, until)| now < *until);
        match place {
            Place::Here { .. } => self.transcoder.capacity.lock().note_overload(now),
            Place::Helper(helper) => self.avoided.push((helper.node, now + AVOIDANCE)),
        }
    }

    /// Takes the needs of the stream's renditions that run nowhere.
    pub(super) fn set_unmet(&mut self, millicores: u32) {
        let old = std::mem::replace(&mut self.unmet_millicores, millicores);
        if old != millicores {
            self.transcoder.capacity.lock().replace_unmet(old, millicores);
        }
    }
}

impl Drop for Placing {
    fn drop(&mut self) {
        self.set_unmet(0);
    }
}
