//! Groups of WHEP and LL-HLS viewers that report playback problems.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::playlist::Playlist;
use headwater_tests::webrtc::{Codec, Viewer};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Maximum time until a killed publisher is back, including the two-second silence timeout.
const GAP_MAX: Duration = Duration::from_secs(9);
/// Frame rate of the clips.
const FRAME_RATE: f64 = 30.0;
/// Parts per second: `[hls] part_target` gives four frames each.
const PART_RATE: f64 = 7.5;

/// WHEP viewers of one stream.
pub(crate) struct WhepViewers {
    viewers: Vec<Viewer>,
    joined: Instant,
}

impl WhepViewers {
    pub(crate) async fn join(client: &Client, stream: &str, count: usize) -> anyhow::Result<Self> {
        let codecs = [(Codec::H264, None), (Codec::Opus, None)];
        let mut viewers = Vec::new();
        for _ in 0..count {
            viewers.push(Box::pin(Viewer::play(client, stream, &codecs)).await?);
        }
        Ok(Self { viewers, joined: Instant::now() })
    }

    /// Stops all viewers; returns their problems.
    pub(crate) async fn leave(self, stream: &str, time: Duration) -> Vec<String> {
        let mut problems = Vec::new();
        let watched = self.joined.elapsed().max(time).as_secs_f64();
        let (mut frames, mut lost, mut gap) = (Vec::new(), 0, 0);
        let end = Instant::now() + GAP_MAX;
        for (n, viewer) in self.viewers.into_iter().enumerate() {
            for (kind, counts) in [("video", &viewer.video), ("audio", &viewer.audio)] {
                // Its publisher may be reconnecting.
                while counts.silent_for() > Duration::from_secs(1) && Instant::now() < end {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                if !viewer.peer.is_connected() || counts.silent_for() > Duration::from_secs(1) {
                    let silent = counts.silent_for();
                    problems.push(format!("{stream}: WHEP {n}: no {kind} for {silent:?}"));
                }
                let stall = counts.stall_ms.load(Ordering::Relaxed);
                if u128::from(stall) > GAP_MAX.as_millis() {
                    problems.push(format!("{stream}: WHEP {n}: no {kind} for {stall} ms once"));
                }
                lost += counts.lost.load(Ordering::Relaxed);
                gap = gap.max(stall);
            }
            frames.push(viewer.video.frames.load(Ordering::Relaxed));
            if let Err(error) = viewer.peer.close().await {
                problems.push(format!("{stream}: WHEP {n}: {error:#}"));
            }
        }
        let (least, most) = (frames.iter().min().copied(), frames.iter().max().copied());
        println!(
            "{stream}: WHEP frames {least:?} to {most:?} of {:.0}, {lost} packets lost, \
            longest gap {gap} ms",
            watched * FRAME_RATE
        );
        let wanted = (watched - GAP_MAX.as_secs_f64()) * FRAME_RATE * 0.97;
        if (least.unwrap_or(0) as f64) < wanted {
            problems.push(format!("{stream}: a WHEP viewer got {least:?} frames of {wanted:.0}"));
        }
        if lost > 0 {
            problems.push(format!("{stream}: {lost} packets lost"));
        }
        problems
    }
}

/// LL-HLS viewers of one stream, for video and for audio.
pub(crate) struct HlsViewers {
    tasks: Vec<JoinHandle<()>>,
    stop: watch::Sender<bool>,
    seen: Arc<Seen>,
}

#[derive(Default)]
struct Seen {
    /// Parts received, per viewer.
    parts: Mutex<Vec<u64>>,
    /// The longest interval in which a viewer received no part.
    gap_ms: AtomicU64,
    /// 503 responses while the publisher was disconnected.
    unavailable: AtomicU64,
    problems: Mutex<HashSet<String>>,
}

impl HlsViewers {
    pub(crate) fn join(client: &Client, stream: &str, count: usize) -> Self {
        let (stop, stopped) = watch::channel(false);
        let seen = Arc::<Seen>::default();
        let mut tasks = Vec::new();
        for rendition in ["video", "audio"] {
            let folder = format!("/hls/{stream}/-/{rendition}");
            for _ in 0..count {
                let viewer = HlsViewer {
                    client: client.clone(),
                    folder: folder.clone(),
                    stopped: stopped.clone(),
                    seen: Arc::clone(&seen),
                    parts: 0,
                    last: Instant::now(),
                };
                tasks.push(tokio::spawn(viewer.run()));
            }
        }
        Self { tasks, stop, seen }
    }

