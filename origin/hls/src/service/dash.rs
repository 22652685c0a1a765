//! Answers requests for the DASH manifest.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use headwater_media::{MediaKind, WallTime};

use super::errors::nothing_to_list;
use super::path::Target;
use super::reply::{self, Problem, Reply};
use super::serve::{HlsService, RequestParts};
use crate::packager::{StreamRenditions, manifest};

impl HlsService {
    pub(super) async fn manifest(
        &self,
        stream: &StreamRenditions,
        target: &Target,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let entries = self.entries(stream).await?;
        let mut versions = Vec::new();
        for entry in manifest::selection(&entries, self.options.audio) {
            // As for a media playlist, this keeps transcoded audio running.
            versions.push((entry, self.rendition(stream, entry.name.as_str()).await?.version()));
        }
        let pass = match parts.client.filter(|_| parts.body) {
            Some(client) => client.pass(&self.access).await?,
            None => target.pass.clone(),
        };
        let folder = format!(
            "{}/-/{}",
            target.stream,
            pass.as_ref().map(|it| format!("~{it}/")).unwrap_or_default()
        );
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = WallTime(now.as_micros().try_into().unwrap_or(i64::MAX));
        let request = manifest::Request { folder: &folder, has_pass: pass.is_some(), now };
        let renditions: Vec<_> =
            versions.iter().map(|(entry, version)| (*entry, version.snapshot())).collect();
        let text = manifest::render(&renditions, &mut stream.periods.lock(), &request);
        let text = text.ok_or_else(|| nothing_to_list(&stream.list(), stream.broadcast()))?;
        if parts.body {
            stream.note_served(MediaKind::Video, Instant::now(), manifest::UPDATE_MICROS);
        }
        Ok(reply::manifest(text.into()))
    }
}
