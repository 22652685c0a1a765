//! Splits AAC (ADTS) and Opus PES packets into timestamped frames. Formats that need conversion are
//! in `converted_audio`.

use bytes::{Bytes, BytesMut};
use headwater_media::codec::CodecError;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::aac::adts::{AdtsFrame, AdtsFrames};
use headwater_media::codec::opus::{OpusConfig, packet_duration_samples};
use headwater_media::ts::{OpusUnits, Pes};
use headwater_media::{ClockRate, Codec, MediaDuration, MediaTime};

/// Opus pre-skip in 48 kHz samples. MPEG-TS does not signal it; encoders use this value (the 3840
/// of RFC 7845 §4.2 applies only to seeking).
const OPUS_PRE_SKIP: u16 = 312;

/// The result of parsing one audio PES packet.
#[derive(Default)]
pub(super) struct ParsedAudio {
    pub(super) codec: Option<Codec>,
    pub(super) frames: Vec<(MediaTime, Bytes)>,
    /// Frames before the first timestamp.
    pub(super) untimed: usize,
    pub(super) error: Option<CodecError>,
}

impl ParsedAudio {
    /// Adds an AAC block at `next`, and advances `next` by its duration.
    pub(super) fn push_aac(
        &mut self,
        block: Bytes,
        config: &AacConfig,
        next: &mut Option<MediaTime>,
    ) {
        match next.zip(ClockRate::new(config.sample_rate)) {
            Some((time, rate)) => {
                self.frames.push((time, block));
                *next = Some(time.plus(MediaDuration::new(config.frame_samples.into(), rate)));
            }
            None => self.untimed += 1,
        }
    }

    /// Records an error, unless there is an earlier one.
    pub(super) fn fail(&mut self, error: CodecError) {
        self.error.get_or_insert(error);
    }
}

/// ADTS frames, which may span PES packets.
#[derive(Default)]
pub(super) struct AdtsStream {
    carry: BytesMut,
    /// Time of the next frame, unless it has its own PTS.
    next: Option<MediaTime>,
    config: Option<AacConfig>,
}

impl AdtsStream {
    /// After a loss: discards the partial frame and waits for the next PTS.
    pub(super) fn reset(&mut self) {
        self.carry.clear();
        self.next = None;
    }

    pub(super) fn push(&mut self, pes: &Pes) -> ParsedAudio {
        let mut parsed = ParsedAudio::default();
        // The PTS applies to the first frame that starts in the PES (ISO/IEC 13818-1 §2.4.3.7).
        let mut own = pes.pts.map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO));
        let begins = self.carry.len();
        self.carry.extend_from_slice(&pes.data);
        let data = self.carry.split().freeze();
        let mut frames = AdtsFrames::new(&data);
        while let Some(frame) = frames.next() {
            let frame = match frame {
                Ok(frame) => frame,
                Err(error) => {
                    parsed.fail(error);
                    continue;
                }
            };
            let end = data.len() - frames.remainder().len();
            if end >= begins + frame.header.frame_bytes
                && let Some(time) = own.take()
            {
                self.next = Some(time);
            }
            self.take(&frame, data.slice_ref(frame.data), &mut parsed);
        }
        if frames.skipped() > 0 {
            let value = frames.skipped() as u64;
            let what = "bytes between ADTS frames";
            parsed.fail(CodecError::Invalid { what, value });
        }
        // Keep a frame that continues in the next PES.
        self.carry.extend_from_slice(frames.remainder());
        parsed
    }

    fn take(&mut self, frame: &AdtsFrame<'_>, payload: Bytes, parsed: &mut ParsedAudio) {
        let (config, payload) = match AacConfig::from_adts(frame, self.config.as_ref()) {
            Ok((config, data)) => (config, payload.slice_ref(data)),
            Err(error) => return parsed.fail(error),
        };
        parsed.push_aac(payload, &config, &mut self.next);
        if self.config.as_ref() != Some(&config) {
            self.config = Some(config.clone());
            parsed.codec = Some(Codec::Aac(config));
        }
    }
}

pub(super) fn opus(pes: &Pes, channels: u8, configured: &mut bool) -> ParsedAudio {
    let mut parsed = ParsedAudio::default();
    if !std::mem::replace(configured, true) {
        let config = OpusConfig { channels, pre_skip: OPUS_PRE_SKIP, input_sample_rate: 48_000 };
        parsed.codec = Some(Codec::Opus(config));
    }
    let mut next = pes.pts.map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO));
    for unit in OpusUnits::new(pes.data.clone()) {
        match (unit, next) {
            (Ok(packet), Some(time)) => match packet_duration_samples(&packet) {
                Ok(samples) => {
                    next = Some(time.plus(MediaDuration::new(samples.into(), ClockRate::OPUS)));
                    parsed.frames.push((time, packet));
                }
                Err(error) => parsed.fail(error),
            },
            (Ok(_), None) => parsed.untimed += 1,
            (Err(_), _) => parsed.fail(CodecError::Truncated("an Opus access unit")),
        }
    }
    parsed
}

#[cfg(test)]
mod tests {
    use headwater_media::codec::aac::adts::write_adts_header;

    use super::*;

    fn aac() -> AacConfig {
        AacConfig::lc(48_000, 2).unwrap()
    }

    fn adts(frames: u8) -> Vec<u8> {
        let mut bytes = Vec::new();
        for number in 0..frames {
            bytes.extend_from_slice(&write_adts_header(&aac(), 100).unwrap());
            bytes.extend_from_slice(&[number; 100]);
        }
        bytes
    }

    fn pes(pts: Option<i64>, data: &[u8]) -> Pes {
        Pes { pid: 1, pts, dts: pts, data: Bytes::copy_from_slice(data), random_access: true }
    }

    fn parsed(parsed: &ParsedAudio) -> Vec<(i64, u8)> {
        parsed.frames.iter().map(|(time, payload)| (time.ticks(), payload[0])).collect()
    }

    #[test]
    fn several_frames_in_a_pes_get_times_of_their_own() {
        let mut stream = AdtsStream::default();
        let first = stream.push(&pes(Some(9_000), &adts(3)));
        assert_eq!(parsed(&first), [(9_000, 0), (10_920, 1), (12_840, 2)]);
        assert_eq!(first.codec, Some(Codec::Aac(aac())));
        let second = stream.push(&pes(Some(14_760), &adts(1)));
        assert_eq!((parsed(&second), second.codec), (vec![(14_760, 0)], None));
    }

    #[test]
    fn a_frame_spanning_two_pes_packets_keeps_its_time() {
        let bytes = adts(3);
        let mut stream = AdtsStream::default();
        let first = stream.push(&pes(Some(9_000), &bytes[..150]));
        assert_eq!(parsed(&first), [(9_000, 0)]);
        // The PTS applies to the first frame that starts in the PES.
        let second = stream.push(&pes(Some(50_000), &bytes[150..]));
        assert_eq!(parsed(&second), [(10_920, 1), (50_000, 2)]);
        assert!(second.error.is_none() && stream.carry.is_empty());
    }

    #[test]
    fn after_a_loss_frames_wait_for_a_pts_and_garbage_is_skipped() {
        let mut stream = AdtsStream::default();
        assert_eq!(stream.push(&pes(None, &adts(2))).untimed, 2);
        stream.push(&pes(Some(0), &adts(2)));
        stream.reset();
        let mut bytes = vec![0x55; 40];
        bytes.extend_from_slice(&adts(2));
        let after = stream.push(&pes(Some(90_000), &bytes));
        assert_eq!(parsed(&after), [(90_000, 0), (91_920, 1)]);
        assert!(after.error.is_some());
    }
}
