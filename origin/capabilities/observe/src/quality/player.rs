//! Follows one player through its reports. Times are in milliseconds.
//!
//! What a player states itself counts first, then the times of its events, then what its requests imply.

use super::cmcd::{Object, Report, State};
use super::figures::Totals;

/// Silence after which a player has left: one that reports with its requests, and one that sends events.
const REQUESTS_TIMEOUT: f64 = 15_000.0;
const EVENTS_TIMEOUT: f64 = 75_000.0;
/// A longer start or stall is a page that was left open.
const WAIT_MAX: f64 = 120_000.0;
/// The least weight of a new estimate of the latency. Players round their buffer to 100 ms.
const SMOOTHING: f64 = 0.05;
const FRAMES_PER_MS_MAX: f64 = 0.25;
const REBUFFERS_PER_MS_MAX: f64 = 0.005;

/// The media that a request asks for.
#[derive(Clone, Copy)]
pub(super) struct Requested {
    /// The time since its segment's first frame was captured.
    pub(super) age: f64,
    pub(super) part: u64,
}

pub(super) struct Player {
    seen_at: f64,
    /// `None` until the first report that shows it.
    state: Option<State>,
    /// When the state began: by the player's clock if it sends events, else by the node's.
    since: f64,
    /// It was seen starting, and has not played yet.
    is_starting: bool,
    has_counted_start: bool,
    sends_events: bool,
    /// Rebuffers, their duration and dropped frames, as last stated.
    stated: Option<[f64; 3]>,
    /// When its buffer would run empty.
    empty_at: f64,
    /// A segment's last part is shorter.
    part_duration: f64,
    /// Of the latency, since it last began to play.
    estimates: f64,
    pub(super) is_webrtc: bool,
    pub(super) latency: Option<f64>,
    pub(super) kbps: Option<f64>,
}

impl Player {
    pub(super) fn new(now: f64) -> Self {
        Self {
            seen_at: now,
            state: None,
            since: now,
            is_starting: false,
            has_counted_start: false,
            sends_events: false,
            stated: None,
            empty_at: now,
            part_duration: 0.0,
            estimates: 0.0,
            is_webrtc: false,
            latency: None,
            kbps: None,
        }
    }

    pub(super) fn is_watching(&self) -> bool {
        matches!(self.state, Some(State::Playing | State::Rebuffering))
    }

    /// Whether it is still there. If not, counts an exit before the start.
    pub(super) fn stays(&self, now: f64, totals: &mut Totals) -> bool {
        let timeout = if self.sends_events { EVENTS_TIMEOUT } else { REQUESTS_TIMEOUT };
        let stays = now - self.seen_at < timeout;
        totals.exits += f64::from(!stays && self.is_starting);
        stays
    }

    pub(super) fn take(
        &mut self,
        report: &Report,
        requested: Option<Requested>,
        now: f64,
        totals: &mut Totals,
    ) {
        let elapsed = (now - self.seen_at).max(0.0);
        self.seen_at = now;
        if self.is_watching() {
            totals.watching += elapsed;
        }
        self.is_webrtc = report.is_webrtc;
        if let Some(startup) = report.startup.filter(|_| !self.has_counted_start) {
            self.has_counted_start = true;
            totals.startup.record(Some(startup));
        }
        self.take_totals(report, elapsed, totals);
        match report.timestamp.filter(|_| report.is_event) {
            Some(timestamp) => self.take_event(report, timestamp, totals),
            None if !self.sends_events => self.take_request(report, now, totals),
            None => {}
        }
        if report.object != Object::Audio {
            self.kbps = report.kbps.or(self.kbps);
        }
        if report.object == Object::Video {
            let duration = report.duration.unwrap_or(0.0);
            self.empty_at = now + report.buffer.unwrap_or(0.0) + duration;
            if requested.is_some_and(|requested| requested.part > 0) {
                self.part_duration = self.part_duration.max(duration);
            }
        }
        self.latency =
            report.latency.or_else(|| self.estimate_latency(report, requested?)).or(self.latency);
    }

    /// The playhead is a buffer's length before the media that a player asks for.
    fn estimate_latency(
        &mut self,
        report: &Report,
        Requested { age, part }: Requested,
    ) -> Option<f64> {
        let buffer = report
            .buffer
            .filter(|_| report.object == Object::Video && self.state == Some(State::Playing))?;
        let estimate = (age - part as f64 * self.part_duration + buffer).clamp(0.0, WAIT_MAX);
        self.estimates += 1.0;
        let weight = SMOOTHING.max(1.0 / self.estimates);
        Some(self.latency.map_or(estimate, |before| before + weight * (estimate - before)))
    }

    fn take_totals(&mut self, report: &Report, elapsed: f64, totals: &mut Totals) {
        let given = [report.rebuffers, report.rebuffering, report.dropped_frames];
        if given == [None; 3] {
            return;
        }
        let now = given.map(Option::unwrap_or_default);
        // A player that comes from another node has reported its past there.
        let before =
            self.stated.replace(now).unwrap_or(if self.is_starting { [0.0; 3] } else { now });
        let limits = [1.0 + elapsed * REBUFFERS_PER_MS_MAX, WAIT_MAX, elapsed * FRAMES_PER_MS_MAX];
        let sums = [&mut totals.rebuffers, &mut totals.rebuffering, &mut totals.dropped_frames];
        for (((sum, now), before), limit) in sums.into_iter().zip(now).zip(before).zip(limits) {
            *sum += (now - before).clamp(0.0, limit);
        }
    }

