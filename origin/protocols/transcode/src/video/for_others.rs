//! The helper's side of a job: transcodes the frames that a stream's owner sends, and sends the result back.

use std::sync::Arc;
use std::time::Instant;

use headwater_media::limits::BusLimits;
use headwater_media::{Broadcast, ConfigVersion, GroupSeq, MediaKind, TrackName, TrackWriter};
use tokio::sync::{mpsc, watch};

use super::decoding::SharedDecoding;
use super::encoding::{Control, Setup, Sink};
use super::helpers::{Job, Piece};
use super::{TranscodeError, Transcoder, thread};

impl Transcoder {
    /// Works on `job` until `source` ends, or this is dropped.
    ///
    /// # Errors
    /// The node has no room for it, or transcoding has failed.
    pub async fn work(
        self: &Arc<Self>,
        (job, now): (Job, Instant),
        source: mpsc::Receiver<Piece>,
        rendition: mpsc::Sender<Piece>,
    ) -> Result<(), String> {
        let slot = self.offer(now).meets(&job.need).then(|| self.reserve(&job.need));
        let _slot = slot.flatten().ok_or("it has no room")?;
        // Nobody else on this node sees it.
        let broadcast = Broadcast::new(job.stream.clone(), BusLimits::default());
        let writer = broadcast.add_track(TrackName::video(), MediaKind::Video);
        let writer = writer.map_err(|error| error.to_string())?;
        let (keyframe_requests, requested) = watch::channel(0);
        let control = Arc::<Control>::default();
        let _stop = control.cancel.clone().drop_guard();
        let setup = Setup {
            transcoder: Arc::clone(self),
            rung: job.rung,
            first_version: ConfigVersion(job.first_version),
            from: (GroupSeq(job.from.0), job.from.1),
            sink: Sink::Owner(rendition),
            keyframe_requests: requested,
            control,
        };
        let span = tracing::info_span!("transcode", stream = %job.stream, rung = %job.rung);
        let encoded = span.in_scope(|| {
            tracing::info!("transcoding for the stream's owner");
            thread::transcode(setup, SharedDecoding::default(), (writer.track(), GroupSeq(0)))
        });
        let outcome = tokio::select! {
            outcome = encoded => outcome,
            outcome = take_source(source, writer, &keyframe_requests) => outcome,
        };
        outcome.map_err(|error| error.to_string())
    }
}

async fn take_source(
    mut source: mpsc::Receiver<Piece>,
    mut writer: TrackWriter,
    keyframe_requests: &watch::Sender<u64>,
) -> Result<(), TranscodeError> {
    while let Some(piece) = source.recv().await {
        match piece {
            Piece::Group(header, _) => writer.begin_group(header)?,
            Piece::Frame(frame) => writer.append(frame)?,
            Piece::KeyframeRequest => keyframe_requests.send_modify(|count| *count += 1),
        }
    }
    Ok(())
}
