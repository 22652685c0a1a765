//! A decoding thread: reads the source, and passes its raw frames to the renditions' threads.
//!
//! A rendition that starts needs raw frames from a keyframe in the past, so it gets a thread of its
//! own. When that has caught up with the stream's first thread, it hands the rendition over and ends.

use std::sync::Arc;

use futures_util::future::OptionFuture;
use headwater_media::bus::FrameRef;
use headwater_media::{Codec, Cursor, GroupHeader, GroupSeq, Item, Start, Track};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::decoder::{Decoded, Decoder, needs_ffmpeg};
use super::ffmpeg::{self, IN_FLIGHT_MAX};
use super::timing::{Position, TimedRawFrame, Timing, position};
use super::{BUILT_IN_ENCODER, TranscodeError, Transcoder};

/// Failures in a row, without a new raw frame, after which the renditions are given up.
const FAILURES_MAX: u32 = 3;

/// The way to one rendition's thread.
struct Output {
    raw_frames: mpsc::Sender<TimedRawFrame>,
    /// What it has got so far.
    last: Option<Position>,
}

/// The thread of a stream that others hand their renditions to, if one runs.
#[derive(Clone, Default)]
pub(super) struct SharedDecoding(Arc<Mutex<Option<First>>>);

struct First {
    /// The newest raw frame that it has begun to pass on.
    position: Position,
    handed_over: Vec<Output>,
}

/// The state of one thread.
pub(super) struct Decoding {
    transcoder: Arc<Transcoder>,
    source: Track,
    cursor: Cursor,
    shared: SharedDecoding,
    is_first: bool,
    outputs: Vec<Output>,
    /// With the header of the group that it started at.
    decoder: Option<(Decoder, GroupHeader)>,
    timing: Timing,
    /// The group of the newest keyframe whose raw frame was passed on, or else the first group.
    restart_at: GroupSeq,
    newest: Option<Position>,
    failures: u32,
    prefers_ffmpeg: bool,
}

impl Decoding {
    /// Decodes from the group `start` on, for the rendition that reads `raw_frames`.
    pub(super) fn new(
        transcoder: Arc<Transcoder>,
        shared: SharedDecoding,
        (source, start): (Track, GroupSeq),
        raw_frames: mpsc::Sender<TimedRawFrame>,
    ) -> Self {
        Self {
            // Its decoder is the faster one.
            prefers_ffmpeg: transcoder.options.encoder != BUILT_IN_ENCODER,
            transcoder,
            cursor: source.read(Start::At(start, 0)),
            source,
            shared,
            is_first: false,
            outputs: vec![Output { raw_frames, last: None }],
            decoder: None,
            timing: Timing::default(),
            restart_at: start,
            newest: None,
            failures: 0,
        }
    }

    /// Runs until the source ends, no rendition is left, or decoding fails repeatedly.
    pub(super) async fn run(mut self) -> Result<(), TranscodeError> {
        while self.has_outputs() {
            let has_room = self.timing.len() < IN_FLIGHT_MAX;
            if !has_room && let Some((decoder, _)) = &mut self.decoder {
                decoder.expect_output();
            }
            let (decoder, outputs) = (&mut self.decoder, &self.outputs);
            let decoded = async { Some(decoder.as_mut()?.0.receive().await) };
            let closed =
                OptionFuture::from(outputs.first().map(|output| output.raw_frames.closed()));
            let step = tokio::select! {
                biased;
                Some(decoded) = decoded => match decoded {
                    Ok(decoded) => {
                        self.pass_on(decoded).await;
                        Ok(())
                    }
                    Err(error) => Err(error),
                },
                item = self.cursor.next(), if has_room => match item {
                    Item::Frame(frame) => self.decode(frame).await,
                    Item::End => return Ok(()),
                    Item::Group { skipped: 0, .. } | Item::GroupEnd(_) => Ok(()),
                    Item::Group { .. } => {
                        self.drop_decoder().await;
                        Ok(())
                    }
                },
                Some(()) = closed => Ok(()),
            };
            if let Err(error) = step {
                self.recover(&error)?;
            }
        }
        Ok(())
    }

    fn has_outputs(&mut self) -> bool {
        self.outputs.retain(|output| !output.raw_frames.is_closed());
        if self.outputs.is_empty() && self.is_first {
            let mut first = self.shared.0.lock();
            self.outputs.extend(first.iter_mut().flat_map(|first| first.handed_over.drain(..)));
            if self.outputs.is_empty() {
                (*first, self.is_first) = (None, false);
            }
        }
        !self.outputs.is_empty()
    }

