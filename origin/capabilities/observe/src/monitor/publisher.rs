//! Judges a publisher by one sample a second, and words its problems with their remedies.

use schemars::JsonSchema;
use std::collections::VecDeque;

use serde::Serialize;

/// The kind of ingest's own warnings.
pub(super) const ENCODER: &str = "encoder";
/// Samples in a row after which a problem begins or ends.
const STEADY_SAMPLES: u32 = 3;
/// Samples over which the clocks are compared, after those in which an encoder empties its buffer.
const DRIFT_SAMPLES: usize = 20;
const WARM_UP_SAMPLES: usize = 5;
const DRIFT_MAX: f64 = 0.05;
const KEYFRAME_INTERVAL_MAX_MS: i64 = 4_500;
const LOSS_MAX: f64 = 0.03;
const AUDIO_DELAY_MAX_MS: i64 = 700;
/// Several times what H.264 needs, at a bitrate that many links do not carry.
const BITS_PER_PIXEL_MAX: f64 = 0.4;
const HIGH_BITRATE: u64 = 8_000_000;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    pub(super) at_ms: i64,
    /// The timestamp of the newest frame.
    pub(super) media_ms: Option<i64>,
    /// No frame has come for two seconds, although the node may be repeating the last.
    pub(super) is_silent: bool,
    pub(super) bitrate: u64,
    pub(super) bits_per_pixel: Option<f64>,
    pub(super) keyframe_interval_ms: Option<i64>,
    pub(super) has_b_frames: bool,
    pub(super) loss: Option<f64>,
    /// How much later than the video the audio arrives.
    pub(super) audio_delay_ms: Option<i64>,
}

#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "PublisherProblem")]
pub(super) struct Problem {
    pub(super) kind: &'static str,
    pub(super) message: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    Began(Problem),
    Ended(&'static str),
}

/// How a publisher is doing.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "PublisherHealth")]
pub struct HealthView {
    /// In bits per second.
    pub bitrate: u64,
    keyframe_interval_ms: Option<i64>,
    b_frames: bool,
    /// How much faster than real time the stream arrives.
    clock_drift: Option<f64>,
    packet_loss: Option<f64>,
    /// How much later than the video the audio arrives.
    audio_delay_ms: Option<i64>,
    problems: Vec<Problem>,
}

impl HealthView {
    pub fn messages(&self) -> impl Iterator<Item = String> {
        self.problems.iter().map(|problem| problem.message.clone())
    }
}

/// Reverses [`PublisherHealth::problem_bits`].
pub(crate) fn problem_kinds(bits: u8) -> Vec<&'static str> {
    let all = KINDS.into_iter().chain([ENCODER]).enumerate();
    all.filter(|(bit, _)| bits & (1 << bit) != 0).map(|(_, kind)| kind).collect()
}

const KINDS: [&str; 6] =
    ["frozen", "clock-drift", "keyframe-interval", "loss", "late-audio", "bitrate"];

#[derive(Default)]
pub(super) struct PublisherHealth {
    /// Since the last stall, oldest first.
    samples: VecDeque<Sample>,
    /// For each of [`KINDS`]: its message while it holds, and the samples in a row that say otherwise.
    problems: [(Option<String>, u32); KINDS.len()],
    warnings: Vec<String>,
}

impl PublisherHealth {
    pub(super) fn check(&mut self, sample: Sample, warnings: &[String]) -> Vec<Change> {
        let stands = self.samples.back().is_some_and(|last| last.media_ms == sample.media_ms);
        let is_frozen = stands || sample.is_silent;
        if is_frozen {
            self.samples.clear();
        }
        self.samples.push_back(sample);
        self.samples.drain(..self.samples.len().saturating_sub(WARM_UP_SAMPLES + DRIFT_SAMPLES));
        let new = warnings.iter().filter(|warning| !self.warnings.contains(warning));
        let mut changes: Vec<_> = new
            .map(|warning| Change::Began(Problem { kind: ENCODER, message: warning.clone() }))
            .collect();
        warnings.clone_into(&mut self.warnings);
        let findings = findings(sample, is_frozen, self.drift());
        for ((kind, found), (held, doubts)) in
            KINDS.into_iter().zip(findings).zip(&mut self.problems)
        {
            *doubts = if found.is_some() == held.is_some() { 0 } else { *doubts + 1 };
            if *doubts == STEADY_SAMPLES {
                changes.push(found.clone().map_or(Change::Ended(kind), |message| {
                    Change::Began(Problem { kind, message })
                }));
                (*held, *doubts) = (found, 0);
            }
        }
        changes
    }

    /// How much faster than real time the timestamps advance.
    fn drift(&self) -> Option<f64> {
        let (first, last) = (
            self.samples.get(WARM_UP_SAMPLES)?,
            self.samples.get(WARM_UP_SAMPLES + DRIFT_SAMPLES - 1)?,
        );
        Some(
            (last.media_ms? - first.media_ms?) as f64 / (last.at_ms - first.at_ms).max(1) as f64
                - 1.0,
        )
    }

    pub(super) fn bitrate(&self) -> u64 {
        self.samples.back().map_or(0, |sample| sample.bitrate)
    }

    /// Each kind of problem, and whether it holds.
    pub(super) fn states(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let own = KINDS.into_iter().zip(self.problems.iter().map(|(held, _)| held.is_some()));
        own.chain([(ENCODER, !self.warnings.is_empty())])
    }

