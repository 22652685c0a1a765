//! Stream ownership: claims, reservations, pauses and releases, and the numbering that outlives
//! them.

use headwater_media::id::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName};
use serde::{Deserialize, Serialize};

use super::{
    Applied, CUT_TRACKS_MAX, DISCONTINUITY_MAX, EXTENSIONS_MAX, GROUP_MAX, RESERVE_GROUPS,
    STARTS_KEPT, State,
};
use crate::command::{
    Answer, Claim, Cut, Extension, Field, Grant, NodeState, Refusal, Role, StaleStream, Stop,
};
use crate::id::{Incarnation, NodeId, WallTime};

/// The process that owns a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Owner {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
}

/// Whether a stream has a publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Publisher {
    /// The publisher is connected to the owner.
    Live,
    /// The publisher left; the owner keeps the broadcast for a while, and any node may claim it.
    Waiting,
    /// The stream has ended; only its numbers are kept.
    None,
}

/// Where an epoch begins.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Start {
    /// The epoch.
    pub epoch: Epoch,
    /// Its first group.
    pub first_group: GroupSeq,
    /// The discontinuity number of that group.
    pub discontinuity: DiscontinuitySeq,
    /// Where the tracks of the previous epoch end.
    pub cut: Vec<Cut>,
}

/// A stream's record in the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StreamRecord {
    /// The process that was granted the epoch. It owns the stream unless `publisher` is `None`.
    pub claimant: Owner,
    /// Whether it has a publisher.
    pub publisher: Publisher,
    /// The publisher's session.
    pub session: SessionId,
    /// The grant of the latest claim.
    pub grant: Grant,
    /// Lower bound for the next claim's first group: all lower numbers may have been used.
    pub reserved_to: GroupSeq,
    /// The highest discontinuity number that is known to be used.
    pub discontinuity: DiscontinuitySeq,
    /// The starts of the last [`STARTS_KEPT`] epochs, oldest first.
    pub starts: Vec<Start>,
    /// When the epoch began, by the claimant's clock.
    pub since: WallTime,
    /// The log index of the record's last change.
    pub changed: u64,
    /// The log index at which it ended.
    pub(crate) ended: Option<u64>,
}

impl StreamRecord {
    /// The current owner.
    #[must_use]
    pub fn owner(&self) -> Option<Owner> {
        (self.publisher != Publisher::None).then_some(self.claimant)
    }

    /// The stream's epoch.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.grant.epoch
    }

    /// Whether it differs from `earlier` in nothing but what an extension changes.
    pub(crate) fn is_extension_of(&self, earlier: &Self) -> bool {
        let Self { reserved_to, discontinuity, changed, .. } = *self;
        *self == Self { reserved_to, discontinuity, changed, ..earlier.clone() }
    }

    pub(super) fn check(&self) -> Result<(), &'static str> {
        if self.grant.epoch == Epoch(0) {
            return Err("the epoch is 0");
        }
        if self.reserved_to < self.grant.first_group {
            return Err("the next claim would begin below this one");
        }
        if self.reserved_to.0 > GROUP_MAX {
            return Err("the numbers are used up");
        }
        if self.discontinuity < self.grant.discontinuity {
            return Err("the discontinuity number decreased");
        }
        if self.ended.is_some() != (self.publisher == Publisher::None) {
            return Err("`ended` and `publisher` disagree");
        }
        if self.starts.len() > STARTS_KEPT || !self.starts.is_sorted_by_key(|start| start.epoch) {
            return Err("the starts are not in order");
        }
        if self.starts.last().map(|start| start.epoch) != Some(self.grant.epoch) {
            return Err("the newest start is not the epoch's");
        }
        Ok(())
    }

    /// Adopts the exact numbers of an owner that has stopped.
    fn stop(&mut self, stop: &Stop) {
        let next = stop.next_group.max(self.grant.first_group);
        self.reserved_to = match self.publisher {
            Publisher::Live => next,
            // The numbers are already exact and never decrease.
            Publisher::Waiting | Publisher::None => next.max(self.reserved_to),
        };
        self.discontinuity = self.discontinuity.max(stop.discontinuity);
    }
}

