//! Queries how the other nodes receive a stream, for the tree view. Cached and rate limited.
#![allow(clippy::disallowed_methods, reason = "driver: answers are good for a second")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use headwater_cluster::control::holder::Arrival;
use headwater_cluster::id::NodeId;
use headwater_media::StreamName;
use tokio::sync::watch;

use super::Bridge;

/// Maximum nodes queried; a larger tree is too big to read anyway.
const NODES_MAX: usize = 100;
/// Minimum interval between two queries for one stream: many clients may poll, and a query needs a
/// new connection to most nodes.
const ASKED_EVERY: Duration = Duration::from_secs(1);
/// Maximum streams queried within that interval.
const ROUNDS_MAX: usize = 10;

/// Omits nodes that did not answer or do not receive the stream.
type Arrivals = Arc<HashMap<NodeId, Arrival>>;

/// One query to all nodes, running or finished.
struct Round {
    began: Instant,
    answers: watch::Receiver<Option<Arrivals>>,
}

impl Round {
    /// Whether the caller that ran the query was cancelled before it finished.
    fn is_given_up(&self) -> bool {
        self.answers.has_changed().is_err() && self.answers.borrow().is_none()
    }
}

/// The queries of the last second.
#[derive(Default)]
pub(super) struct Asked {
    rounds: HashMap<StreamName, Round>,
}

/// What a caller has to do.
enum Turn {
    /// Run the query and share the result.
    Ask(watch::Sender<Option<Arrivals>>),
    /// Wait for the result of an earlier query.
    Hear(watch::Receiver<Option<Arrivals>>),
    /// The rate limit is reached.
    Pass,
}

impl Asked {
    fn turn(&mut self, stream: &StreamName, now: Instant) -> Turn {
        self.rounds.retain(|_, round| now < round.began + ASKED_EVERY && !round.is_given_up());
        if let Some(round) = self.rounds.get(stream) {
            return Turn::Hear(round.answers.clone());
        }
        if self.rounds.len() >= ROUNDS_MAX {
            return Turn::Pass;
        }
        let (tell, answers) = watch::channel(None);
        self.rounds.insert(stream.clone(), Round { began: now, answers });
        Turn::Ask(tell)
    }
}

impl Bridge {
    /// Queries the first [`NODES_MAX`] of `nodes`, or reuses a recent result. Empty if the rate
    /// limit is reached.
    pub(crate) async fn arrivals(&self, stream: &StreamName, nodes: Vec<NodeId>) -> Arrivals {
        loop {
            let turn = self.asked.lock().turn(stream, Instant::now());
            match turn {
                Turn::Ask(tell) => {
                    let each = nodes.into_iter().take(NODES_MAX).map(async |node| {
                        let arrival = self.cluster.arrival_at(node, stream).await?;
                        Some((node, arrival))
                    });
                    let arrivals = Arc::new(join_all(each).await.into_iter().flatten().collect());
                    tell.send_replace(Some(Arc::clone(&arrivals)));
                    return arrivals;
                }
                Turn::Hear(mut answers) => {
                    // If the other caller was cancelled, try again.
                    if let Ok(heard) = answers.wait_for(Option::is_some).await {
                        return heard.clone().unwrap_or_default();
                    }
                }
                Turn::Pass => return Arrivals::default(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_asked_about_once_a_second_and_all_who_look_hear_the_answers() {
        let (mut asked, start) = (Asked::default(), Instant::now());
        let name = |name: &str| StreamName::parse(name).unwrap();
        let Turn::Ask(tell) = asked.turn(&name("a"), start) else { panic!("nobody asked") };
        let Turn::Hear(answers) = asked.turn(&name("a"), start) else { panic!("one asks") };
        let arrival = Arrival { parent: None, bytes: 1, delay_micros: None };
        tell.send_replace(Some(Arc::new(HashMap::from([(NodeId(2), arrival)]))));
        drop(tell);
        assert_eq!(answers.borrow().as_ref().unwrap().len(), 1);
        let soon = start + ASKED_EVERY / 2;
        assert!(matches!(asked.turn(&name("a"), soon), Turn::Hear(_)));
        assert!(matches!(asked.turn(&name("b"), soon), Turn::Ask(_)), "another stream");
        assert!(matches!(asked.turn(&name("b"), soon), Turn::Ask(_)), "who asked went away");
        assert!(matches!(asked.turn(&name("a"), start + ASKED_EVERY), Turn::Ask(_)));
    }

    #[test]
    fn no_more_than_so_many_streams_are_asked_about_at_a_time() {
        let (mut asked, now) = (Asked::default(), Instant::now());
        let turns: Vec<_> = (0..=ROUNDS_MAX)
            .map(|at| asked.turn(&StreamName::parse(&format!("s{at}")).unwrap(), now))
            .collect();
        let passed = turns.iter().filter(|turn| matches!(turn, Turn::Pass)).count();
        assert_eq!((turns.len(), passed), (ROUNDS_MAX + 1, 1));
    }
}
