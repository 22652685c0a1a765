//! Answers requests for the DASH manifest.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use headwater_media::captions::CaptionTracks;
use headwater_media::{MediaKind, TrackName, WallTime};

use super::errors::nothing_to_list;
use super::path::Target;
use super::renditions::FAR_BACKLOG;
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
        let entries = self.entries(stream, FAR_BACKLOG, parts.headers).await?;
        let (mut versions, mut ladder) = (Vec::new(), Vec::new());
        let selection = manifest::selection(&entries, self.options.audio);
        let has_source = selection.iter().any(|entry| entry.name == TrackName::video());
        for entry in selection {
            // Listing a transcoded rendition does not start it.
            if let Some(plan) =
                stream.broadcast().rendition(entry.name.as_str()).filter(|_| has_source)
            {
                ladder.push((stream.get(plan.name.as_str()).map(|own| own.version()), plan));
                continue;
            }
            // As for a media playlist, this keeps transcoded audio running.
            versions.push((
                entry,
                self.rendition(stream, entry.name.as_str(), FAR_BACKLOG).await?.version(),
            ));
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
        let key = versions.iter().find_map(|(_, version)| Some(&**version.keys().newest()?));
        let (ad_breaks, display_offset) =
            (&stream.broadcast().ad_breaks(), stream.broadcast().display_offset());
        let request = manifest::Request {
            folder: &folder,
            has_pass: pass.is_some(),
            now,
            key,
            ad_breaks,
            display_offset,
            captions: &CaptionTracks::of(stream.broadcast()),
        };
        let renditions: Vec<_> =
            versions.iter().map(|(entry, version)| (*entry, version.snapshot())).collect();
        let ladder = ladder.iter().map(|(version, plan)| manifest::Rung {
            plan,
            snapshot: version.as_ref().map(|version| version.snapshot()),
            is_running: stream.broadcast().track(&plan.name).is_some(),
        });
        let ladder: Vec<_> = ladder.collect();
        if let Some((_, leader)) = versions.first() {
            let age = leader.published_at().map_or(0, |at| at.elapsed().as_micros() as i64);
            stream.periods.lock().note_arrival(leader.snapshot(), now.plus_micros(-age));
        }
        let text = manifest::render(&renditions, &ladder, &mut stream.periods.lock(), &request);
        let text = text.ok_or_else(|| nothing_to_list(&stream.list(), stream.broadcast()))?;
        let text =
            (self.steering)().map(|offer| offer.add_to_manifest(&text, &folder)).unwrap_or(text);
        if parts.body {
            stream.note_served(MediaKind::Video, Instant::now(), manifest::UPDATE_MICROS);
        }
        Ok(reply::manifest(text.into()))
    }
}
