//! Simulates a cluster of up to a thousand relays and a million viewers: discrete events over a
//! seeded network, with the nodes' own tree planner, parent selection and balancer.
//!
//! Those and the lifetime of pulls are the nodes' real code or rules. Links
//! are modelled as delay and loss, with the nodes' default timeouts; uplinks are shared evenly;
//! single frames are not simulated.

mod clock;
mod crowd;
mod hops;
mod links;
mod overload;
mod pulls;
mod report;
mod rng;
mod run;
mod sample;
mod traffic;
mod world;

use clap::{Args, ValueEnum};
use serde::Serialize;

pub use self::crowd::Curve;
pub use self::links::Link;
pub use self::overload::Overload;
pub use self::pulls::Switches;
pub use self::report::Report;
pub use self::run::run;

use crate::units;

/// How a viewer finds its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Route {
    /// DNS leads to any node of its region, which sends it on when full: each node ends up taking
    /// nearly every stream
    #[default]
    Any,
    /// One name leads to any node of any region, with `[cluster] redirect = "nearest"`: a stream's
    /// viewers share few nodes
    Stream,
}

/// Options of a simulation.
#[derive(Clone, Debug, Args, Serialize)]
pub struct Options {
    /// How viewers join over time
    #[arg(long, value_enum, default_value_t)]
    pub curve: Curve,
    /// Concurrent viewers
    #[arg(long, default_value_t = 100_000, value_name = "N")]
    pub viewers: usize,
    /// Relays, spread evenly over the regions
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub relays: usize,
    /// Origins, which own the streams in equal shares; all are in the first region
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub origins: usize,
    /// Number of streams
    #[arg(long, default_value_t = 1_000, value_name = "N")]
    pub streams: usize,
    /// Number of regions
    #[arg(long, default_value_t = 10, value_name = "N")]
    pub regions: usize,
    /// Skew of the streams' popularity: the n-th has 1/n^X as many viewers as the first
    #[arg(long, default_value_t = 1.0, value_name = "X")]
    pub zipf: f64,
    /// Bitrate of a stream
    #[arg(long, default_value = "4Mbps", value_parser = units::bitrate)]
    pub bitrate: u64,
    /// Uplink of a node, for viewers and other nodes
    #[arg(long, default_value = "10Gbps", value_name = "RATE", value_parser = capacity)]
    pub uplink: u64,
    /// Uplink of an origin [default: --uplink]
    #[arg(long, value_name = "RATE", value_parser = capacity)]
    pub origin_uplink: Option<u64>,
    /// Capacity between two regions, shared by all their nodes
    #[arg(long, default_value = "100Gbps", value_name = "RATE", value_parser = capacity)]
    pub link: u64,
    /// Factor on the delay between regions, which is 45 ms one way on average
    #[arg(long, default_value_t = 1.0, value_name = "X")]
    pub distance: f64,
    /// Factor on the loss between regions, which is 0.1 to 0.6 %
    #[arg(long, default_value_t = 1.0, value_name = "X")]
    pub loss: f64,
    /// How a viewer finds its node
    #[arg(long, value_enum, default_value_t)]
    pub route: Route,
    /// Number of relays that fail one by one towards the end; only relays that feed others
    #[arg(long, default_value_t = 20, value_name = "N")]
    pub kills: usize,
    /// `[relay] gateways`
    #[arg(long, default_value_t = 2, value_name = "N")]
    pub gateways: u32,
    /// `[relay] max_children`
    #[arg(long, default_value_t = 32, value_name = "N")]
    pub max_children: u32,
    /// Random seed: the same seed gives the same simulation
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
}

