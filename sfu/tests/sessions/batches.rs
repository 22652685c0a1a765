//! A viewer with a target latency gets its frames in batches, until it reports loss.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use headwater_sfu::Sfu;
use str0m::Event;
use str0m::rtp::{Extension, RawPacket, RtpHeader};

use crate::client::viewer::{FRAME, RECEIVE, broadcast, join, media, run_for};
use crate::client::{Client, TIMEOUT, session, sfu, with_audio_repair};
use crate::source::{Source, h264, opus};

const OPUS: u8 = 111;
const KEYFRAMES: usize = 2;
/// Leaves time to spare even if the test runs much slower than its frames' timestamps.
const TARGET: Duration = Duration::from_secs(100);

struct Watching {
    _server: Sfu,
    client: Client,
    sources: [Source; 2],
    /// The frames that each source has written and the player still lacks.
    missing: [Vec<Vec<u8>>; 2],
    headers: Vec<RtpHeader>,
}

impl Watching {
    /// Returns once the audio is padded, which it is only in batches.
    async fn in_batches() -> Self {
        let (server, broadcast) = (sfu(|_| {}), broadcast());
        let mut sources = [("video", h264(0)), ("audio", opus())]
            .map(|(name, codec)| Source::new(&broadcast, name, codec));
        sources.iter_mut().for_each(|source| drop(source.write(true)));
        let config = with_audio_repair(false, true).enable_raw_packets(true);
        let config = config.set_extension(12, Extension::PlayoutDelay);
        let [video, audio] = sources.each_ref().map(|source| Some(source.track()));
        let (client, mids, _) = join(&server, 1, &RECEIVE, video, audio, config).await;
        server.set_target_latency(session(1), TARGET);
        // Batches are no larger than a burst that has arrived whole.
        sources[0].size = 30_000;
        sources[0].write(true);
        sources[0].size = 2_000;
        let (missing, headers) = Default::default();
        let mut watching = Self { _server: server, client, sources, missing, headers };
        watching.run_until("audio is padded", |it| it.padded() > 0).await;
        // Without RTX, str0m sends NACKs only if they are enabled explicitly.
        let mut direct = watching.client.rtc.direct_api();
        direct.stream_rx_by_mid(mids[1], None).unwrap().suppress_nack(false);
        watching.missing = Default::default();
        watching
    }

    fn padded(&self) -> usize {
        self.headers.iter().filter(|header| header.has_padding).count()
    }

    fn write(&mut self) {
        self.sources[1].audio_filler = (self.sources[1].frames * 37 % 23) as usize;
        for (source, missing) in self.sources.iter_mut().zip(&mut self.missing) {
            missing.push(source.write(false));
        }
    }

    async fn receive(&mut self) {
        run_for(&mut self.client, FRAME).await;
        for frame in media(&mut self.client) {
            self.missing[usize::from(*frame.pt == OPUS)].retain(|data| **data != *frame.data);
        }
        for event in self.client.events.drain(..) {
            if let Event::RawPacket(packet) = event
                && let RawPacket::RtpRx(header, _) = *packet
            {
                self.headers.push(header);
            }
        }
    }

    async fn run_until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !done(self) {
            assert!(Instant::now() < end, "timed out waiting until {what}");
            self.write();
            self.receive().await;
        }
    }

    /// Writes nothing more, and waits for all frames.
    async fn assert_complete(&mut self) {
        let end = Instant::now() + TIMEOUT;
        while self.missing.iter().any(|frames| !frames.is_empty()) {
            assert!(Instant::now() < end, "missing: {:?}", self.missing.each_ref().map(Vec::len));
            self.receive().await;
        }
    }
}

#[tokio::test]
async fn batches_bring_every_frame_unchanged_and_a_new_playout_delay() {
    let mut watching = Box::pin(Watching::in_batches()).await;
    let with_delay = |header: &RtpHeader| header.ext_vals.play_delay_min.map(|_| header.timestamp);
    let is_renewed = |it: &Watching| {
        let frames: BTreeSet<_> = it.headers.iter().filter_map(with_delay).collect();
        frames.len() > KEYFRAMES
    };
    watching.run_until("the delay is renewed", is_renewed).await;
    watching.run_until("many batches have come", |it| it.padded() > 20).await;
    watching.assert_complete().await;
}

#[tokio::test]
async fn a_lost_batch_is_repaired_and_ends_the_batches() {
    let mut watching = Box::pin(Watching::in_batches()).await;
    watching.client.drop_every = 1;
    watching.run_until("a batch is lost", |it| it.client.dropped >= 8).await;
    watching.client.drop_every = 0;
    let written = watching.sources[1].frames;
    watching.run_until("the loss is reported", |it| it.sources[1].frames > written + 40).await;
    watching.assert_complete().await;
    watching.headers.clear();
    watching.run_until("a second has played", |it| it.headers.len() > 150).await;
    assert_eq!(watching.padded(), 0);
}