/// Where the numbers of unknown streams start: above those of every evicted stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Floor {
    /// The epoch of an unknown stream.
    pub epoch: Epoch,
    /// Lower bound of an unknown stream's first group.
    pub group: GroupSeq,
    /// Lower bound of an unknown stream's discontinuity number.
    pub discontinuity: DiscontinuitySeq,
}

impl Floor {
    pub(super) fn raise_over(&mut self, record: &StreamRecord) {
        // One above the record's epoch, so that a delayed claim for that epoch is stale.
        self.epoch = self.epoch.max(record.grant.epoch.next());
        self.group = self.group.max(record.reserved_to);
        self.discontinuity = self.discontinuity.max(record.discontinuity.next());
    }
}

fn check_group(group: GroupSeq) -> Result<(), Refusal> {
    // Leaves headroom for the claim's reservation.
    if group.0 > GROUP_MAX - RESERVE_GROUPS {
        return Err(Refusal::OverLimit { what: Field::Group });
    }
    Ok(())
}

fn check_discontinuity(number: DiscontinuitySeq) -> Result<(), Refusal> {
    if number.0 > DISCONTINUITY_MAX {
        return Err(Refusal::OverLimit { what: Field::Discontinuity });
    }
    Ok(())
}

impl State {
    pub(super) fn claim(&mut self, index: u64, claim: &Claim) -> Applied {
        check_claim(claim)?;
        let claimant = Owner { node: claim.node, incarnation: claim.incarnation };
        let record = self.directory.streams.get(&claim.stream).cloned();
        if let Some(record) = &record
            && record.session == claim.session
            && record.claimant == claimant
            && claim.expects <= record.grant.epoch
        {
            return Ok(Answer::Granted(record.grant));
        }
        self.check_claimant(claimant)?;
        if let Some(record) = &record
            && record.publisher == Publisher::Live
            && !claim.takeover
            && self.is_alive(record.claimant)
        {
            return Err(Refusal::Busy { owner: record.claimant.node });
        }
        let floor = self.directory.floor;
        let current = record.as_ref().map_or(floor.epoch, |record| record.grant.epoch);
        if claim.expects != current {
            return Err(Refusal::Stale { current });
        }
        let (base, discontinuity) = match &record {
            None => (floor.group, floor.discontinuity),
            Some(record) => {
                // The numbers of a paused or ended stream are already exact.
                let exact = claim.owner_answered && record.publisher == Publisher::Live;
                let base = if exact { record.grant.first_group } else { record.reserved_to };
                (base, record.discontinuity.next())
            }
        };
        let first_group = base.max(claim.first_group);
        let discontinuity = discontinuity.max(claim.discontinuity);
        check_group(first_group)?;
        check_discontinuity(discontinuity)?;
        self.make_room(record.is_some(), record.as_ref().is_some_and(|r| r.ended.is_none()))?;
        let grant = Grant {
            epoch: current.next(),
            first_group,
            discontinuity,
            reserved_to: GroupSeq(first_group.0 + RESERVE_GROUPS),
        };
        let mut starts = record.map_or_else(Vec::new, |record| record.starts.clone());
        if starts.len() >= STARTS_KEPT {
            starts.remove(0);
        }
        starts.push(Start {
            epoch: grant.epoch,
            first_group,
            discontinuity,
            cut: claim.cut.clone(),
        });
        self.set_record(
            &claim.stream,
            StreamRecord {
                claimant,
                publisher: Publisher::Live,
                session: claim.session,
                grant,
                reserved_to: grant.reserved_to,
                discontinuity,
                starts,
                since: claim.now,
                changed: index,
                ended: None,
            },
        );
        Ok(Answer::Granted(grant))
    }

