//! Stores the formats of the streams that this node owns, and removes those of streams that have ended.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_context::Context;
use headwater_media::{StreamName, tick};

use super::config::Fallback;
use super::format::{FORMATS, StreamFormat};
use super::lacking;
use super::library::Library;

const INTERVAL: Duration = Duration::from_secs(1);
/// A changed format is stored once it has lasted this many intervals. A browser changes its size
/// often, and every origin encodes each that is stored.
const STEADY_INTERVALS: u32 = 5;

/// Runs until it is dropped. A relay has no `library`.
pub(super) async fn run(context: &Context, library: Option<&Arc<Library>>) {
    let (mut reloads, mut seen) = (context.reloads.clone(), HashMap::new());
    loop {
        let is_used = !reloads.borrow_and_update().list::<Fallback>().is_empty();
        for (stream, format) in changes(context, &mut seen) {
            let store = |stored: &mut Option<StreamFormat>| stored.clone_from(&format);
            if let Err(error) = FORMATS.change(&context.cluster, &stream, store).await {
                tracing::warn!(%stream, %error, "cannot tell the other origins a stream's format yet");
                break;
            }
        }
        if let Some(library) = library {
            lacking::share(context, library).await;
        }
        let has_formats = !FORMATS.readable(&context.cluster.view().borrow()).is_empty();
        if is_used || has_formats {
            tick::next(INTERVAL).await;
        } else if reloads.changed().await.is_err() {
            return;
        }
    }
}

/// What to store, or with `None` to remove. `seen` has each stream's format, and for how many intervals.
fn changes(
    context: &Context,
    seen: &mut HashMap<StreamName, (StreamFormat, u32)>,
) -> Vec<(StreamName, Option<StreamFormat>)> {
    let (view, config) = (context.cluster.view().borrow().clone(), context.config());
    let (stored, mut before) = (FORMATS.readable(&view), std::mem::take(seen));
    let mut changes = Vec::new();
    for stream in context.streams.names().0 {
        let is_published =
            context.streams.silence(&stream).is_some() && !context.streams.is_on_fallback(&stream);
        let section = config.first_for::<Fallback>(&stream);
        let is_needed = is_published && section.is_some_and(|section| section.enabled);
        let broadcast = context.streams.get(&stream).filter(|_| is_needed);
        let Some(format) = broadcast.as_ref().and_then(StreamFormat::of) else { continue };
        let same = before.remove(&stream).filter(|(known, _)| *known == format);
        let intervals = same.map_or(0, |(_, intervals)| intervals.saturating_add(1));
        let is_due = stored.get(&stream).is_none_or(|stored| {
            let has_other_tracks = stored.tracks.len() != format.tracks.len();
            let has_other_target = stored.target_duration_s != format.target_duration_s;
            has_other_tracks
                || has_other_target
                || *stored != format && intervals >= STEADY_INTERVALS
        });
        changes.extend(is_due.then(|| (stream.clone(), Some(format.clone()))));
        seen.insert(stream, (format, intervals));
    }
    if context.cluster.is_leader() {
        let has_ended =
            |stream: &StreamName| view.stream(stream).is_none_or(|it| it.owner().is_none());
        changes.extend(stored.into_keys().filter(has_ended).map(|stream| (stream, None)));
    }
    changes
}

#[cfg(test)]
mod tests;
