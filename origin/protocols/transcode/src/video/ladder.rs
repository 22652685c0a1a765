//! Decides which renditions a source gets, and their sizes and bitrates.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use headwater_media::codec::{Resolution, h264};
use headwater_media::{Codec, ConfigVersion, PlannedRendition, TrackConfig, TrackName};
use serde::{Deserialize, Serialize};

const LINES: RangeInclusive<u32> = 72..=2_160;
const BITRATES: RangeInclusive<f64> = 30e3..=50e6;
/// The sides that openh264 encodes.
const SIDES: RangeInclusive<u32> = 16..=3_840;
/// The default bitrate in bits per second and pixel: 2.4 Mb/s for 720p.
pub(super) const BITS_PER_PIXEL: f64 = 2.6;
/// The default bitrate is this much higher above [`HIGH_FRAME_RATE`], and for a repair, which stands
/// in for the source.
const EXTRA: f64 = 1.5;
const HIGH_FRAME_RATE: u32 = 40;
/// Larger sources are repaired at this size.
const REPAIR_LINES_MAX: u32 = 1_080;

/// The configured renditions of a stream.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ladder {
    /// In any order.
    pub rungs: Vec<Rung>,
    /// They are transcoded even without viewers.
    pub always: bool,
}

/// One entry of a ladder: `720p`, or `720p@2Mbps`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rung {
    /// The shorter side in pixels.
    lines: u32,
    bitrate: Option<u32>,
    is_repair: bool,
}

/// A rung as a helper gets it.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Rung")]
pub(super) struct RungFields {
    lines: u32,
    bitrate: Option<u32>,
    is_repair: bool,
}

impl FromStr for Rung {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.to_ascii_lowercase().replace(' ', "");
        let (size, bitrate) = text.split_once('@').map_or((&*text, None), |(a, b)| (a, Some(b)));
        let lines = size.strip_suffix('p').and_then(|lines| lines.parse().ok());
        let lines = lines
            .filter(|lines| LINES.contains(lines) && lines % 2 == 0)
            .ok_or("write an even number of lines from \"72p\" to \"2160p\"")?;
        let wrong = "write a bitrate from \"30kbps\" to \"50Mbps\" after the @";
        let bitrate = bitrate.map(|text| parse_bitrate(text).ok_or(wrong)).transpose()?;
        Ok(Self { lines, bitrate, is_repair: false })
    }
}

fn parse_bitrate(text: &str) -> Option<u32> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let unit = match unit {
        "k" | "kbps" | "kb/s" => 1e3,
        "m" | "mbps" | "mb/s" => 1e6,
        _ => return None,
    };
    let bitrate = (number.parse::<f64>().ok()? * unit).round();
    BITRATES.contains(&bitrate).then_some(bitrate as u32)
}

impl fmt::Display for Rung {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}p", self.lines)?;
        self.bitrate.map_or(Ok(()), |bitrate| write!(f, "@{}kbps", f64::from(bitrate) / 1e3))
    }
}

impl Rung {
    /// The shorter side in pixels.
    #[must_use]
    pub fn lines(self) -> u32 {
        self.lines
    }

    /// Whether HLS and DASH list its rendition.
    pub(super) fn is_listed(self) -> bool {
        !self.is_repair
    }

    /// Its rendition of `source`, which keeps its name but is never larger than the source. No init
    /// section is numbered below `first_version`. `None` for a frame size that cannot be encoded.
    pub(super) fn plan(
        self,
        source: &TrackConfig,
        first_version: ConfigVersion,
    ) -> Option<PlannedRendition> {
        let resolution = scaled(source.codec.display_size()?, self.lines)?;
        let is_fast = source.rate.hz() / source.parts.frame_ticks.max(1) > HIGH_FRAME_RATE;
        let extra = EXTRA.powi(i32::from(is_fast) + i32::from(self.is_repair));
        let pixels = f64::from(resolution.width) * f64::from(resolution.height);
        let default = (pixels * BITS_PER_PIXEL * extra / 1e3).round() * 1e3;
        Some(PlannedRendition {
            name: TrackName::parse(&format!("video-{}p", self.lines)).ok()?,
            resolution,
            bitrate: self.bitrate.unwrap_or(default.max(*BITRATES.start()) as u32),
            version: source.version.max(first_version),
            is_listed: self.is_listed(),
            problem: None,
        })
    }
}

/// `size` with at most `lines` on its shorter side, in even numbers.
pub(super) fn scaled(size: Resolution, lines: u32) -> Option<Resolution> {
    let (short, long) = (size.width.min(size.height), size.width.max(size.height));
    let lines = lines.min(short) & !1;
    let long = (f64::from(long) * f64::from(lines) / f64::from(short) / 2.0).round() as u32 * 2;
    let (width, height) = if size.width < size.height { (lines, long) } else { (long, lines) };
    (SIDES.contains(&lines) && SIDES.contains(&long)).then_some(Resolution { width, height })
}

