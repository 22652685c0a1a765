//! The result of a simulation, as text, JSON and an HTML page.

use std::fmt::Write as _;

use serde::Serialize;

use super::Options;
use super::links::{Link, table};
use super::overload::Overload;
use super::pulls::Switches;
use super::sample::Sample;
use crate::histogram::Percentiles;
use crate::report::html::page;
use crate::report::plot::{Line, Plot};

/// Result of a simulation.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Options of the simulation.
    pub options: Options,
    /// Number of simulated events.
    pub events: u64,
    /// Viewers at the end, by hops between the owner and their node.
    pub depths: Vec<u64>,
    /// Demand on relays at the end.
    pub relays: Load,
    /// Demand on origins at the end.
    pub origins: Load,
    /// Demand beyond the nodes' capacity.
    pub overload: Overload,
    /// Traffic between regions, by bytes in descending order.
    pub links: Vec<Link>,
    /// Time from a viewer's first request to its first frame, including handshakes.
    pub startup: Percentiles,
    /// Its cumulative distribution: (milliseconds, share).
    pub startup_distribution: Vec<(f64, f64)>,
    /// Of that, the wait until its node had the stream.
    pub wait: Percentiles,
    /// Nodes that failed.
    pub deaths: Deaths,
    /// Time without video for viewers below a failed node.
    pub freeze: Percentiles,
    /// Its cumulative distribution: (milliseconds, share).
    pub freeze_distribution: Vec<(f64, f64)>,
    /// Time until a failed node's own viewers played from another one.
    pub moved_viewers: Percentiles,
    /// Edges changed by each new plan.
    pub churn: Vec<Churn>,
    /// How often nodes changed a stream's parent, and why.
    pub switches: Switches,
    /// One sample per simulated second.
    pub series: Vec<Sample>,
}

/// Demand per node, for viewers and other nodes, in Mb/s.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Load {
    /// Number of nodes.
    pub nodes: usize,
    /// The mean.
    pub mean_mbps: f64,
    /// The median.
    pub p50_mbps: f64,
    /// The 99th percentile.
    pub p99_mbps: f64,
    /// The maximum.
    pub max_mbps: f64,
}

impl Load {
    pub(super) fn of(sorted: &[f64]) -> Self {
        let at = |percent: usize| {
            sorted.get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1)))
        };
        Self {
            nodes: sorted.len(),
            // An empty sum is -0.
            mean_mbps: sorted.iter().sum::<f64>().abs() / sorted.len().max(1) as f64,
            p50_mbps: at(50).copied().unwrap_or_default(),
            p99_mbps: at(99).copied().unwrap_or_default(),
            max_mbps: sorted.last().copied().unwrap_or_default(),
        }
    }
}

/// Nodes that failed, and what depended on them.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Deaths {
    /// Failed nodes.
    pub nodes: u64,
    /// Their own viewers.
    pub viewers: u64,
    /// Pulls of other nodes from them.
    pub orphans: u64,
}

/// Edges changed by a new plan.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Churn {
    /// Nodes before the change.
    pub nodes: usize,
    /// Nodes that left.
    pub left: usize,
    /// Edges in use.
    pub edges: u64,
    /// Edges whose parent changed.
    pub moved: u64,
}

impl Report {
    /// Share of edges that new plans changed per node that left, and the minimum possible: 1/n.
    #[must_use]
    pub fn churn_in_all(&self) -> (f64, f64) {
        let one = self.churn.iter().filter(|churn| churn.left == 1 && churn.edges > 0);
        let count = one.clone().count().max(1) as f64;
        let moved = one.clone().map(|churn| churn.moved as f64 / churn.edges as f64).sum::<f64>();
        (moved / count, one.map(|churn| 1.0 / churn.nodes as f64).sum::<f64>() / count)
    }

