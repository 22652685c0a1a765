//! The replicated state: nodes, streams and their epochs, policies, keys and join tokens. A pure
//! function of the commands in the log.
//!
//! Invariants, for any input:
//! - A stream's epoch, group numbers and discontinuity numbers only increase, even if it ends, is
//!   evicted and starts again.
//! - A stream has one owner per epoch.
//! - A repeated command changes nothing.
//! - A command that exceeds a limit is refused; nothing panics or grows without bound.

mod config;
mod edits;
mod nodes;
#[cfg(test)]
mod proptests;
mod shards;
mod snapshot;
mod streams;
mod succession;
pub(crate) mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_media::id::StreamName;

pub use self::config::Config;
pub(crate) use self::edits::{EDITS, Edit};
pub use self::nodes::{JoinToken, Joining, NodeRecord};
pub(crate) use self::shards::Shards;
pub use self::snapshot::SnapshotError;
pub use self::streams::{Floor, Owner, Publisher, Start, StreamRecord};
use crate::command::{Answer, Command, PLACEMENT_VERSION, Refusal};
use crate::id::NodeId;

/// Group numbers that an owner may use before it must reserve more. Owners reserve when half are
/// left: with 2 s groups that is 16 s ahead, enough for an election or two.
pub const RESERVE_GROUPS: u64 = 16;
/// Highest group number. At one group per millisecond it lasts 8,900 years, and no sum below it can
/// overflow.
pub const GROUP_MAX: u64 = 1 << 48;
/// Highest discontinuity number: HLS players support at least 32 bits (RFC 8216, 4.2).
pub const DISCONTINUITY_MAX: u64 = 1 << 31;
/// Maximum tracks in a cut: twice the maximum of a broadcast.
pub const CUT_TRACKS_MAX: usize = 64;
/// Maximum streams in one `Extend`; an owner with more sends several.
pub const EXTENSIONS_MAX: usize = 1_000;
/// Owner changes remembered per stream. A node that missed more discards its media and starts from
/// the newest.
pub const STARTS_KEPT: usize = 8;
/// Maximum nodes: the largest simulated tree, with headroom.
pub const NODES_MAX: u32 = 4_096;
/// Maximum length of an address or base URL, in bytes.
pub const ADDRESS_BYTES_MAX: usize = 256;
/// Maximum base URLs per node.
pub const HTTP_URLS_MAX: usize = 8;
/// Maximum removed node ids stored individually; older ones are covered by a watermark.
pub const REMOVED_MAX: usize = 10_000;
/// How far a node's id may exceed the next free one, so that no node can exhaust the ids.
pub const NODE_ID_AHEAD_MAX: u64 = 1_000;
/// Maximum number of policies.
pub const POLICIES_MAX: u32 = 1_000;
/// Maximum size of a policy, in bytes.
pub const POLICY_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of token signing keys.
pub const TOKEN_KEYS_MAX: u32 = 100;
/// Maximum size of a signing key, in bytes.
pub const TOKEN_KEY_BYTES_MAX: usize = 16 * 1024;
/// Maximum length of a policy's glob or a key's id, in bytes.
pub const KEY_BYTES_MAX: usize = 512;
/// Maximum stored join tokens, including used ones until they expire.
pub const JOIN_TOKENS_MAX: u32 = 1_000;
/// Maximum lifetime of a join token.
pub const JOIN_TOKEN_LIFE_MS_MAX: u64 = 30 * 24 * 3_600_000;
/// Highest value of a limit in the settings.
pub const SETTING_MAX: u32 = 1_000_000;

/// The replicated state. Copies are cheap and share unchanged parts.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub(crate) nodes: Arc<BTreeMap<NodeId, NodeRecord>>,
    pub(crate) joining: Arc<Joining>,
    pub(crate) streams: Shards<StreamRecord>,
    /// Number of streams that have an owner.
    pub(crate) owned: usize,
    pub(crate) floor: Floor,
    pub(crate) config: Arc<Config>,
    /// Index of the last entry that was applied.
    pub(crate) applied: u64,
}

