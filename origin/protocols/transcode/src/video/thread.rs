//! Runs decoders and encoders on threads of their own, below the priority of the rest of the node.

use tokio::sync::oneshot;

use super::TranscodeError;

/// Added to the nice value, so that viewers of the source come first. Child processes inherit it.
const NICENESS: i32 = 3;

/// Starts `work` on a new thread with a runtime of its own, which codecs may block. The returned
/// future waits for the result; the work goes on without it.
pub(super) fn spawn<T: Send + 'static>(
    name: &str,
    work: impl Future<Output = Result<T, TranscodeError>> + Send + 'static,
) -> impl Future<Output = Result<T, TranscodeError>> + Send + 'static {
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
