//! Measures a track's recent frame rate and bitrate.

use headwater_media::Track;

/// Measurement window in media time: at least one GOP for most publishers.
const WINDOW_SECONDS: f64 = 4.0;

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rates {
    /// Frames per second.
    pub frame_rate: f64,
    /// Bits per second.
    pub bitrate: u64,
}

/// Measures the newest groups that cover the window; `None` without media.
pub fn measure(track: &Track) -> Option<Rates> {
    let (mut seconds, mut bytes, mut frames) = (0.0, 0u64, 0u64);
    for group in track.summaries().iter().rev() {
        seconds += group.end.since(group.start).seconds().max(0.0);
        bytes = bytes.saturating_add(group.bytes);
        frames += u64::from(group.frames);
        if seconds >= WINDOW_SECONDS {
            break;
        }
    }
    (seconds > 0.0).then(|| Rates {
        frame_rate: (frames as f64 / seconds * 1_000.0).round() / 1_000.0,
        bitrate: (bytes as f64 * 8.0 / seconds) as u64,
    })
}
