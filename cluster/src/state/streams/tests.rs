//! Tests of streams whose owner cannot report its progress.

use super::*;
use crate::command::{Command, NodeInfo};
use crate::id::{NodeName, Region};

const OWNER: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const FIRST: Incarnation = Incarnation(1);

fn stream() -> StreamName {
    StreamName::parse("auction/lot-7").unwrap()
}

/// Applies commands one after the other.
struct Log(State);

impl Log {
    /// Two nodes, of which the first owns the stream.
    fn with_a_stream() -> Self {
        let mut log = Self(State::default());
        for id in [OWNER, OTHER] {
            let info = NodeInfo {
                id,
                name: NodeName::parse("n").unwrap(),
                role: Role::Origin,
                region: Region::parse("r").unwrap(),
                address: String::new(),
                http: vec![],
                capacity_mbps: 1,
                incarnation: FIRST,
            };
            assert_eq!(log.apply(&Command::PutNode(info)), Answer::Done);
        }
        assert_eq!(log.claim(OWNER, Epoch(0)).first_group, GroupSeq(0));
        log
    }

    fn apply(&mut self, command: &Command) -> Answer {
        let answer = self.0.apply(self.0.applied() + 1, command);
        assert_eq!(self.0.check(), Ok(()));
        answer
    }

    fn claim(&mut self, node: NodeId, expects: Epoch) -> Grant {
        let claim = Claim {
            stream: stream(),
            node,
            incarnation: FIRST,
            session: SessionId::from_random([u8::try_from(expects.0).unwrap(); 16]),
            expects,
            takeover: false,
            owner_answered: false,
            first_group: GroupSeq(0),
            discontinuity: DiscontinuitySeq(0),
            cut: vec![],
            now: WallTime(0),
        };
        match self.apply(&Command::Claim(claim)) {
            Answer::Granted(grant) => grant,
            other => panic!("{other:?}"),
        }
    }

    fn extend(&mut self, reserved_to: u64) -> Answer {
        let (epoch, discontinuity) = (Epoch(1), DiscontinuitySeq(4));
        let reserved_to = GroupSeq(reserved_to);
        let extension = Extension { stream: stream(), epoch, reserved_to, discontinuity };
        let (node, incarnation) = (OWNER, FIRST);
        self.apply(&Command::Extend { node, incarnation, streams: vec![extension] })
    }

    fn abandon(&mut self, node: NodeId, epoch: u64) -> Answer {
        let (stream, epoch, incarnation) = (stream(), Epoch(epoch), FIRST);
        self.apply(&Command::Abandon { stream, epoch, node, incarnation })
    }

    fn owner_is(&mut self, state: NodeState) {
        let (id, incarnation) = (OWNER, FIRST);
        let answer = self.apply(&Command::SetNodeState { id, incarnation, state });
        assert_eq!(answer, Answer::Done);
    }

    fn record(&self) -> &StreamRecord {
        self.0.directory.streams.get(&stream()).unwrap()
    }
}

#[test]
fn numbers_that_a_dead_owner_reserved_last_are_never_given_out_again() {
    let mut log = Log::with_a_stream();
    // The node that abandons the stream has not seen this extension.
    assert_eq!(log.extend(50), Answer::Extended { stale: vec![] });
    log.owner_is(NodeState::Down);
    assert_eq!(log.abandon(OTHER, 1), Answer::Done);
    assert_eq!(log.record().owner(), None);
    // The owner was alive after all, but its commands no longer change anything.
    let stale = vec![StaleStream { stream: stream(), current: Epoch(1) }];
    assert_eq!(log.extend(60), Answer::Extended { stale });
    let stop = Stop {
        stream: stream(),
        epoch: Epoch(1),
        next_group: GroupSeq(45),
        discontinuity: DiscontinuitySeq(4),
        now: WallTime(0),
    };
    assert_eq!(log.apply(&Command::Release(stop)), Answer::Done);
    let next = log.claim(OTHER, Epoch(1));
    assert_eq!((next.first_group, next.discontinuity), (GroupSeq(50), DiscontinuitySeq(5)));
}

#[test]
fn only_a_live_owner_may_abandon_its_stream() {
    let mut log = Log::with_a_stream();
    log.owner_is(NodeState::Down);
    log.owner_is(NodeState::Up);
    assert_eq!(log.abandon(OTHER, 1), Answer::Refused(Refusal::Busy { owner: OWNER }));
    assert_eq!(log.record().publisher, Publisher::Live);
    // The owner itself may abandon the stream.
    assert_eq!(log.abandon(OWNER, 1), Answer::Done);
    assert_eq!(log.record().publisher, Publisher::None);
    assert_eq!(log.record().reserved_to, GroupSeq(RESERVE_GROUPS));
}

#[test]
fn abandoning_a_past_epoch_is_refused() {
    let mut log = Log::with_a_stream();
    log.owner_is(NodeState::Down);
    log.claim(OTHER, Epoch(1));
    assert_eq!(log.abandon(OTHER, 1), Answer::Refused(Refusal::Stale { current: Epoch(2) }));
    assert_eq!(log.record().owner(), Some(Owner { node: OTHER, incarnation: FIRST }));
}