/// Parses a rate such as `10Gbps`, or any bitrate of a stream.
fn capacity(text: &str) -> Result<u64, String> {
    units::in_bits(text)?;
    let lower = text.trim().to_ascii_lowercase();
    let Some(number) = ["gbps", "gb/s", "g"].iter().find_map(|unit| lower.strip_suffix(unit))
    else {
        return units::bitrate(text).map_err(|error| format!("{error}, or 10Gbps"));
    };
    match number.trim().parse::<f64>() {
        Ok(number) if (0.001..=1e6).contains(&number) => Ok((number * 1e9) as u64),
        _ => Err(format!("`{text}` is not a bitrate: write 10Gbps")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Options {
        /// A cluster with spare capacity that simulates quickly.
        pub(super) fn small() -> Self {
            Self {
                distance: 1.0,
                loss: 1.0,
                curve: Curve::Steady,
                viewers: 4_000,
                relays: 60,
                origins: 3,
                streams: 40,
                regions: 4,
                zipf: 1.0,
                bitrate: 4_000_000,
                uplink: 10_000_000_000,
                origin_uplink: None,
                link: 100_000_000_000,
                route: Route::Any,
                kills: 5,
                gateways: 2,
                max_children: 16,
                seed: 3,
            }
        }
    }

    fn options(curve: Curve) -> Options {
        Options { curve, ..Options::small() }
    }

    #[test]
    fn the_seed_determines_the_report() {
        let report = run(&options(Curve::Steady)).unwrap();
        let again = run(&options(Curve::Steady)).unwrap();
        assert_eq!(report.json().unwrap(), again.json().unwrap());
        let other = run(&Options { seed: 4, ..options(Curve::Steady) }).unwrap();
        assert_ne!(report.json().unwrap(), other.json().unwrap());
    }

    #[test]
    fn every_viewer_plays_and_freezes_are_short_when_relays_die() {
        let report = run(&options(Curve::Steady)).unwrap();
        let last = report.series.last().unwrap();
        assert_eq!(last.viewers, 4_000, "{last:?}");
        assert_eq!(report.deaths.nodes, 5);
        assert!(report.freeze.count > 0 && report.freeze.max_ms < 1_200.0, "{:?}", report.freeze);
        assert!(report.freeze.p50_ms >= 300.0);
        let (moved, least) = report.churn_in_all();
        assert!(moved < 2.0 * least, "{moved} {least}");
        assert!(last.far_copies >= last.far_copies_least);
        assert!(last.far_copies <= 2 * last.far_copies_least + 200, "{last:?}");
    }

    #[test]
    fn one_tree_feeds_a_flash_crowd_and_other_regions_serve_a_lost_one() {
        let flash = run(&Options { kills: 0, ..options(Curve::Flash) }).unwrap();
        let last = flash.series.last().unwrap();
        // Each relay once, plus the tree's inner nodes.
        assert!((60..=62).contains(&last.hop_copies), "{last:?}");
        assert!((last.far_copies_least, last.far_copies) == (3, 6), "{last:?}");
        let lost = run(&Options { kills: 0, ..options(Curve::RegionLost) }).unwrap();
        assert_eq!(lost.deaths.nodes, 15);
        assert_eq!(lost.series.last().unwrap().viewers, 4_000);
        let together = run(&Options { kills: 0, route: Route::Stream, ..options(Curve::Steady) });
        let apart = run(&Options { kills: 0, ..options(Curve::Steady) }).unwrap();
        let copies = |report: &Report| report.series.last().unwrap().hop_copies;
        // A quarter of the viewers come to their own region by chance, and stay at that node.
        assert!(copies(&together.unwrap()) * 3 < copies(&apart) * 2);
    }

    /// 100 relays in ten regions, with a quarter more uplink than `curve`'s audience takes of them.
    fn with_a_quarter_to_spare(curve: Curve, route: Route) -> Options {
        let size =
            Options { viewers: 20_000, relays: 100, regions: 10, kills: 0, ..options(curve) };
        let ample = run(&Options { route, ..size.clone() }).unwrap();
        let before_the_loss = &ample.series[85];
        let uplink = (before_the_loss.node_mbps_mean * 1.25e6) as u64;
        Options { route, uplink, origin_uplink: Some(size.uplink), ..size }
    }

    #[test]
    fn with_a_quarter_to_spare_a_flash_crowd_finds_room() {
        for route in [Route::Any, Route::Stream] {
            let report = run(&with_a_quarter_to_spare(Curve::Flash, route)).unwrap();
            assert!(report.overload.turned_away < 200, "{}", report.text());
            assert_eq!(report.verdict(), None);
        }
    }

    #[test]
    fn with_a_quarter_to_spare_a_lost_regions_viewers_soon_play_again() {
        for route in [Route::Any, Route::Stream] {
            let report = run(&with_a_quarter_to_spare(Curve::RegionLost, route)).unwrap();
            assert_eq!(report.moved_viewers.count, report.deaths.viewers, "{}", report.text());
            assert!(report.moved_viewers.p99_ms <= 5_000.0, "{}", report.text());
        }
    }

    #[test]
    fn a_cluster_with_too_little_uplink_turns_viewers_away() {
        let fits = run(&options(Curve::Steady)).unwrap();
        assert_eq!((fits.verdict(), fits.overload.turned_away), (None, 0));
        // 60 relays with capacity for 50 streams each, some of it taken by copies.
        let full = Options { uplink: 200_000_000, kills: 0, ..options(Curve::Steady) };
        let report = run(&full).unwrap();
        let last = report.series.last().unwrap();
        assert!((1_500..3_000).contains(&last.viewers), "{last:?}");
        assert_eq!(last.viewers + last.waiting, 4_000, "{last:?}");
        assert!(report.verdict().unwrap().contains("too small"));
        assert!(report.html().unwrap().contains("class=\"missed\""));
        // An overloaded owner delays everything that comes from it.
        assert!(report.wait.p99_ms > 2.0 * fits.wait.p99_ms, "{:?}", report.wait);
    }

    #[test]
    fn a_cluster_with_very_few_relays_gets_warnings() {
        let few = Options { relays: 2, regions: 3, kills: 20, ..Options::small() };
        let text = run(&few).unwrap().text();
        assert!(text.contains("too few for 3 regions") && text.contains("add --kills 0"), "{text}");
        assert!(!text.contains("mean -0"), "{text}");
        assert!(!run(&options(Curve::Steady)).unwrap().text().contains("warning"));
    }

    #[test]
    fn links_are_compared_with_the_minimum_traffic() {
        let report = run(&Options { kills: 0, ..options(Curve::Steady) }).unwrap();
        assert_eq!(report.links.len(), 3, "all streams are the first region's");
        for link in &report.links {
            assert_eq!(link.from, 0);
            assert!((1.0..2.5).contains(&link.times_least().unwrap()), "{link:?}");
        }
        assert!(report.html().unwrap().contains("all 3 links"));
    }

    #[test]
    fn uplinks_accept_bitrates_and_gigabits() {
        assert_eq!(capacity("10Gbps"), Ok(10_000_000_000));
        assert_eq!(capacity("2.5 gb/s"), Ok(2_500_000_000));
        assert_eq!(capacity("800Mbps"), Ok(800_000_000));
        assert!(capacity("fast").unwrap_err().contains("10Gbps"));
        assert!(capacity("xGbps").is_err());
        assert!(capacity("1.25GB/s").unwrap_err().ends_with("in bytes (B): write 10Gbps"));
    }
}