    pub(super) fn extend(
        &mut self,
        index: u64,
        node: NodeId,
        incarnation: Incarnation,
        streams: &[Extension],
    ) -> Applied {
        if streams.len() > EXTENSIONS_MAX {
            return Err(Refusal::OverLimit { what: Field::List });
        }
        for extension in streams {
            check_group(extension.reserved_to)?;
            check_discontinuity(extension.discontinuity)?;
        }
        let owner = Owner { node, incarnation };
        let floor = self.directory.floor.epoch;
        let mut stale = Vec::new();
        for extension in streams {
            let current = self.directory.streams.get(&extension.stream);
            let owned = current.is_some_and(|record| {
                record.grant.epoch == extension.epoch
                    && record.claimant == owner
                    && record.publisher == Publisher::Live
            });
            if !owned {
                let current = current.map_or(floor, |record| record.grant.epoch);
                stale.push(StaleStream { stream: extension.stream.clone(), current });
                continue;
            }
            self.directory.streams.change(&extension.stream, |record| {
                if extension.reserved_to > record.reserved_to
                    || extension.discontinuity > record.discontinuity
                {
                    record.reserved_to = record.reserved_to.max(extension.reserved_to);
                    record.discontinuity = record.discontinuity.max(extension.discontinuity);
                    record.changed = index;
                }
            });
        }
        Ok(Answer::Extended { stale })
    }

    pub(super) fn skip_numbers(&mut self, index: u64, first_group: GroupSeq) -> Applied {
        check_group(first_group)?;
        let below = self.directory.streams.iter();
        let below = below.filter(|(_, record)| record.reserved_to < first_group);
        let below: Vec<_> = below.map(|(stream, _)| stream.clone()).collect();
        for stream in below {
            self.directory.streams.change(&stream, |record| {
                record.reserved_to = first_group;
                record.changed = index;
            });
        }
        self.directory.floor.group = self.directory.floor.group.max(first_group);
        Ok(Answer::Done)
    }

    pub(super) fn pause(&mut self, index: u64, stop: &Stop) -> Applied {
        let mut record = self.stopping(stop)?;
        if record.publisher == Publisher::Live {
            record.stop(stop);
            record.publisher = Publisher::Waiting;
            record.changed = index;
            self.set_record(&stop.stream, record);
        }
        Ok(Answer::Done)
    }

    pub(super) fn release(&mut self, index: u64, stop: &Stop) -> Applied {
        let mut record = self.stopping(stop)?;
        if record.publisher != Publisher::None {
            record.stop(stop);
            self.end(index, &stop.stream, record);
        }
        Ok(Answer::Done)
    }

    /// Ends a stream without its owner's numbers. Everything reserved when this is applied counts
    /// as used, whatever the proposer had seen.
    pub(super) fn abandon(
        &mut self,
        index: u64,
        name: &StreamName,
        epoch: Epoch,
        by: Owner,
    ) -> Applied {
        let record = self.of_epoch(name, epoch)?;
        if record.publisher == Publisher::None {
            return Ok(Answer::Done);
        }
        if record.claimant != by && self.is_alive(record.claimant) {
            return Err(Refusal::Busy { owner: record.claimant.node });
        }
        self.end(index, name, record);
        Ok(Answer::Done)
    }

    /// Ends the streams owned by incarnations of `node` below `before` (all, if `None`): those
    /// processes no longer exist.
    pub(super) fn end_streams_of(&mut self, index: u64, node: NodeId, before: Option<Incarnation>) {
        let gone = |record: &StreamRecord| {
            record.publisher != Publisher::None
                && record.claimant.node == node
                && before.is_none_or(|before| record.claimant.incarnation < before)
        };
        let names: Vec<StreamName> = (self.directory.streams.iter())
            .filter(|(_, record)| gone(record))
            .map(|(name, _)| name.clone())
            .collect();
        for name in names {
            let Some(record) = self.directory.streams.get(&name) else { continue };
            let record = StreamRecord::clone(record);
            self.end(index, &name, record);
        }
    }

