//! Old names of public items.

use headwater_media::{SessionId, Track};

use crate::api::Sfu;
use crate::error::SfuError;

impl Sfu {
    /// See [`Self::switch_video`].
    #[deprecated(note = "use `switch_video`")]
    pub async fn show(&self, session: SessionId, track: Track) -> Result<(), SfuError> {
        self.switch_video(session, track).await
    }

    /// Sends a viewer only keyframes, or all frames again.
    #[deprecated(note = "the SFU drops the video that a link cannot carry; see `bandwidth`")]
    pub async fn thin(&self, session: SessionId, keyframes_only: bool) -> Result<(), SfuError> {
        self.set_keyframes_only(session, keyframes_only).await
    }
}
