//! Each stream's last hour on this node, in steps that are the same on all nodes, so that they add up.

mod api;
mod cluster;
pub(crate) mod copies;
mod countries;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap, VecDeque};

use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

pub(crate) use self::api::add;
pub(crate) use self::cluster::{Sums, answer, answer_relay};
pub(crate) use self::countries::{Countries, RecentClients};
use crate::quality::{Figures, Totals};

const STEP_MS: u64 = 10_000;
const STEPS: u32 = 360;
/// Viewers are counted this often, and are taken to have watched since the count before.
const SAMPLE_MS: u64 = 1_900;
/// Beyond this, a new name pushes out the stream that ended first.
const STREAMS_MAX: usize = 20_000;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct PublisherStep {
    pub(crate) bitrate: u32,
    /// A bit for each kind of problem that it had.
    pub(crate) problems: u8,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct AudienceStep {
    /// The count with the most viewers, and the totals of this step alone.
    figures: Figures,
    watch_seconds: f64,
    /// The part of that whose country is known.
    countries: Countries,
}

impl AudienceStep {
    fn add(&mut self, other: &Self) {
        self.figures.add(&other.figures);
        self.watch_seconds += other.watch_seconds;
        self.countries.add_all(&other.countries, 1.0);
    }
}

/// Steps by their number since 1970, oldest first. Most streams have no viewers most of the time.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Timeline {
    publisher: VecDeque<(u32, PublisherStep)>,
    audience: VecDeque<(u32, AudienceStep)>,
    /// The totals of all time, at the last count.
    #[serde(skip)]
    counted: Totals,
}

impl Timeline {
    /// Adds up what the nodes have counted. Where a node is missing from that, an origin's copy has more.
    fn of_cluster(shares: Vec<Share>) -> Self {
        let mut sum = Self::default();
        for (step, audience) in shares.iter().flat_map(|share| &share.own.audience) {
            entry(&mut sum.audience, *step, AudienceStep::default).add(audience);
        }
        for Share { own, copied } in shares {
            sum.complete_with(own);
            sum.complete_with(copied);
        }
        sum
    }

    /// Takes the steps of `other` that this one lacks, or has with less watch time.
    fn complete_with(&mut self, other: Self) {
        for (step, publisher) in other.publisher {
            entry(&mut self.publisher, step, || publisher).problems |= publisher.problems;
        }
        for (step, audience) in other.audience {
            let known = entry(&mut self.audience, step, || audience.clone());
            if audience.watch_seconds > known.watch_seconds {
                *known = audience;
            }
        }
    }

    fn first_step(&self) -> Option<u32> {
        let publisher = self.publisher.front().map(|(step, _)| *step);
        let audience = self.audience.front().map(|(step, _)| *step);
        publisher.into_iter().chain(audience).min()
    }
}

/// What one node has of a stream.
#[derive(Default, Serialize, Deserialize)]
struct Share {
    own: Timeline,
    /// Of the whole cluster.
    copied: Timeline,
}

#[derive(Default)]
pub(crate) struct History {
    streams: HashMap<StreamName, Timeline>,
    sampled_at: u64,
}

fn step_at(now_ms: u64) -> u32 {
    (now_ms / STEP_MS) as u32
}

/// The entry for `step`, which starts as `first`.
fn current<T>(steps: &mut VecDeque<(u32, T)>, step: u32, first: T) -> &mut T {
    let known = steps.pop_back_if(|(last, _)| *last >= step);
    &mut steps.push_back_mut(known.unwrap_or((step, first))).1
}

/// The entry for any `step`, which is inserted in order if it is new.
fn entry<T>(steps: &mut VecDeque<(u32, T)>, step: u32, new: impl FnOnce() -> T) -> &mut T {
    match steps.binary_search_by_key(&step, |(known, _)| *known) {
        Ok(position) => &mut steps[position].1,
        Err(position) => &mut steps.insert_mut(position, (step, new())).1,
    }
}

/// The entry for `step` alone, if there is one.
fn only<T: Clone>(steps: &VecDeque<(u32, T)>, step: u32) -> VecDeque<(u32, T)> {
    let found = steps.binary_search_by_key(&step, |(known, _)| *known);
    found.into_iter().map(|position| steps[position].clone()).collect()
}

impl History {
    /// The streams that have this step, each with that step alone.
    fn at(&self, step: u32) -> impl Iterator<Item = (&StreamName, Timeline)> {
        self.streams.iter().filter_map(move |(stream, all)| {
            let (publisher, audience) = (only(&all.publisher, step), only(&all.audience, step));
            let timeline = Timeline { publisher, audience, ..Timeline::default() };
            timeline.first_step().map(|_| (stream, timeline))
        })
    }

    pub(crate) fn is_due(&self, now_ms: u64) -> bool {
        now_ms >= self.sampled_at + SAMPLE_MS
    }

    fn timeline(&mut self, stream: &StreamName) -> &mut Timeline {
        if self.streams.len() >= STREAMS_MAX && !self.streams.contains_key(stream) {
            let last_step = |timeline: &Timeline| {
                timeline
                    .publisher
                    .back()
                    .map(|last| last.0)
                    .max(timeline.audience.back().map(|last| last.0))
            };
            let oldest = self.streams.iter().min_by_key(|(_, timeline)| last_step(timeline));
            if let Some(name) = oldest.map(|(name, _)| name.clone()) {
                self.streams.remove(&name);
            }
        }
        self.streams.entry(stream.clone()).or_default()
    }

    pub(crate) fn add_publisher(&mut self, stream: &StreamName, now_ms: u64, new: PublisherStep) {
        let step = current(&mut self.timeline(stream).publisher, step_at(now_ms), new);
        *step = PublisherStep { problems: step.problems | new.problems, ..new };
    }

    /// Takes each stream's figures with the totals of all time, and its viewers by country.
    pub(crate) fn add_audiences(
        &mut self,
        now_ms: u64,
        audiences: &BTreeMap<StreamName, (Figures, Countries)>,
    ) {
        let since = now_ms.saturating_sub(std::mem::replace(&mut self.sampled_at, now_ms));
        let (now, seconds) = (step_at(now_ms), since.min(2 * SAMPLE_MS) as f64 / 1_000.0);
        for (stream, (figures, countries)) in audiences {
            let (timeline, mut new) = (self.timeline(stream), figures.totals);
            new.add(&std::mem::replace(&mut timeline.counted, figures.totals), -1.0);
            if figures.viewers == 0 && new == Totals::default() {
                continue;
            }
            let step = current(&mut timeline.audience, now, AudienceStep::default());
            step.figures.totals.add(&new, 1.0);
            if figures.viewers >= step.figures.viewers {
                step.figures = Figures { totals: step.figures.totals, ..*figures };
            }
            step.watch_seconds += figures.viewers as f64 * seconds;
            step.countries.add_all(countries, seconds);
        }
        self.forget_old(now, |stream| audiences.contains_key(stream));
    }

    /// Drops the steps from over an hour ago, and the streams that have no more and are not counted.
    fn forget_old(&mut self, now: u32, is_counted: impl Fn(&StreamName) -> bool) {
        self.streams.retain(|stream, Timeline { publisher, audience, counted }| {
            while publisher.pop_front_if(|(step, _)| *step + STEPS <= now).is_some() {}
            while audience.pop_front_if(|(step, _)| *step + STEPS <= now).is_some() {}
            let is_counted = is_counted(stream);
            if !is_counted {
                *counted = Totals::default();
            }
            is_counted || !publisher.is_empty() || !audience.is_empty()
        });
    }
}