impl Ladder {
    /// The rungs for a source: those below it, and with `repair` one of its own size if some WebRTC
    /// players, targets or recordings need that.
    pub(super) fn rungs_for(&self, source: &Codec, repair: bool) -> Vec<Rung> {
        let Some(size) = source.display_size() else { return Vec::new() };
        let lines = size.width.min(size.height) & !1;
        let is_everywhere = matches!(source, Codec::H264(_)) && !needs_repair(source);
        let is_useful = |rung: &Rung| {
            rung.lines < lines
                || (rung.lines == lines && (rung.bitrate.is_some() || !is_everywhere))
        };
        let mut rungs: Vec<_> = self.rungs.iter().copied().filter(is_useful).collect();
        let lines = lines.min(REPAIR_LINES_MAX);
        if repair && !is_everywhere && rungs.iter().all(|rung| rung.lines < lines) {
            rungs.push(Rung { lines, bitrate: None, is_repair: true });
        }
        rungs
    }
}

/// Whether WebRTC players cannot show this video, or not reliably, even if they offer its codec.
#[must_use]
pub fn needs_repair(codec: &Codec) -> bool {
    match codec {
        Codec::H264(config) => config.reorder_frames > 0 || !is_plain_h264(config),
        Codec::H265(_) => true,
        Codec::Av1(config) => config.profile != 0,
        Codec::Vp8(_) | Codec::Vp9(_) | Codec::Aac(_) | Codec::Opus(_) => false,
    }
}

/// Progressive Baseline, Main or High, and therefore 8 bits and 4:2:0.
pub(super) fn is_plain_h264(config: &h264::H264Config) -> bool {
    matches!(config.profile, 66 | 77 | 100) && !is_interlaced(config)
}

pub(super) fn is_interlaced(config: &h264::H264Config) -> bool {
    config.sps.first().is_some_and(|sps| h264::Sps::parse(sps).is_ok_and(|sps| sps.interlaced))
}

#[cfg(test)]
mod tests {
    use headwater_media::{ClockRate, PartPlan};

    use super::*;

    fn plan(ladder: &[&str], (width, height): (u32, u32), reorder_frames: u8) -> Vec<String> {
        let codec = Codec::H264(h264::H264Config {
            sps: Vec::new(),
            pps: Vec::new(),
            profile: 100,
            constraints: 0,
            level: 40,
            resolution: Resolution { width, height },
            frame_rate: None,
            reorder_frames,
        });
        let parts = PartPlan { target_ticks: 18_000, frame_ticks: 3_000 };
        let source =
            TrackConfig { version: ConfigVersion(0), codec, rate: ClockRate::VIDEO, parts };
        let rungs = ladder.iter().map(|rung| rung.parse().unwrap()).collect();
        let rungs = Ladder { rungs, always: false }.rungs_for(&source.codec, true);
        let planned = rungs.iter().filter_map(|rung| rung.plan(&source, ConfigVersion(0)));
        let describe = |it: PlannedRendition| {
            let Resolution { width, height } = it.resolution;
            let listed = if it.is_listed { "" } else { " repair" };
            format!("{} {width}x{height} {}k{listed}", it.name, it.bitrate / 1_000)
        };
        planned.map(describe).collect()
    }

    #[test]
    fn a_ladder_stays_below_its_source() {
        let ladder = ["1080p", "720p", "480p@1Mbps", "240p"];
        assert_eq!(
            plan(&ladder, (1280, 720), 0),
            ["video-480p 854x480 1000k", "video-240p 426x240 266k"]
        );
        assert_eq!(plan(&ladder, (360, 640), 0), ["video-240p 240x426 266k"], "portrait");
        assert_eq!(plan(&["720p@1.5 Mb/s"], (1280, 720), 0), ["video-720p 1280x720 1500k"]);
    }

    #[test]
    fn b_frames_get_a_repair_unless_the_ladder_has_that_size() {
        assert_eq!(plan(&[], (1280, 720), 2), ["video-720p 1280x720 3594k repair"]);
        assert_eq!(plan(&["720p"], (1280, 720), 2), ["video-720p 1280x720 2396k"]);
        assert_eq!(plan(&[], (853, 479), 2), ["video-478p 852x478 1588k repair"]);
        assert_eq!(plan(&[], (3840, 2160), 2), ["video-1080p 1920x1080 8087k repair"]);
        assert!(plan(&[], (8, 8), 2).is_empty() && plan(&[], (8000, 16), 2).is_empty());
    }

    #[test]
    fn nonsense_is_refused_and_the_rest_is_written_back() {
        for text in ["720", "0p", "721p", "9000p", "720p@", "720p@2", "720p@2Gbps", "720p@1k", "p"]
        {
            assert!(text.parse::<Rung>().is_err(), "{text}");
        }
        for text in ["720p", "480P@800k", "360p@0.5555Mbps"] {
            let rung: Rung = text.parse().unwrap();
            assert_eq!(rung.to_string().parse(), Ok(rung));
        }
    }
}
