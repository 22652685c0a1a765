//! Tells the operator what a publisher does wrong, where keeping its time takes much correction.

use headwater_media::{MediaKind, WallTime};

use super::StreamCore;

/// A shorter pause that has been filled is not worth a warning.
const PAUSE_MIN_MICROS: i64 = 2_000_000;
/// Nor are fewer than this many short ones that could not be filled.
const UNFILLED_MIN: u32 = 5;
/// Corrections are judged over this time, and a pause's warning outlasts it by as much.
const PERIOD_MICROS: i64 = 20_000_000;
/// Clocks are reported once they are off by this much in all, and by this share.
const AUDIO_DRIFT_MIN_MICROS: i64 = 150_000;
const CLOCK_DRIFT_MIN_MICROS: i64 = 500_000;
const DRIFT_MIN: f64 = 0.000_5;
/// More is no drift but an overloaded encoder or link, which the stream's health reports anyway.
const DRIFT_MAX: f64 = 0.04;
const MISSING_MIN: f64 = 0.01;

const VIDEO_PAUSES: &str = "video_pauses";
const AUDIO_PAUSES: &str = "audio_pauses";
const AUDIO_MISSING: &str = "audio_missing";
const AUDIO_DRIFT: &str = "audio_drift";
const CLOCK_DRIFT: &str = "clock_drift";

/// What one session has needed.
#[derive(Default)]
pub(super) struct TimingFaults {
    /// Audio that was added for drift, less what was removed.
    pub(super) audio_drift_micros: i64,
    /// Audio that was missing in this period.
    pub(super) audio_missing_micros: i64,
    /// Whether video and audio have had a long pause in this period.
    video_has_paused: bool,
    audio_has_paused: bool,
    /// Pauses of this period that could not be filled, and the last frame before the newest.
    unfilled: (u32, i64),
    /// Periods since the session began.
    periods: i64,
    /// When the first period ended, and what the clock had lost by then. Drift is noticed late, so its
    /// rate is measured from there.
    first_clock_drift: Option<(i64, i64)>,
}

impl StreamCore {
    /// Notes that a track has sent nothing for `micros`.
    pub(super) fn note_pause(&mut self, n: usize, micros: i64, is_filled: bool) {
        let Some(session) = &mut self.session else { return };
        let Some(track) = session.tracks.get(n) else { return };
        let (faults, sent) = (&mut session.faults, track.lateness.sent);
        if !is_filled && faults.unfilled.1 != sent {
            faults.unfilled = (faults.unfilled.0 + 1, sent);
        }
        if micros < PAUSE_MIN_MICROS && (is_filled || faults.unfilled.0 < UNFILLED_MIN) {
            return;
        }
        let (key, has_paused) = match track.kind {
            MediaKind::Video => (VIDEO_PAUSES, &mut faults.video_has_paused),
            MediaKind::Audio => (AUDIO_PAUSES, &mut faults.audio_has_paused),
        };
        *has_paused = true;
        let text = match (track.kind, is_filled) {
            (MediaKind::Video, true) => {
                "the publisher's video pauses, so its last frame is repeated: unless it shares a \
                 still screen, check the camera"
            }
            (MediaKind::Video, false) => {
                "the publisher's video pauses, and only progressive H.264 can be repeated, so HLS \
                 and DASH players wait or lose lip sync: send H.264, or a constant frame rate"
            }
            (MediaKind::Audio, true) => {
                "the publisher's audio pauses, so viewers get silence: unless it is muted, check \
                 the audio source"
            }
            (MediaKind::Audio, false) => {
                "the publisher's audio pauses, and no silence can be made for its channels, so HLS \
                 and DASH players wait: check the audio source"
            }
        };
        self.warn_once(key, || text.to_owned());
    }

    /// Judges a period that has ended.
    pub(super) fn report_timing(&mut self, now: WallTime) {
        let Some(session) = &mut self.session else { return };
        let lasted = now.micros_since(session.since);
        if lasted / PERIOD_MICROS == session.faults.periods {
            return;
        }
        let audio_drift_micros = session.faults.audio_drift_micros;
        let lost = session.clock.drift_micros();
        let (first_end, first_lost) = session.faults.first_clock_drift.unwrap_or((lasted, lost));
        let next = TimingFaults {
            audio_drift_micros,
            periods: lasted / PERIOD_MICROS,
            first_clock_drift: Some((first_end, first_lost)),
            ..TimingFaults::default()
        };
        let ended = std::mem::replace(&mut session.faults, next);
        let missing = ended.audio_missing_micros as f64 / PERIOD_MICROS as f64;
        let kept = [
            (VIDEO_PAUSES, ended.video_has_paused),
            (AUDIO_PAUSES, ended.audio_has_paused),
            (AUDIO_MISSING, missing >= MISSING_MIN),
        ];
        self.warnings.retain(|key, _| !kept.contains(&(key, false)));
        if missing >= MISSING_MIN {
            self.warn_once(AUDIO_MISSING, || missing_audio(missing));
        }
        self.report_drift(AUDIO_DRIFT, (audio_drift_micros, AUDIO_DRIFT_MIN_MICROS), lasted);
        self.report_drift(
            CLOCK_DRIFT,
            (lost - first_lost, CLOCK_DRIFT_MIN_MICROS),
            lasted - first_end,
        );
    }

    /// `behind`: how much a clock has lost, and the least that is reported.
    fn report_drift(&mut self, key: &'static str, (behind, least): (i64, i64), lasted: i64) {
        let share = behind.abs() as f64 / lasted.max(1) as f64;
        if behind.abs() < least || !(DRIFT_MIN..DRIFT_MAX).contains(&share) {
            self.warnings.remove(key);
            return;
        }
        let (percent, direction) = (100.0 * share, if behind > 0 { "slow" } else { "fast" });
        self.warn_once(key, || match key {
            AUDIO_DRIFT => format!(
                "the publisher's audio clock runs {percent:.1} % {direction} against its \
                 timestamps, so frames are added or removed to keep lip sync, which can be heard: \
                 let the encoder resample (ffmpeg: -af aresample=async=1000)"
            ),
            _ => format!(
                "the publisher's timestamps run {percent:.1} % {direction} against this node's \
                 clock, so dates are corrected, and the latency of HLS and DASH players wanders: \
                 check the camera's frame rate and clock"
            ),
        });
    }

    /// Keeps the first text, since each new one is logged and sent to webhooks.
    fn warn_once(&mut self, key: &'static str, text: impl FnOnce() -> String) {
        if !self.warnings.contains_key(key) {
            self.warn(key, text());
        }
    }
}

fn missing_audio(share: f64) -> String {
    format!(
        "{:.0} % of the publisher's audio is missing, and is replaced by silence: check the \
         encoder's load and its uplink",
        100.0 * share
    )
}
