//! Parses the path and the `_HLS_` directives of a request under `/hls/`.

use headwater_access::request::percent_decoded;
use headwater_media::StreamName;

use crate::packager::subtitles::SEPARATOR;

/// A request's target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) stream: StreamName,
    /// The pass in `-/~{pass}/…`.
    pub(super) pass: Option<String>,
    pub(super) resource: Resource,
}

/// The requested resource within a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// `index.m3u8`, or `-/~{pass}/index.m3u8` for a player that has a pass
    Multivariant,
    /// `replay.m3u8`
    ReplayPlaylist,
    /// `manifest.mpd` or `-/~{pass}/manifest.mpd`, below `/dash/`
    Manifest,
    /// `-/~{pass}/valid`: a cache asks whether a pass holds.
    PassCheck,
    /// `-/breaks/{id}.json`
    AssetList { id: String },
    /// `-/{rendition}/index.m3u8`
    Playlist { rendition: String },
    /// `-/{rendition}/init-{n}.mp4`
    Init { rendition: String, version: u32 },
    /// `-/{rendition}/{msn}.m4s`
    Segment { rendition: String, msn: u64 },
    /// `-/{rendition}/{msn}.{part}.m4s`
    Part { rendition: String, msn: u64, part: u64 },
    /// `-/{rendition}~{language}/index.m3u8`
    SubtitlePlaylist { folder: String },
    /// `-/{rendition}~{language}/{msn}.vtt`, or `{msn}.{part}.vtt`
    Subtitles { folder: String, msn: u64, part: Option<u32> },
}

impl Resource {
    /// The kind of route, for metrics.
    pub(super) fn route(&self) -> Route {
        match self {
            Self::Multivariant | Self::ReplayPlaylist => Route::Multivariant,
            Self::Manifest => Route::Manifest,
            Self::PassCheck => Route::Pass,
            Self::Playlist { .. } | Self::SubtitlePlaylist { .. } | Self::AssetList { .. } => {
                Route::Playlist
            }
            Self::Init { .. } => Route::Init,
            Self::Segment { .. } | Self::Subtitles { part: None, .. } => Route::Segment,
            Self::Part { .. } | Self::Subtitles { .. } => Route::Part,
        }
    }
}

/// The kind of a resource, as a metric label.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Route {
    Multivariant,
    Playlist,
    Init,
    Segment,
    Part,
    Pass,
    Manifest,
    /// A path that matches no route.
    Unknown,
}

impl Route {
    /// Number of variants.
    pub(super) const COUNT: usize = 8;

    /// The value of the `route` label.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Multivariant => "multivariant",
            Self::Playlist => "playlist",
            Self::Init => "init",
            Self::Segment => "segment",
            Self::Part => "part",
            Self::Pass => "pass",
            Self::Manifest => "manifest",
            Self::Unknown => "unknown",
        }
    }
}

/// Why a path was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PathError {
    /// 400: invalid stream name.
    Name(String),
    /// 404: no such route.
    Unknown,
}

/// Enough for a stream name of eight 64-character segments, a rendition and a file name, all
/// percent-encoded.
const PATH_BYTES_MAX: usize = 2_048;

impl Target {
    /// Parses a path that begins with `/hls/` or `/dash/`.
    pub(super) fn parse(path: &str) -> Result<Self, PathError> {
        let dash = path.strip_prefix("/dash/");
        let rest = path.strip_prefix("/hls/").or(dash).ok_or(PathError::Unknown)?;
        if rest.len() > PATH_BYTES_MAX {
            let why = format!("a path under /hls/ has at most {PATH_BYTES_MAX} characters");
            return Err(PathError::Name(why));
        }
        // Clients may percent-encode unreserved characters (RFC 3986 §2.4).
        let rest = &*percent_decoded(rest);
        let (name, pass, resource) = match rest.split_once("/-/") {
            _ if dash.is_some() => {
                let rest = rest.strip_suffix("/manifest.mpd").ok_or(PathError::Unknown)?;
                let (name, pass) = rest.split_once("/-/~").unzip();
                (name.unwrap_or(rest), pass, Some(Resource::Manifest))
            }
            Some((name, inner)) => {
                match inner.strip_prefix('~').and_then(|it| it.split_once('/')) {
                    Some((pass, "valid")) => (name, Some(pass), Some(Resource::PassCheck)),
                    Some((pass, "index.m3u8")) => (name, Some(pass), Some(Resource::Multivariant)),
                    Some((pass, inner)) => (name, Some(pass), Resource::parse(inner)),
                    None => (name, None, Resource::parse(inner)),
                }
            }
            None if let Some(name) = rest.strip_suffix("/replay.m3u8") => {
                (name, None, Some(Resource::ReplayPlaylist))
            }
            None => {
                let name = rest.strip_suffix("/index.m3u8").ok_or(PathError::Unknown)?;
                (name, None, Some(Resource::Multivariant))
            }
        };
        let resource = resource.ok_or(PathError::Unknown)?;
        let stream = StreamName::parse(name).map_err(|error| PathError::Name(error.to_string()))?;
        Ok(Self { stream, pass: pass.map(str::to_owned), resource })
    }
}

