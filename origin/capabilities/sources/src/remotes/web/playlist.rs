//! Reads an HLS source's playlists (RFC 8216), and decides which of their segments to fetch.

use std::io::Read as _;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use headwater_media::Language;
use m3u8_rs::{AlternativeMediaType, ByteRange, KeyMethod, MediaPlaylistType, VariantStream};
use url::Url;

use super::client::PLAYLIST_BYTES_MAX;

/// Alternate audio beyond this is left out.
pub(super) const AUDIO_MAX: usize = 7;
/// The least media with which to begin before a live playlist's end.
const HOLD_BACK_MIN: Duration = Duration::from_secs(2);
const SEGMENT_SECONDS_MAX: f32 = 600.0;
/// The tags that matter. Odd values in the others would only confuse the parser.
const TAGS: [&str; 13] = [
    "#EXTINF:",
    "#EXT-X-STREAM-INF:",
    "#EXT-X-MEDIA:",
    "#EXT-X-MEDIA-SEQUENCE:",
    "#EXT-X-ENDLIST",
    "#EXT-X-PLAYLIST-TYPE:",
    "#EXT-X-BYTERANGE:",
    "#EXT-X-KEY:",
    "#EXT-X-MAP:",
    "#EXT-X-GAP",
    "#EXT-X-TARGETDURATION:",
    "#EXT-X-DISCONTINUITY",
    "#EXTM3U",
];

/// A resource, or a part of one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Location {
    pub(super) url: Url,
    pub(super) range: Option<Range<u64>>,
}

/// A segment of a media playlist.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub(super) number: u64,
    pub(super) location: Location,
    pub(super) duration: Duration,
    pub(super) is_discontinuity: bool,
    pub(super) is_gap: bool,
    /// For AES-128: the key's address, and the IV.
    pub(super) key: Option<(Url, [u8; 16])>,
    pub(super) init: Option<Location>,
}

impl Listed {
    /// The same in a later session, whose URLs may have other tokens.
    pub(super) fn identity(&self) -> (u64, String) {
        let name = self.location.url.path_segments().and_then(Iterator::last);
        (self.number, name.unwrap_or_default().into())
    }
}

pub(super) struct MediaPlaylist {
    pub(super) segments: Vec<Listed>,
    pub(super) target: Duration,
    pub(super) has_ended: bool,
    /// It never was live.
    pub(super) is_file: bool,
}

pub(super) enum Playlist {
    /// The best variant, and its alternate audio with the default first.
    Multivariant(Url, Vec<(Url, Option<Language>)>),
    Media(MediaPlaylist),
}

impl Playlist {
    /// `url` is where `bytes` came from.
    pub(super) fn parse(url: &Url, bytes: &[u8]) -> anyhow::Result<Self> {
        let mut unpacked = Vec::new();
        let gzip = flate2::read::GzDecoder::new(bytes)
            .take(PLAYLIST_BYTES_MAX as u64)
            .read_to_end(&mut unpacked);
        let text = String::from_utf8_lossy(if gzip.is_ok() { &unpacked } else { bytes });
        let text = text.trim_start_matches('\u{feff}').trim_start();
        ensure!(text.starts_with("#EXTM3U"), "what should be a playlist is none");
        let tidy: String =
            text.lines().filter_map(|line| tidy(line.trim())).map(|line| line + "\n").collect();
        let damaged = |_| anyhow!("a playlist cannot be read");
        if text.contains("#EXT-X-STREAM-INF") {
            return multivariant(
                url,
                m3u8_rs::parse_master_playlist_res(tidy.as_bytes()).map_err(damaged)?,
            );
        }
        let is_hls = text.contains("#EXT-X-") || !text.contains("#EXTINF:-1");
        ensure!(is_hls, "the URL gives a list of channels: ask for one of those in it");
        media(url, m3u8_rs::parse_media_playlist_res(tidy.as_bytes()).map_err(damaged)?)
            .map(Self::Media)
    }
}

/// A line as the parser takes it; `None` if it does not matter.
fn tidy(line: &str) -> Option<String> {
    let seconds = |text: &str| {
        let seconds: f32 = text.split(',').next()?.trim().parse().ok()?;
        Some(seconds.clamp(0.0, SEGMENT_SECONDS_MAX)).filter(|seconds| seconds.is_finite())
    };
    match line.split_once(':') {
        _ if !line.starts_with('#') => Some(line.to_owned()).filter(|uri| !uri.is_empty()),
        Some(("#EXTINF", rest)) => Some(format!("#EXTINF:{:.6},", seconds(rest).unwrap_or(0.0))),
        Some(("#EXT-X-TARGETDURATION", rest)) => {
            Some(format!("#EXT-X-TARGETDURATION:{}", seconds(rest)?.ceil()))
        }
        // The parser wants an IV here, and takes `FORCED` only for subtitles.
        Some(("#EXT-X-KEY", rest)) if rest.contains("METHOD=NONE") => {
            Some("#EXT-X-KEY:METHOD=NONE,IV=0x0".into())
        }
        Some(("#EXT-X-MEDIA", _)) => Some(line.replace(",FORCED=NO", "")),
        Some(("#EXT-X-DISCONTINUITY-SEQUENCE", _)) => None,
        _ => TAGS.iter().any(|tag| line.starts_with(tag)).then(|| line.to_owned()),
    }
}

