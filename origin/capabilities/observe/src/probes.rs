//! What is measured of the node besides its context.

use std::sync::Arc;

use headwater_context::meeting::{CurrentSfu, RelayTree};
use headwater_media::WallTime;

/// The parts of the node that are only read here.
#[derive(Clone)]
pub struct Probes {
    pub sfu: CurrentSfu,
    pub tree: Arc<dyn RelayTree>,
    /// When the node started.
    pub started: WallTime,
}