impl Resource {
    fn parse(inner: &str) -> Option<Self> {
        let (rendition, file) = inner.split_once('/')?;
        if let ("breaks", Some(id)) = (rendition, file.strip_suffix(".json")) {
            return Some(Self::AssetList { id: id.to_owned() });
        }
        let rendition = rendition.to_owned();
        if file == "index.m3u8" {
            return Some(match rendition.as_bytes().contains(&(SEPARATOR as u8)) {
                true => Self::SubtitlePlaylist { folder: rendition },
                false => Self::Playlist { rendition },
            });
        }
        if let Some(version) = file.strip_prefix("init-").and_then(|f| f.strip_suffix(".mp4")) {
            let version = u32::try_from(number(version)?).ok()?;
            return Some(Self::Init { rendition, version });
        }
        let Some(numbers) = file.strip_suffix(".m4s") else {
            return Self::parse_subtitles(rendition, file);
        };
        Some(match numbers.split_once('.') {
            Some((msn, part)) => Self::Part { rendition, msn: number(msn)?, part: number(part)? },
            None => Self::Segment { rendition, msn: number(numbers)? },
        })
    }

    fn parse_subtitles(folder: String, file: &str) -> Option<Self> {
        let numbers = file.strip_suffix(".vtt")?;
        let (msn, part) = match numbers.split_once('.') {
            Some((msn, part)) => (msn, Some(number(part)?.try_into().ok()?)),
            None => (numbers, None),
        };
        Some(Self::Subtitles { folder, msn: number(msn)?, part })
    }
}

/// Parses a decimal number in canonical form only, so that each resource has one cache key.
fn number(text: &str) -> Option<u64> {
    let canonical = text == "0" || !text.starts_with('0');
    (canonical && !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()))
        .then(|| text.parse().ok())
        .flatten()
}

/// The query of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) msn: Option<u64>,
    pub(super) part: Option<u64>,
    pub(super) skip: bool,
    /// The address is that of a gap in a playlist.
    pub(super) gap: bool,
}

impl Query {
    /// Parses a query string, ignoring unknown parameters. The error is a message for the client.
    pub(super) fn parse(query: &str) -> Result<Self, String> {
        let mut read = Self::default();
        for pair in query.split('&') {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (&*percent_decoded(name), &*percent_decoded(value));
            match name {
                "_HLS_msn" => directive(&mut read.msn, name, value)?,
                "_HLS_part" => directive(&mut read.part, name, value)?,
                // `v2` also allows skipping date ranges, which is not offered: treat it as `YES`.
                "_HLS_skip" => read.skip = matches!(value, "YES" | "v2"),
                "gap" => read.gap = value == "1",
                _ => {}
            }
        }
        Ok(read)
    }
}

