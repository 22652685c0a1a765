//! What ingest needs of the node's video transcoder.

use std::sync::{Arc, OnceLock};

use headwater_media::{Broadcast, Codec};

use crate::still::NewStillEncoder;

/// Whether a broadcast's video of this codec gets renditions that playlists list.
pub type HasLadder = dyn Fn(&Broadcast, &Codec) -> bool + Send + Sync;

/// Its functions are called under a stream's lock, and must not block.
pub struct VideoTranscoder {
    /// Asked once, when a broadcast begins.
    pub has_ladder: Box<HasLadder>,
    /// `None` if pauses are to get no stills.
    pub stills: Option<Box<NewStillEncoder>>,
}

/// Empty on a node without a transcoder.
pub(crate) type SharedTranscoder = Arc<OnceLock<VideoTranscoder>>;
