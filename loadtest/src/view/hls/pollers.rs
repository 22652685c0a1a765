//! Clients that request one playlist repeatedly, each over one connection: for measuring the memory
//! of open requests (`--waiting`) and for comparing with a file server.
//!
//! LL-HLS players are in `viewers`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::client::{Actions, Answer, Body, ClientId, Clients};
use super::findings::micros;
use super::playlist::Reload;
use super::streams::reload_path;
use super::timeline::Timeline;
use super::units::Timestamp;
use crate::counters::{Counters, add, sub};
use crate::histogram::Histogram;

/// Delay after a failed request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// When clients send requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// Each client once per interval, evenly spread.
    Spread(Duration),
    /// All clients at once at the start of every interval.
    Burst(Duration),
    /// Blocking reloads for the next part.
    Part,
    /// Blocking reloads for the segment after the current one: requests stay open as long as
    /// possible.
    Segment,
}

impl Pace {
    fn is_blocking(self) -> bool {
        matches!(self, Self::Part | Self::Segment)
    }
}

/// Clients that request one playlist repeatedly.
#[derive(Debug)]
pub struct Pollers {
    path: Arc<str>,
    pace: Pace,
    timeline: Timeline,
    /// What blocking reloads wait for; `None` before the first playlist.
    wanted: Option<(Reload, Arc<str>)>,
    /// Whether each client has a request in progress.
    busy: Vec<bool>,
    /// Clients that wait for the first playlist.
    idle: Vec<ClientId>,
    /// Time of the next request, and the client that sends it.
    next: Option<(Timestamp, usize)>,
    retries: BTreeSet<(Timestamp, ClientId)>,
    /// Requests skipped because the client's previous one was still in progress.
    skipped: u64,
    counters: Arc<Counters>,
    latency: Histogram,
}

impl Pollers {
    /// Creates clients of the playlist at `path`; none has joined yet. In `counters`, active
    /// clients are those with a request in progress, and playlist requests are those answered
    /// correctly.
    #[must_use]
    pub fn new(path: Arc<str>, pace: Pace, counters: Arc<Counters>) -> Self {
        Self {
            timeline: Timeline::new(Arc::clone(&path)),
            path,
            pace,
            wanted: None,
            busy: Vec::new(),
            idle: Vec::new(),
            next: None,
            retries: BTreeSet::new(),
            skipped: 0,
            counters,
            latency: Histogram::default(),
        }
    }

    /// Requests skipped because the client's previous one was still in progress.
    #[must_use]
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Time to the response's first byte, from the request or from the availability of what it
    /// waited for.
    #[must_use]
    pub fn latency(&self) -> &Histogram {
        &self.latency
    }

    /// Resets the latencies: the measurement starts now.
    pub fn begin_measuring(&mut self) {
        self.latency = Histogram::default();
    }

    /// Adds `count` clients.
    pub fn join(&mut self, now: Timestamp, count: usize, actions: &mut Actions<()>) {
        for _ in 0..count {
            let Ok(number) = u32::try_from(self.busy.len()) else { return };
            let client = ClientId(number);
            self.busy.push(false);
            add(&self.counters.started, 1);
            match &self.wanted {
                // The first client fetches the playlist for all.
                None if self.pace.is_blocking() && number > 0 => self.idle.push(client),
                None if !self.pace.is_blocking() => {}
                _ => self.request(client, actions),
            }
        }
        if !self.pace.is_blocking() {
            self.next.get_or_insert((now, 0));
        }
    }

    fn request(&mut self, client: ClientId, actions: &mut Actions<()>) {
        let Some(busy) = self.busy.get_mut(client.index()) else { return };
        if std::mem::replace(busy, true) {
            self.skipped += 1;
            return;
        }
        add(&self.counters.active, 1);
        let path = self.wanted.as_ref().map_or(&self.path, |(_, path)| path);
        // The body is only needed to derive the next request.
        let body = if self.pace.is_blocking() { Body::Keep } else { Body::Discard };
        actions.get(client, (), Arc::clone(path), body);
    }

