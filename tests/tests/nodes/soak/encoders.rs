//! ffmpeg processes that publish pre-encoded clips in a loop.

use std::path::PathBuf;
use std::time::Duration;

use headwater_tests::node::Node;
use headwater_tests::program::{Program, static_ffmpeg};
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// How a stream is published.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Protocol {
    Srt,
    Rtmp,
    Whip,
}

/// Ten seconds of test pattern and tone, with AAC and with Opus.
pub(crate) struct Clips {
    folder: PathBuf,
}

impl Clips {
    pub(crate) async fn create() -> anyhow::Result<Self> {
        let folder = std::env::temp_dir().join(format!("headwater-soak-{}", std::process::id()));
        std::fs::create_dir_all(&folder)?;
        for (name, audio) in [("aac.mp4", "aac"), ("opus.mp4", "libopus")] {
            let line = format!(
                "-hide_banner -nostdin -loglevel error -y \
                 -f lavfi -i testsrc2=size=640x360:rate=30 \
                 -f lavfi -i sine=frequency=440:sample_rate=48000 -t 10 -pix_fmt yuv420p \
                 -c:v libx264 -preset veryfast -profile:v baseline -bf 0 -g 60 -b:v 1M \
                 -c:a {audio} -ac 2 -b:a 96k"
            );
            let mut arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            arguments.push(folder.join(name).to_string_lossy().into_owned());
            let output = Program::start(&static_ffmpeg()?, arguments)?;
            let output = output.finish(Duration::from_secs(60)).await?;
            anyhow::ensure!(output.status.success(), "{}", output.err);
        }
        Ok(Self { folder })
    }
}

impl Drop for Clips {
    fn drop(&mut self) {
        // It may be gone already.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// An encoder that is restarted whenever it exits, as by a service manager.
pub(crate) struct Encoder {
    kills: watch::Sender<u32>,
    task: JoinHandle<()>,
}

impl Encoder {
    pub(crate) fn start(node: &Node, clips: &Clips, stream: &str, protocol: Protocol) -> Self {
        let (clip, format, url) = match protocol {
            Protocol::Srt => ("aac.mp4", "mpegts", node.srt_url(stream)),
            Protocol::Rtmp => ("aac.mp4", "flv", format!("rtmp://{}/{stream}", node.rtmp)),
            Protocol::Whip => ("opus.mp4", "whip", format!("http://{}/whip/{stream}", node.http)),
        };
        let clip = clips.folder.join(clip).to_string_lossy().into_owned();
        let line = "-hide_banner -nostdin -loglevel error -re -stream_loop -1 -i";
        let mut arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        arguments.extend([clip, "-c".into(), "copy".into(), "-f".into(), format.into(), url]);
        if protocol == Protocol::Whip {
            // The muxer needs in-band parameter sets.
            let at = arguments.len() - 2;
            arguments.splice(at - 1..at - 1, ["-bsf:v".into(), "h264_mp4toannexb".into()]);
        }
        let (kills, killed) = watch::channel(0);
        Self { kills, task: tokio::spawn(supervise(arguments, killed)) }
    }

    /// Kills the running process with SIGKILL; another one replaces it.
    pub(crate) fn kill(&self) {
        self.kills.send_modify(|count| *count += 1);
    }

    pub(crate) async fn stop(self) {
        self.task.abort();
        // The result of an aborted task does not matter.
        let _ = self.task.await;
    }
}

async fn supervise(arguments: Vec<String>, mut killed: watch::Receiver<u32>) {
    let ffmpeg = static_ffmpeg().expect("the static ffmpeg");
    loop {
        let mut program = Program::start(&ffmpeg, &arguments).expect("ffmpeg starts");
        let ended = async {
            while program.is_running() {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::select! {
            () = ended => {}
            signal = killed.changed() => {
                if signal.is_err() {
                    return;
                }
            }
        }
        // Dropping kills it. Pause briefly, like a service manager.
        drop(program);
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
}
