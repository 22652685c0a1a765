//! Runs the requests of an HTTP/2 connection in the connection's own task. A task for each would
//! wake another thread twice per response.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use parking_lot::Mutex;

/// A request and its response. A panic resets this stream alone.
struct Stream(BoxFuture<'static, ()>);

impl Future for Stream {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        // The panic hook has logged it.
        catch_unwind(AssertUnwindSafe(|| self.0.as_mut().poll(context))).unwrap_or(Poll::Ready(()))
    }
}

/// hyper's executor for one connection. Weak, because each stream holds a copy.
#[derive(Clone)]
pub(super) struct Spawner(Weak<Mutex<Vec<Stream>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Spawner {
    fn execute(&self, stream: F) {
        if let Some(new) = self.0.upgrade() {
            new.lock().push(Stream(Box::pin(stream)));
        }
    }
}

/// The open streams of a connection. Dropping this cancels them.
#[derive(Default)]
pub(super) struct Streams {
    new: Arc<Mutex<Vec<Stream>>>,
    running: FuturesUnordered<Stream>,
}

impl Streams {
    pub(super) fn spawner(&self) -> Spawner {
        Spawner(Arc::downgrade(&self.new))
    }

    /// Takes the streams that hyper has opened. If there are any, [`Self::poll`] must follow.
    pub(super) fn accept_new(&mut self) -> bool {
        let mut new = self.new.lock();
        let has_new = !new.is_empty();
        self.running.extend(new.drain(..));
        has_new
    }

    /// Polls the streams that are new or were woken.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(())) = self.running.poll_next_unpin(context) {}
    }
}