    /// Derives the next request from a playlist. Returns false if the body is not a playlist.
    fn learn(&mut self, answer: &Answer<'_>, body: &[u8], gzip: bool) -> bool {
        let Ok(version) = self.timeline.take(answer.first_byte, body, gzip) else { return false };
        let Some(reload) = version.reload else { return false };
        let birth = self.timeline.unit(version.end.previous()).and_then(|unit| unit.birth);
        if let Some(birth) = birth.filter(|birth| answer.sent < *birth) {
            self.latency.record(micros(answer.first_byte.since(birth)));
        }
        let reload = match self.pace {
            Pace::Segment => Reload { msn: reload.msn.saturating_add(1), part: None },
            _ => reload,
        };
        if self.wanted.as_ref().is_none_or(|(wanted, _)| *wanted < reload) {
            self.wanted = Some((reload, reload_path(&self.path, reload, false)));
        }
        true
    }
}

impl Clients for Pollers {
    type Tag = ();

    fn answered(
        &mut self,
        client: ClientId,
        (): (),
        answer: &Answer<'_>,
        actions: &mut Actions<()>,
    ) {
        if let Some(busy) = self.busy.get_mut(client.index()) {
            *busy = false;
        }
        sub(&self.counters.active, 1);
        let response = answer.result.ok().filter(|response| response.status == 200);
        let is_ok = response.is_some_and(|response| {
            add(&self.counters.bytes, response.bytes);
            if !self.pace.is_blocking() {
                self.latency.record(micros(answer.first_byte.since(answer.sent)));
                return true;
            }
            self.learn(answer, response.body, response.gzip)
        });
        if is_ok {
            add(&self.counters.playlist_requests, 1);
        } else {
            self.counters.fail(match answer.result {
                Ok(response) => format!("playlist: status {}", response.status),
                Err(failure) => format!("playlist: {}", failure.words()),
            });
        }
        if !self.pace.is_blocking() {
            return;
        }
        if is_ok {
            for idle in std::mem::take(&mut self.idle) {
                self.request(idle, actions);
            }
            self.request(client, actions);
        } else {
            self.retries.insert((answer.whole + RETRY_PAUSE, client));
        }
    }

    fn wake(&mut self, now: Timestamp, actions: &mut Actions<()>) {
        while let Some((_, client)) = self.retries.first().copied().filter(|(at, _)| *at <= now) {
            self.retries.pop_first();
            self.request(client, actions);
        }
        let count = u32::try_from(self.busy.len()).unwrap_or(u32::MAX);
        while let Some((due, client)) = self.next.filter(|(due, _)| *due <= now) {
            match self.pace {
                Pace::Spread(interval) if count > 0 => {
                    let number = u32::try_from(client).unwrap_or(0) % count;
                    self.request(ClientId(number), actions);
                    self.next = Some((due + interval / count, number as usize + 1));
                }
                Pace::Burst(interval) => {
                    for number in 0..count {
                        self.request(ClientId(number), actions);
                    }
                    self.next = Some((due + interval, 0));
                }
                _ => self.next = None,
            }
        }
    }

    fn wake_at(&self) -> Option<Timestamp> {
        let retry = self.retries.first().map(|(at, _)| *at);
        let next = self.next.map(|(at, _)| at);
        retry.into_iter().chain(next).min()
    }

    fn finish(&mut self, _: Timestamp) {}
}

#[cfg(test)]
mod tests {
    use super::super::client::{Action, Response};
    use super::super::playlist::tests::example;
    use super::*;
    use crate::counters::get;

    fn at(ms: u64) -> Timestamp {
        Timestamp::after(Duration::from_millis(ms))
    }

    fn pollers(pace: Pace) -> (Pollers, Actions<()>) {
        let counters = Arc::new(Counters::new("pollers"));
        (Pollers::new(Arc::from("/p"), pace, counters), Actions::default())
    }

