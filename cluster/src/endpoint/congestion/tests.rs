#![allow(clippy::disallowed_methods, reason = "the simulation needs a start time")]

use std::collections::VecDeque;

use super::*;

const MTU: u64 = 1_400;
const TICK: Duration = Duration::from_micros(200);

/// A path with a queue and random loss.
#[derive(Clone, Copy)]
struct Path {
    mbps: f64,
    /// Without queuing delay.
    round_trip: Duration,
    /// Packets that would queue for longer are dropped.
    queue: Duration,
    loss_percent: u64,
}

const LONG: Path = Path {
    mbps: 1_000.0,
    round_trip: Duration::from_millis(80),
    queue: Duration::from_millis(100),
    loss_percent: 1,
};

struct Packet {
    number: u64,
    sent: Instant,
    /// None if it is lost.
    acked_at: Option<Instant>,
}

/// A sender that is either unlimited or has a fixed bitrate.
struct Sender {
    window: Box<dyn FnMut(Event) -> u64>,
    mbps: Option<f64>,
    from: Duration,
    waiting: f64,
    tokens: f64,
    smoothed: Duration,
    outstanding: VecDeque<Packet>,
    next: u64,
    last_ack: Instant,
    arrived: u64,
}

enum Event {
    Ack { now: Instant, sent: Instant, in_flight: u64 },
    Lost { bytes: u64, all: bool },
    Poll,
}

/// The controller under test.
fn live(now: Instant) -> Box<dyn FnMut(Event) -> u64> {
    let mut live = LiveController::new(16 << 20, now, 1_400);
    Box::new(move |event| {
        match event {
            Event::Ack { now, sent, in_flight } => {
                live.acked(now, sent, MTU);
                live.end_acks(now, in_flight);
            }
            Event::Lost { bytes, all } => live.lost(bytes, all),
            Event::Poll => {}
        }
        live.window
    })
}

/// TCP Reno: halves the window after each loss.
fn reno(now: Instant) -> Box<dyn FnMut(Event) -> u64> {
    let (mut window, mut starts, mut cut, mut last) = (10 * MTU, true, now, now);
    Box::new(move |event| {
        match event {
            Event::Ack { now, .. } => {
                last = now;
                window += if starts { MTU } else { MTU * MTU / window };
            }
            Event::Lost { .. } if last > cut + Duration::from_millis(100) => {
                (window, starts, cut) = ((window / 2).max(2 * MTU), false, last);
            }
            _ => {}
        }
        window
    })
}

impl Sender {
    fn new(start: Instant, window: Box<dyn FnMut(Event) -> u64>) -> Self {
        Self {
            window,
            mbps: None,
            from: Duration::ZERO,
            waiting: 0.0,
            tokens: 0.0,
            smoothed: Duration::from_millis(100),
            outstanding: VecDeque::new(),
            next: 0,
            last_ack: start,
            arrived: 0,
        }
    }

    fn in_flight(&self) -> u64 {
        self.outstanding.len() as u64 * MTU
    }

    fn receive_acks(&mut self, now: Instant) {
        while let Some(at) = self.outstanding.iter().position(|one| one.acked_at.is_some()) {
            if self.outstanding[at].acked_at.is_some_and(|acked_at| acked_at > now) {
                break;
            }
            let Some(packet) = self.outstanding.remove(at) else { break };
            self.last_ack = now;
            self.arrived += MTU;
            self.smoothed = (self.smoothed * 7 + (now - packet.sent)) / 8;
            let in_flight = self.in_flight();
            (self.window)(Event::Ack { now, sent: packet.sent, in_flight });
            let lost = |one: &Packet| one.acked_at.is_none() && one.number + 3 <= packet.number;
            let before = self.outstanding.len();
            while self.outstanding.front().is_some_and(lost) {
                self.outstanding.pop_front();
            }
            let bytes = (before - self.outstanding.len()) as u64 * MTU;
            if bytes > 0 {
                (self.window)(Event::Lost { bytes, all: false });
            }
        }
        if !self.outstanding.is_empty() && now > self.last_ack + self.smoothed * 6 {
            let bytes = self.in_flight();
            self.outstanding.clear();
            self.last_ack = now;
            (self.window)(Event::Lost { bytes, all: true });
        }
    }

    fn sends(&mut self) -> bool {
        let window = (self.window)(Event::Poll);
        let refill = window as f64 * 1.25 * TICK.as_secs_f64() / self.smoothed.as_secs_f64();
        self.tokens = (self.tokens + refill).min(refill.max(10.0 * MTU as f64));
        self.waiting += self.mbps.unwrap_or(1e9) * 125_000.0 * TICK.as_secs_f64();
        self.may_send(window)
    }

    fn may_send(&self, window: u64) -> bool {
        let packet = MTU as f64;
        self.tokens >= packet && self.waiting >= packet && self.in_flight() + MTU <= window
    }
}