    /// Stops all viewers; returns their problems.
    pub(crate) async fn leave(self, stream: &str, time: Duration) -> Vec<String> {
        self.stop.send_replace(true);
        for task in self.tasks {
            task.await.expect("a viewer does not panic");
        }
        let parts = self.seen.parts.lock().clone();
        let (least, most) = (parts.iter().min().copied(), parts.iter().max().copied());
        let gap = self.seen.gap_ms.load(Ordering::Relaxed);
        let unavailable = self.seen.unavailable.load(Ordering::Relaxed);
        println!(
            "{stream}: LL-HLS {least:?} to {most:?} parts a viewer in {time:?}, \
            longest gap {gap} ms, {unavailable} responses with 503"
        );
        let mut problems: Vec<String> = self.seen.problems.lock().iter().cloned().collect();
        if u128::from(gap) > GAP_MAX.as_millis() {
            problems.push(format!("no part for {gap} ms"));
        }
        // Require only half: on a busy machine a viewer may miss some.
        let wanted = time.saturating_sub(GAP_MAX).as_secs_f64() * PART_RATE / 2.0;
        if (least.unwrap_or(0) as f64) < wanted {
            problems.push(format!("a viewer got {least:?} parts, less than {wanted:.0}"));
        }
        problems.iter_mut().for_each(|text| *text = format!("{stream}: LL-HLS: {text}"));
        problems
    }
}

struct HlsViewer {
    client: Client,
    folder: String,
    stopped: watch::Receiver<bool>,
    seen: Arc<Seen>,
    /// Parts received.
    parts: u64,
    /// When the last part arrived.
    last: Instant,
}

impl HlsViewer {
    async fn run(mut self) {
        let mut stopped = self.stopped.clone();
        tokio::select! {
            result = self.watch() => {
                if let Err(problem) = result {
                    self.seen.problems.lock().insert(problem);
                }
            }
            _ = stopped.wait_for(|stop| *stop) => {}
        }
        // Count the final gap of a viewer that stopped receiving parts.
        self.note_gap();
        self.seen.parts.lock().push(self.parts);
    }

    fn got_part(&mut self) {
        self.note_gap();
        self.last = Instant::now();
        self.parts += 1;
    }

    /// Records the time since the last part.
    fn note_gap(&self) {
        let gap = u64::try_from(self.last.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.seen.gap_ms.fetch_max(gap, Ordering::Relaxed);
    }

    async fn watch(&mut self) -> Result<(), String> {
        let mut list = self.playlist("").await?.ok_or("not ready")?;
        let mut have: HashSet<String> = HashSet::new();
        loop {
            let (msn, part) = list.next_part();
            let query = format!("?_HLS_msn={msn}&_HLS_part={part}&_HLS_skip=YES");
            let hint = list.hint.clone();
            let (next, hinted) = tokio::join!(self.playlist(&query), self.hint(hint.as_deref()));
            if hinted? && hint.is_some_and(|name| have.insert(name)) {
                self.got_part();
            }
            let Some(next) = next? else { continue };
            let next = next.merged(&list)?;
            if next.ended {
                return Err("the stream ended".to_owned());
            }
            // Parts that left the playlist are not requested again.
            let listed: Vec<String> = next.parts().map(|part| part.uri.clone()).collect();
            if have.is_empty() {
                have.extend(listed.iter().cloned());
            }
            for name in
                listed.iter().filter(|name| !have.contains(*name)).cloned().collect::<Vec<_>>()
            {
                self.part(&name).await?;
                self.got_part();
                have.insert(name);
            }
            have.retain(|name| listed.contains(name) || next.hint.as_ref() == Some(name));
            list = next;
        }
    }

    /// Fetches a playlist; `None` on 503, while the publisher is disconnected.
    async fn playlist(&self, query: &str) -> Result<Option<Playlist>, String> {
        let response = self.client.get(&format!("{}/index.m3u8{query}", self.folder)).await?;
        if response.status == 503 {
            self.seen.unavailable.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(200)).await;
            return Ok(None);
        }
        Playlist::parse(response.text()?).map(Some)
    }

    /// Fetches the hinted part; returns whether it arrived.
    async fn hint(&self, name: Option<&str>) -> Result<bool, String> {
        let Some(name) = name else { return Ok(false) };
        let response = self.client.get(&format!("{}/{name}", self.folder)).await?;
        match response.status {
            200 => Ok(true),
            // The publisher disconnected during the part.
            404 | 503 => Ok(false),
            other => Err(format!("hinted part: {other}")),
        }
    }

    async fn part(&self, name: &str) -> Result<(), String> {
        let response = self.client.get(&format!("{}/{name}", self.folder)).await?;
        if response.status != 200 || response.body.is_empty() {
            return Err(format!(
                "a listed part: {} with {} bytes",
                response.status,
                response.body.len()
            ));
        }
        Ok(())
    }
}