    fn asked(actions: &mut Actions<()>) -> Vec<(u32, String)> {
        let get = |action| match action {
            Action::Get { client, path, .. } => Some((client.0, path.to_string())),
            Action::Leave(_) => None,
        };
        actions.drain().filter_map(get).collect()
    }

    fn answer(pollers: &mut Pollers, client: u32, text: &str, ms: u64, actions: &mut Actions<()>) {
        let body = text.as_bytes();
        let response = Response { status: 200, gzip: false, body, bytes: body.len() as u64 };
        let (sent, whole) = (at(ms - 100), at(ms));
        let answer = Answer { result: Ok(response), sent, first_byte: whole, whole };
        pollers.answered(ClientId(client), (), &answer, actions);
    }

    #[test]
    fn blocking_clients_wait_for_the_first_playlist_and_then_for_the_next_part() {
        let (mut pollers, mut actions) = pollers(Pace::Part);
        pollers.join(at(0), 3, &mut actions);
        assert_eq!(asked(&mut actions), [(0, "/p".to_owned())]);
        answer(&mut pollers, 0, &example(1), 200, &mut actions);
        let all = asked(&mut actions);
        assert_eq!(all.len(), 3);
        assert!(all.iter().all(|(_, path)| path == "/p?_HLS_msn=9&_HLS_part=1"), "{all:?}");
        answer(&mut pollers, 2, &example(2), 400, &mut actions);
        assert_eq!(asked(&mut actions), [(2, "/p?_HLS_msn=9&_HLS_part=2".to_owned())]);
        assert_eq!(pollers.latency().count(), 1, "it waited for part 1");
    }

    #[test]
    fn waiting_clients_request_the_segment_after_the_current_one() {
        let (mut pollers, mut actions) = pollers(Pace::Segment);
        pollers.join(at(0), 1, &mut actions);
        asked(&mut actions);
        answer(&mut pollers, 0, &example(1), 200, &mut actions);
        assert_eq!(asked(&mut actions), [(0, "/p?_HLS_msn=10".to_owned())]);
        assert_eq!(get(&pollers.counters.active), 1);
    }

    #[test]
    fn paced_clients_send_one_request_per_interval() {
        let pace = Pace::Spread(Duration::from_millis(100));
        let (mut pollers, mut actions) = pollers(pace);
        pollers.join(at(0), 4, &mut actions);
        let mut order = Vec::new();
        for ms in 0..200 {
            pollers.wake(at(ms), &mut actions);
            for (client, _) in asked(&mut actions) {
                order.push((ms, client));
                answer(&mut pollers, client, "", ms + 100, &mut actions);
            }
        }
        let first: Vec<_> = order.iter().copied().take(5).collect();
        assert_eq!(first, [(0, 0), (25, 1), (50, 2), (75, 3), (100, 0)]);
        assert_eq!(order.len(), 8);
    }

    #[test]
    fn a_client_with_a_request_in_progress_skips_the_next_one() {
        let pace = Pace::Burst(Duration::from_millis(100));
        let (mut pollers, mut actions) = pollers(pace);
        pollers.join(at(0), 2, &mut actions);
        pollers.wake(at(0), &mut actions);
        pollers.wake(at(100), &mut actions);
        assert_eq!(asked(&mut actions).len(), 2);
        assert_eq!(pollers.skipped(), 2);
    }

    #[test]
    fn a_client_retries_a_second_after_an_invalid_response() {
        let (mut pollers, mut actions) = pollers(Pace::Part);
        pollers.join(at(0), 1, &mut actions);
        asked(&mut actions);
        answer(&mut pollers, 0, "nothing", 200, &mut actions);
        assert!(asked(&mut actions).is_empty());
        assert_eq!(pollers.wake_at(), Some(at(1_200)));
        pollers.wake(at(1_200), &mut actions);
        assert_eq!(asked(&mut actions).len(), 1);
    }
}
