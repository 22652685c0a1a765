//! Dates the frames of an angle by their capture, not by their arrival, so that all angles have one clock.

use headwater_media::codec::time_code;
use headwater_media::{Epoch, MediaDuration, MediaTime};

use super::StreamCore;
use super::track::MappedFrame;
use crate::events::Angle;

/// Time codes are local time, and all time zones differ by multiples of this.
const ZONE_STEP_MICROS: i64 = 900_000_000;
/// An encoder's clock that gives another delay is not set.
const PLAUSIBLE_MICROS: std::ops::Range<i64> = -200_000..10_000_000;
/// Time codes count whole frames, and players dislike dates that move.
const TOLERANCE_MICROS: u64 = 45_000;

impl StreamCore {
    fn angle(&self) -> Angle {
        self.settings.read().angles.get(self.broadcast.name()).copied().unwrap_or_default()
    }

    /// The previous owner's dates had the offset taken off already.
    pub(super) fn inherit_offset(&mut self) {
        self.zero = self.zero.map(|zero| zero.plus_micros(self.angle().offset.as_micros() as i64));
    }

    /// See [`crate::ingest::Publisher::note_encoder_clock`].
    pub(crate) fn note_encoder_clock(&mut self, epoch: Epoch, ahead: i64) {
        if let Some(session) = self.session(epoch) {
            session.encoder_clock = Some(ahead);
        }
    }

    /// Sets the delay for the groups that begin with this frame of the leader `n`.
    pub(super) fn update_delay(&mut self, n: usize, frame: &MappedFrame) {
        let angle = self.angle();
        let measured = angle.uses_encoder_clock.then(|| self.measure_delay(n, frame)).flatten();
        let plausible = measured.filter(|delay| PLAUSIBLE_MICROS.contains(delay));
        if measured != plausible {
            let text = "the encoder's clock or time code is not the time of day, so this angle goes by its \
                        offset in [[angles]]: set the encoder's clock by NTP";
            self.warn("encoder_clock", text.into());
        }
        let Some(session) = &mut self.session else { return };
        let known =
            session.measured_delay.filter(|_| angle.uses_encoder_clock && measured == plausible);
        let is_steady =
            |known: &i64| plausible.is_none_or(|new| new.abs_diff(*known) <= TOLERANCE_MICROS);
        session.measured_delay = known.filter(is_steady).or(plausible);
        session.clock.delay = session.measured_delay.unwrap_or(angle.offset.as_micros() as i64);
    }

    /// How much earlier the encoder's clock dates the frame than its arrival does.
    fn measure_delay(&self, n: usize, frame: &MappedFrame) -> Option<i64> {
        let session = self.session.as_ref()?;
        let track = session.tracks.get(n)?;
        let (codec, rate) = (track.codec.as_ref()?, track.rate()?);
        let time = MediaTime::new(frame.pts, rate).micros();
        let frame_micros = MediaDuration::new(track.plan?.frame_ticks.into(), rate).micros();
        let of_protocol =
            || Some(session.encoder_clock?.saturating_add(time - session.clock.position()?.0));
        let captured = time_code::read(codec, &frame.payload, frame_micros).or_else(of_protocol)?;
        let arrived = session.clock.wall(time).0 + session.clock.delay;
        let delay = arrived.saturating_sub(captured).rem_euclid(ZONE_STEP_MICROS);
        Some(if delay > ZONE_STEP_MICROS / 2 { delay - ZONE_STEP_MICROS } else { delay })
    }
}
