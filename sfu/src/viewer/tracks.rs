//! All down tracks of one viewer.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Instant;

use headwater_media::Track;
use str0m::Rtc;
use str0m::rtp::RtpWrite;

use crate::down_track::DownTrack;
use crate::egress::stream::Stream;
use crate::error::CloseReason;

/// A frame's `track_index` is a position in this list.
pub(super) struct DownTracks(Vec<DownTrack>);

impl DownTracks {
    /// Each track comes with the MID of its m-line.
    pub(super) fn new(tracks: Vec<(Track, String)>, seed: u64) -> Self {
        let down_tracks = tracks.into_iter().enumerate().map(|(index, (track, mid))| {
            // Different bits of the seed for each track.
            let first_sequence = (seed >> (16 * (index % 4))) as u16;
            DownTrack::new(track, &mid, first_sequence)
        });
        Self(down_tracks.collect())
    }

    pub(super) fn by_ssrc(&mut self, ssrc: u32) -> Option<&mut DownTrack> {
        self.iter_mut().find(|down_track| down_track.has_ssrc(ssrc))
    }

    pub(super) fn is_video(&self, track_index: usize) -> bool {
        self.get(track_index).is_some_and(DownTrack::is_video)
    }

    /// The RTP streams, which exist once the viewer is connected.
    pub(super) fn streams(&self) -> impl Iterator<Item = &Stream> {
        self.iter().filter_map(|down_track| down_track.stream.as_ref())
    }

    pub(super) fn video_stream(&mut self) -> Option<&mut Stream> {
        self.iter_mut().find(|down_track| down_track.is_video())?.stream.as_mut()
    }

    pub(super) fn have_ended(&self) -> bool {
        self.iter().all(|down_track| down_track.ended)
    }

    /// Drops video until the next keyframe, and asks for one.
    pub(super) fn resume_at_keyframe(&mut self) {
        for down_track in self.iter_mut() {
            if down_track.is_video() && !down_track.waits_for_keyframe {
                down_track.waits_for_keyframe = true;
                down_track.track.request_keyframe();
            }
        }
    }

    /// Checks that the session can go on without the tracks that cannot be sent.
    ///
    /// # Errors
    /// The viewer must reconnect if no track is left, or if no player can receive the video: a new
    /// session is notified when that is fixed.
    pub(super) fn check_sendable(&self) -> Result<(), CloseReason> {
        let is_video_unsupported =
            self.iter().any(|down_track| down_track.is_video() && down_track.is_unsupported());
        if is_video_unsupported || self.iter().all(DownTrack::is_refused) {
            return Err(codec_changed());
        }
        Ok(())
    }

    /// Makes str0m write a dummy packet, which is never sent; its destination reveals the path that
    /// ICE selected. Returns false if no media has been sent yet.
    pub(super) fn probe_path(&self, rtc: &mut Rtc, now: Instant) -> bool {
        let in_use = self.iter().find_map(|down_track| {
            let payload_type = down_track.current_payload_type()?;
            Some((down_track.mid, payload_type))
        });
        let Some((mid, payload_type)) = in_use else { return false };
        let mut direct = rtc.direct_api();
        let Some(stream) = direct.stream_tx_by_mid(mid, None) else { return false };
        let nothing: Arc<[u8]> = Arc::default();
        stream.write_rtp(RtpWrite::new(payload_type.into(), 0.into(), 0, now, nothing));
        true
    }
}

impl Deref for DownTracks {
    type Target = [DownTrack];

    fn deref(&self) -> &[DownTrack] {
        &self.0
    }
}

impl DerefMut for DownTracks {
    fn deref_mut(&mut self) -> &mut [DownTrack] {
        &mut self.0
    }
}

pub(super) fn codec_changed() -> CloseReason {
    CloseReason::Renegotiate(String::from(
        "the stream's codec changed to one this player did not negotiate; connect again",
    ))
}
