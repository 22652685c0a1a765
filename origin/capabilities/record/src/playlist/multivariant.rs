//! The multivariant playlist of a selection.

use std::fmt::Write as _;

use crate::index::{Track, TrackKind};
use crate::survey::Survey;

/// `uri` gives each media playlist's. `None` without segments.
pub(crate) fn multivariant(survey: &Survey, uri: impl Fn(Track) -> String) -> Option<String> {
    let formats: Vec<_> = survey.0.values().map(|track| &*track.newest_format).collect();
    let leader = *formats.first()?;
    let peak = |kind| {
        let of_kind = survey.0.values().filter(|track| track.newest_format.track == kind);
        of_kind.map(|track| track.peak_bitrate).max().unwrap_or(0)
    };
    let mut out = String::from("#EXTM3U\n#EXT-X-VERSION:9\n");
    let (mut codecs, mut group) = (vec![leader.codecs.as_str()], "");
    for audio in
        formats.iter().filter(|format| format.track == TrackKind::Audio && formats.len() > 1)
    {
        let (track, default) = (audio.id(), if group.is_empty() { "YES" } else { "NO" });
        let language = audio.language().map(|language| format!(",LANGUAGE=\"{language}\""));
        let _ = writeln!(
            out,
            "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"audio\",NAME=\"{track}\"{},DEFAULT={default},AUTOSELECT=YES,URI=\"{}\"",
            language.unwrap_or_default(),
            uri(track)
        );
        group = ",AUDIO=\"audio\"";
        if !codecs.contains(&audio.codecs.as_str()) {
            codecs.push(&audio.codecs);
        }
    }
    let (bandwidth, codecs) = (peak(TrackKind::Video) + peak(TrackKind::Audio), codecs.join(","));
    let size = match leader.track {
        TrackKind::Video => format!(",RESOLUTION={}x{}", leader.shape.0, leader.shape.1),
        TrackKind::Audio => String::new(),
    };
    let uri = uri(leader.id());
    Some(format!(
        "{out}#EXT-X-STREAM-INF:BANDWIDTH={bandwidth},CODECS=\"{codecs}\"{group}{size}\n{uri}\n"
    ))
}