fn directive(slot: &mut Option<u64>, name: &str, value: &str) -> Result<(), String> {
    let digits = !value.is_empty() && value.bytes().all(|b| b.is_ascii_digit());
    let number = value.parse().ok().filter(|_| digits).ok_or_else(|| {
        let shown: String = value.chars().take(40).collect();
        format!("{name} must be a decimal number of at most 64 bits, not {shown:?}")
    })?;
    match slot.replace(number) {
        Some(_) => Err(format!("{name} may appear only once")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_the_contract() {
        let of = |path: &str| Target::parse(path).map(|t| (t.stream.to_string(), t.resource));
        let video = || "video".to_owned();
        let name = || "auction/lot-7".to_owned();
        for (file, resource) in [
            ("/index.m3u8", Resource::Multivariant),
            ("/-/video/index.m3u8", Resource::Playlist { rendition: video() }),
            ("/-/video/init-3.mp4", Resource::Init { rendition: video(), version: 3 }),
            ("/-/video/12.m4s", Resource::Segment { rendition: video(), msn: 12 }),
            ("/-/video/12.0.m4s", Resource::Part { rendition: video(), msn: 12, part: 0 }),
            ("/-/video/12%2e0.m4s", Resource::Part { rendition: video(), msn: 12, part: 0 }),
        ] {
            assert_eq!(of(&format!("/hls/auction/lot-7{file}")), Ok((name(), resource)), "{file}");
        }
    }

    #[test]
    fn percent_encoded_names_are_decoded() {
        let of = |path: &str| Target::parse(path).map(|t| t.stream.to_string());
        assert_eq!(of("/hls/%61uction%2Flot%2d7/index.m3u8"), Ok("auction/lot-7".to_owned()));
        for bad in ["/hls/a%/index.m3u8", "/hls/a%2/index.m3u8", "/hls/%ff/index.m3u8"] {
            assert!(matches!(of(bad), Err(PathError::Name(_))), "{bad}");
        }
    }

    #[test]
    fn invalid_paths_are_rejected() {
        for path in [
            "",
            "/",
            "/hls",
            "/hls/",
            "/hls/a",
            "/hls/a/index.m3u",
            "/hls/a/-/video",
            "/hls/a/-/video/",
            "/hls/a/-/video/x/index.m3u8",
            "/hls/a/-/video/01.m4s",
            "/hls/a/-/video/1.01.m4s",
            "/hls/a/-/video/-1.m4s",
            "/hls/a/-/video/+1.m4s",
            "/hls/a/-/video/1..m4s",
            "/hls/a/-/video/1.2.3.m4s",
            "/hls/a/-/video/.m4s",
            "/hls/a/-/video/18446744073709551616.m4s",
            "/hls/a/-/video/init-4294967296.mp4",
            "/hls/a/-/video/init-.mp4",
        ] {
            assert_eq!(Target::parse(path), Err(PathError::Unknown), "{path}");
        }
        for path in ["/hls//index.m3u8", "/hls/a/../b/index.m3u8", "/hls/a%20b/index.m3u8"] {
            assert!(matches!(Target::parse(path), Err(PathError::Name(_))), "{path}");
        }
        let long = format!("/hls/{}/index.m3u8", "a/".repeat(2_000));
        assert!(matches!(Target::parse(&long), Err(PathError::Name(_))));
        let segment = "%61".repeat(64);
        let longest =
            format!("/hls/{}/-/video-720p/18446744073709551615.m4s", [&*segment; 8].join("%2f"));
        assert!(Target::parse(&longest).is_ok(), "{} bytes", longest.len());
    }

    #[test]
    fn directives_are_read_and_bad_ones_refused() {
        let read = Query::parse("x=1&_HLS_msn=12&_HLS_part=3&_HLS_skip=v2&token=a%2eb%zz");
        assert_eq!(read, Ok(Query { msn: Some(12), part: Some(3), skip: true, gap: false }));
        assert_eq!(Query::parse(""), Ok(Query::default()));
        let escaped = Query::parse("%5FHLS_msn=%31%32&_HLS%5fskip=Y%45S");
        assert_eq!(escaped, Ok(Query { msn: Some(12), part: None, skip: true, gap: false }));
        for bad in [
            "_HLS_msn",
            "_HLS_msn=",
            "_HLS_msn=-1",
            "_HLS_msn=+1",
            "_HLS_msn=1.5",
            "_HLS_msn=0x1",
            "_HLS_msn=18446744073709551616",
            "_HLS_part=a",
            "_HLS_msn=1&_HLS_msn=1",
        ] {
            assert!(Query::parse(bad).is_err(), "{bad}");
        }
    }
}
