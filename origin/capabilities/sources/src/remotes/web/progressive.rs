//! Pulls MPEG-TS or FLV that comes as one HTTP response.

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use headwater_media::ts::{self, Demuxer};
use headwater_media::{ClockRate, MediaTime};
use headwater_rtmp::FlvIngest;
use headwater_rtmp::client::FlvReader;
use headwater_rtmp::session::Event;
use headwater_srt::ts::TsIngest;
use headwater_transcode::audio::aac_recoder;
use tokio::time::{Instant, sleep_until};

use super::client::Response;
use crate::remotes::frames::Frames;
use crate::remotes::rtmp::ingest_failure;
use crate::remotes::{Connection, Sources};

/// A live server's backlog passes at once, up to this much.
const LEAD_MICROS: i64 = 3_000_000;
/// Timestamps that are further apart have jumped.
const STEP_MAX_MICROS: u64 = 5_000_000;

/// Holds back a server that sends faster than real time, as it does with a file.
#[derive(Default)]
struct Pacer {
    /// An instant, the media time since then, and the last timestamp.
    position: Option<(Instant, i64, i64)>,
}

impl Pacer {
    async fn wait_for(&mut self, micros: i64) {
        let (zero, played, last) = self.position.get_or_insert((Instant::now(), 0, micros));
        if micros.abs_diff(*last) < STEP_MAX_MICROS {
            *played += micros - *last;
        }
        *last = micros;
        let due = *zero + Duration::from_micros((*played - LEAD_MICROS).max(0).unsigned_abs());
        if due > Instant::now() {
            sleep_until(due).await;
        }
    }
}

pub(super) async fn mpeg_ts(
    sources: &Sources,
    connection: &Connection,
    mut response: Response,
) -> anyhow::Result<()> {
    let (publisher, session) = sources.claim(connection).await?;
    let (mut ingest, mut frames) =
        (TsIngest::new(publisher).with_recoder(aac_recoder), Frames::new(session));
    let (mut demuxer, mut pacer) =
        (Demuxer::with_all_formats(Default::default()), Pacer::default());
    let mut has_more = true;
    while has_more {
        frames.count_bytes(response.read.len());
        demuxer.push(&response.read.split());
        while let Some(event) = demuxer.poll() {
            if let ts::Event::Pes(ts::Pes { dts: Some(ticks), .. }) = event {
                pacer.wait_for(MediaTime::new(ticks, ClockRate::VIDEO).micros()).await;
            }
            ingest.handle(event, sources.context.clock.now())?;
        }
        frames.count_ts(&ingest);
        has_more = response.more().await?;
    }
    bail!("the source has ended")
}

pub(super) async fn flv(
    sources: &Sources,
    connection: &Connection,
    mut response: Response,
) -> anyhow::Result<()> {
    let (publisher, session) = sources.claim(connection).await?;
    let mut ingest = FlvIngest::new(publisher, Arc::clone(session.counters()));
    let (mut reader, mut pacer, frames) =
        (FlvReader::default(), Pacer::default(), Frames::new(session));
    loop {
        while let Some(event) = reader.next(&mut response.read) {
            if let Event::Video(millis, body) | Event::Audio(millis, body) = &event {
                frames.count_bytes(body.len());
                pacer.wait_for(i64::from(*millis) * 1_000).await;
            }
            ingest.handle(event, sources.context.clock.now()).map_err(ingest_failure)?;
            reader.pass_data(&ingest, sources.context.clock.now());
        }
        if !response.more().await? {
            bail!("the source has ended");
        }
    }
}
