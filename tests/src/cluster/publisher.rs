//! Publishes a pre-encoded clip with ffmpeg. When its node dies, it fails over to the next one
//! immediately, like an encoder with a list of servers.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::program::{Program, static_ffmpeg};

/// An encoder that exits this quickly was refused; pause before trying the next node.
const REFUSED_WITHIN: Duration = Duration::from_millis(150);
const REFUSED_PAUSE: Duration = Duration::from_millis(30);

/// Ten seconds of test pattern and tone, with one keyframe per second.
pub struct Clip {
    file: PathBuf,
}

impl Clip {
    /// Encodes a clip at 0.5 Mb/s.
    ///
    /// # Errors
    /// ffmpeg fails.
    pub async fn create() -> anyhow::Result<Self> {
        Self::encode("testsrc2=size=320x180:rate=30", 500).await
    }

    /// Encodes a noisy clip at a typical bitrate, 2.5 Mb/s.
    ///
    /// # Errors
    /// ffmpeg fails.
    pub async fn typical() -> anyhow::Result<Self> {
        Self::encode("testsrc2=size=640x360:rate=30,noise=alls=40:allf=t", 2_500).await
    }

    async fn encode(source: &str, kbps: u32) -> anyhow::Result<Self> {
        let name = format!("headwater-clip-{}.mp4", std::process::id());
        let file = std::env::temp_dir().join(name);
        let line = format!(
            "-hide_banner -nostdin -loglevel error -y -f lavfi -i {source} \
             -f lavfi -i sine=frequency=440:sample_rate=48000 -t 10 -pix_fmt yuv420p \
             -c:v libx264 -preset veryfast -profile:v baseline -bf 0 -g 30 \
             -b:v {kbps}k -maxrate {kbps}k -bufsize {kbps}k -c:a aac -ac 2 -b:a 64k"
        );
        let mut arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        arguments.push(file.to_string_lossy().into_owned());
        let output = Program::start(&static_ffmpeg()?, arguments)?;
        let output = output.finish(Duration::from_secs(60)).await?;
        anyhow::ensure!(output.status.success(), "{}", output.err);
        Ok(Self { file })
    }

    /// Starts an encoder that publishes the clip in a loop, over RTMP or SRT.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn publish(&self, url: &str) -> anyhow::Result<Program> {
        let line = "-hide_banner -nostdin -loglevel error -re -stream_loop -1 -i";
        let mut arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        arguments.push(self.file.to_string_lossy().into_owned());
        let format = if url.starts_with("srt") { "mpegts" } else { "flv" };
        arguments.extend(["-c", "copy", "-f", format, url].map(str::to_owned));
        Program::start(&static_ffmpeg()?, arguments)
    }
}

impl Drop for Clip {
    fn drop(&mut self) {
        // It may be gone already.
        let _ = std::fs::remove_file(&self.file);
    }
}

/// A publisher that reconnects whenever its encoder exits.
pub struct Publisher {
    moves: mpsc::Sender<usize>,
    task: JoinHandle<()>,
    starts: Arc<Mutex<Vec<(Instant, usize)>>>,
}

impl Publisher {
    /// Publishes to `urls` in rotation, starting at index `first`.
    #[must_use]
    pub fn start(clip: &Arc<Clip>, urls: Vec<String>, first: usize) -> Self {
        let (moves, moved) = mpsc::channel(4);
        let starts = Arc::<Mutex<Vec<(Instant, usize)>>>::default();
        let task = tokio::spawn(publish(Arc::clone(clip), urls, first, moved, Arc::clone(&starts)));
        Self { moves, task, starts }
    }

    /// Starts another encoder at the URL with index `index`; the previous one keeps running.
    ///
    /// # Errors
    /// The publisher is gone.
    pub async fn move_to(&self, index: usize) -> anyhow::Result<()> {
        Ok(self.moves.send(index).await?)
    }

    /// The time and URL index of each encoder start.
    #[must_use]
    pub fn starts(&self) -> Vec<(Instant, usize)> {
        self.starts.lock().clone()
    }

    /// Stops publishing.
    pub async fn stop(self) {
        self.task.abort();
        // The result of an aborted task does not matter.
        let _ = self.task.await;
    }
}

async fn publish(
    clip: Arc<Clip>,
    urls: Vec<String>,
    mut at: usize,
    mut moved: mpsc::Receiver<usize>,
    starts: Arc<Mutex<Vec<(Instant, usize)>>>,
) {
    // Previous encoders, kept running.
    let mut previous = Vec::new();
    loop {
        let began = Instant::now();
        let Some(Ok(mut encoder)) = urls.get(at).map(|url| clip.publish(url)) else { return };
        starts.lock().push((began, at));
        tokio::select! {
            _ = encoder.ended() => {
                at = (at + 1) % urls.len();
                if began.elapsed() < REFUSED_WITHIN {
                    tokio::time::sleep(REFUSED_PAUSE).await;
                }
            }
            index = moved.recv() => {
                let Some(index) = index else { return };
                previous.push(encoder);
                at = index;
            }
        }
    }
}
