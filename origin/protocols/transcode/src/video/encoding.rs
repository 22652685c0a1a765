//! A rendition's thread: scales and encodes raw frames, and passes them to the rendition's track.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use headwater_media::bus::FrameRef;
use headwater_media::codec::{CodecError, h264, sei};
use headwater_media::{Codec, ConfigVersion, Frame, GroupHeader, PlannedRendition, TrackConfig};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::colors::Colors;
use super::encoder::Encoder;
use super::ffmpeg::IN_FLIGHT_MAX;
use super::helpers::Piece;
use super::ladder::Rung;
use super::raw_frame::Scaler;
use super::timing::{Position, TimedRawFrame, position};
use super::writing::{Encoded, Writing};
use super::{TranscodeError, Transcoder};

/// Minimum time from a keyframe to one that a viewer requested. Each costs all viewers bitrate.
const KEYFRAME_SPACING_MICROS: i64 = 500_000;
/// Failures in a row, without a frame, after which the rendition is given up.
const FAILURES_MAX: u32 = 2;

/// How the supervisor ends a rendition's thread.
#[derive(Default)]
pub(super) struct Control {
    /// Stop before the next group.
    pub(super) is_idle: AtomicBool,
    /// Stop now.
    pub(super) cancel: CancellationToken,
}

/// Where encoded frames go.
pub(super) enum Sink {
    /// This node owns the stream.
    Track(Arc<Writing>),
    /// This node is a helper.
    Owner(mpsc::Sender<Piece>),
}

impl Sink {
    fn wants(&self, source: &GroupHeader) -> bool {
        match self {
            Self::Track(writing) => writing.writer.wants(source),
            Self::Owner(_) => true,
        }
    }

    async fn write(&self, encoded: Encoded) -> Result<(), TranscodeError> {
        let owner = match self {
            Self::Track(writing) => return writing.write(encoded).await,
            Self::Owner(owner) => owner,
        };
        let group = encoded.header.map(|header| Piece::Group(header, encoded.source.index));
        for piece in group.into_iter().chain([Piece::Frame(encoded.frame)]) {
            owner.send(piece).await.map_err(|_| TranscodeError::NoOwner)?;
        }
        Ok(())
    }
}

/// What a rendition's thread works with.
pub(super) struct Setup {
    pub(super) transcoder: Arc<Transcoder>,
    pub(super) rung: Rung,
    /// See [`Rung::plan`].
    pub(super) first_version: ConfigVersion,
    /// The first frame to encode. It lies within a group if the rendition has moved here.
    pub(super) from: Position,
    pub(super) sink: Sink,
    pub(super) keyframe_requests: watch::Receiver<u64>,
    pub(super) control: Arc<Control>,
}

/// An encoder, for one configuration of the source.
struct Session {
    encoder: Encoder,
    plan: PlannedRendition,
    source: Arc<TrackConfig>,
    colors: Colors,
    units: h264::AccessUnits,
    config: Option<Arc<TrackConfig>>,
    /// The scaled raw frames that are in the encoder.
    in_flight: VecDeque<TimedRawFrame>,
}

struct Encoding {
    setup: Setup,
    scaler: Scaler,
    session: Option<Session>,
    /// The source frame of the last raw frame, unless the rest of its group is skipped.
    previous: Option<FrameRef>,
    last_keyframe_micros: i64,
    failures: u32,
}

/// Encodes `raw_frames` until [`Control`] says otherwise.
pub(super) async fn run(
    setup: Setup,
    raw_frames: mpsc::Receiver<TimedRawFrame>,
) -> Result<(), TranscodeError> {
    let mut encoding = Encoding {
        setup,
        scaler: Scaler::default(),
        session: None,
        previous: None,
        last_keyframe_micros: 0,
        failures: 0,
    };
    let cancel = encoding.setup.control.cancel.clone();
    let outcome = cancel.run_until_cancelled(encoding.run(raw_frames)).await;
    outcome.unwrap_or(Ok(()))
}

impl Encoding {
    async fn run(
        &mut self,
        mut raw_frames: mpsc::Receiver<TimedRawFrame>,
    ) -> Result<(), TranscodeError> {
        loop {
            let session = &mut self.session;
            let has_room = session.as_ref().is_none_or(|it| it.in_flight.len() < IN_FLIGHT_MAX);
            if !has_room && let Some(session) = session {
                session.encoder.expect_output();
            }
            let encoded = async { Some(session.as_mut()?.encoder.receive().await) };
            tokio::select! {
                biased;
                Some(encoded) = encoded => self.take(encoded).await?,
                raw_frame = raw_frames.recv(), if has_room => {
                    let raw_frame = raw_frame.ok_or(TranscodeError::NoDecoder)?;
                    if raw_frame.source.index == 0 && self.setup.control.is_idle.load(Ordering::Relaxed) {
                        return self.drain().await;
                    }
                    self.encode(raw_frame).await?;
                }
            }
            // Lets a cancellation through while there is a backlog.
            tokio::task::yield_now().await;
        }
    }

