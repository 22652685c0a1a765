//! `replay.m3u8`: the video alone, for a player that shows a replay or another angle beside its live stream.
//! It starts no audio transcode, and takes none of a token's sessions.

use headwater_media::MediaKind;

use super::errors::nothing_to_list;
use super::readiness::is_active;
use super::renditions::{self, START_BACKLOG};
use super::reply::{self, Problem, Reply};
use super::serve::{HlsService, RequestParts};
use crate::packager::multivariant::{self, Entry};
use crate::packager::{Encoding, StreamRenditions};

impl HlsService {
    pub(super) async fn replay_playlist(
        &self,
        stream: &StreamRenditions,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        if published_video(stream).is_empty() {
            // The stream is still arriving, or its video must be transcoded.
            self.entries(stream, START_BACKLOG, parts.headers).await?;
        }
        let entries = [published_video(stream), renditions::entries(stream)].concat();
        let text = multivariant::render(&entries, self.options.audio);
        let mut text = text.ok_or_else(|| nothing_to_list(&stream.list(), stream.broadcast()))?;
        if let Some(client) = parts.client.filter(|_| parts.body) {
            text = client.add_pass_beside(&self.access, text).await?;
        }
        Ok(reply::playlist(text.into(), Encoding::Identity, None))
    }
}

fn published_video(stream: &StreamRenditions) -> Vec<Entry> {
    let list = stream.list();
    let videos = list.iter().filter(|one| one.kind() == MediaKind::Video && is_active(stream, one));
    let published =
        videos.filter(|one| stream.broadcast().rendition(one.name().as_str()).is_none());
    published.filter_map(|one| Entry::of(one.name(), one.version().snapshot())).collect()
}
