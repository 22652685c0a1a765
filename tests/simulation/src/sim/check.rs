//! The simulation's history, and the invariants checked against it.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_media::id::{Epoch, GroupSeq, SessionId, StreamName};

use super::linear::{self, Call};
use headwater_cluster::command::Grant;
use headwater_cluster::id::NodeId;
use headwater_cluster::state::Owner;
use headwater_cluster::view::View;

/// Everything that was acknowledged or published.
#[derive(Default)]
pub(super) struct Ledger {
    /// The observed owner of each stream and epoch.
    owners: BTreeMap<(StreamName, Epoch), (Owner, SessionId, Grant)>,
    /// Acknowledged claims, with their log index.
    acknowledged: Vec<(u64, StreamName, SessionId, Grant)>,
    /// Groups that were published, by number, with the epoch.
    groups: BTreeMap<(StreamName, GroupSeq), Epoch>,
    /// Per index: the state's hash, the first node that had it, and its view.
    states: BTreeMap<u64, (u64, String, Arc<View>)>,
    /// All calls, by stream.
    pub(super) calls: BTreeMap<StreamName, Vec<Call>>,
    pub(super) bids: Vec<super::bidders::Answered>,
    broken: Option<String>,
}

fn sum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The differences between two views that should be equal.
fn difference(a: &View, b: &View) -> String {
    let lines = |view: &View| {
        let streams = view.streams().map(|(name, record)| format!("{name}: {record:?}"));
        let nodes = view.nodes().map(|node| format!("{node:?}"));
        let rest = [format!("{:?} {:?}", view.floor(), view.config())];
        streams.chain(nodes).chain(rest).collect::<Vec<_>>()
    };
    let (a, b) = (lines(a), lines(b));
    let only = |these: &[String], those: &[String]| {
        these.iter().filter(|line| !those.contains(line)).cloned().collect::<Vec<_>>().join("\n  ")
    };
    format!("\n  {}\nagainst\n  {}", only(&a, &b), only(&b, &a))
}

impl Ledger {
    /// Records the first violated invariant.
    pub(super) fn fail(&mut self, what: String) {
        self.broken.get_or_insert(what);
    }

    pub(super) fn result(&self) -> Result<(), String> {
        self.broken.clone().map_or(Ok(()), Err)
    }

    /// An owner publishes a group.
    pub(super) fn publish(&mut self, stream: &StreamName, group: GroupSeq, epoch: Epoch) {
        let other = self.groups.insert((stream.clone(), group), epoch);
        if let Some(other) = other {
            self.fail(format!("group {group} of {stream} in epoch {other}, again in {epoch}"));
        }
    }

    /// Records an acknowledged claim.
    pub(super) fn acknowledge(
        &mut self,
        index: u64,
        stream: &StreamName,
        owner: Owner,
        session: SessionId,
        grant: Grant,
    ) {
        self.record_owner(stream, owner, session, grant);
        self.acknowledged.push((index, stream.clone(), session, grant));
    }

    fn record_owner(
        &mut self,
        stream: &StreamName,
        owner: Owner,
        session: SessionId,
        grant: Grant,
    ) {
        let new = (owner, session, grant);
        let old = *self.owners.entry((stream.clone(), grant.epoch)).or_insert(new);
        if old != new {
            let epoch = grant.epoch;
            self.fail(format!("two owners of {stream} in epoch {epoch}: {old:?} and {new:?}"));
        }
    }

    /// Checks a replica's state.
    pub(super) fn check(&mut self, node: &str, view: &Arc<View>, encoded: &[u8]) {
        let index = view.index();
        let new = || (sum(encoded), node.to_owned(), view.clone());
        let (first, who, other) = self.states.entry(index).or_insert_with(new);
        if *first != sum(encoded) {
            let what = difference(other, view);
            let what = format!("at index {index} {who} and {node} differ: {what}");
            self.fail(what);
        }
        for (stream, record) in view.streams() {
            self.record_owner(stream, record.claimant, record.session, record.grant);
        }
        let mut broken = Vec::new();
        for (acknowledged, stream, session, grant) in &self.acknowledged {
            if *acknowledged > index {
                continue;
            }
            let kept = view.stream(stream).is_some_and(|record| {
                record.epoch() > grant.epoch
                    || (record.epoch() == grant.epoch && record.session == *session)
            });
            if !kept {
                broken.push(format!(
                    "{node} at index {index} does not know epoch {} of {stream}, acknowledged at \
                     {acknowledged}",
                    grant.epoch
                ));
            }
        }
        broken.into_iter().for_each(|what| self.fail(what));
    }

    /// Runs the checks that need the complete history.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.result()?;
        let mut last: Option<(&StreamName, GroupSeq, Epoch)> = None;
        for ((stream, group), epoch) in &self.groups {
            if let Some((before, number, older)) = last
                && before == stream
                && older > *epoch
            {
                return Err(format!(
                    "{stream}: group {number} is of epoch {older}, group {group} of {epoch}"
                ));
            }
            last = Some((stream, *group, *epoch));
        }
        for (stream, calls) in &self.calls {
            linear::check(calls).map_err(|what| format!("{stream}: not linearizable: {what}"))?;
        }
        Ok(())
    }

    /// How many epochs this node has owned.
    pub(super) fn epochs_of(&self, node: NodeId) -> usize {
        self.owners.values().filter(|(owner, ..)| owner.node == node).count()
    }

    pub(super) fn counts(&self) -> (u64, u64, u64) {
        let count = |n: usize| u64::try_from(n).unwrap();
        (count(self.acknowledged.len()), count(self.groups.len()), count(self.states.len()))
    }
}
