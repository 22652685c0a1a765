//! Carries a rendition's job from a stream's owner to a helper: a node of its region that offers its cores.

mod helpers;
mod jobs;
mod wire;

use std::time::Duration;

use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;

pub(crate) use self::helpers::RegionHelpers;
pub(crate) use self::jobs::Jobs;

/// A helper that has nothing else to send says this often that it lives.
const BEAT_INTERVAL: Duration = Duration::from_millis(200);
/// Pieces that wait for the network or the transcoder, in each direction.
const PIECES_QUEUED: usize = 16;

/// Whether a node may see a stream's clear frames and make new ones, or ask another to.
fn has_right(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|it| it.info.role == Role::Origin || view.is_trusted(node))
}
