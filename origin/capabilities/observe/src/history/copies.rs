//! Origins copy each finished step of the whole cluster, so that a node takes no history with it.
//! Only the leader asks the relays.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::command::{NodeInfo, Role};
use headwater_context::calls::CallKind;
use headwater_context::gather::{self, Gathered, gather};
use headwater_context::versions::{other_origins, others};
use headwater_media::{StreamName, tick};
use serde::{Deserialize, Serialize};

use super::{History, Share, Timeline, step_at};
use crate::monitor::Monitor;

const INTERVAL: Duration = Duration::from_secs(5);
/// Time for nodes whose clocks are behind to finish a step.
const FINISH_MS: u64 = 1_000;
/// Steps from before its start that an origin fetches in each interval.
const BACKLOG_STEPS_MAX: usize = 120;

/// What a node has of one step.
#[derive(Serialize, Deserialize)]
pub(super) struct StepReport {
    streams: Vec<(StreamName, Share)>,
    /// The first of all steps that it has.
    pub(super) oldest: Option<u32>,
}

impl StepReport {
    pub(super) fn new(own: &History, copied: &History, step: u32) -> Self {
        let mut shares = HashMap::<_, Share>::new();
        for (stream, timeline) in own.at(step) {
            shares.entry(stream.clone()).or_default().own = timeline;
        }
        for (stream, timeline) in copied.at(step) {
            shares.entry(stream.clone()).or_default().copied = timeline;
        }
        let timelines = own.streams.values().chain(copied.streams.values());
        let oldest = timelines.filter_map(Timeline::first_step).min();
        Self { streams: shares.into_iter().collect(), oldest }
    }

    fn of(monitor: &Monitor, step: u32) -> Self {
        Self::new(&monitor.history.lock(), &monitor.copied_history.lock(), step)
    }
}

/// Stores the sum of all nodes' reports of one step.
pub(super) fn store(copied: &mut History, reports: Vec<StepReport>) {
    let mut streams = HashMap::<_, Vec<Share>>::new();
    for (stream, share) in reports.into_iter().flat_map(|report| report.streams) {
        streams.entry(stream).or_default().push(share);
    }
    for (stream, shares) in streams {
        copied.timeline(&stream).complete_with(Timeline::of_cluster(shares));
    }
}

pub(crate) fn answer(monitor: &Monitor, call: &[u8]) -> Vec<u8> {
    let step = call.try_into().ok().map(u32::from_be_bytes);
    gather::encode(&step.map(|step| StepReport::of(monitor, step)))
}

struct Copied {
    /// The first step that another node has.
    oldest: Option<u32>,
    has_all_answers: bool,
}

async fn copy(monitor: &Monitor, nodes: Vec<NodeInfo>, step: u32) -> Copied {
    let question = CallKind::HistoryStep.with_body(&step.to_be_bytes());
    let Gathered { answers, unreachable } =
        gather(&monitor.context.cluster, nodes, &question).await;
    let mut reports: Vec<StepReport> = answers.into_iter().map(|(_, report)| report).collect();
    let oldest = reports.iter().filter_map(|report| report.oldest).min();
    reports.push(StepReport::of(monitor, step));
    store(&mut monitor.copied_history.lock(), reports);
    tracing::debug!(step, ?unreachable, "a step of the history is copied");
    Copied { oldest, has_all_answers: unreachable.is_empty() }
}

/// Runs until it is dropped.
pub(crate) async fn run(monitor: Arc<Monitor>) {
    let cluster = &monitor.context.cluster;
    let mut newest = None;
    // The steps up to this node's start that are yet to be copied.
    let started = step_at(monitor.now_ms());
    let mut backlog = started..started;
    while cluster.role() == Role::Origin {
        tick::next(INTERVAL).await;
        let now_ms = monitor.now_ms();
        monitor.copied_history.lock().forget_old(step_at(now_ms), |_| false);
        let (finished, nodes) = (step_at(now_ms - FINISH_MS) - 1, others(cluster));
        if !nodes.is_empty() && newest != Some(finished) {
            let leaves_relays =
                !cluster.is_leader() && nodes.iter().any(|it| it.role == Role::Relay);
            let nodes = if leaves_relays { other_origins(cluster) } else { nodes };
            if leaves_relays {
                // By now the leader has their part of the step before.
                copy(&monitor, nodes.clone(), finished - 1).await;
            }
            let Copied { oldest, has_all_answers } = copy(&monitor, nodes, finished).await;
            newest = has_all_answers.then_some(finished);
            backlog.start = oldest.unwrap_or(finished);
        }
        for step in backlog.clone().rev().take(BACKLOG_STEPS_MAX) {
            if !copy(&monitor, other_origins(cluster), step).await.has_all_answers {
                break;
            }
            backlog.end = step;
        }
    }
}