    /// Renders the report as JSON.
    ///
    /// # Errors
    /// A figure is not a finite number.
    pub fn json(&self) -> serde_json::Result<String> {
        serde_json::to_string_pretty(self)
    }

    /// Renders the report for a terminal.
    #[must_use]
    pub fn text(&self) -> String {
        let Options { viewers, relays, streams, regions, seed, .. } = &self.options;
        let mut text = format!(
            "{viewers} viewers, {relays} relays in {regions} regions, {streams} streams; seed \
             {seed}, {} events\n",
            self.events
        );
        for (name, value) in [self.spread(), self.loads(), self.times()].concat() {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{name:<22}{value}");
        }
        if let Some(verdict) = self.verdict() {
            text += &verdict;
            text.push('\n');
        }
        text
    }

    /// The cluster's shortage as a sentence; `None` if it is large enough.
    #[must_use]
    pub fn verdict(&self) -> Option<String> {
        self.overload.verdict(&self.end())
    }

    fn end(&self) -> Sample {
        self.series.last().copied().unwrap_or_default()
    }

    /// How streams reach their viewers.
    fn spread(&self) -> Vec<(&'static str, String)> {
        let last = self.end();
        let gbps = self.options.bitrate as f64 / 1e9;
        let watching = self.depths.iter().sum::<u64>().max(1) as f64;
        let depths = self.depths.iter().enumerate().filter(|(_, viewers)| **viewers > 0);
        let depths: Vec<_> = depths
            .map(|(hops, viewers)| format!("{hops}: {:.1} %", *viewers as f64 * 100.0 / watching))
            .collect();
        let near = format!(
            "{} copies, {:.1} Gb/s ({:.1} % of the viewers' traffic)",
            last.hop_copies,
            last.hop_copies as f64 * gbps,
            last.hop_copies as f64 * 100.0 / last.viewers.max(1) as f64,
        );
        let far = format!(
            "{} copies, {:.1} Gb/s: {:.2} times the minimum",
            last.far_copies,
            last.far_copies as f64 * gbps,
            last.far_copies as f64 / last.far_copies_least.max(1) as f64,
        );
        let mut lines = vec![
            ("hops from the owner", depths.join(", ")),
            ("between nodes", near),
            ("between regions", far),
        ];
        lines.extend(Link::worst(&self.links).map(|link| ("  worst link", link.to_string())));
        lines
    }

    /// Demand on nodes and links, and their capacity.
    fn loads(&self) -> Vec<(&'static str, String)> {
        let last = self.end();
        let demand = |load: &Load, uplink: u64, overloaded: u64| {
            format!(
                "mean {:.0}, p99 {:.0}, max {:.0} Mb/s; {overloaded} of {} above {} Gb/s",
                load.mean_mbps,
                load.p99_mbps,
                load.max_mbps,
                load.nodes,
                uplink as f64 / 1e9
            )
        };
        let Options { uplink, origin_uplink, .. } = self.options;
        let origin_uplink = origin_uplink.unwrap_or(uplink);
        let mut lines = vec![
            ("demand on a relay", demand(&self.relays, uplink, last.overloaded_relays)),
            ("demand on an origin", demand(&self.origins, origin_uplink, last.overloaded_origins)),
            ("  overload", format!("{:.2} % of the time", self.overload.share() * 100.0)),
        ];
        let Options { relays, regions, .. } = self.options;
        if relays < regions {
            lines.push(("  warning", format!("{relays} relays are too few for {regions} regions")));
        }
        if self.relays.nodes == 0 && self.deaths.nodes > 0 {
            lines.push((
                "  warning",
                "all relays have died; for their demand, add --kills 0".into(),
            ));
        }
        if self.overload.turned_away > 0 {
            let refusals = format!(
                "turned viewers away {} times; {} waiting at peak, {} at the end",
                self.overload.turned_away, self.overload.waiting_most, last.waiting
            );
            lines.push(("full nodes", refusals));
        }
        lines
    }

