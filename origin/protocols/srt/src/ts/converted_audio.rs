//! Audio formats that no output carries: LATM is unwrapped to raw AAC; MPEG audio and AC-3 are
//! transcoded to AAC.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{Bytes, BytesMut};
use headwater_live::recode::{NewRecoder, Recoder, SourceHeader};
use headwater_media::codec::CodecError;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::aac::latm::{self, LatmStream};
use headwater_media::ts::{Pes, StreamFormat};
use headwater_media::{ClockRate, Codec, MediaDuration, MediaTime};
use tokio::sync::Mutex;

use super::audio::ParsedAudio;

/// Upper bound of the frame size in these formats.
const FRAME_BYTES_MAX: usize = 16 << 10;

/// Splits frames at sync words. Frames may span PES packets.
#[derive(Default)]
struct SyncedFrames {
    carry: BytesMut,
}

impl SyncedFrames {
    /// Calls `each` for every complete frame; the first one that starts in `pes` gets its PTS.
    /// `size` returns the length of the frame at the start of a slice, if there is one.
    fn push(
        &mut self,
        pes: &Pes,
        size: impl Fn(&[u8]) -> Option<usize>,
        mut each: impl FnMut(Result<(Bytes, Option<MediaTime>), CodecError>),
    ) {
        let mut begins = self.carry.len();
        let mut time = pes.pts.map(|ticks| MediaTime::new(ticks, ClockRate::VIDEO));
        self.carry.extend_from_slice(&pes.data);
        let mut skipped = 0;
        // A header fits in eight bytes. When resyncing, the next header must confirm it.
        while self.carry.len() >= 8 {
            let bytes = size(&self.carry).filter(|bytes| (4..=FRAME_BYTES_MAX).contains(bytes));
            let next = bytes.and_then(|bytes| self.carry.get(bytes..));
            let is_valid =
                skipped == 0 || next.is_some_and(|next| next.len() < 8 || size(next).is_some());
            match bytes {
                Some(bytes) if self.carry.len() < bytes => break,
                Some(bytes) if is_valid => {
                    if skipped > 0 {
                        let what = "bytes between audio frames";
                        each(Err(CodecError::Invalid { what, value: skipped }));
                        skipped = 0;
                    }
                    let own = if begins == 0 { time.take() } else { None };
                    each(Ok((self.carry.split_to(bytes).freeze(), own)));
                    begins = begins.saturating_sub(bytes);
                }
                _ => {
                    skipped += 1;
                    drop(self.carry.split_to(1));
                    begins = begins.saturating_sub(1);
                }
            }
        }
    }
}

/// AAC in LATM.
#[derive(Default)]
pub(super) struct LatmAudio {
    frames: SyncedFrames,
    stream: LatmStream,
    config: Option<AacConfig>,
    /// Time of the next block, unless it has its own PTS.
    next: Option<MediaTime>,
}

impl LatmAudio {
    pub(super) fn reset(&mut self) {
        (self.frames, self.next) = (SyncedFrames::default(), None);
    }

    pub(super) fn push(&mut self, pes: &Pes) -> ParsedAudio {
        let mut parsed = ParsedAudio::default();
        let Self { frames, stream, config, next } = self;
        frames.push(pes, latm::frame_bytes, |frame| {
            let blocks = frame.and_then(|(frame, time)| {
                *next = time.or(*next);
                stream.take(&frame)
            });
            let blocks = blocks.unwrap_or_else(|error| {
                parsed.fail(error);
                Vec::new()
            });
            let Some(current) = stream.config() else { return };
            if config.as_ref() != Some(current) {
                *config = Some(current.clone());
                parsed.codec = Some(Codec::Aac(current.clone()));
            }
            for block in blocks {
                parsed.push_aac(block, current, next);
            }
        });
        parsed
    }
}

/// MPEG audio or AC-3, transcoded to AAC.
pub(super) struct TranscodedAudio {
    codec: StreamFormat,
    frames: SyncedFrames,
    /// The transcoder and the source format that it was created for.
    /// The mutex is never locked: it keeps `TsIngest` `Sync`.
    recoder: Option<(SourceHeader, Mutex<Box<dyn Recoder>>)>,
    new_recoder: NewRecoder,
    /// Time of the next frame, unless it has its own PTS.
    next: Option<MediaTime>,
}

impl TranscodedAudio {
    pub(super) fn new(codec: StreamFormat, new_recoder: NewRecoder) -> Self {
        Self { codec, frames: SyncedFrames::default(), recoder: None, new_recoder, next: None }
    }

    pub(super) fn reset(&mut self) {
        (self.frames, self.next) = (SyncedFrames::default(), None);
    }

