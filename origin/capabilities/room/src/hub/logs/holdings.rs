//! Reads an origin's files through: in the background, to find damage, and before another origin is
//! removed, to know that nothing leaves with it.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::Replica;
use crate::entry::{Hash, Head};
use crate::hub::calls::{Call, ask};
use crate::hub::{Failure, Node};

/// The least pause between two background checks.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The pause is this many times as long as the work, so that checks take half a percent of a core.
const PAUSE_FACTOR: u32 = 200;
/// A background check rests after this much work, for four times as long.
const STRETCH: Duration = Duration::from_millis(10);
/// How long a caller waits for a check. A longer one goes on, and the caller asks again.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A caller that has not asked again for this long has given up.
const ASKED_AGAIN_WITHIN: Duration = Duration::from_secs(5);

/// Short keys of rooms, so that all fit into one answer. Two rooms with one key are both lacking.
type Lacking = BTreeSet<u32>;

fn key_of(room: &str) -> u32 {
    Hash::key(&[room]) as u32
}

/// Which logs this origin and the others really have in intact files.
pub(crate) struct Holdings {
    node: Arc<dyn Node>,
    replica: Arc<Replica>,
    /// Signals that a caller waits for a check.
    requested: Notify,
    /// When the caller that waits first asked, and when last.
    asked: Mutex<Option<(Instant, Instant)>>,
    /// When the newest requested check began, and what it found.
    newest: watch::Sender<Option<(Instant, Lacking)>>,
}

impl Holdings {
    pub(crate) fn new(node: &Arc<dyn Node>, replica: &Arc<Replica>) -> Self {
        Self {
            node: Arc::clone(node),
            replica: Arc::clone(replica),
            requested: Notify::new(),
            asked: Mutex::default(),
            newest: watch::Sender::default(),
        }
    }

    /// The rooms with entries that no origin but `leaving` has in an intact file. With `force`, one
    /// that does not answer counts as having none.
    pub(crate) async fn lost_without(
        &self,
        leaving: u64,
        force: bool,
    ) -> Result<Vec<String>, Failure> {
        self.node.catch_up().await.map_err(Failure::Node)?;
        let mut lost: Vec<_> = {
            let rooms = self.replica.rooms();
            let with_entries = rooms.iter().filter(|(_, room)| room.head.seq > 0);
            with_entries.map(|(name, _)| name.clone()).collect()
        };
        let lacking_at = async |origin| match origin == self.node.id() {
            true => self.lacking_here().await,
            false => ask(&*self.node, Some(origin), &Call::Lacking).await,
        };
        let staying = self.node.origins().into_iter().filter(|origin| *origin != leaving);
        let mut answers: FuturesUnordered<_> = staying.map(lacking_at).collect();
        let mut undecided = None;
        while !lost.is_empty()
            && let Some(answer) = answers.next().await
        {
            match answer {
                Ok(Some(lacking)) => lost.retain(|room| lacking.contains(&key_of(room))),
                Ok(None) => undecided = Some(Failure::StillChecking),
                // An older origin does not check its files, and vouches for nothing.
                Err(Failure::NotUnderstood) => {}
                Err(_) if force => {}
                Err(failure) => undecided = Some(Failure::OriginSilent(Box::new(failure))),
            }
        }
        match undecided {
            Some(failure) if !lost.is_empty() => Err(failure),
            _ => Ok(lost),
        }
    }

    /// The rooms whose logs this origin's files lack; `None` while it checks them.
    pub(crate) async fn lacking_here(&self) -> Result<Option<Lacking>, Failure> {
        self.node.catch_up().await.map_err(Failure::Node)?;
        Ok(self.lacking().await)
    }

    /// Checks the files in the background, and when a caller asks.
    pub(crate) async fn run(&self) {
        let replica = &self.replica;
        // The first at once: a restart must not hide damage that was known before it.
        let mut pause = Duration::ZERO;
        loop {
            let background = async {
                tokio::time::sleep(pause).await;
                check_all(replica, true).await.1
            };
            let work = tokio::select! {
                work = background => work,
                () = self.requested.notified() => {
                    let began = Instant::now();
                    let (lacking, work) = check_all(replica, false).await;
                    self.newest.send_replace(Some((began, lacking)));
                    work
                }
            };
            pause = PAUSE_MIN.max(work * PAUSE_FACTOR);
        }
    }