/// The state machine.
#[derive(Debug, Default)]
pub struct State {
    directory: Directory,
    /// Ended streams, oldest first; rebuilt from the records when a snapshot is loaded.
    ended: BTreeSet<(u64, StreamName)>,
}

impl State {
    /// Applies the command at `index` of the log.
    pub fn apply(&mut self, index: u64, command: &Command) -> Answer {
        self.directory.applied = self.directory.applied.max(index);
        let done = match command {
            Command::PutNode(info) => self.put_node(index, info),
            Command::SetNodeState { id, incarnation, state } => {
                self.set_node_state(*id, *incarnation, *state)
            }
            Command::EndDrain { id, incarnation } => self.end_drain(*id, *incarnation),
            Command::RemoveNode { id } => self.remove_node(index, *id),
            Command::Claim(claim) => self.claim(index, claim),
            Command::Extend { node, incarnation, streams } => {
                self.extend(index, *node, *incarnation, streams)
            }
            Command::Pause(stop) => self.pause(index, stop),
            Command::Release(stop) => self.release(index, stop),
            Command::PutPolicy { glob, policy, .. } if glob == EDITS => self.edit_policies(policy),
            Command::PutPolicy { glob, policy, expects } => self.put_policy(glob, policy, *expects),
            Command::DeletePolicy { glob, expects } => self.delete_policy(glob, *expects),
            Command::PutTokenKey { id, key, expects } => self.put_token_key(id, key, *expects),
            Command::DeleteTokenKey { id, expects } => self.delete_token_key(id, *expects),
            Command::PutSettings { settings, expects } => self.put_settings(settings, *expects),
            Command::PutJoinToken { token, expires, now } => {
                self.put_join_token(*token, *expires, *now)
            }
            Command::RedeemJoinToken { token, joiner, now } => {
                self.redeem_join_token(*token, *joiner, *now)
            }
            Command::Abandon { stream, epoch, node, incarnation } => {
                let by = Owner { node: *node, incarnation: *incarnation };
                self.abandon(index, stream, *epoch, by)
            }
            Command::Batch { .. } => Ok(Answer::Nothing),
            Command::SkipNumbers { first_group } => self.skip_numbers(index, *first_group),
        };
        done.unwrap_or_else(Answer::Refused)
    }

    /// Records that an entry without a command was applied.
    pub fn skip(&mut self, index: u64) {
        self.directory.applied = self.directory.applied.max(index);
    }

    /// Index of the last entry that was applied.
    #[must_use]
    pub fn applied(&self) -> u64 {
        self.directory.applied
    }

    /// The first command version whose nodes apply `command` as this one does.
    pub(crate) fn version_needed_for(&self, command: &Command) -> u16 {
        if self.directory.is_claim_of_relay(command) { PLACEMENT_VERSION } else { command.since() }
    }

    /// A copy for readers.
    #[must_use]
    pub fn directory(&self) -> Directory {
        self.directory.clone()
    }

    /// Checks the invariants. Visits every record.
    ///
    /// # Errors
    /// Describes the first violated invariant.
    pub fn check(&self) -> Result<(), String> {
        let mut owned = 0;
        let mut ended = BTreeSet::new();
        for (name, record) in self.directory.streams.iter() {
            record.check().map_err(|violation| format!("{name}: {violation}"))?;
            match record.ended {
                Some(index) => {
                    ended.insert((index, name.clone()));
                }
                None => owned += 1,
            }
        }
        if owned != self.directory.owned {
            return Err(format!("{owned} streams are owned, not {}", self.directory.owned));
        }
        if ended != self.ended {
            return Err("the list of ended streams does not match the records".into());
        }
        for id in self.directory.nodes.keys() {
            if id.0 >= self.directory.joining.next_node {
                return Err(format!("the id of node {id} could be assigned again"));
            }
        }
        Ok(())
    }
}

/// The result of applying a command.
type Applied = Result<Answer, Refusal>;
