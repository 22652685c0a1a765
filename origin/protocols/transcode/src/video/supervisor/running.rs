//! A rendition that is being transcoded, here or at a helper, and may move between the two.

use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_media::{ConfigVersion, GroupSeq, Track};

use super::Supervisor;
use super::placing::Place;
use crate::video::capacity::Need;
use crate::video::elsewhere::Elsewhere;
use crate::video::encoding::{Control, Setup, Sink};
use crate::video::helpers::Job;
use crate::video::ladder::Rung;
use crate::video::overload::Lag;
use crate::video::timing::Position;
use crate::video::writing::Writing;
use crate::video::{TranscodeError, thread};

/// What stays the same when a rendition moves.
#[derive(Clone)]
pub(super) struct Rendition {
    pub(super) rung: Rung,
    pub(super) need: Need,
    pub(super) first_version: ConfigVersion,
    pub(super) track: Track,
    pub(super) writing: Arc<Writing>,
}

/// A rendition at one place. Dropping it stops the work there.
pub(super) struct Running {
    pub(super) rendition: Rendition,
    pub(super) place: Place,
    /// The first frame that is encoded there.
    pub(super) from: Position,
    pub(super) control: Arc<Control>,
    pub(super) lag: Lag,
    /// It was stopped in order to go on at another place.
    pub(super) is_moving: bool,
    /// The places in a row before this one that gave no frame.
    pub(super) fruitless_places: u32,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.control.cancel.cancel();
    }
}

impl Running {
    pub(super) fn new(rendition: Rendition, place: Place, from: Position) -> Self {
        let (control, lag) = Default::default();
        Self { rendition, place, from, control, lag, is_moving: false, fruitless_places: 0 }
    }

    /// Starts the work. The future has its outcome.
    pub(super) fn begin(
        &self,
        supervisor: &Supervisor,
        source: &Track,
    ) -> BoxFuture<'static, Result<(), TranscodeError>> {
        let Rendition { rung, need, first_version, track, writing } = self.rendition.clone();
        let (from, control) = (self.from, Arc::clone(&self.control));
        let (start, keyframe_requests) = (keyframe_for(source, from.0), track.keyframe_requests());
        let Place::Helper(helper) = &self.place else {
            let (transcoder, sink) = (Arc::clone(&supervisor.transcoder), Sink::Track(writing));
            let setup =
                Setup { transcoder, rung, first_version, from, sink, keyframe_requests, control };
            let shared = supervisor.decoding.clone();
            return thread::transcode(setup, shared, (source.clone(), start)).boxed();
        };
        let stream = supervisor.broadcast.name().clone();
        let (first_version, from) = (first_version.0, (from.0.0, from.1));
        let link =
            helper.helpers.start(helper.node, Job { stream, need, rung, first_version, from });
        let elsewhere = Elsewhere { source: source.clone(), writing, control };
        elsewhere.run(link, start, keyframe_requests).boxed()
    }

    /// The helper's id, for the log.
    pub(super) fn helper(&self) -> Option<u64> {
        match &self.place {
            Place::Here { .. } => None,
            Place::Helper(helper) => Some(helper.node),
        }
    }
}

/// The group at which decoding must begin to get the frames of the group `wanted`.
fn keyframe_for(source: &Track, wanted: GroupSeq) -> GroupSeq {
    if source.group(wanted).is_none() {
        return wanted;
    }
    let window = source.window();
    let found = window.iter().rfind(|group| group.seq() <= wanted && group.header().independent);
    found.map_or(wanted, |group| group.seq())
}
