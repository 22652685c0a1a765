//! A connection's single timer. Deadlines move later with every response, so it is reset only when
//! it would fire too late or has fired too early.
#![allow(clippy::disallowed_methods, reason = "driver: sleeps")]

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::time::{Instant, Sleep};

pub(super) struct Timer<'a> {
    sleep: Pin<&'a mut Sleep>,
}

impl<'a> Timer<'a> {
    pub(super) fn new(sleep: Pin<&'a mut Sleep>) -> Self {
        Self { sleep }
    }

    /// Resolves at `deadline`.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, deadline: Instant) -> Poll<()> {
        loop {
            if self.sleep.deadline() > deadline {
                self.sleep.as_mut().reset(deadline);
            }
            ready!(self.sleep.as_mut().poll(context));
            if self.sleep.deadline() >= deadline {
                return Poll::Ready(());
            }
            self.sleep.as_mut().reset(deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn fires_at_the_most_recent_deadline_whether_earlier_or_later() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let sleep = pin!(tokio::time::sleep_until(at(60_000)));
        let mut timer = Timer::new(sleep);
        for ms in [20, 30, 30, 60, 90] {
            std::future::poll_fn(|context| timer.poll(context, at(ms))).await;
            assert!((at(ms)..at(60_000)).contains(&Instant::now()), "{ms}");
        }
    }
}