    fn take_event(&mut self, report: &Report, timestamp: f64, totals: &mut Totals) {
        let is_first = !std::mem::replace(&mut self.sends_events, true);
        if is_first {
            (self.since, self.has_counted_start) =
                (timestamp, self.has_counted_start || report.state == Some(State::Playing));
        }
        // Events may overtake each other.
        if let Some(state) = report.state.filter(|_| timestamp >= self.since) {
            self.enter(state, timestamp, report, totals);
        }
    }

    fn take_request(&mut self, report: &Report, now: f64, totals: &mut Totals) {
        if report.has_starved && self.state == Some(State::Playing) {
            self.enter(State::Rebuffering, self.empty_at.min(now), report, totals);
        }
        let implied = match (report.is_urgent, self.state) {
            (true, None) => Some(State::Starting),
            (false, _) if report.object == Object::Video || report.object == Object::Audio => {
                Some(State::Playing)
            }
            _ => None,
        };
        if let Some(state) = report.state.or(implied) {
            self.enter(state, now, report, totals);
        }
    }

    fn enter(&mut self, state: State, at: f64, report: &Report, totals: &mut Totals) {
        let state =
            if state == State::Rebuffering && self.is_starting { State::Starting } else { state };
        let is_new = self.state != Some(state);
        // A stall counts while it lasts: the viewer may leave before its end.
        if !is_new && state != State::Rebuffering {
            return;
        }
        let (before, lasted) = (
            self.state.replace(state),
            (at - std::mem::replace(&mut self.since, at)).clamp(0.0, WAIT_MAX),
        );
        if report.rebuffering.is_none() {
            totals.rebuffers += f64::from(is_new && state == State::Rebuffering);
            totals.rebuffering += if before == Some(State::Rebuffering) { lasted } else { 0.0 };
        }
        match state {
            State::Starting => self.is_starting = !self.has_counted_start,
            State::Playing => {
                let is_timed = self.is_starting
                    && before == Some(State::Starting)
                    && report.rebuffering.is_none();
                totals.startup.record((is_timed && !self.has_counted_start).then_some(lasted));
                self.has_counted_start |= is_timed;
                (self.is_starting, self.estimates) = (false, 0.0);
            }
            State::Gone => totals.exits += f64::from(std::mem::take(&mut self.is_starting)),
            State::Rebuffering | State::Idle => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Start-up time, exits, rebuffers and their duration, once the player has left.
    fn outcome(reports: &[(u32, &str)]) -> (Option<f64>, f64, f64, f64) {
        let (mut player, mut totals) = (Player::new(0.0), Totals::default());
        for (at, text) in reports {
            player.take(&Report::parse([*text, "sid=x"]).unwrap(), None, (*at).into(), &mut totals);
        }
        assert!(!player.stays(1e6, &mut totals) && totals.startup.count <= 1.0);
        (totals.startup.value(), totals.exits, totals.rebuffers, totals.rebuffering)
    }

    #[test]
    fn requests_imply_the_start_and_a_stall_from_when_the_buffer_ran_out() {
        let reports = [
            (0, "ot=m,su"),
            (100, "ot=v,su"),
            (400, "ot=v,bl=600"),
            (2_000, "ot=m"),
            (3_000, "ot=v,bs,su"),
            (3_200, "ot=v"),
        ];
        assert_eq!(outcome(&reports), (Some(400.0), 0.0, 1.0, 2_200.0));
        assert_eq!(outcome(&reports[..2]), (None, 1.0, 0.0, 0.0));
        assert_eq!(outcome(&reports[2..4]), (None, 0.0, 0.0, 0.0));
    }

    #[test]
    fn events_are_timed_by_the_players_clock() {
        let reports = [
            (0, "ot=m,su,sta=s"),
            (50, "e=ps,sta=s,ts=9000"),
            (500, "ot=v,sta=p"),
            (900, "e=ps,sta=p,ts=9350"),
            (4_000, "e=ps,sta=r,ts=10000"),
            (4_001, "e=ps,sta=p,ts=11500"),
        ];
        assert_eq!(outcome(&reports), (Some(350.0), 0.0, 1.0, 1_500.0));
        assert_eq!(
            outcome(&[reports[3], reports[4], (9_000, "e=t,sta=r,ts=15000")]),
            (None, 0.0, 1.0, 5_000.0)
        );
    }

    #[test]
    fn stated_totals_count_once_and_not_again_on_another_node() {
        let reports = [
            (0, "e=t,ts=0,sta=s,bsa=(0),bsda=(0)"),
            (500, "e=t,ts=500,sta=p,msd=321,bsa=(0),bsda=(0)"),
            (9_000, "e=t,ts=9000,sta=r,bsa=(2),bsda=(700)"),
            (60_000, "e=t,ts=60000,sta=p,bsa=(3),bsda=(900)"),
        ];
        assert_eq!(outcome(&reports), (Some(321.0), 0.0, 3.0, 900.0));
        assert_eq!(outcome(&reports[2..]), (None, 0.0, 1.0, 200.0));
    }
}
