//! Converts one track to another codec, keeping its groups and timeline: codec delays are
//! subtracted from timestamps, short gaps are filled with silence, and long ones restart the
//! timeline.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use headwater_live::streams::TranscodedWriter;
use headwater_media::codec::{CodecError, filler};
use headwater_media::event::Events;
use headwater_media::{
    ClockRate, ConfigVersion, DiscontinuitySeq, Frame, GroupHeader, Item, MediaDuration, MediaTime,
    PartPlan, TrackConfig,
};
use thiserror::Error;

use super::AudioOptions;
use super::codecs::{AudioTarget, CodecFailure, Decoder, Encoder, Planes, RATE};

/// Largest gap filled with silence, or overlap dropped. Larger jumps restart the timeline.
const GAP_SAMPLES_MAX: i64 = RATE as i64;
/// Tolerated deviation of timestamps from the sample count: half of the 20 ms lip-sync budget.
const SLACK_SAMPLES: i64 = RATE as i64 / 100;
/// Deviation at which audio is stretched slightly, so that clock drift never causes a gap. Browsers
/// drift by a few seconds per day.
const DRIFT_SAMPLES: i64 = SLACK_SAMPLES / 2;
/// A larger change between two frames is a jump, not drift. The ingest follows a slow clock in
/// steps of up to 7 ms.
const DRIFT_STEP_SAMPLES: u64 = 336;
/// Stretch by at most 1 %, which is inaudible.
const STRETCH_DIVISOR: i64 = 100;

/// After so many frames of the owner's silence, no audio is left in the decoder or the encoder.
const SILENT_FRAMES_MIN: u32 = 4;

/// Source frames whose events wait for an output packet. More come only while none can be written.
const EVENT_FRAMES_MAX: usize = 256;

