//! WebVTT renditions. Each is a view of the rendition that carries the captions, with its segments and parts.

use std::sync::Arc;

use headwater_media::captions::{Channel, webvtt};
use headwater_media::{MediaKind, MediaTime};

use super::parts::Part;
use super::playlist::Report;
use super::snapshot::{Find, Snapshot};
use super::{Rendition, StreamRenditions};

/// Between the carrier's name and the language or channel, as in `video~en`.
pub(crate) const SEPARATOR: char = '~';

/// The first rendition that plays; of video if there is any.
pub(crate) fn carrier(stream: &StreamRenditions) -> Option<Arc<Rendition>> {
    let list = stream.list();
    let plays = |one: &&Arc<Rendition>| {
        one.last_msn().is_some()
            && stream.broadcast().track(one.name()).is_some()
            && stream.keeps_up(one)
    };
    // By name, since a relay adds tracks in any order.
    list.iter()
        .filter(plays)
        .min_by_key(|one| {
            (
                one.kind() != MediaKind::Video,
                !["video", "audio"].contains(&one.name().as_str()),
                one.name().to_string(),
            )
        })
        .cloned()
}

/// A rendition report for each language.
pub(super) fn reports(stream: &StreamRenditions) -> Option<Vec<Report>> {
    let (declared, report) = (stream.broadcast().declared_captions()?, carrier(stream)?.report()?);
    let of = |(name, _)| Report {
        rendition: format!("{}{SEPARATOR}{name}", report.rendition),
        ..report
    };
    Some(declared.renditions(true).map(of).collect())
}

/// The captions of segment `msn`, or of one of its parts.
pub(crate) fn find(
    snapshot: &Snapshot,
    language: &str,
    msn: u64,
    part: Option<u64>,
) -> Find<String> {
    let (seq, index) = match part {
        Some(part) => match snapshot.part(msn, part) {
            Find::Found(found) => (found.seq.0, Some(found.index as usize)),
            Find::Wait => return Find::Wait,
            Find::Gone => return Find::Gone,
        },
        None => (msn, None),
    };
    let Some(segment) = snapshot.find(seq).filter(|segment| !segment.is_gap()) else {
        return Find::Gone;
    };
    if index.is_none() && segment.is_open() {
        return if snapshot.ended { Find::Gone } else { Find::Wait };
    }
    // The segment's first frame repeats the captions that began before it.
    let so_far = segment.parts.iter().take(index.map_or(usize::MAX, |index| index + 1));
    let events: Vec<_> = so_far.clone().flat_map(Part::events).collect();
    let micros = |ticks| MediaTime::new(ticks, segment.init.config.rate).micros();
    let mut spans = so_far.skip(index.unwrap_or(0)).filter_map(|part| {
        let start = part.decode_time()?;
        Some(micros(start)..micros(start + part.duration.ticks()))
    });
    Find::Found(match Channel::parse(language) {
        Some(channel) => webvtt::screens(&events, &channel.id, spans),
        None => webvtt::document(&events, language, spans.next().map_or(0, |span| span.start)),
    })
}