    async fn decode(&mut self, source: FrameRef) -> Result<(), TranscodeError> {
        let (header, Some(frame)) = (source.group.header(), source.frame()) else { return Ok(()) };
        let continues = |(_, first): &(Decoder, GroupHeader)| {
            (first.epoch, first.discontinuity) == (header.epoch, header.discontinuity)
                && first.config.codec == header.config.codec
        };
        if !self.decoder.as_ref().is_some_and(continues) {
            self.drop_decoder().await;
            if !frame.keyframe {
                return Ok(());
            }
            let codec = &header.config.codec;
            // ffmpeg's VP8 decoder is several times as fast as the built-in one.
            let is_faster = matches!(codec, Codec::Vp8(_))
                && ffmpeg::is_installed(&self.transcoder.options.ffmpeg);
            let decoder = match self.prefers_ffmpeg || is_faster || needs_ffmpeg(codec) {
                true => Decoder::ffmpeg(codec, frame, &self.transcoder.options.ffmpeg)?,
                false => Decoder::built_in(codec)?,
            };
            self.decoder = Some((decoder, header.clone()));
        }
        let Some((decoder, _)) = &mut self.decoder else { return Ok(()) };
        decoder.send(frame)?;
        if decoder.is_stuck() && ffmpeg::is_installed(&self.transcoder.options.ffmpeg) {
            tracing::info!(
                "openh264 cannot decode a frame; ffmpeg, which conceals errors, takes over"
            );
            self.prefers_ffmpeg = true;
            self.restart(self.restart_at);
            return Ok(());
        }
        if decoder.is_stuck() && self.newest.is_none() {
            return Err(TranscodeError::NeedsFfmpeg);
        }
        self.timing.add(source);
        Ok(())
    }

    /// The last raw frame stands in for those that the decoder still holds.
    async fn drop_decoder(&mut self) {
        if self.decoder.take().is_some() {
            self.pass_on((i64::MAX, None)).await;
            self.timing = Timing::default();
        }
    }

    /// Decodes again from the last keyframe, so that no raw frame is missing. If that has not helped
    /// before, goes on with the next group.
    fn recover(&mut self, error: &TranscodeError) -> Result<(), TranscodeError> {
        metrics::counter!("headwater_transcoder_restarts_total", "stage" => "decoder").increment(1);
        self.failures += 1;
        if self.failures > FAILURES_MAX {
            tracing::error!(%error, "cannot decode the video");
            return Err(TranscodeError::NoDecoder);
        }
        tracing::warn!(%error, "restarting the video decoder");
        self.restart(if self.failures == 1 { self.restart_at } else { self.restart_at.next() });
        Ok(())
    }

    fn restart(&mut self, at: GroupSeq) {
        (self.decoder, self.timing, self.restart_at) = (None, Timing::default(), at);
        self.cursor = self.source.read(Start::At(at, 0));
    }

    async fn pass_on(&mut self, (ticks, raw_frame): Decoded) {
        for timed in self.timing.decoded(ticks, raw_frame) {
            let at = position(&timed.source);
            if timed.source.frame().is_some_and(|frame| frame.keyframe) {
                self.restart_at = at.0;
            }
            if self.newest >= Some(at) {
                continue;
            }
            (self.newest, self.failures) = (Some(at), 0);
            if self.is_first
                && let Some(first) = &mut *self.shared.0.lock()
            {
                first.position = at;
                self.outputs.append(&mut first.handed_over);
            }
            for output in self.outputs.iter_mut().filter(|output| output.last < Some(at)) {
                output.last = Some(at);
                // `has_outputs` removes a rendition that has stopped.
                let _ = output.raw_frames.send(timed.clone()).await;
            }
            if !self.is_first {
                self.join_first(at);
            }
        }
    }

    /// Hands the renditions over if the first thread has not gone beyond `at`, or becomes the first.
    fn join_first(&mut self, at: Position) {
        match &mut *self.shared.0.lock() {
            Some(first) if first.position <= at => first.handed_over.append(&mut self.outputs),
            Some(_) => {}
            none => {
                (*none, self.is_first) =
                    (Some(First { position: at, handed_over: Vec::new() }), true)
            }
        }
    }
}

impl Drop for Decoding {
    fn drop(&mut self) {
        if self.is_first {
            *self.shared.0.lock() = None;
        }
    }
}