/// Why some audio was lost. The bridge continues.
#[derive(Debug, Error)]
#[non_exhaustive]
pub(super) enum BridgeError {
    #[error(transparent)]
    Codec(#[from] CodecFailure),
    #[error(transparent)]
    Header(#[from] CodecError),
    #[error(transparent)]
    Write(#[from] headwater_media::bus::WriteError),
}

pub(super) struct Converter {
    target: AudioTarget,
    writer: TranscodedWriter,
    options: AudioOptions,
    chain: Option<Chain>,
    /// The source has the target's codec, so its frames are copied.
    is_copying: bool,
    /// The newest source group whose output group has not started yet.
    next: Option<GroupHeader>,
    /// Those of each source frame, until an output packet takes them.
    events: VecDeque<Events>,
}

/// The decoder and encoder for one source configuration, and their timeline positions.
struct Chain {
    version: ConfigVersion,
    discontinuity: DiscontinuitySeq,
    decoder: Decoder,
    encoder: Encoder,
    config: Arc<TrackConfig>,
    planes: Planes,
    position: Option<Position>,
    /// Deviation of the last frame's timestamp from the sample count.
    offset: i64,
    /// Decoded samples still to drop, because source timestamps overlapped.
    surplus: usize,
    /// Timestamp of the next output packet, at [`RATE`].
    out: i64,
    /// The frame with which the owner fills a pause of AAC, and how many have come in a row.
    silence: Option<Bytes>,
    silent_frames: u32,
}

/// The decoder's position: a start time and the contiguous samples decoded since.
#[derive(Clone, Copy)]
struct Position {
    /// At [`RATE`].
    from: i64,
    samples: i64,
    rate: u32,
}

impl Position {
    fn next(self) -> i64 {
        self.from + self.samples * i64::from(RATE) / i64::from(self.rate.max(1))
    }
}

impl Converter {
    pub(super) fn new(
        target: AudioTarget,
        writer: TranscodedWriter,
        options: AudioOptions,
    ) -> Self {
        let events = VecDeque::new();
        Self { target, writer, options, chain: None, is_copying: false, next: None, events }
    }

    /// Processes the source's next item.
    pub(super) fn push(&mut self, item: Item) -> Result<(), BridgeError> {
        if let Item::Group { group, .. } = &item {
            self.is_copying = self.target.is(&group.header().config.codec);
        }
        if self.is_copying {
            return self.copy(&item);
        }
        match item {
            Item::Group { group, .. } => {
                let header = group.header();
                let same = self.chain.as_ref().is_some_and(|chain| {
                    chain.version == header.config.version
                        && chain.discontinuity == header.discontinuity
                });
                if !same {
                    // End the open group now: a gap may precede the new configuration or timeline.
                    self.writer.end_group();
                    self.chain = None;
                    self.chain = Some(self.build(header)?);
                }
                self.next = Some(header.clone());
                self.end_reached_group();
                Ok(())
            }
            Item::Frame(frame) => {
                let Some(slot) = frame.slot() else { return Ok(()) };
                if !slot.events().is_empty() && self.events.len() < EVENT_FRAMES_MAX {
                    self.events.push_back(slot.events().clone());
                }
                self.convert(slot.frame())
            }
            Item::GroupEnd(_) | Item::End => Ok(()),
        }
    }

    pub(super) fn writer(&self) -> &TranscodedWriter {
        &self.writer
    }

    /// A group begins with its first frame, since the owner adds empty ones to every track itself.
    fn copy(&mut self, item: &Item) -> Result<(), BridgeError> {
        match item {
            Item::Group { group, .. } => {
                self.writer.end_group();
                self.chain = None;
                self.events.clear();
                self.next = Some(group.header().clone());
            }
            Item::Frame(frame) => {
                let Some(slot) = frame.slot() else { return Ok(()) };
                if let Some(header) = self.next.take() {
                    let config = Arc::new(self.copied_config(&header.config));
                    self.writer.begin_group(GroupHeader { config, ..header })?;
                }
                self.writer.append_with(slot.frame().clone(), slot.events().clone())?;
            }
            Item::GroupEnd(_) | Item::End => self.writer.end_group(),
        }
        Ok(())
    }

    /// A playlist's part target must not change, so copies have that of converted frames.
    fn copied_config(&self, source: &TrackConfig) -> TrackConfig {
        let converted = MediaDuration::new(self.parts().target_ticks.into(), ClockRate::OPUS);
        let ticks = converted.to_rate(source.rate).ticks();
        let target_ticks = u32::try_from(ticks).unwrap_or(u32::MAX).max(source.parts.frame_ticks);
        TrackConfig { parts: PartPlan { target_ticks, ..source.parts }, ..source.clone() }
    }

    fn parts(&self) -> PartPlan {
        let frame = self.target.frame_samples().into();
        PartPlan::for_cadence(frame, 1, ClockRate::OPUS, self.options.part_target)
    }

    fn build(&self, header: &GroupHeader) -> Result<Chain, BridgeError> {
        let decoder = Decoder::new(&header.config.codec)?;
        let channels = decoder.channels;
        let encoder = Encoder::new(self.target, channels, self.options.bitrate_bps)?;
        let config = Arc::new(TrackConfig {
            // The output configuration depends only on the source's, so it shares the version.
            version: header.config.version,
            codec: encoder.codec()?,
            rate: ClockRate::OPUS,
            parts: self.parts(),
        });
        Ok(Chain {
            version: header.config.version,
            discontinuity: header.discontinuity,
            decoder,
            encoder,
            config,
            planes: vec![Vec::new(); channels],
            position: None,
            offset: 0,
            surplus: 0,
            out: 0,
            silence: filler::silence(&header.config.codec, 0),
            silent_frames: 0,
        })
    }

    fn convert(&mut self, frame: &Frame) -> Result<(), BridgeError> {
        let Some(chain) = &mut self.chain else { return Ok(()) };
        chain.decode(frame)?;
        let is_silence = chain.silence.as_ref() == Some(&frame.payload);
        chain.silent_frames = if is_silence { chain.silent_frames.saturating_add(1) } else { 0 };
        let size = chain.encoder.frame_samples();
        loop {
            let Some(chain) = &mut self.chain else { return Ok(()) };
            if chain.planes.first().is_none_or(|plane| plane.len() < size) {
                return Ok(());
            }
            let block: Planes =
                chain.planes.iter_mut().map(|plane| plane.drain(..size).collect()).collect();
            let at = chain.out;
            chain.out += i64::try_from(size).unwrap_or(0);
            if let Some(packet) = chain.encoder.encode(&block)? {
                let packet = chain.filler().unwrap_or_else(|| packet.into());
                self.write(at, packet, frame)?;
            }
        }
    }

    /// Appends a packet with timestamp `at`, starting a new group if one is due.
    fn write(&mut self, at: i64, packet: Bytes, source: &Frame) -> Result<(), BridgeError> {
        let Some(chain) = self.chain.as_ref().filter(|_| !self.writer.must_wait()) else {
            return Ok(());
        };
        let size = i64::try_from(chain.encoder.frame_samples()).unwrap_or(960);
        let start = MediaTime::new(at, ClockRate::OPUS);
        let due = self.next.as_ref().is_some_and(|header| {
            let boundary = header.start.to_rate(ClockRate::OPUS).ticks();
            at + size / 2 >= boundary || !self.writer.is_in_group()
        });
        if due && let Some(header) = self.next.take() {
            let ahead = header.start.since(start).micros();
            self.writer.begin_group(GroupHeader {
                start,
                wall: header.wall.plus_micros(-ahead),
                independent: true,
                expected_frames: None,
                config: Arc::clone(&chain.config),
                ..header
            })?;
        }
        let frame = Frame {
            pts: start,
            dts: start,
            duration: MediaDuration::new(size, ClockRate::OPUS),
            keyframe: true,
            capture: source.capture,
            payload: packet,
        };
        let events = self.take_events();
        Ok(self.writer.append_with(frame, events)?)
    }

    /// The events for the next packet. Those of a new group wait for it, since its first frame has the state.
    fn take_events(&mut self) -> Events {
        let (mut taken, mut room) = (Vec::new(), headwater_media::event::FRAME_BYTES_MAX);
        while let Some(events) =
            self.events.pop_front_if(|events| self.next.is_none() && events.cost() <= room)
        {
            room -= events.cost();
            taken.extend_from_slice(&events);
        }
        taken.into()
    }

    /// Ends the output group immediately if it already reaches the source's new group boundary.
    fn end_reached_group(&mut self) {
        let (Some(chain), Some(next)) = (&self.chain, &self.next) else { return };
        let half = i64::try_from(chain.encoder.frame_samples() / 2).unwrap_or(0);
        let boundary = next.start.to_rate(ClockRate::OPUS).ticks();
        if chain.position.is_some() && chain.out + half >= boundary {
            self.writer.end_group();
        }
    }
}

impl Chain {
    /// In a pause of the source: silence that WebRTC leaves out. It comes late, which would make
    /// browsers lengthen their buffers.
    fn filler(&self) -> Option<Bytes> {
        if self.silent_frames < SILENT_FRAMES_MIN {
            return None;
        }
        filler::silence(&self.config.codec, self.config.parts.frame_ticks)
    }

    /// Decodes a frame and aligns it with its timestamp: inserts silence for a gap, drops an
    /// overlap, or restarts after a large jump.
    fn decode(&mut self, frame: &Frame) -> Result<(), BridgeError> {
        let pts = frame.pts.to_rate(ClockRate::OPUS).ticks();
        let gap = self.position.map(|position| pts.saturating_sub(position.next()));
        let before = std::mem::replace(&mut self.offset, gap.unwrap_or(0));
        let drifts = |gap: i64| {
            gap.abs_diff(before) <= DRIFT_STEP_SAMPLES
                && (DRIFT_SAMPLES..=2 * SLACK_SAMPLES).contains(&gap.abs())
        };
        let drift = gap.filter(|gap| drifts(*gap));
        let decoded = self.planes.first().map_or(0, Vec::len);
        let begins = match gap {
            Some(gap) if gap.abs() <= SLACK_SAMPLES || drift.is_some() => false,
            Some(gap) if gap.abs() <= GAP_SAMPLES_MAX => {
                if gap > 0 {
                    for plane in &mut self.planes {
                        plane.resize(plane.len() + usize::try_from(gap).unwrap_or(0), 0.0);
                    }
                } else {
                    self.surplus += usize::try_from(-gap).unwrap_or(0);
                }
                self.position = self
                    .position
                    .map(|position| Position { from: position.from + gap, ..position });
                self.offset = 0;
                false
            }
            _ => {
                self.planes.iter_mut().for_each(Vec::clear);
                self.decoder.restart();
                self.surplus = 0;
                self.position = None;
                true
            }
        };
        let (samples, rate) = self.decoder.decode(&frame.payload, &mut self.planes)?;
        let samples = i64::try_from(samples).unwrap_or(0);
        if begins {
            let delay = self.encoder.delay() + self.decoder.delay();
            let start = pts - i64::try_from(delay).unwrap_or(0);
            // Output timestamps never decrease.
            self.out = start.max(self.out);
        }
        let position = self.position.filter(|position| position.rate == rate);
        let position = position.unwrap_or(Position { from: pts, samples: 0, rate });
        let stretched = drift.map_or(0, |drift| stretch(&mut self.planes, decoded, drift));
        self.position = Some(Position {
            from: position.from + stretched,
            samples: position.samples + samples,
            ..position
        });
        let dropped = self.surplus.min(self.planes.first().map_or(0, Vec::len));
        for plane in &mut self.planes {
            plane.drain(..dropped.min(plane.len()));
        }
        self.surplus -= dropped;
        Ok(())
    }
}

/// Stretches the samples from index `from` on by up to `delta` samples (negative shrinks). Returns
/// the change applied.
fn stretch(planes: &mut Planes, from: usize, delta: i64) -> i64 {
    let length = planes.first().map_or(0, Vec::len).saturating_sub(from);
    let most = i64::try_from(length).unwrap_or(0) / STRETCH_DIVISOR;
    let by = delta.clamp(-most, most);
    let Ok(wanted) = usize::try_from(i64::try_from(length).unwrap_or(0) + by) else { return 0 };
    for plane in planes {
        let old = plane.split_off(from.min(plane.len()));
        let step = old.len().saturating_sub(1) as f32 / wanted.saturating_sub(1).max(1) as f32;
        let at = |n: usize| {
            let position = n as f32 * step;
            let (left, rest) = (position as usize, position.fract());
            let sample = |n: usize| old.get(n).or(old.last()).copied().unwrap_or(0.0);
            sample(left) * (1.0 - rest) + sample(left + 1) * rest
        };
        plane.extend((0..wanted).map(at));
    }
    by
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stretching_is_limited_to_one_percent_and_keeps_the_endpoints() {
        let ramp: Vec<f32> = (0..1_000).map(|n| n as f32).collect();
        for (delta, by) in [(500, 9), (-500, -9), (3, 3), (0, 0)] {
            let mut planes = vec![ramp.clone(); 2];
            assert_eq!(stretch(&mut planes, 100, delta), by);
            let plane = &planes[1];
            assert_eq!(plane.len() as i64, 1_000 + by);
            assert_eq!((plane[99], plane[100]), (99.0, 100.0));
            assert!((plane.last().unwrap() - 999.0).abs() < 0.01);
            let steps = plane.windows(2).map(|pair| pair[1] - pair[0]);
            assert!(steps.into_iter().all(|step| (0.9..1.1).contains(&step)));
        }
    }
}