    async fn encode(&mut self, mut timed: TimedRawFrame) -> Result<(), TranscodeError> {
        let (source, is_first) = (timed.source.clone(), timed.source.index == 0);
        let header = source.group.header();
        let follows = |it: FrameRef| (it.group.seq(), it.index + 1) == (header.seq, source.index);
        let continues = self.previous.take().is_some_and(follows);
        let resumes = !is_first && position(&source) == self.setup.from;
        let is_due = position(&source) >= self.setup.from;
        if !(continues || resumes || is_first && is_due && self.setup.sink.wants(header)) {
            return Ok(());
        }
        if self.session.as_ref().is_none_or(|session| session.source != header.config) {
            self.drain().await?;
            let plan = self.setup.rung.plan(&header.config, self.setup.first_version);
            let plan = plan.ok_or(CodecError::Unsupported("a rendition of this frame size"))?;
            let keyframe = source.group.frame(0).map_or(&[][..], |frame| &frame.payload);
            let colors = Colors::of(&header.config.codec, keyframe);
            let options = &self.setup.transcoder.options;
            self.session = Some(Session {
                encoder: Encoder::new(options, &plan, &header.config, colors)?,
                colors,
                plan,
                source: Arc::clone(&header.config),
                units: h264::AccessUnits::default(),
                config: None,
                in_flight: VecDeque::new(),
            });
        }
        let (requests, micros) = (&mut self.setup.keyframe_requests, timed.pts.micros());
        let keyframe = is_first
            || resumes
            || (micros - self.last_keyframe_micros >= KEYFRAME_SPACING_MICROS
                && requests.has_changed().unwrap_or(false));
        if keyframe {
            requests.mark_unchanged();
            self.last_keyframe_micros = micros;
        }
        let Some(session) = &mut self.session else { return Ok(()) };
        timed.raw_frame = self.scaler.scale(&timed.raw_frame, session.plan.resolution);
        session.encoder.send(&timed.raw_frame, keyframe)?;
        session.in_flight.push_back(timed);
        self.previous = Some(source);
        Ok(())
    }

    /// Writes the frames that are in the encoder, and ends it.
    async fn drain(&mut self) -> Result<(), TranscodeError> {
        while let Some(session) = self.session.as_mut().filter(|it| !it.in_flight.is_empty()) {
            session.encoder.finish();
            let encoded = session.encoder.receive().await;
            self.take(encoded).await?;
        }
        self.session = None;
        Ok(())
    }

    /// Writes an encoded frame, or replaces an encoder that has failed.
    async fn take(&mut self, encoded: Result<Bytes, TranscodeError>) -> Result<(), TranscodeError> {
        let error = match encoded {
            Ok(frame) => return self.write(&frame).await,
            Err(error) => error,
        };
        metrics::counter!("headwater_transcoder_restarts_total", "stage" => "encoder").increment(1);
        self.failures += 1;
        let Some(session) = self.session.as_mut().filter(|_| self.failures <= FAILURES_MAX) else {
            return Err(error);
        };
        tracing::warn!(%error, "restarting the video encoder");
        let options = &self.setup.transcoder.options;
        session.encoder = Encoder::new(options, &session.plan, &session.source, session.colors)?;
        let mut again = session.in_flight.iter();
        again.try_for_each(|timed| session.encoder.send(&timed.raw_frame, timed.source.index == 0))
    }

    async fn write(&mut self, annex_b: &[u8]) -> Result<(), TranscodeError> {
        let Some(session) = &mut self.session else { return Ok(()) };
        let Some(timed) = session.in_flight.pop_front() else { return Ok(()) };
        let unit = session.units.annex_b(annex_b)?;
        if let Some(codec) = unit.config_changed.filter(|_| session.config.is_none()) {
            let (version, codec) = (session.plan.version, Codec::H264(codec));
            session.config = Some(Arc::new(TrackConfig { version, codec, ..*session.source }));
        }
        let mut header = None;
        if timed.source.index == 0 || position(&timed.source) == self.setup.from {
            let config = session.config.clone().filter(|_| unit.keyframe);
            let config = config
                .ok_or(CodecError::Unsupported("an encoder that ignores keyframe requests"))?;
            let source = timed.source.group.header();
            // In an open GOP, some frames are shown before the source's keyframe.
            let earlier =
                timed.source.frame().map_or(0, |first| timed.pts.since(first.pts).micros());
            let wall = source.wall.plus_micros(earlier);
            header = Some(GroupHeader { independent: true, config, wall, ..source.clone() });
        }
        let Some(&Frame { dts, duration, .. }) = timed.source.frame() else { return Ok(()) };
        let (pts, capture, keyframe) = (timed.pts, timed.capture, unit.keyframe);
        let payload = sei::with_caption_data(unit.payload, &timed.captions);
        let frame = Frame { pts, dts, duration, keyframe, capture, payload };
        self.setup.sink.write(Encoded { source: timed.source, header, frame }).await?;
        self.failures = 0;
        Ok(())
    }
}
