//! How streams are taken in, buffered, transcoded and played.

use std::path::PathBuf;
use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_transcode::video::{Rung, VideoOptions};

use crate::{
    EncoderName, HlsAudio, List, PageOrigin, SecondPublisher, Selection, Traits, When, ms,
    require_streams, secs, section,
};

/// The player library keeps 45 s of media.
const TARGET_LATENCY_MAX: Duration = Duration::from_secs(30);

/// Each rendition is a track, and `[limits] tracks` is 16 by default.
const RUNGS_MAX: usize = 8;

section! {
    /// How much of each track is buffered.
    MediaSection ["media"]
    as Media {
        /// Media kept behind the newest group. Longer lets players seek further back and costs
        /// memory in proportion.
        window: Duration = secs(30), in (secs(2), secs(3_600));
        /// Maximum group duration. If keyframes are further apart, the group is split and the rest
        /// becomes a continuation, at which players cannot start.
        max_group: Duration = secs(10), in (secs(1), secs(60));
    }
}

section! {
    /// Publishers.
    IngestSection ["ingest"]
    as Ingest {
        /// A second publisher on a live stream: "reject" refuses it, "replace" lets it take over.
        policy: SecondPublisher = SecondPublisher::Reject;
        /// How long a stream waits for its publisher to reconnect before it ends. Longer keeps
        /// viewers connected through longer outages.
        reconnect_window: Duration = secs(10), in (ms(0), secs(600));
        /// How often a browser is asked for a keyframe. Shorter gives shorter segments and faster
        /// switching, and costs bitrate.
        keyframe_interval: Duration = secs(2), in (ms(500), secs(10));
    }
}

section! {
    /// Low-latency HLS.
    HlsSection ["hls"]
    as Hls {
        /// Maximum part duration. Shorter lowers latency and causes more requests. hls.js needs it
        /// longer than the round trip to its server.
        part_target: Duration = ms(135), in (ms(50), secs(2));
        /// Audio renditions: "aac", "opus" or "both". A codec that the publisher does not send is
        /// transcoded on demand. Players that cannot switch codecs do not play "both".
        audio: HlsAudio = HlsAudio::Aac;
        /// Segments in a playlist. More lets players start further back.
        segments: u32 = 10, in (3, 512);
        /// How long the playlists and media of an ended stream stay available, so that its viewers
        /// see the end. Longer holds memory longer.
        ended_linger: Duration = secs(60), in (ms(0), secs(3_600));
    }
    as #[non_exhaustive] ExtendedHls {
        /// The only origin, such as "https://www.example.org", whose pages may play from this node
        /// with cookies (`withCredentials`, `crossorigin="use-credentials"`). Empty: pages of any
        /// origin may play, without cookies.
        allow_origin: Option<PageOrigin> = None;
    }
}

section! {
    /// How video is transcoded, for `[[renditions]]` and for WebRTC viewers.
    Transcode ["transcode"] {
        /// Whether video that a WebRTC viewer cannot play, such as H.264 with B-frames or H.265, is
        /// transcoded for it. That takes about half a core for 720p30. False also turns off the keyframes
        /// that the node encodes in a long pause of video.
        repair: bool = VideoOptions::default().repair;
        /// "openh264", which is built in, or one of ffmpeg's H.264 encoders, such as "libx264",
        /// "h264_nvenc" or "h264_vaapi".
        encoder: EncoderName = EncoderName::built_in();
        /// The ffmpeg program, for its encoders and for video other than ordinary H.264 and VP8.
        ffmpeg: PathBuf = VideoOptions::default().ffmpeg;
        /// Whether this node transcodes the renditions that do not fit at other nodes of its region with
        /// the same encoder. A relay must also be trusted: `headwater cluster trust`.
        for_others: bool = false;
    }
}

section! {
    /// Smaller renditions of a stream's video; repeat the section for more. The first whose pattern
    /// matches a stream applies.
    Renditions ["renditions"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// Sizes such as "480p", or with a bitrate, "480p@1Mbps". Those above the source are left out.
        ladder: Vec<Rung> = Vec::new();
        /// "watched": transcode a rendition while it has viewers. "always": also without.
        when: When = When::Watched;
    }
}

section! {
    /// Players.
    Play ["play"] {
        /// The latency that players hold, so that all viewers see the same moment. Set it alike on
        /// all nodes. "0s": each player is as fast as its link allows.
        target_latency: Duration = Duration::ZERO, in (secs(0), TARGET_LATENCY_MAX);
        /// Origins, such as "https://www.example.org", whose pages may show /embed/ in an iframe.
        /// Empty: any.
        frame_ancestors: Vec<PageOrigin> = Vec::new();
    }
}

section! {
    /// Another target latency for some streams; repeat the section for more. The first whose
    /// pattern matches a stream applies.
    PlayRule ["play.rules"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// As in [play].
        target_latency: Duration = Duration::ZERO, in (secs(0), TARGET_LATENCY_MAX);
    }
}

impl List for Renditions {
    const TRAITS: Traits = Traits::ORDERED;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        if self.ladder.len() > RUNGS_MAX {
            return Err(format!("a ladder has at most {RUNGS_MAX} sizes"));
        }
        let mut lines: Vec<_> = self.ladder.iter().map(|rung| rung.lines()).collect();
        lines.sort_unstable();
        match lines.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(format!("the ladder has {}p twice", pair[0])),
            None => Ok(()),
        }
    }

    fn for_owner(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }
}

impl List for PlayRule {
    const TRAITS: Traits = Traits::ORDERED;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }
}