    /// What a check that began after the question has found; `None` while it runs.
    async fn lacking(&self) -> Option<Lacking> {
        let now = Instant::now();
        let since = {
            let mut asked = self.asked.lock();
            let waiting = asked.filter(|(_, last)| now - *last < ASKED_AGAIN_WITHIN);
            if waiting.is_none() {
                self.newest.send_replace(None);
                self.requested.notify_one();
            }
            asked.insert((waiting.map_or(now, |(first, _)| first), now)).0
        };
        let mut newest = self.newest.subscribe();
        let is_fresh =
            |check: &Option<(Instant, _)>| check.as_ref().is_some_and(|(began, _)| *began >= since);
        let checked = async { newest.wait_for(is_fresh).await.ok()?.clone() };
        let (_, lacking) = tokio::time::timeout(ANSWER_WITHIN, checked).await.ok()??;
        *self.asked.lock() = None;
        Some(lacking)
    }
}

/// Returns the rooms whose files lack an entry that they had at the start, and how long the work took.
async fn check_all(replica: &Arc<Replica>, takes_rests: bool) -> (Lacking, Duration) {
    let heads: Vec<_> =
        replica.rooms().iter().map(|(name, room)| (name.clone(), room.head)).collect();
    let mut pace = Pace { takes_rests, work: Duration::ZERO, since: Instant::now() };
    if !takes_rests && let Err(error) = replica.with_files(Replica::flush).await {
        tracing::debug!(%error, "some entries stay unwritten");
    }
    // An earlier process may have renamed a file, and died before that was durable.
    let synced = replica.with_files(|replica| replica.disk.sync_names()).await;
    let are_names_durable = synced
        .inspect_err(|error| tracing::debug!(%error, "cannot sync the folder of the rooms' logs"))
        .is_ok();
    let mut lacking = Lacking::new();
    for (room, head) in heads {
        let holds = holds(replica, &room, head, &mut pace).await.unwrap_or_else(|error| {
            tracing::debug!(room, %error, "cannot check a room's log");
            false
        });
        lacking.extend((!holds || !are_names_durable).then(|| key_of(&room)));
    }
    (lacking, pace.work + pace.since.elapsed())
}

/// Whether the room's file is intact and reaches `head`. A damaged one is left to the repair.
async fn holds(
    replica: &Arc<Replica>,
    room: &str,
    head: Head,
    pace: &mut Pace,
) -> io::Result<bool> {
    let stored = {
        let state = replica.state();
        if state.rooms.room(room).is_none() {
            return Ok(true);
        }
        if state.logs.defects.contains_key(room) {
            return Ok(false);
        }
        state.stored(room)
    };
    let mut checked = Head::default();
    while checked != stored {
        let name = room.to_owned();
        let check = move |replica: &Replica| replica.check_chunk(&name, checked, stored);
        let Some(end) = replica.with_files(check).await? else {
            // A snapshot brings rooms without their logs.
            let is_yet_to_come = checked.seq == 0 && replica.state().logs.awaited.contains(room);
            if !is_yet_to_come {
                tracing::warn!(room, entry = checked.seq + 1, "a room's log is damaged here");
            }
            replica.suspect(room);
            return Ok(false);
        };
        checked = end;
        pace.rest().await;
    }
    Ok(stored.seq >= head.seq)
}

struct Pace {
    takes_rests: bool,
    /// Before the current stretch.
    work: Duration,
    since: Instant,
}

impl Pace {
    async fn rest(&mut self) {
        let stretch = self.since.elapsed();
        if self.takes_rests && stretch >= STRETCH {
            tokio::time::sleep(stretch * 4).await;
            self.work += stretch;
            self.since = Instant::now();
        }
    }
}
