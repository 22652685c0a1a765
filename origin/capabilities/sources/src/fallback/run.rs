//! One fallback on its stream's owner: claims the stream, and publishes a reel in real time.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::Duration;

use headwater_context::Context;
use headwater_live::fallback::FallbackSession;
use headwater_live::ingest::{Publisher, PushError};
use headwater_live::streams::PublishError;
use headwater_media::StreamName;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::playout::{Due, Playout, Reel};

/// Why a fallback did not start, or did not go on.
#[derive(Debug, thiserror::Error)]
pub(super) enum RunError {
    #[error("it cannot start: {0}")]
    Claim(#[from] PublishError),
    #[error("it has stopped: {0}")]
    Push(#[from] PushError),
}

/// Ends without an error when a publisher or another origin has the stream, or the stream has ended.
pub(super) async fn run(
    context: Arc<Context>,
    stream: StreamName,
    session: FallbackSession,
    reels: watch::Receiver<Reel>,
) -> Result<(), RunError> {
    // It differs for any two claims of a stream within 16 s.
    let id = session.id(context.clock.now().micros() as u32);
    let target_duration_s = reels.borrow().target_duration_s;
    let publisher = match context.streams.start_fallback(&stream, id, target_duration_s).await {
        Err(error) if error.is_busy() || error == PublishError::Draining => return Ok(()),
        claimed => claimed?,
    };
    tracing::info!(%stream, "the fallback is on");
    metrics::counter!("headwater_fallback_starts_total").increment(1);
    match play(&context, publisher, reels).await {
        PushError::Ended(_) => {
            tracing::info!(%stream, "the fallback is off");
            Ok(())
        }
        error => Err(error.into()),
    }
}

async fn play(
    context: &Context,
    mut publisher: Publisher,
    mut reels: watch::Receiver<Reel>,
) -> PushError {
    let Reel { format, clips, .. } = reels.borrow_and_update().clone();
    let ids = match format.announce(&mut publisher) {
        Ok(ids) => ids,
        Err(error) => return error,
    };
    let (mut playout, start) = (Playout::new(&clips), Instant::now());
    drop(clips);
    loop {
        if reels.has_changed().unwrap_or(false) {
            playout.replace(reels.borrow_and_update().clips.clone());
        }
        let micros = i64::try_from(start.elapsed().as_micros()).unwrap_or(i64::MAX);
        while let Some(Due { track, codec, group_frames, frame }) = playout.poll(micros) {
            if let Some(frames) = group_frames {
                publisher.announce_group(ids[track], frames);
            }
            let codec = codec.map(|codec| format.tracks[track].declared(codec));
            let configured = codec.map_or(Ok(()), |codec| publisher.configure(ids[track], codec));
            let pushed =
                configured.and_then(|()| publisher.push(ids[track], frame, context.clock.now()));
            if let Err(error) = pushed {
                return publisher.reason().map_or(error, PushError::Ended);
            }
        }
        sleep_until(start + Duration::from_micros(playout.wake_at().unsigned_abs())).await;
    }
}
