//! The figures of a run in a room.

use std::fmt;

use serde::Serialize;

use super::clients::Tally;
use crate::histogram::Percentiles;

#[derive(Serialize)]
struct Figures {
    per_second: f64,
    /// Of bids and chat messages.
    accepted: u64,
    latency: Percentiles,
    failures: u64,
    first_failure: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct Report {
    bids: Figures,
    chat: Figures,
    /// Of chat messages, to listeners.
    deliveries: Figures,
    missing_deliveries: u64,
}

impl Report {
    pub(super) fn new(seconds: f64, listeners: usize, tallies: [Tally; 3]) -> Self {
        let [bids, chat, deliveries] =
            tallies.map(|Tally { latency, accepted, failures, first_failure }| Figures {
                per_second: latency.count() as f64 / seconds,
                latency: latency.percentiles(),
                accepted,
                failures,
                first_failure,
            });
        let missing_deliveries =
            (chat.accepted * listeners as u64).saturating_sub(deliveries.latency.count);
        Self { bids, chat, deliveries, missing_deliveries }
    }

    /// Whether every message got a receipt, and every listener every chat message.
    pub(crate) fn is_complete(&self) -> bool {
        self.bids.failures + self.chat.failures + self.deliveries.failures + self.missing_deliveries
            == 0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = [
            ("bids", &self.bids, format!("{} accepted", self.bids.accepted)),
            ("chat", &self.chat, format!("{} accepted", self.chat.accepted)),
            ("deliveries", &self.deliveries, format!("{} missing", self.missing_deliveries)),
        ];
        for (name, Figures { per_second, latency, failures, first_failure, .. }, outcome) in rows {
            let Percentiles { count, p50_ms, p99_ms, .. } = latency;
            if *count > 0 {
                writeln!(
                    f,
                    "{name:<10} {per_second:>8.0}/s  p50 {p50_ms:.1} ms  p99 {p99_ms:.1} ms  ({count} in all, {outcome})"
                )?;
            }
            if let Some(cause) = first_failure {
                writeln!(f, "{name:<10} {failures} failed, the first with: {cause}")?;
            }
        }
        Ok(())
    }
}