    fn end(&mut self, index: u64, name: &StreamName, mut record: StreamRecord) {
        record.publisher = Publisher::None;
        record.changed = index;
        record.ended = Some(index);
        self.set_record(name, record);
    }

    fn stopping(&self, stop: &Stop) -> Result<StreamRecord, Refusal> {
        check_group(stop.next_group)?;
        check_discontinuity(stop.discontinuity)?;
        self.of_epoch(&stop.stream, stop.epoch)
    }

    /// A stream's record, if it is in this epoch.
    fn of_epoch(&self, name: &StreamName, epoch: Epoch) -> Result<StreamRecord, Refusal> {
        match self.directory.streams.get(name) {
            Some(record) if record.grant.epoch == epoch => Ok(StreamRecord::clone(record)),
            Some(record) => Err(Refusal::Stale { current: record.grant.epoch }),
            None => Err(Refusal::Stale { current: self.directory.floor.epoch }),
        }
    }

    fn check_claimant(&self, claimant: Owner) -> Result<(), Refusal> {
        let Some(node) = self.directory.nodes.get(&claimant.node) else {
            return Err(Refusal::UnknownNode);
        };
        if node.info.incarnation != claimant.incarnation {
            return Err(Refusal::OtherIncarnation { current: node.info.incarnation });
        }
        if node.info.role != Role::Origin && !self.directory.is_trusted(claimant.node) {
            return Err(Refusal::NotAnOrigin);
        }
        match node.state() {
            NodeState::Up => Ok(()),
            NodeState::Down => Err(Refusal::NodeDown),
            NodeState::Draining => Err(Refusal::NodeDraining),
        }
    }

    fn is_alive(&self, owner: Owner) -> bool {
        self.directory.nodes.get(&owner.node).is_some_and(|node| {
            node.info.incarnation == owner.incarnation && node.state() != NodeState::Down
        })
    }

    /// Enforces the limits for one more stream, evicting ended records if necessary.
    fn make_room(&mut self, known: bool, owned: bool) -> Result<(), Refusal> {
        let settings = self.directory.config.settings;
        let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        if !owned && count(self.directory.owned) >= settings.streams_max {
            return Err(Refusal::TooManyStreams { max: settings.streams_max });
        }
        while !known && count(self.directory.streams.len()) >= settings.names_max {
            let Some((_, oldest)) = self.ended.pop_first() else {
                return Err(Refusal::TooManyStreams { max: settings.names_max });
            };
            if let Some(record) = self.directory.streams.remove(&oldest) {
                self.directory.floor.raise_over(&record);
            }
        }
        Ok(())
    }

    /// Stores a record and updates the owned count and the ended list.
    pub(super) fn set_record(&mut self, name: &StreamName, record: StreamRecord) {
        if let Some(old) = self.directory.streams.get(name) {
            match old.ended {
                Some(index) => {
                    self.ended.remove(&(index, name.clone()));
                }
                None => self.directory.owned -= 1,
            }
        }
        match record.ended {
            Some(index) => {
                self.ended.insert((index, name.clone()));
            }
            None => self.directory.owned += 1,
        }
        debug_assert_eq!(record.check(), Ok(()), "{name}: {record:?}");
        self.directory.streams.insert(name.clone(), record);
    }
}

fn check_claim(claim: &Claim) -> Result<(), Refusal> {
    check_group(claim.first_group)?;
    check_discontinuity(claim.discontinuity)?;
    if claim.cut.len() > CUT_TRACKS_MAX {
        return Err(Refusal::OverLimit { what: Field::List });
    }
    claim.cut.iter().try_for_each(|cut| check_group(cut.group))
}

#[cfg(test)]
mod tests;
