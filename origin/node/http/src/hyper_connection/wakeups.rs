//! Records which parts of a connection were woken, so that its task polls only those. A part that
//! another one wakes is polled in the same turn, without a detour through the scheduler.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

/// A part of a connection that has a waker of its own.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    /// hyper's connection and the socket.
    Protocol = 1,
    /// The requests of HTTP/2.
    Streams = 2,
    /// Timeouts, and the node's shutdown.
    Deadlines = 4,
}

const ALL_PARTS: u8 = Part::Protocol as u8 | Part::Streams as u8 | Part::Deadlines as u8;
/// The task is running, and will notice wake-ups by itself.
const IN_TURN: u8 = 8;

/// A set of woken parts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Woken(u8);

impl Woken {
    pub(super) fn has(self, part: Part) -> bool {
        self.0 & part as u8 != 0
    }
}

struct Shared {
    flags: AtomicU8,
    task: AtomicWaker,
}

struct PartWaker(Arc<Shared>, Part);

impl Wake for PartWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let Self(shared, part) = &**self;
        if shared.flags.fetch_or(*part as u8, Ordering::AcqRel) == 0 {
            shared.task.wake();
        }
    }
}

/// The wake-ups of one connection. At first all parts count as woken.
pub(super) struct Wakeups {
    shared: Arc<Shared>,
    wakers: [Waker; 3],
}

impl Wakeups {
    pub(super) fn new() -> Self {
        let shared = Arc::new(Shared { flags: ALL_PARTS.into(), task: AtomicWaker::new() });
        let waker = |part| Waker::from(Arc::new(PartWaker(Arc::clone(&shared), part)));
        Self { wakers: [Part::Protocol, Part::Streams, Part::Deadlines].map(waker), shared }
    }

    /// The context in which to poll `part`.
    pub(super) fn context(&self, part: Part) -> Context<'_> {
        let [protocol, streams, deadlines] = &self.wakers;
        Context::from_waker(match part {
            Part::Protocol => protocol,
            Part::Streams => streams,
            Part::Deadlines => deadlines,
        })
    }

    /// Takes the parts that were woken, if any. Until [`Self::end_turn`], none wakes the task.
    pub(super) fn take(&self) -> Option<Woken> {
        let woken = self.shared.flags.swap(IN_TURN, Ordering::AcqRel) & ALL_PARTS;
        (woken != 0).then_some(Woken(woken))
    }

    /// Lets the next wake-up schedule `task`; at once, if one has not been taken.
    pub(super) fn end_turn(&self, task: &Waker) {
        self.shared.task.register(task);
        if self.shared.flags.fetch_and(ALL_PARTS, Ordering::AcqRel) & ALL_PARTS != 0 {
            task.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_task_is_scheduled_only_for_wake_ups_that_its_turn_has_missed() {
        let (wakeups, task) = (Wakeups::new(), Arc::new(Task::default()));
        let end_turn = || wakeups.end_turn(&Waker::from(Arc::clone(&task)));
        let wake = |part| wakeups.context(part).waker().wake_by_ref();
        let scheduled = || task.0.swap(0, Ordering::Relaxed);
        assert!(wakeups.take().unwrap().has(Part::Deadlines), "all are polled once");

        wake(Part::Streams);
        let woken = wakeups.take().unwrap();
        assert!(woken.has(Part::Streams) && !woken.has(Part::Protocol));
        end_turn();
        assert_eq!(scheduled(), 0, "taken within the turn");

        wake(Part::Protocol);
        wake(Part::Deadlines);
        assert_eq!(scheduled(), 1, "between turns");
        let woken = wakeups.take().unwrap();
        assert!(woken.has(Part::Protocol) && woken.has(Part::Deadlines));

        wake(Part::Protocol);
        end_turn();
        assert_eq!(scheduled(), 1, "after the turn's last look");
    }
}