/// Each sender's throughput from second `after` to the end, in Mbit/s, and the mean queuing delay.
fn run(path: Path, senders: &mut [Sender], after: u64, seconds: u64) -> (Vec<f64>, Duration) {
    let start = senders[0].last_ack;
    let (mut now, mut free_at, mut rng) = (start, start, 7u64);
    let mut before = vec![0; senders.len()];
    let (mut queued, mut carried) = (Duration::ZERO, 0);
    while now < start + Duration::from_secs(seconds) {
        now += TICK;
        if now < start + Duration::from_secs(after) {
            before = senders.iter().map(|one| one.arrived).collect();
            (queued, carried) = (Duration::ZERO, 0);
        }
        for sender in senders.iter_mut().filter(|one| now >= start + one.from) {
            sender.receive_acks(now);
            let mut sends = sender.sends();
            while sends {
                rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let waits = free_at.saturating_duration_since(now);
                let lost = (rng >> 33) % 100 < path.loss_percent || waits > path.queue;
                if !lost {
                    let takes = Duration::from_secs_f64(MTU as f64 / path.mbps / 125_000.0);
                    free_at = free_at.max(now) + takes;
                    queued += waits;
                    carried += 1;
                }
                let acked_at = (!lost).then(|| free_at + path.round_trip);
                sender.outstanding.push_back(Packet { number: sender.next, sent: now, acked_at });
                sender.next += 1;
                sender.tokens -= MTU as f64;
                sender.waiting -= MTU as f64;
                let window = (sender.window)(Event::Poll);
                sends = sender.may_send(window);
            }
        }
    }
    let bits = |one: &Sender, before: &u64| (one.arrived - before) as f64 * 8.0;
    let took = (seconds - after) as f64 * 1e6;
    let rates = senders.iter().zip(&before).map(|(one, before)| bits(one, before) / took);
    (rates.collect(), queued / carried.max(1))
}

fn alone(path: Path, window: fn(Instant) -> Box<dyn FnMut(Event) -> u64>) -> (f64, Duration) {
    let start = Instant::now();
    let (rates, queue) = run(path, &mut [Sender::new(start, window(start))], 5, 30);
    (rates[0], queue)
}

#[test]
fn random_loss_does_not_reduce_the_sending_rate() {
    let (tcp, _) = alone(LONG, reno);
    assert!(tcp < 3.0, "Reno should collapse on this path: {tcp}");
    for loss_percent in [1, 3] {
        let start = Instant::now();
        let mut sender = Sender::new(start, live(start));
        sender.mbps = Some(25.0);
        let path = Path { loss_percent, ..LONG };
        let (rates, _) = run(path, &mut [sender], 2, 20);
        let least = 24.9 * (100 - loss_percent) as f64 / 100.0;
        assert!(rates[0] > least, "{} Mb/s at {loss_percent} %", rates[0]);
    }
}

#[test]
fn a_congested_path_is_well_used_with_a_short_queue() {
    for (mbps, round_trip, queue) in
        [(2.0, 80, 1_000), (20.0, 80, 1_000), (20.0, 2, 1_000), (20.0, 80, 10), (100.0, 200, 300)]
    {
        let round_trip = Duration::from_millis(round_trip);
        let path = Path { mbps, round_trip, queue: Duration::from_millis(queue), loss_percent: 1 };
        let (rate, queue) = alone(path, live);
        println!("{mbps} Mb/s, {round_trip:?}: {rate:.1} Mb/s, queue {queue:?}");
        assert!(rate > mbps * 0.75, "{rate} of {mbps} Mb/s, {round_trip:?}");
        assert!(queue < Duration::from_millis(80), "{queue:?}, {round_trip:?}");
    }
}

#[test]
fn two_connections_share_a_path_fairly_whichever_started_first() {
    for (mbps, round_trip) in [(20.0, 80), (20.0, 5), (100.0, 40)] {
        let round_trip = Duration::from_millis(round_trip);
        let path = Path { mbps, round_trip, loss_percent: 0, queue: Duration::from_millis(500) };
        let start = Instant::now();
        let (first, mut second) =
            (Sender::new(start, live(start)), Sender::new(start, live(start)));
        second.from = Duration::from_secs(10);
        let (rates, queue) = run(path, &mut [first, second], 30, 90);
        println!("{mbps} Mb/s, {round_trip:?}: {rates:.1?} Mb/s, queue {queue:?}");
        assert!(rates.iter().sum::<f64>() > mbps * 0.75, "{rates:?} of {mbps}");
        assert!(rates.iter().all(|rate| *rate > mbps * 0.3), "{rates:?} of {mbps}");
    }
}

#[test]
fn neither_a_greedy_connection_nor_this_one_starves_the_other() {
    let path = Path { mbps: 20.0, loss_percent: 0, ..LONG };
    let start = Instant::now();
    let mut both = [Sender::new(start, live(start)), Sender::new(start, reno(start))];
    let (rates, _) = run(path, &mut both, 10, 90);
    println!("beside TCP: {rates:.1?} Mb/s");
    assert!(rates.iter().all(|rate| *rate > 2.0), "{rates:?} of 20");
}

#[test]
fn a_longer_path_is_not_mistaken_for_a_queue_and_an_outage_is_recovered_from() {
    let start = Instant::now();
    let mut live = LiveController::new(16 << 20, start, 1_400);
    let mut at = start;
    let mut rounds = |live: &mut LiveController, count: u32, took: Duration| {
        for _ in 0..count {
            at += took;
            for _ in 0..live.window / MTU {
                live.acked(at, at - took, MTU);
            }
            live.end_acks(at, 0);
        }
        live.window
    };
    let short = rounds(&mut live, 10, Duration::from_millis(20));
    let long = rounds(&mut live, 40, Duration::from_millis(200));
    assert!(long > short / 4, "{short}, then {long}");
    live.lost(MTU, true);
    assert_eq!(live.window, PACKETS_MIN * MTU);
    assert!(rounds(&mut live, 6, Duration::from_millis(200)) >= (PACKETS_MIN * MTU) << 5);
    assert_eq!(rounds(&mut live, 40, Duration::from_millis(200)), 16 << 20, "never more");
}
