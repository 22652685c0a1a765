//! Gives each call of another node to the part of the hub that answers it.

use super::calls::{Call, encode};
use super::decisions::older;
use super::feeds::without_waits;
use super::polls::copies::pages;
use super::{Failure, Hub};

pub(super) async fn answer(hub: &Hub, call: &[u8]) -> Result<Vec<u8>, Failure> {
    let call = postcard::from_bytes(call).map_err(|_| Failure::NotUnderstood)?;
    let Hub { feeds, directory, copies, queries, polls, .. } = hub;
    let committer = || hub.origin().map(|origin| &*origin.committer);
    Ok(match call {
        Call::Decide(batch) => encode(hub.decisions.decide_for_relay(batch).await),
        Call::Commit(batch) => encode(older::decide_for_relay(committer()?, batch).await),
        Call::Keys => encode(committer()?.key_set()),
        Call::Say(posts) => encode(Ok(feeds.hosting.post_all(posts).await)),
        Call::PostHere(posts) => encode(Ok(without_waits(feeds.hosting.post_all(posts).await))),
        Call::ChatDemand { node, rooms } => encode(Ok(feeds.hosting.hear_demand(node, &rooms))),
        Call::Post(posts) => encode(Ok(feeds.posts.pass_on(posts).await)),
        Call::Watch(watch) => encode(Ok(feeds.children.serve(watch, false).await)),
        Call::WatchLong(watch) => encode(Ok(feeds.children.serve(watch, true).await)),
        Call::EndHold(session) => {
            feeds.children.end_hold(session);
            encode(Ok(()))
        }
        Call::Follow(interests) => encode(Ok(feeds.children.news_for(&interests).await)),
        Call::TakeOver(rooms) => encode(Ok(feeds.hosting.handovers.yield_rooms(&rooms))),
        Call::Introduction(room) => encode(Ok(feeds.hosting.handovers.introduction(&room))),
        Call::ReadCopy { room, offset } => encode(copies.read_own(room, offset).await),
        Call::ReadLog { room, offset } => encode(copies.read_own_if_whole(room, offset).await),
        Call::Trouble(from, trouble) => {
            committer()?.health.hear_of(from, trouble);
            encode(Ok(()))
        }
        Call::Lacking => encode(hub.origin()?.holdings.lacking_here().await),
        Call::Describe(room) => encode(directory.describe_here(&room).await),
        Call::List { after, limit } => encode(directory.list_here(&after, limit).await),
        Call::Delete { room, force } => encode(Ok(directory.delete_here(&room, force).await)),
        Call::Sale { room, query, proof } => {
            encode(Ok(queries.answer_relay(&room, query, &proof).await))
        }
        Call::Sales(all) => encode(Ok(queries.answer_relays_batch(all).await)),
        Call::Count(ballots) => encode(Ok(polls.counter()?.count_all(ballots).await)),
        Call::KeepBallots { poll, term, ballots } => {
            encode(polls.ballots.keep(&poll, term, &ballots))
        }
        Call::Recount { poll, term, after } => encode(Ok(polls.ballots.page(&poll, term, after))),
        Call::CopyBallots(copied) => encode(Ok(pages(polls.counter()?, &copied).await)),
        Call::CloseCounted(poll, closing) => {
            encode(Ok(polls.counter()?.close(poll, closing).await))
        }
    })
}