fn join(base: &Url, uri: &str) -> anyhow::Result<Url> {
    base.join(uri).map_err(|_| anyhow!("a playlist has an address that is no URL"))
}

fn multivariant(url: &Url, playlist: m3u8_rs::MasterPlaylist) -> anyhow::Result<Playlist> {
    // The largest; of equals, the one that needs the least transcoding.
    let rank = |variant: &&VariantStream| {
        let codecs = variant.codecs.as_deref().unwrap_or_default();
        let pixels = variant.resolution.map_or(0, |size| size.width.saturating_mul(size.height));
        (pixels, codecs.contains("avc"), !codecs.contains("c-3"), variant.bandwidth)
    };
    let best =
        playlist.variants.iter().rev().max_by_key(rank).context("the playlist has no variant")?;
    let mut audio: Vec<_> = playlist.alternatives.iter().collect();
    audio.retain(|media| {
        media.media_type == AlternativeMediaType::Audio
            && Some(&media.group_id) == best.audio.as_ref()
    });
    audio.sort_by_key(|media| !media.default);
    let mut playlists = Vec::new();
    for media in audio {
        // Without a URI of its own, it is in the variant.
        if let Some(uri) =
            media.uri.as_ref().filter(|uri| **uri != best.uri && playlists.len() < AUDIO_MAX)
        {
            playlists.push((join(url, uri)?, media.language.as_deref().and_then(Language::parse)));
        }
    }
    Ok(Playlist::Multivariant(join(url, &best.uri)?, playlists))
}

fn media(url: &Url, playlist: m3u8_rs::MediaPlaylist) -> anyhow::Result<MediaPlaylist> {
    let range = |range: &ByteRange, after: u64| {
        let start = range.offset.unwrap_or(after);
        start..start.saturating_add(range.length)
    };
    let (mut segments, mut key, mut init, mut after) = (Vec::new(), None, None, 0);
    for (at, segment) in (0..).zip(&playlist.segments) {
        let number = playlist.media_sequence.saturating_add(at);
        key = segment.key.as_ref().or(key);
        if let Some(map) = &segment.map {
            init = Some(Location {
                url: join(url, &map.uri)?,
                range: map.byte_range.as_ref().map(|own| range(own, 0)),
            });
        }
        let range = segment.byte_range.as_ref().map(|own| range(own, after));
        after = range.as_ref().map_or(0, |range| range.end);
        segments.push(Listed {
            number,
            location: Location { url: join(url, &segment.uri)?, range },
            duration: Duration::from_secs_f32(segment.duration),
            is_discontinuity: segment.discontinuity,
            is_gap: segment.unknown_tags.iter().any(|tag| tag.tag == "X-GAP"),
            key: key.map(|key| key_of(url, key, number)).transpose()?.flatten(),
            init: init.clone(),
        });
    }
    let longest = segments.iter().map(|segment| segment.duration).max().unwrap_or_default();
    Ok(MediaPlaylist {
        segments,
        target: longest.max(Duration::from_secs(playlist.target_duration)),
        has_ended: playlist.end_list,
        is_file: playlist.playlist_type == Some(MediaPlaylistType::Vod),
    })
}

fn key_of(url: &Url, key: &m3u8_rs::Key, number: u64) -> anyhow::Result<Option<(Url, [u8; 16])>> {
    let uri = match (&key.method, &key.uri) {
        (KeyMethod::None, _) => return Ok(None),
        (KeyMethod::AES128, Some(uri)) => uri,
        _ => bail!("the source is protected by DRM or SAMPLE-AES: only AES-128 can be pulled"),
    };
    let iv = match key.iv.as_deref() {
        Some(iv) => u128::from_str_radix(iv.get(2..).unwrap_or_default(), 16)
            .map_err(|_| anyhow!("a key's IV is no number"))?,
        None => number.into(),
    };
    Ok(Some((join(url, uri)?, iv.to_be_bytes())))
}

impl MediaPlaylist {
    /// Where to begin: two of its longest segments, and `extra` ones, before a live playlist's end.
    /// What was `played` before is not repeated.
    pub(super) fn start(&self, extra: usize, played: Option<&(u64, String)>) -> usize {
        let is_played = |segment: &Listed| !self.is_file && Some(&segment.identity()) == played;
        let unplayed = self.segments.iter().position(is_played).map(|at| at + 1);
        if self.has_ended {
            return unplayed.unwrap_or(0);
        }
        let longest =
            self.segments.iter().map(|segment| segment.duration).max().unwrap_or_default();
        // Durations differ a little.
        let mut wanted = (longest * 19 / 10).max(HOLD_BACK_MIN);
        let is_enough = |segment: &Listed| {
            wanted = wanted.saturating_sub(segment.duration);
            wanted.is_zero()
        };
        let edge = self.segments.iter().rposition(is_enough).unwrap_or(0);
        edge.max(unplayed.unwrap_or(0)).saturating_sub(extra)
    }

    /// Where to go on, with the segment `next`.
    pub(super) fn resume(&self, next: u64) -> usize {
        let Some((first, last)) = self.segments.first().zip(self.segments.last()) else { return 0 };
        // A cache may answer with a playlist that is a little older, but not with one so much.
        let has_restarted = last.number.saturating_add(3 + self.segments.len() as u64) < next;
        if has_restarted || next < first.number {
            return self.start(0, None);
        }
        self.segments.partition_point(|segment| segment.number < next)
    }
}

#[cfg(test)]
mod tests;
