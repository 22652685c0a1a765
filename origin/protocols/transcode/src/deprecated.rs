//! Old names of public items.

use headwater_media::Broadcast;

use crate::audio::AudioBridges;

pub(crate) mod audio {
    #[deprecated(note = "use `OwnedTracks`")]
    pub use crate::audio::OwnedTracks as MadeHere;
    #[deprecated(note = "use `resume_bridges`")]
    pub use crate::audio::resume_bridges as go_on;
}

impl AudioBridges {
    /// See [`Self::is_transcoded_remotely`].
    #[must_use]
    #[deprecated(note = "use `is_transcoded_remotely`")]
    pub fn comes_from_elsewhere(&self, broadcast: &Broadcast) -> bool {
        self.is_transcoded_remotely(broadcast)
    }
}
