//! The video renditions that a stream's owner can transcode, and the viewers' demand for them.
//!
//! A planned rendition has a track only while it is being transcoded.

use std::time::{Duration, Instant};

use crate::codec::h264::H264Config;
use crate::codec::{Codec, Resolution};
use crate::id::{ConfigVersion, TrackName};

/// Maximum planned renditions of a broadcast, and remembered requests.
pub const RENDITIONS_MAX: usize = 16;
/// A request holds this long. The rendition then stops at the end of its group.
pub const REQUEST_LINGER: Duration = Duration::from_secs(20);
/// A request that follows another of the same rendition this soon wakes nobody.
const RENEWAL: Duration = Duration::from_secs(5);

/// An H.264 rendition of the `video` track, with the same groups and timestamps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlannedRendition {
    /// The name of its track.
    pub name: TrackName,
    /// Its frame size, in square pixels.
    pub resolution: Resolution,
    /// The encoder's target, in bits per second.
    pub bitrate: u32,
    /// The version that its configuration has, or will have.
    pub version: ConfigVersion,
    /// Whether HLS and DASH list it. If not, it only serves WebRTC viewers that cannot play the source.
    pub is_listed: bool,
    /// Why it cannot be transcoded at present.
    pub problem: Option<RenditionProblem>,
}

/// Why a planned rendition is unavailable.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RenditionProblem {
    /// The owner lacks the CPU time.
    Overloaded,
    /// The owner has no ffmpeg, which this source or encoder needs.
    NeedsFfmpeg,
    /// The decoder or the encoder has failed repeatedly.
    Failed,
}

impl RenditionProblem {
    /// A short name for the API and metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Overloaded => "overloaded",
            Self::NeedsFfmpeg => "needs-ffmpeg",
            Self::Failed => "failed",
        }
    }

    /// The cause and the remedy.
    #[must_use]
    pub fn advice(self) -> &'static str {
        match self {
            Self::Overloaded => {
                "the stream's origin is short of CPU or has reached `[limits] renditions`; shorten \
                 the ladder, add cores, or set `[transcode] encoder` to a hardware encoder"
            }
            Self::NeedsFfmpeg => {
                "it needs ffmpeg; install that on the stream's origin, or set `[transcode] ffmpeg`"
            }
            Self::Failed => "transcoding has failed; the log of the stream's origin has the cause",
        }
    }
}

impl PlannedRendition {
    /// Whether HLS and DASH players may choose it now.
    #[must_use]
    pub fn is_offered(&self) -> bool {
        self.is_listed && self.problem.is_none()
    }

    /// The H.264 level times ten: enough for its size at 60 fps, or 30 fps up to 480p.
    #[must_use]
    pub fn level(&self) -> u8 {
        match u64::from(self.resolution.width) * u64::from(self.resolution.height) {
            0..=414_720 => 31,
            414_721..=921_600 => 32,
            921_601..=2_088_960 => 42,
            _ => 52,
        }
    }

    /// Its codec, Constrained Baseline, without the parameter sets that only the encoder knows.
    #[must_use]
    pub fn codec(&self) -> Codec {
        Codec::H264(H264Config {
            sps: Vec::new(),
            pps: Vec::new(),
            profile: 66,
            constraints: 0xc0,
            level: self.level(),
            resolution: self.resolution,
            frame_rate: None,
            reorder_frames: 0,
        })
    }
}

/// A viewer's demand for a rendition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RenditionRequest {
    /// The rendition.
    pub name: TrackName,
    /// When a viewer last needed it.
    pub at: Instant,
    /// How far behind the live edge the viewer plays. A rendition that starts covers this too.
    pub backlog: Duration,
}

/// The newest request for each rendition.
#[derive(Default, Debug)]
pub(crate) struct Requests(Vec<RenditionRequest>);

impl Requests {
    /// Records a request. Returns whether it is news rather than a renewal.
    pub(crate) fn add(&mut self, request: RenditionRequest) -> bool {
        if let Some(known) = self.0.iter_mut().find(|known| known.name == request.name) {
            let is_news = request.at.saturating_duration_since(known.at) > RENEWAL;
            if request.at > known.at {
                *known = request;
            }
            return is_news;
        }
        if self.0.len() >= RENDITIONS_MAX {
            self.0.sort_by_key(|known| std::cmp::Reverse(known.at));
            self.0.pop();
        }
        self.0.push(request);
        true
    }

    pub(crate) fn current(&self, now: Instant) -> Vec<RenditionRequest> {
        let holds = |it: &&RenditionRequest| now.saturating_duration_since(it.at) < REQUEST_LINGER;
        self.0.iter().filter(holds).cloned().collect()
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use super::*;

    #[test]
    fn requests_expire_and_are_limited_in_number() {
        let (start, mut requests) = (Instant::now(), Requests::default());
        let request = |lines: u64, second: u64| RenditionRequest {
            name: TrackName::parse(&format!("video-{lines}p")).unwrap(),
            at: start + Duration::from_secs(second),
            backlog: Duration::ZERO,
        };
        assert!(requests.add(request(360, 0)));
        assert!(!requests.add(request(360, 2)), "a renewal");
        assert!(!requests.add(request(360, 1)), "an older one, by way of a relay");
        assert_eq!(requests.current(start + Duration::from_secs(21)), [request(360, 2)]);
        assert_eq!(requests.current(start + Duration::from_secs(22)), []);
        assert!(requests.add(request(360, 30)));
        for lines in 0..100 {
            requests.add(request(lines, 29));
        }
        let current = requests.current(start + Duration::from_secs(30));
        assert!(current.len() == RENDITIONS_MAX && current.contains(&request(360, 30)));
    }
}
