//! Pins the bytes that released nodes read. Votes, log ids, entries and a snapshot's metadata have
//! the same bytes on disk.

use std::collections::{BTreeMap, BTreeSet};

use openraft::Membership;
use openraft::entry::RaftEntry as _;
use openraft::raft::{ConflictHint, TransferLeaderError};
use serde::de::DeserializeOwned;

use super::*;
use crate::command::Command;
use crate::id::NodeId;
use crate::raft::{Entry, Payload, PeerAddress, StoredMembership};
use crate::transport::wire;

/// Term, node, and whether a majority granted it.
const LEADER: &[u8] = &[7, 2, 1];
const CANDIDATE: &[u8] = &[8, 3, 0];
/// `Some`, then term, node and index.
const SOME_LOG_ID: &[u8] = &[1, 7, 2, 40];
/// Two sets of voters, then three nodes with their addresses.
const MEMBERS: &[u8] = &[2, 1, 2, 2, 2, 3, 3, 2, 1, b'b', 3, 1, b'c', 4, 1, b'd'];

fn leader() -> Vote {
    Vote::new_committed(7, NodeId(2))
}

fn candidate() -> Vote {
    Vote::new(8, NodeId(3))
}

fn log_id(index: u64) -> LogId {
    LogId::new(leader().leader_id, index)
}

/// A joint configuration with a learner.
fn members() -> Membership<NodeId, PeerAddress> {
    let voters = vec![BTreeSet::from([NodeId(2)]), BTreeSet::from([NodeId(2), NodeId(3)])];
    let node = |(id, address): (u64, &str)| (NodeId(id), PeerAddress { address: address.into() });
    let nodes = BTreeMap::from([(2, "b"), (3, "c"), (4, "d")].map(node));
    Membership::new(voters, nodes).unwrap()
}

fn candidacy(leadership_transfer_from: Option<Vote>) -> Candidacy {
    VoteRequest { vote: candidate(), last_log_id: Some(log_id(40)), leadership_transfer_from }
        .into()
}

/// Checks that `message` is written as `parts`, and read from them.
#[track_caller]
fn assert_bytes<T: Serialize + DeserializeOwned>(message: &T, parts: &[&[u8]]) {
    let released = parts.concat();
    assert_eq!(postcard::to_vec(message).unwrap(), released);
    let read: T = wire::decode(&released).unwrap();
    assert_eq!(postcard::to_vec(&read).unwrap(), released);
}

#[test]
fn an_append_keeps_its_bytes() {
    let entries = vec![
        Entry::new(log_id(41), Payload::Blank),
        Entry::new(log_id(42), Payload::Normal(Command::RemoveNode { id: NodeId(9) })),
        Entry::new(log_id(43), Payload::Membership(members())),
    ];
    let append = AppendEntriesRequest {
        vote: leader(),
        prev_log_id: Some(log_id(40)),
        entries,
        leader_commit: Some(log_id(39)),
    };
    let blank = &[7, 2, 41, 0];
    let command = &[7, 2, 42, 1, 2, 9];
    let membership = &[&[7, 2, 43, 2], MEMBERS].concat();
    let committed = &[1, 7, 2, 39];
    assert_bytes(
        &RaftRequest::Append(append),
        &[&[0], LEADER, SOME_LOG_ID, &[3], blank, command, membership, committed],
    );
}

#[test]
fn the_answers_to_an_append_keep_their_bytes() {
    let answer = |result: AppendResult<TypeConfig>| RaftResponse::Append(result.into());
    assert_bytes(&answer(Ok(Some(log_id(43)))), &[&[0, 0]]);
    let partial = AppendResponse::PartialSuccess(Some(log_id(40)));
    assert_bytes(&RaftResponse::Append(partial), &[&[0, 1], SOME_LOG_ID]);
    let hint = Some(ConflictHint::new(vec![log_id(30)]));
    assert_bytes(&answer(Err(AppendError::Conflict { log_id: log_id(40), hint })), &[&[0, 2]]);
    assert_bytes(&answer(Err(AppendError::HigherVote(candidate()))), &[&[0, 3], CANDIDATE]);
    assert_bytes(&RaftResponse::Failed("no".into()), &[&[4, 2], b"no"]);
}