    pub(super) fn problem_bits(&self) -> u8 {
        self.states().enumerate().map(|(bit, (_, holds))| u8::from(holds) << bit).sum()
    }

    pub(super) fn describe(&self) -> HealthView {
        let sample = self.samples.back().copied().unwrap_or_default();
        let own = KINDS
            .into_iter()
            .zip(&self.problems)
            .filter_map(|(kind, (held, _))| Some((kind, held.as_ref()?)));
        let problems = own.chain(self.warnings.iter().map(|warning| (ENCODER, warning)));
        let share = |number: f64| (number * 1_000.0).round() / 1_000.0;
        HealthView {
            bitrate: sample.bitrate,
            keyframe_interval_ms: sample.keyframe_interval_ms,
            b_frames: sample.has_b_frames,
            clock_drift: self.drift().map(share),
            packet_loss: sample.loss.map(share),
            audio_delay_ms: sample.audio_delay_ms,
            problems: problems
                .map(|(kind, message)| Problem { kind, message: message.clone() })
                .collect(),
        }
    }
}

/// The message for each of [`KINDS`] that the sample shows.
fn findings(sample: Sample, is_frozen: bool, drift: Option<f64>) -> [Option<String>; KINDS.len()] {
    let seconds = |ms: i64| ms.abs() as f64 / 1_000.0;
    [
        is_frozen.then(|| match sample.media_ms {
            Some(_) => "the publisher is connected, but sends nothing: check the encoder, its source, its uplink and any firewall".into(),
            None => "the publisher is connected, but sends nothing, or has yet to send its first keyframe".into(),
        }),
        drift.filter(|drift| drift.abs() > DRIFT_MAX).map(|drift| match drift < 0.0 {
            true => format!(
                "the stream arrives {:.0} % slower than real time, so players stall: the encoder or its uplink is overloaded; \
                 lower the resolution or the bitrate",
                -100.0 * drift
            ),
            false => format!(
                "the stream arrives {:.0} % faster than real time, so players skip: send files at their own pace (ffmpeg: -re)",
                100.0 * drift
            ),
        }),
        sample.keyframe_interval_ms.filter(|ms| *ms > KEYFRAME_INTERVAL_MAX_MS).map(|ms| {
            format!(
                "keyframes are {:.0} s apart or more, so players start and recover slowly: set the keyframe interval to 2 s \
                 (OBS: Keyframe Interval; ffmpeg: -g)",
                seconds(ms)
            )
        }),
        sample.loss.filter(|loss| *loss > LOSS_MAX).map(|loss| {
            format!(
                "{:.0} % of the publisher's packets are lost on the way: use a cable, lower the bitrate, or raise SRT's latency",
                100.0 * loss
            )
        }),
        sample.audio_delay_ms.filter(|ms| *ms > AUDIO_DELAY_MAX_MS).map(|ms| {
            format!(
                "the audio arrives {:.1} s after the video, or has stopped, which adds latency: check the audio source and \
                 the encoder's audio offset",
                seconds(ms)
            )
        }),
        (sample.bitrate > HIGH_BITRATE && sample.bits_per_pixel > Some(BITS_PER_PIXEL_MAX)).then(|| {
            format!(
                "{:.0} Mb/s is far more than this resolution needs, and more than many viewers' links carry: lower the \
                 bitrate, or configure [[renditions]]",
                sample.bitrate as f64 / 1e6
            )
        }),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The changes during a minute, as `second +kind` or `second -kind`.
    fn changes(change: impl Fn(i64, &mut Sample)) -> Vec<String> {
        let mut health = PublisherHealth::default();
        let all = (0..60).flat_map(|second| {
            let mut sample = Sample {
                at_ms: second * 1_000,
                media_ms: Some(second * 1_000),
                ..Sample::default()
            };
            change(second, &mut sample);
            health.check(sample, &[]).into_iter().map(move |change| match change {
                Change::Began(problem) => format!("{second} +{}", problem.kind),
                Change::Ended(kind) => format!("{second} -{kind}"),
            })
        });
        all.collect()
    }

    #[test]
    fn a_problem_begins_and_ends_once_it_is_steady() {
        let stalled = |second, sample: &mut Sample| {
            sample.media_ms =
                sample.media_ms.filter(|_| !(10..20).contains(&second)).or(Some(9_000))
        };
        assert_eq!(changes(stalled), ["12 +frozen", "22 -frozen"]);
        let repeated = |second, sample: &mut Sample| sample.is_silent = (10..20).contains(&second);
        assert_eq!(changes(repeated), ["12 +frozen", "22 -frozen"]);
        assert_eq!(
            changes(|_, sample| sample.media_ms = Some(sample.at_ms * 9 / 10)),
            ["26 +clock-drift"]
        );
        assert_eq!(
            changes(|second, sample| sample.loss = (second < 30).then_some(0.1)),
            ["2 +loss", "32 -loss"]
        );
        assert_eq!(changes(|_, sample| sample.audio_delay_ms = Some(1_500)), ["2 +late-audio"]);
    }

    #[test]
    fn a_burst_at_the_start_and_brief_loss_are_no_problems() {
        let none: [&str; 0] = [];
        assert_eq!(
            changes(|second, sample| sample.media_ms = Some(sample.at_ms + second.min(3) * 1_000)),
            none
        );
        assert_eq!(changes(|second, sample| sample.loss = (second % 3 > 0).then_some(0.1)), none);
    }
}