    /// Start-up times, freezes and failures.
    fn times(&self) -> Vec<(&'static str, String)> {
        let times = |one: &Percentiles| {
            format!(
                "p50 {:.0}, p95 {:.0}, p99 {:.0}, max {:.0} ms ({})",
                one.p50_ms, one.p95_ms, one.p99_ms, one.max_ms, one.count
            )
        };
        let mut lines =
            vec![("start-up", times(&self.startup)), ("  until the stream", times(&self.wait))];
        let Deaths { nodes, viewers, orphans } = self.deaths;
        if nodes == 0 {
            return lines;
        }
        let died =
            format!("{nodes} nodes with {viewers} viewers; other nodes lost {orphans} streams");
        let Switches { planned, lost, refused, better, .. } = self.switches;
        let switches = format!(
            "{lost} after silence, {refused} lacked the stream, {planned} planned, {better} better"
        );
        lines.extend([
            ("failures", died),
            ("  freeze below them", times(&self.freeze)),
            ("  their own viewers", times(&self.moved_viewers)),
            ("  other parents", switches),
        ]);
        let (moved, least) = self.churn_in_all();
        if moved > 0.0 {
            let share = moved * 100.0;
            lines.push(("  edges moved", format!("{share:.3} % per node: {:.2}/n", moved / least)));
        }
        lines
    }

    /// Renders the report as an HTML page.
    ///
    /// # Errors
    /// A plot cannot be drawn.
    pub fn html(&self) -> anyhow::Result<String> {
        let over_time = |name: &str, value: fn(&Sample) -> f64| Line {
            name: name.to_owned(),
            points: self.series.iter().map(|sample| (sample.at_s, value(sample))).collect(),
        };
        let viewers = [
            over_time("playing", |one| one.viewers as f64),
            over_time("without a node", |one| one.waiting as f64),
        ];
        let copies = [
            over_time("between nodes", |one| one.hop_copies as f64),
            over_time("between regions", |one| one.far_copies as f64),
            over_time("minimum between regions", |one| one.far_copies_least as f64),
        ];
        let uplink_mbps = self.options.uplink as f64 / 1e6;
        let uplink = self.series.iter().map(|sample| (sample.at_s, uplink_mbps)).collect();
        let uplink = Line { name: "uplink".to_owned(), points: uplink };
        let load = [
            over_time("busiest node", |one| one.node_mbps_max),
            over_time("mean", |one| one.node_mbps_mean),
            uplink,
        ];
        let overloaded = [
            over_time("relays", |one| one.overloaded_relays as f64),
            over_time("origins", |one| one.overloaded_origins as f64),
        ];
        let times = [
            Line::distribution("start-up", &self.startup_distribution),
            Line::distribution("freeze", &self.freeze_distribution),
        ];
        let plots = [
            Plot::over_time("Viewers", "viewers", &viewers),
            Plot::over_time("Copies of streams", "copies", &copies),
            Plot::over_time("Demand on nodes", "Mb/s", &load),
            Plot::over_time("Overloaded nodes", "nodes", &overloaded),
            Plot::distribution("Start-up and freezes", "% of the viewers", &times),
        ];
        let verdict = self.verdict().map(|verdict| format!("<p class=\"missed\">{verdict}</p>"));
        let mut figures = verdict.unwrap_or_default() + &table(&self.links);
        for plot in plots {
            figures += &plot.svg()?;
        }
        Ok(page("A simulated cluster", &self.text(), &figures))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loads_are_summarized_by_percentiles() {
        let loads: Vec<f64> = (1..=200).map(f64::from).collect();
        let load = Load::of(&loads);
        assert_eq!(
            (load.nodes, load.p50_mbps, load.p99_mbps, load.max_mbps),
            (200, 101.0, 199.0, 200.0)
        );
        assert_eq!(Load::of(&[]).max_mbps, 0.0);
    }
}
