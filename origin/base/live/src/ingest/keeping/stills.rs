//! Follows one [`StillEncoder`] from its start in a pause to the publisher's next keyframe.

use bytes::Bytes;
use headwater_media::Codec;

use crate::still::{Encoded, Job, SourceFrame, StillEncoder, StillError};

/// Where a track's keyframes come from.
#[derive(Default)]
pub(super) struct Stills {
    encoder: Option<Box<dyn StillEncoder>>,
    has_failed: bool,
    /// A still is on the bus, so the publisher's delta frames must be re-encoded.
    is_on_air: bool,
    /// A frame is being re-encoded as a keyframe.
    awaits_keyframe: bool,
    still: Still,
}

/// The still of the publisher's last frame.
#[derive(Default)]
enum Still {
    #[default]
    None,
    Requested,
    /// A frame has followed the request.
    Outdated,
    Ready(Codec, Bytes),
}

/// A result that must go to the bus, since the encoder's later frames refer to it.
pub(super) enum Reencoded {
    Frame { frame: SourceFrame, keyframe: bool },
    Still(Codec, Bytes),
}

impl Stills {
    /// Whether no encoder has been tried since the publisher's last keyframe.
    pub(super) fn is_off(&self) -> bool {
        self.encoder.is_none() && !self.has_failed
    }

    pub(super) fn has_encoder(&self) -> bool {
        self.encoder.is_some()
    }

    /// Whether the publisher's delta frames would be decoded wrongly.
    pub(super) fn is_on_air(&self) -> bool {
        self.is_on_air
    }

    pub(super) fn start(&mut self, encoder: Result<Box<dyn StillEncoder>, StillError>) {
        match encoder {
            Ok(encoder) => self.encoder = Some(encoder),
            Err(error) => self.fail(&error),
        }
    }

    /// Passes on a delta frame of the publisher. `is_keyframe_due` counts if it is re-encoded.
    pub(super) fn take_frame(&mut self, frame: SourceFrame, is_keyframe_due: bool) {
        self.still = match self.still {
            Still::Requested | Still::Outdated => Still::Outdated,
            Still::None | Still::Ready(..) => Still::None,
        };
        if !self.is_on_air {
            return self.send(Job::Decode(frame));
        }
        let keyframe = is_keyframe_due && !self.awaits_keyframe;
        self.awaits_keyframe |= keyframe;
        self.send(Job::Reencode { frame, keyframe });
    }

    /// Asks for a still, unless there is one. Only the first is made ahead of its time.
    pub(super) fn request(&mut self, is_keyframe_due: bool) {
        let is_needed = !self.is_on_air || is_keyframe_due && !self.awaits_keyframe;
        if is_needed && self.has_encoder() && matches!(self.still, Still::None) {
            self.still = Still::Requested;
            self.send(Job::Still);
        }
    }

    /// The still, if it is ready. The caller puts it on the bus.
    pub(super) fn take_ready(&mut self) -> Option<(Codec, Bytes)> {
        let Still::Ready(codec, payload) = &self.still else { return None };
        self.is_on_air = true;
        Some((codec.clone(), payload.clone()))
    }

    pub(super) fn receive(&mut self) -> Option<Reencoded> {
        match self.encoder.as_mut()?.receive() {
            Ok(None) => None,
            Ok(Some(Encoded::Frame { frame, keyframe })) => {
                self.awaits_keyframe &= !keyframe;
                Some(Reencoded::Frame { frame, keyframe })
            }
            Ok(Some(Encoded::Still { codec, payload })) => {
                self.still = match self.still {
                    Still::Requested => Still::Ready(codec.clone(), payload.clone()),
                    _ => Still::None,
                };
                self.is_on_air.then_some(Reencoded::Still(codec, payload))
            }
            Err(error) => {
                self.fail(&error);
                None
            }
        }
    }

    fn send(&mut self, job: Job) {
        if let Some(Err(error)) = self.encoder.as_mut().map(|encoder| encoder.send(job)) {
            self.fail(&error);
        }
    }

    fn fail(&mut self, error: &StillError) {
        tracing::warn!(%error, "a pause gets no more keyframes until the publisher's next one");
        metrics::counter!("headwater_ingest_still_failures_total").increment(1);
        *self = Self { has_failed: true, is_on_air: self.is_on_air, ..Self::default() };
    }
}
