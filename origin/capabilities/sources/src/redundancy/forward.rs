//! Copies the frames of a publisher that has stood by into the stream itself.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use headwater_live::clock::Clock;
use headwater_live::events::When;
use headwater_live::ingest::{PlacedCue, Publisher, PushError, RawFrame, TrackId};
use headwater_live::streams::TRANSCODED_TRACKS;
use headwater_media::bus::{Cursor, Item, Start};
use headwater_media::event::{Events, Format, SentEvents};
use headwater_media::{
    Broadcast, ClockRate, Codec, Frame, GroupSeq, MediaTime, Track, TrackConfig, WallTime,
};
use tokio::sync::mpsc;

/// How often a silent source is checked for new tracks, and its publisher for its end.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The publisher's own tracks, without further layers and what is transcoded.
pub(crate) fn published_tracks(broadcast: &Broadcast) -> Vec<Track> {
    let is_published = |track: &&Track| {
        let name = track.name().as_str();
        name == track.name().source_name()
            && !TRANSCODED_TRACKS.contains(&name)
            && broadcast.rendition(name).is_none()
    };
    broadcast.tracks().iter().filter(is_published).cloned().collect()
}

/// The bus moves decode times ahead. Without B-frames, that would count twice.
fn reorders(codec: &Codec) -> bool {
    match codec {
        Codec::H264(config) => config.reorder_frames > 0,
        Codec::H265(_) => true,
        _ => false,
    }
}

struct Input {
    track: Track,
    id: TrackId,
    cursor: Cursor,
    /// That of the group being read, and the one that the publisher has been given.
    config: Option<Arc<TrackConfig>>,
    configured: Option<Arc<TrackConfig>>,
}

impl Input {
    /// A frame, with its events, its arrival and its configuration.
    fn next(&mut self) -> Option<(Frame, Events, Option<WallTime>, Arc<TrackConfig>)> {
        loop {
            match self.cursor.try_next()? {
                Item::Group { group, .. } => self.config = Some(Arc::clone(&group.header().config)),
                Item::Frame(entry) => {
                    let arrival = entry.slot()?.arrived();
                    return Some((
                        entry.frame()?.clone(),
                        entry.events(),
                        arrival,
                        self.config.clone()?,
                    ));
                }
                Item::GroupEnd(_) => {}
                Item::End => return None,
            }
        }
    }
}

/// Starts at the group `from`, and goes on until `publisher` is ended. The caller notices the source's end.
pub(super) async fn forward(
    (source, from): (&Broadcast, GroupSeq),
    publisher: &mut Publisher,
    cues: &mut mpsc::Receiver<PlacedCue>,
    clock: Clock,
) -> Result<!, PushError> {
    let mut inputs: Vec<Input> = Vec::new();
    let mut sent = SentEvents::default();
    while cues.try_recv().is_ok() {}
    loop {
        if let Some(reason) = publisher.reason() {
            return Err(PushError::Ended(reason));
        }
        for track in published_tracks(source) {
            if !inputs.iter().any(|input| input.track.is(&track)) {
                let (id, cursor) =
                    (publisher.add_track(track.kind())?, track.read(Start::At(from, 0)));
                publisher.label(id, (*track.labels()).clone());
                inputs.push(Input { track, id, cursor, config: None, configured: None });
            }
        }
        let mut frames = Vec::new();
        for (index, input) in inputs.iter_mut().enumerate() {
            frames.extend(std::iter::from_fn(|| input.next()).map(|next| (index, next)));
        }
        frames.sort_by_key(|(_, (frame, ..))| frame.dts.micros());
        for (index, (frame, events, arrival, config)) in frames {
            // The stream decodes closed captions itself.
            for event in events
                .iter()
                .filter(|event| event.content.format != Format::Screen && sent.insert(event.id))
            {
                // State keeps its time, so that it does not replace what the stream has got since.
                let when =
                    if event.is_repeat { When::Date(event.at) } else { When::Time(event.due) };
                publisher.event(event.content.clone(), when, clock.now());
            }
            let input = &mut inputs[index];
            if input
                .configured
                .replace(Arc::clone(&config))
                .is_none_or(|known| known.version != config.version)
            {
                publisher.configure(input.id, config.codec.clone())?;
            }
            let raw = RawFrame {
                pts: frame.pts,
                dts: if reorders(&config.codec) { frame.dts } else { frame.pts },
                keyframe: frame.keyframe,
                capture: None,
                payload: frame.payload,
            };
            // The first frames have waited, and are dated as they came.
            publisher
                .push_received(input.id, raw, arrival.unwrap_or(clock.now()), clock.now())
                .or_else(|error| if error.is_fatal() { Err(error) } else { Ok(()) })?;
        }
        while let Ok(PlacedCue { cue, at, .. }) = cues.try_recv() {
            publisher.cue(cue, Some(MediaTime::new(at, ClockRate::MICROS)));
        }
        if publisher.wants_keyframe(clock.now()) {
            inputs.iter().for_each(|input| input.track.request_keyframe());
        }
        let open = inputs.iter_mut().filter(|input| !input.track.is_finished());
        let changes: Vec<_> = open.map(|input| Box::pin(input.cursor.changed())).collect();
        let changed = async {
            if changes.is_empty() {
                std::future::pending().await
            } else {
                drop(select_all(changes).await)
            }
        };
        let _ = tokio::time::timeout(CHECK_INTERVAL, changed).await;
    }
}