    pub(super) fn push(&mut self, pes: &Pes) -> ParsedAudio {
        let mut parsed = ParsedAudio::default();
        let mut frames = std::mem::take(&mut self.frames);
        let codec = self.codec;
        let size =
            |data: &[u8]| SourceHeader::parse(codec, data).ok().map(|header| header.frame_bytes());
        frames.push(pes, size, |frame| {
            let taken = frame.and_then(|(frame, time)| {
                self.next = time.or(self.next);
                self.take(&frame, &mut parsed)
            });
            if let Err(error) = taken {
                parsed.fail(error);
            }
        });
        self.frames = frames;
        parsed
    }

    fn take(&mut self, frame: &[u8], parsed: &mut ParsedAudio) -> Result<(), CodecError> {
        let header = SourceHeader::parse(self.codec, frame)?;
        if matches!(header, SourceHeader::Ac3(header) if header.dependent) {
            // Dependent substreams only add channels, and the output is at most stereo.
            return Ok(());
        }
        let (samples, rate) = header.length();
        let Some((time, rate)) = self.next.zip(ClockRate::new(rate)) else {
            parsed.untimed += 1;
            return Ok(());
        };
        self.next = Some(time.plus(MediaDuration::new(samples.into(), rate)));
        if self.recoder.as_ref().is_none_or(|(known, _)| !known.is_compatible(&header)) {
            let recoder = (self.new_recoder)(&header).map_err(|error| {
                tracing::debug!(%error, "no decoder");
                CodecError::Unsupported("this form of MPEG audio or AC-3")
            })?;
            parsed.codec = recoder.codec();
            self.recoder = Some((header, Mutex::new(recoder)));
        }
        let Some((_, recoder)) = &mut self.recoder else { return Ok(()) };
        const BROKEN: CodecError = CodecError::Truncated("a frame of MPEG audio or AC-3");
        // A panic in a third-party decoder must not stop the task that serves all callers.
        let output = catch_unwind(AssertUnwindSafe(|| recoder.get_mut().push(frame, time)));
        let Ok(output) = output else {
            self.recoder = None;
            tracing::warn!("an audio decoder panicked and is restarted");
            return Err(BROKEN);
        };
        let output = output.map_err(|error| {
            tracing::debug!(%error, "an audio frame cannot be decoded");
            BROKEN
        })?;
        parsed.frames.extend(output);
        Ok(())
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    /// Silent MP2 at 48 kHz, 192 kb/s, stereo: no bits are allocated to any subband.
    fn silence(frames: usize) -> Vec<u8> {
        let mut frame = vec![0; 576];
        frame[..4].copy_from_slice(&[0xff, 0xfd, 0xa4, 0x04]);
        frame.repeat(frames)
    }

    fn pes(pts: Option<i64>, data: &[u8]) -> Pes {
        Pes { pid: 1, pts, dts: pts, data: Bytes::copy_from_slice(data), random_access: true }
    }

    #[test]
    fn mp2_is_transcoded_to_aac_with_matching_timestamps() {
        let mut audio =
            TranscodedAudio::new(StreamFormat::MpegAudio, headwater_transcode::audio::aac_recoder);
        let bytes = silence(100);
        let (mut frames, mut codecs) = (Vec::new(), 0);
        for (number, piece) in bytes.chunks(1_000).enumerate() {
            // The first frame that starts in this piece.
            let first = (number * 1_000).div_ceil(576) as i64;
            let parsed = audio.push(&pes(Some(90_000 + first * 2_160), piece));
            assert!(parsed.error.is_none() && parsed.untimed == 0, "{:?}", parsed.error);
            codecs += usize::from(matches!(parsed.codec, Some(Codec::Aac(_))));
            frames.extend(parsed.frames.into_iter().map(|(time, _)| time.ticks()));
        }
        assert_eq!(codecs, 1);
        assert!((105..=112).contains(&frames.len()), "{}", frames.len());
        assert!(frames.windows(2).all(|pair| pair[1] - pair[0] == 1_024));
        // 1 s minus the encoder delay.
        assert!((46_900..=49_024).contains(&frames[0]), "{}", frames[0]);
    }

    #[test]
    fn garbage_between_frames_is_skipped() {
        let mut audio =
            TranscodedAudio::new(StreamFormat::MpegAudio, headwater_transcode::audio::aac_recoder);
        let bytes = [&silence(3)[..], &[0x55; 700], &silence(3)].concat();
        let parsed = audio.push(&pes(Some(0), &bytes));
        assert!(matches!(parsed.error, Some(CodecError::Invalid { value: 700, .. })));
        assert!(!parsed.frames.is_empty());
        for at in 0..bytes.len() {
            audio.push(&pes(None, &bytes[at..]));
            assert!(audio.frames.carry.len() <= FRAME_BYTES_MAX);
        }
    }
}
