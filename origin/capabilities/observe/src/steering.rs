//! Content steering for HLS and DASH: orders the pathways for each player, by weight and by measured quality.
//!
//! A player's place in the weighted order follows from a seed in its reload address, so any node
//! answers alike, and a change of weights moves as few players as possible.

use headwater_config::Tree;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use headwater_hls::service::SteeringOffer;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::config::{self, Pathway};

/// The weight of one player's report.
const SMOOTHING: f64 = 0.05;
/// A pathway keeps this share of its weight however bad it looks, so that its recovery shows.
const QUALITY_MIN: f64 = 0.02;
/// Above this a faster pathway is no better for a viewer, in bits per second.
const THROUGHPUT_ENOUGH: f64 = 20e6;

/// What a player says when it asks.
#[derive(Debug, Default)]
pub(crate) struct Question {
    pub(crate) is_dash: bool,
    pub(crate) seed: u64,
    /// The pathway that it was sent to last.
    pub(crate) sent_to: Option<String>,
    pub(crate) current: Option<String>,
    pub(crate) throughput: Option<f64>,
}

#[derive(Clone, Copy)]
struct Measured {
    /// The share of players that stayed on the pathway.
    stayed: f64,
    throughput: f64,
}

#[derive(Default)]
pub(crate) struct Steering(Mutex<HashMap<String, Measured>>);

/// What playlists and manifests say about steering.
pub fn steering_offer(config: &Tree) -> Option<SteeringOffer> {
    let steering = config.section::<config::Steering>();
    let mut pathways: Vec<_> = config.list::<Pathway>().iter().collect();
    pathways.sort_by_key(|pathway| std::cmp::Reverse(pathway.weight));
    let named =
        |pathway: &Pathway| Some((pathway.name.clone()?, pathway.url.as_ref()?.to_string()));
    Some(SteeringOffer::new(
        steering.url.as_ref().filter(|_| !pathways.is_empty())?.as_str(),
        pathways.into_iter().filter_map(named).collect(),
    ))
}

impl Steering {
    /// The steering manifest; `None` if steering is off.
    pub(crate) fn answer(&self, config: &Tree, question: &Question) -> Option<Value> {
        let (steering, pathways) = (config.section::<config::Steering>(), config.list::<Pathway>());
        let url = steering.url.as_ref()?.as_str();
        let order = self.order(pathways, question);
        let (seed, first) = (question.seed, order.first().copied().unwrap_or_default());
        let format = if question.is_dash { "&for=dash" } else { "" };
        let mut manifest = json!({
            "VERSION": 1,
            "TTL": steering.interval.as_secs(),
            "RELOAD-URI": format!("{url}?seed={seed}&sent={first}{format}"),
            "PATHWAY-PRIORITY": order.into_iter().chain([SteeringOffer::OWN]).collect::<Vec<_>>(),
        });
        // A DASH manifest lists the pathways itself.
        if !question.is_dash {
            let clone = |pathway: &Pathway| json!({ "BASE-ID": SteeringOffer::OWN, "ID": pathway.name, "URI-REPLACEMENT": { "HOST": pathway.url.as_ref().map(|url| url.host()) } });
            manifest["PATHWAY-CLONES"] = pathways.iter().map(clone).collect();
        }
        Some(manifest)
    }

    fn order<'a>(&self, pathways: &'a [Pathway], question: &Question) -> Vec<&'a str> {
        let named = || {
            pathways
                .iter()
                .filter_map(|pathway| Some((pathway.name.as_deref()?, f64::from(pathway.weight))))
        };
        let mut all = self.0.lock();
        all.retain(|known, _| named().any(|(name, _)| name == known));
        for (name, _) in named() {
            let measured = all
                .entry(name.to_owned())
                .or_insert(Measured { stayed: 1.0, throughput: THROUGHPUT_ENOUGH });
            let is_current = question.current.as_deref() == Some(name);
            if question.sent_to.as_deref() == Some(name) && question.current.is_some() {
                measured.stayed += SMOOTHING * (f64::from(is_current) - measured.stayed);
            }
            if let Some(throughput) =
                question.throughput.filter(|throughput| is_current && *throughput > 0.0)
            {
                measured.throughput +=
                    SMOOTHING * (throughput.min(THROUGHPUT_ENOUGH) - measured.throughput);
            }
        }
        let best = all.values().map(|record| record.throughput).fold(1.0, f64::max);
        let rank = |(name, weight): (&'a str, f64)| {
            let quality = all.get(name).map_or(1.0, |record| {
                (record.stayed.powi(2) * record.throughput / best).max(QUALITY_MIN)
            });
            metrics::gauge!("headwater_steering_quality_ratio", "pathway" => name.to_owned())
                .set(quality);
            let mut hasher = DefaultHasher::new();
            (question.seed, name).hash(&mut hasher);
            // Weighted rendezvous hashing.
            (-(hasher.finish() as f64 / u64::MAX as f64).ln() / (weight * quality), name)
        };
        let mut ranked: Vec<_> = named().filter(|(_, weight)| *weight > 0.0).map(rank).collect();
        ranked.sort_by(|a, b| a.0.total_cmp(&b.0));
        ranked.into_iter().map(|(_, name)| name).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of a thousand players, those sent to `a` of weights 3 and 1 after these reports about it.
    fn sent_to_a(reports: &[(&str, f64)]) -> usize {
        let pathway = |(name, weight): (&str, u32)| Pathway {
            name: Some(name.into()),
            weight,
            ..Pathway::default()
        };
        let (pathways, steering) =
            ([("a", 3), ("b", 1), ("off", 0)].map(pathway), Steering::default());
        for (current, throughput) in reports.iter().cycle().take(200) {
            let report = Question {
                sent_to: Some("a".into()),
                current: Some((*current).into()),
                throughput: Some(*throughput),
                ..Question::default()
            };
            assert_eq!(steering.order(&pathways, &report).len(), 2);
        }
        (0..1_000)
            .filter(|seed| {
                steering.order(&pathways, &Question { seed: *seed, ..Question::default() })[0]
                    == "a"
            })
            .count()
    }

    #[test]
    fn players_follow_the_weights_and_leave_a_slow_or_failing_pathway() {
        assert!((700..800).contains(&sent_to_a(&[])));
        assert_eq!(sent_to_a(&[("a", 1e18), ("a", f64::NAN), ("a", -1.0)]), sent_to_a(&[]));
        assert!((180..280).contains(&sent_to_a(&[("a", 2e6)])));
        assert!((20..100).contains(&sent_to_a(&[("b", 50e6)])));
    }
}