#[test]
fn an_election_keeps_its_bytes() {
    assert_bytes(&RaftRequest::Vote(candidacy(None)), &[&[1], CANDIDATE, SOME_LOG_ID, &[0]]);
    let handed_over = RaftRequest::Vote(candidacy(Some(leader())));
    assert_bytes(&handed_over, &[&[1], CANDIDATE, SOME_LOG_ID, &[1]]);
    assert_bytes(&RaftRequest::PreVote(candidacy(None)), &[&[2], CANDIDATE, SOME_LOG_ID, &[0]]);
    let granted = VoteResponse::new(candidate(), Some(log_id(40)), true);
    assert_bytes(&RaftResponse::Vote(granted), &[&[1], CANDIDATE, &[1], SOME_LOG_ID]);
}

#[test]
fn a_transfer_of_leadership_keeps_its_bytes() {
    let transfer = TransferLeaderRequest::new(leader(), NodeId(3), Some(log_id(40)));
    assert_bytes(&RaftRequest::TransferLeader(transfer), &[&[3], LEADER, &[3], SOME_LOG_ID]);
    assert_bytes(&RaftResponse::TransferLeader(Ok(())), &[&[2, 0]]);
    let changed = TransferLeaderError::VoteChanged { expected: leader(), actual: candidate() };
    assert_bytes(&RaftResponse::TransferLeader(Err(changed)), &[&[2, 1, 0], LEADER, CANDIDATE]);
    let behind = TransferLeaderError::LogNotFlushed { expected: Some(log_id(40)), actual: None };
    assert_bytes(&RaftResponse::TransferLeader(Err(behind)), &[&[2, 1, 1], SOME_LOG_ID, &[0]]);
}

#[test]
fn a_snapshot_keeps_its_bytes() {
    let last_membership = StoredMembership::new(Some(log_id(5)), members());
    let meta = SnapshotMeta { last_log_id: Some(log_id(40)), last_membership };
    let members_since = &[1, 7, 2, 5];
    let empty_id = &[0];
    assert_bytes(
        &RaftRequest::Snapshot { vote: leader(), meta, length: 100 },
        &[&[4], LEADER, SOME_LOG_ID, members_since, MEMBERS, empty_id, &[100]],
    );
    assert_bytes(&RaftResponse::Snapshot(SnapshotResponse::new(leader())), &[&[3], LEADER]);
}

#[test]
fn a_transfer_ends_only_the_lease_of_the_term_before_it() {
    let transfer = candidacy(Some(leader()));
    assert_eq!(transfer.for_voter(leader()).leadership_transfer_from, Some(leader()));
    for term in [6, 8, 9, u64::MAX] {
        let own = Vote::new_committed(term, NodeId(1));
        assert_eq!(transfer.for_voter(own).leadership_transfer_from, None, "term {term}");
    }
    assert_eq!(candidacy(None).for_voter(leader()).leadership_transfer_from, None);
}

#[test]
fn an_answer_is_about_the_entries_of_its_append() {
    let (previous, last) = (Some(log_id(40)), Some(log_id(43)));
    assert_eq!(AppendResponse::Success.into_result(previous, last), Some(Ok(last)));
    let partial = AppendResponse::PartialSuccess(Some(log_id(41)));
    assert_eq!(partial.into_result(previous, last), Some(Ok(Some(log_id(41)))));
    let conflict = AppendError::Conflict { log_id: log_id(40), hint: None };
    assert_eq!(AppendResponse::Conflict.into_result(previous, last), Some(Err(conflict)));
    let higher = AppendResponse::HigherVote(candidate()).into_result(previous, last);
    assert_eq!(higher, Some(Err(AppendError::HigherVote(candidate()))));
}

#[test]
fn a_conflict_at_the_start_of_the_log_is_no_answer() {
    assert_eq!(AppendResponse::Conflict.into_result(None, Some(log_id(3))), None);
}
