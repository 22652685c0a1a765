//! Follows a stream's renditions, and spools each segment once it is complete.

use std::time::Duration;

use futures_util::future::select_all;
use headwater_hls::packager::snapshot::{Segment as Packaged, SegmentState};
use headwater_hls::packager::{Rope, StreamRenditions, Version};
use headwater_media::fmp4::Samples;
use headwater_media::{BroadcastState, MediaTime, WallTime};
use tokio::sync::watch;

use crate::index::{Format, Segment, TrackKind};
use crate::spool::SpoolWriter;

/// How long a recorder that was told to stop waits for a segment that does not grow.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The segments to record: those that overlap these dates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The start.
    pub from: WallTime,
    /// The end, once it is known.
    pub until: Option<WallTime>,
}

/// Records until the span or the broadcast ends.
pub async fn record(
    stream: &StreamRenditions,
    writer: &SpoolWriter,
    mut span: watch::Receiver<Span>,
) {
    let mut last = [None; 2];
    loop {
        let Span { from, until } = *span.borrow_and_update();
        let (mut changes, mut is_done) = (vec![stream.changes()], true);
        let has_ended = stream.broadcast().state() == BroadcastState::Ended;
        for (track, last) in TrackKind::ALL.into_iter().zip(&mut last) {
            let Some(rendition) = stream.get(track.as_str()) else { continue };
            changes.push(rendition.changes());
            let version = rendition.version();
            let segments = &version.snapshot().segments;
            let is_early = |it: &Packaged| until.is_none_or(|until| it.wall < until);
            for segment in
                segments.iter().filter(|it| is_early(it) && it.wall.plus_micros(it.micros()) > from)
            {
                if matches!(segment.state, SegmentState::Complete(_)) && *last < Some(segment.seq) {
                    *last = Some(segment.seq);
                    spool(writer, track, &version, segment).await;
                }
            }
            is_done &= version.snapshot().ended || !segments.last().is_none_or(|it| is_early(it));
        }
        let is_stopping = until.is_some() || has_ended;
        if is_stopping && is_done {
            return;
        }
        // A closed channel means the same as a change: the broadcast is over.
        let changed = select_all(changes.iter_mut().map(|it| Box::pin(it.changed())));
        tokio::select! {
            _ = changed => {}
            changed = span.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(STALL_TIMEOUT) => if is_stopping { return },
        }
    }
}

async fn spool(writer: &SpoolWriter, track: TrackKind, version: &Version, packaged: &Packaged) {
    let (config, Some(start)) = (&packaged.init.config, packaged.start()) else { return };
    let size = config.codec.display_size().map(|size| (size.width, size.height));
    let format = Format {
        track,
        init: packaged.init.version.0,
        rate: config.rate.hz(),
        codecs: config.codec.codecs_string(),
        shape: size
            .or(config.codec.audio().map(|(rate, channels)| (rate, channels.into())))
            .unwrap_or_default(),
        keys: version.keys().of(packaged.seq).map(|key| key.playlist_tags()).unwrap_or_default(),
    };
    let first_shown = packaged
        .parts
        .first()
        .and_then(|part| Samples::parse(&part.data.to_bytes())?.shown().next());
    let segment = Segment {
        seq: packaged.seq.0,
        discontinuity: packaged.discontinuity.0,
        date: packaged.wall.micros(),
        start: start.micros(),
        lead: first_shown
            .map_or(0, |ticks| MediaTime::new(ticks, config.rate).micros() - start.micros()),
        duration: packaged.micros(),
        bytes: packaged.bytes(),
        independent: packaged.parts.first().is_some_and(|part| part.independent),
    };
    let data = Rope::concat(
        [&packaged.init.data].into_iter().chain(packaged.parts.iter().map(|part| &part.data)),
    );
    writer.write(format, segment, data).await;
}
