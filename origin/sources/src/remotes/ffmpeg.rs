//! SRT, RTMP and HLS to and from other servers: an ffmpeg child remuxes between them and MPEG-TS.

use std::process::Stdio;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use headwater_live::sessions::SessionHandle;
use headwater_media::{Broadcast, Codec, MediaKind};
use headwater_srt::ts::TsIngest;
use headwater_transcode::audio::aac_recoder;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{Connection, Sources, TIMEOUT};
use crate::redundancy::published_tracks;
use crate::remote_url::{RemoteProtocol, RemoteUrl};

/// No files: a source's playlist could name any.
const PROTOCOLS: &str = "pipe,tcp,tls,udp,srt,rtmp,rtmps,http,https,httpproxy,crypto";
const READ_BYTES: usize = 64 << 10;
/// The message has ffmpeg's last three lines.
const LINE_CHARS_MAX: usize = 200;
const EXIT_WAIT: Duration = Duration::from_secs(2);

struct Ffmpeg {
    child: Child,
    message: AbortOnDropHandle<String>,
}

impl Ffmpeg {
    /// `before` and `after` stand around the URL and its options.
    fn start(
        sources: &Sources,
        before: &str,
        (url, is_input): (&RemoteUrl, bool),
        after: &str,
    ) -> anyhow::Result<Self> {
        let program = &sources.context.startup.transcode.ffmpeg;
        let mut command = Command::new(program);
        command.args(
            format!(
                "-hide_banner -nostdin -loglevel error {before} -protocol_whitelist {PROTOCOLS}"
            )
            .split_whitespace(),
        );
        command.args(
            matches!(url.url().scheme(), "rtmps" | "https")
                .then_some(["-tls_verify", "1"])
                .into_iter()
                .flatten(),
        );
        command.args(is_input.then_some("-i")).arg(url.as_str()).args(after.split_whitespace());
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        let mut child = child.with_context(|| {
            format!("cannot run {}: install ffmpeg, or set [transcode] ffmpeg", program.display())
        })?;
        let (mut lines, url) =
            (BufReader::new(child.stderr.take().context("no pipe")?).split(b'\n'), url.clone());
        let message = tokio::spawn(async move {
            let mut kept: Vec<String> = Vec::new();
            while let Ok(Some(line)) = lines.next_segment().await {
                // Without `[tcp @ 0x…]`, which differs each time.
                let line = url.redact(&String::from_utf8_lossy(&line));
                let line = line
                    .rsplit_once("] ")
                    .filter(|_| line.starts_with('['))
                    .map_or(&*line, |(_, message)| message);
                kept.drain(..kept.len().saturating_sub(2));
                kept.push(line.trim().chars().take(LINE_CHARS_MAX).collect());
            }
            kept.join("; ")
        });
        Ok(Self { child, message: AbortOnDropHandle::new(message) })
    }

    /// What ffmpeg says of its end, or else `otherwise`.
    async fn failure(self, otherwise: &str) -> anyhow::Error {
        let message = timeout(EXIT_WAIT, self.message)
            .await
            .ok()
            .and_then(Result::ok)
            .filter(|line| !line.is_empty());
        anyhow!(message.unwrap_or_else(|| otherwise.to_owned()))
    }
}

pub(super) fn count_frames(ingest: &TsIngest, session: &SessionHandle) {
    session.counters().frames_in.store(ingest.counts().frames, Ordering::Relaxed);
    session.counters().frames_dropped.store(ingest.counts().dropped, Ordering::Relaxed);
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let url = &connection.remote.url;
    // HLS arrives a segment at a time.
    let before = format!(
        "-analyzeduration 1500000 {}",
        if url.protocol() == RemoteProtocol::Http { "-re" } else { "" }
    );
    let after = "-sn -dn -c copy -f mpegts -muxdelay 0 -pes_payload_size 0 -flush_packets 1 pipe:1";
    let mut ffmpeg = Ffmpeg::start(sources, &before, (url, true), after)?;
    let (mut output, mut buffer) =
        (ffmpeg.child.stdout.take().context("no pipe")?, vec![0; READ_BYTES]);
    let mut publishing = None;
    loop {
        let size = match timeout(TIMEOUT, output.read(&mut buffer)).await {
            Ok(Ok(size @ 1..)) => size,
            Ok(_) => return Err(ffmpeg.failure("the source has ended").await),
            Err(_) => return Err(ffmpeg.failure("the source sends nothing").await),
        };
        let (ingest, session) = match &mut publishing {
            Some(publishing) => publishing,
            None => {
                let (publisher, session) = sources.claim(connection).await?;
                publishing.insert((TsIngest::new(publisher).with_recoder(aac_recoder), session))
            }
        };
        ingest.push(&buffer[..size], sources.context.clock.now())?;
        count_frames(ingest, session);
    }
}

pub(super) async fn push(
    sources: &Sources,
    connection: &Connection,
    broadcast: Broadcast,
) -> anyhow::Result<()> {
    let url = &connection.remote.url;
    let audio = published_tracks(&broadcast)
        .into_iter()
        .find(|track| track.kind() == MediaKind::Audio)
        .and_then(|track| track.config());
    let format = match url.protocol() {
        RemoteProtocol::Rtmp
            if audio.is_some_and(|config| !matches!(config.codec, Codec::Aac(_))) =>
        {
            "-c:a aac -b:a 160k -f flv -flvflags no_duration_filesize"
        }
        RemoteProtocol::Rtmp => "-f flv -flvflags no_duration_filesize",
        _ => "-f mpegts -pes_payload_size 0",
    };
    let before = format!(
        "-progress pipe:1 -analyzeduration 1500000 -f mpegts -i pipe:0 -c copy {format} -flush_packets 1"
    );
    let mut ffmpeg = Ffmpeg::start(sources, &before, (url, false), "")?;
    let (input, progress) =
        ffmpeg.child.stdin.take().zip(ffmpeg.child.stdout.take()).context("no pipe")?;
    let follow = async {
        let mut lines = BufReader::new(progress).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            if line == "progress=continue" {
                connection.connected();
            }
        }
    };
    let written = tokio::select! {
        written = headwater_srt::write_ts(broadcast.clone(), input, TIMEOUT) => written.is_ok(),
        () = follow => false,
    };
    match (written, broadcast.state()) {
        (true, headwater_media::BroadcastState::Ended) => Ok(()),
        (true, _) => Err(anyhow!("SRT and RTMP targets need H.264, H.265, AAC or Opus")),
        (false, _) => Err(ffmpeg.failure("the target takes nothing").await),
    }
}
