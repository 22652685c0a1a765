//! Runs decoders and encoders on threads of their own, below the priority of the rest of the node.

use std::sync::Arc;

use headwater_media::{GroupSeq, Track};
use tokio::sync::{mpsc, oneshot};

use super::TranscodeError;
use super::decoding::{Decoding, SharedDecoding};
use super::encoding::{self, Setup};

/// Added to the nice value, so that viewers of the source come first. Child processes inherit it.
const NICENESS: i32 = 3;
/// Raw frames that wait for a rendition's thread.
const RAW_FRAMES_QUEUED: usize = 4;

/// Starts a rendition's threads, with the source's group to decode first.
pub(super) fn transcode(
    setup: Setup,
    shared: SharedDecoding,
    source: (Track, GroupSeq),
) -> impl Future<Output = Result<(), TranscodeError>> + Send + 'static {
    let (raw_frames, queued) = mpsc::channel(RAW_FRAMES_QUEUED);
    let decoding = Decoding::new(Arc::clone(&setup.transcoder), shared, source, raw_frames);
    // It logs its failure, and the renditions' threads end with it.
    drop(spawn("decode", decoding.run()));
    spawn(&format!("encode-{}p", setup.rung.lines()), encoding::run(setup, queued))
}

/// Starts `work` on a new thread with a runtime of its own, which codecs may block. The returned
/// future waits for the result; the work goes on without it.
pub(super) fn spawn<T: Send + 'static, W>(
    name: &str,
    work: W,
) -> impl Future<Output = Result<T, TranscodeError>> + Send + use<T, W>
where
    W: Future<Output = Result<T, TranscodeError>> + Send + 'static,
{
    let (done, result) = oneshot::channel();
    let span = tracing::Span::current();
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        lower_priority();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let outcome = span.in_scope(|| runtime?.block_on(work));
        // Nobody may be waiting.
        let _ = done.send(outcome);
    });
    async move {
        started?;
        result.await.map_err(|_| std::io::Error::other("the thread has panicked"))?
    }
}

fn lower_priority() {
    if let Err(error) = headwater_system::lower_thread_priority(NICENESS) {
        tracing::debug!(%error, "cannot lower the priority of a transcoding thread");
    }
}
