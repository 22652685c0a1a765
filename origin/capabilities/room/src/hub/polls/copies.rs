//! Every origin copies the ballots from each open poll's host, so that origins can restart in turn.
//! Its question also makes a host that has just started collect them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

use super::PollId;
use super::ballot_box::PAGE_MAX;
use super::counter::Counter;
use crate::host::{Ballot, Tally};
use crate::hub::calls::{Call, ask};

const INTERVAL: Duration = Duration::from_millis(500);
/// Polls in one call.
const POLLS_MAX: usize = 1_000;

/// An origin has the first `count` ballots of the host of `term`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Copied {
    term: u64,
    count: usize,
}

/// Ballots, and what an origin has with them.
type Page = (Copied, Vec<Ballot>);

/// The host's side: for each poll, the ballots that follow. There are [`PAGE_MAX`] in all at most.
pub(crate) async fn pages(counter: &Arc<Counter>, polls: &[(PollId, Copied)]) -> Vec<Option<Page>> {
    let rooms = join_all(polls.iter().map(|(poll, _)| counter.ready(poll))).await;
    let mut left = PAGE_MAX;
    let mut pages = Vec::new();
    for (room, (poll, copied)) in rooms.into_iter().zip(polls) {
        let read = |tally: &mut Tally| {
            let first = if copied.term == tally.term { copied.count } else { 0 };
            let ballots: Vec<_> = tally.ballots_from(first).take(left).collect();
            left -= ballots.len();
            (Copied { term: tally.term, count: first + ballots.len() }, ballots)
        };
        pages.push(room.ok().and_then(|room| counter.hosting.with_tally(&room, &poll.poll, read)));
    }
    pages
}

/// Keeps this origin's copies up to date.
pub(super) async fn run(counter: &Counter) {
    let mut known = HashMap::new();
    loop {
        let mut by_host: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for poll in polls_with_votes(counter) {
            let host = counter.hosting.host_of(&poll.room);
            if let Some(host) = host.filter(|host| *host != counter.node.id()) {
                let copied = known.get(&poll).copied().unwrap_or_default();
                by_host.entry(host).or_default().push((poll, copied));
            }
        }
        let calls = by_host.iter_mut().map(|(host, polls)| copy_all(counter, *host, polls));
        let has_more = join_all(calls).await.contains(&true);
        known = by_host.into_values().flatten().collect();
        if !has_more {
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

fn polls_with_votes(counter: &Counter) -> Vec<PollId> {
    let id_of = |(room, poll, opened_at): (&str, &str, u64)| {
        Some(PollId { room: StreamName::parse(room).ok()?, poll: poll.to_owned(), opened_at })
    };
    counter.committer.replica.rooms().polls_being_counted().filter_map(id_of).collect()
}

/// Returns whether the host has more than was copied now.
async fn copy_all(counter: &Counter, host: u64, polls: &mut [(PollId, Copied)]) -> bool {
    let mut has_more = false;
    for some in polls.chunks_mut(POLLS_MAX) {
        has_more |= !counter.ballots.is_full() && copy(counter, host, some).await == PAGE_MAX;
    }
    has_more
}

/// Returns the number of ballots that were copied. What fails is asked for again in the next round.
async fn copy(counter: &Counter, host: u64, polls: &mut [(PollId, Copied)]) -> usize {
    let call = Call::CopyBallots(polls.to_vec());
    let pages: Vec<Option<Page>> = match ask(&*counter.node, Some(host), &call).await {
        Ok(pages) => pages,
        Err(error) => {
            tracing::debug!(host, %error, "cannot copy the votes of polls");
            return 0;
        }
    };
    let mut count = 0;
    for ((poll, copied), page) in polls.iter_mut().zip(pages) {
        if let Some((with_page, ballots)) = page
            && counter.ballots.keep(poll, with_page.term, &ballots).is_ok()
        {
            *copied = with_page;
            count += ballots.len();
        }
    }
    count
}
