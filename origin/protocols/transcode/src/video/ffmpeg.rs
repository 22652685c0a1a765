//! An ffmpeg child process that converts one video stream: IVF in, NUT out.

use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use headwater_media::codec::Resolution;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, ChildStderr, Command};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::TranscodeError;
use super::nut::{NutReader, Packet};

/// Callers send at most this many frames ahead of the output.
pub(super) const IN_FLIGHT_MAX: usize = 32;
/// The child hangs if it has taken this many frames, and then this time passes, without output.
const HANG: (usize, Duration) = (4, Duration::from_millis(500));
/// The same before its first output, when it loads libraries and probes the stream.
const HANG_AT_START: (usize, Duration) = (24, Duration::from_secs(5));
/// How much of its last messages is kept for the log.
const MESSAGE_BYTES: usize = 600;

/// The stream that the child reads.
pub(super) struct Input {
    /// ffmpeg's tag for the codec.
    pub(super) tag: [u8; 4],
    pub(super) size: Resolution,
    pub(super) ticks_per_second: u32,
}

/// The child, which is killed when this is dropped.
pub(super) struct Ffmpeg {
    child: Child,
    input: Option<mpsc::Sender<(i64, Bytes)>>,
    output: mpsc::Receiver<Result<Packet, String>>,
    /// Frames sent since the last output.
    unanswered: usize,
    has_output: bool,
    hangs_at: Option<Instant>,
    _pipes: AbortOnDropHandle<()>,
}

/// Whether `program`, a path or a name in `PATH`, exists.
#[must_use]
pub fn is_installed(program: &Path) -> bool {
    if program.components().count() > 1 {
        return program.is_file();
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
}

impl Ffmpeg {
    /// Starts `program` with the arguments, separated by spaces, for its input and for its output.
    pub(super) fn start(
        program: &Path,
        input: &Input,
        arguments: (&str, &str),
    ) -> Result<Self, TranscodeError> {
        Self::start_with(program, input, arguments, channel)
    }

    fn start_with(
        program: &Path,
        input: &Input,
        (before, after): (&str, &str),
        channel: impl Fn() -> std::io::Result<(UnixStream, OwnedFd)>,
    ) -> Result<Self, TranscodeError> {
        let failed =
            |error| TranscodeError::Ffmpeg(format!("cannot run {}: {error}", program.display()));
        let arguments = format!(
            "-nostdin -loglevel error -copyts -fpsprobesize 0 {before} -f ivf -i pipe:0 {after} \
             -flush_packets 1 -write_index 0 -f nut pipe:1"
        );
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).kill_on_drop(true);
        let (stdin, its_stdin) = channel().map_err(failed)?;
        let (stdout, its_stdout) = channel().map_err(failed)?;
        // Its own process group, so that Ctrl-C reaches only the node, which then drains.
        command.process_group(0).stdin(its_stdin).stdout(its_stdout).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        let stderr = child.stderr.take().ok_or_else(|| failed(std::io::Error::other("no pipe")))?;
        let (frames, queued) = mpsc::channel(2 * IN_FLIGHT_MAX);
        let (packets, output) = mpsc::channel(1);
        let header = ivf_header(input);
        let pipes = tokio::spawn(async move {
            let reading = async {
                let (error, messages) = tokio::join!(read(stdout, &packets), last_messages(stderr));
                // The caller may be gone.
                let _ = packets.send(Err(format!("it has stopped ({error}): {messages}"))).await;
            };
            // A failed write means that the child has ended, which the reader reports.
            let _ = tokio::join!(write(stdin, header, queued), reading);
        });
        Ok(Self {
            child,
            input: Some(frames),
            output,
            unanswered: 0,
            has_output: false,
            hangs_at: None,
            _pipes: AbortOnDropHandle::new(pipes),
        })
    }

    /// Queues a frame.
    pub(super) fn send(&mut self, ticks: i64, data: Bytes) {
        self.unanswered += 1;
        if self.unanswered >= self.hang_limits().0 {
            self.expect_output();
        }
        if let Some(input) = &self.input {
            // There is room unless the child has ended, which `receive` reports.
            let _ = input.try_send((ticks, data));
        }
    }

    /// Ends the input, so that the child outputs all that it holds.
    pub(super) fn finish(&mut self) {
        self.input = None;
        self.expect_output();
    }

    /// No more frames will be sent before the next output, so the child hangs unless that comes soon.
    pub(super) fn expect_output(&mut self) {
        let time = self.hang_limits().1;
        self.hangs_at.get_or_insert_with(|| Instant::now() + time);
    }

    fn hang_limits(&self) -> (usize, Duration) {
        if self.has_output { HANG } else { HANG_AT_START }
    }

    /// The next frame, or an error if the child has ended or hangs. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Result<Packet, TranscodeError> {
        let packet = loop {
            let Some(deadline) = self.hangs_at else { break self.output.recv().await };
            match tokio::time::timeout_at(deadline, self.output.recv()).await {
                Ok(packet) => break packet,
                // On a busy machine it may only be waiting for a core.
                Err(_) if self.is_runnable() && deadline.elapsed() < HANG_AT_START.1 => {
                    if let Ok(packet) = tokio::time::timeout(HANG.1, self.output.recv()).await {
                        break packet;
                    }
                }
                Err(_) => break Some(Err("it has taken frames but returns none".to_owned())),
            }
        };
        (self.unanswered, self.has_output, self.hangs_at) = (0, true, None);
        packet.unwrap_or_else(|| Err("it has stopped".to_owned())).map_err(TranscodeError::Ffmpeg)
    }

    /// Whether one of its threads runs or waits for a core. False on systems without `/proc`.
    fn is_runnable(&self) -> bool {
        let threads =
            self.child.id().and_then(|id| std::fs::read_dir(format!("/proc/{id}/task")).ok());
        threads.into_iter().flatten().flatten().any(|thread| {
            std::fs::read_to_string(thread.path().join("stat"))
                .is_ok_and(|stat| stat.contains(") R "))
        })
    }
}

/// Our end and the child's. Raw frames pass a socket for two thirds of the CPU that a pipe takes.
fn channel() -> std::io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs.into()))
}

fn ivf_header(input: &Input) -> Vec<u8> {
    let mut header = b"DKIF\0\0\x20\0".to_vec();
    header.put_slice(&input.tag);
    for side in [input.size.width, input.size.height] {
        header.put_u16_le(side.try_into().unwrap_or(u16::MAX));
    }
    // The time base, an unknown number of frames, and padding.
    [input.ticks_per_second, 1, 0, 0].into_iter().for_each(|word| header.put_u32_le(word));
    header
}

async fn write(
    mut stdin: UnixStream,
    mut header: Vec<u8>,
    mut frames: mpsc::Receiver<(i64, Bytes)>,
) -> std::io::Result<()> {
    while let Some((ticks, data)) = frames.recv().await {
        header.put_u32_le(data.len().try_into().unwrap_or(u32::MAX));
        header.put_i64_le(ticks);
        stdin.write_all(&std::mem::take(&mut header)).await?;
        stdin.write_all(&data).await?;
    }
    Ok(())
}

/// Returns why the output has ended.
async fn read(
    stdout: UnixStream,
    packets: &mpsc::Sender<Result<Packet, String>>,
) -> std::io::Error {
    let mut nut = NutReader::new(BufReader::new(stdout));
    loop {
        match nut.next().await {
            Ok(packet) => drop(packets.send(Ok(packet)).await),
            Err(error) => return error,
        }
    }
}

async fn last_messages(mut stderr: ChildStderr) -> String {
    let mut kept = Vec::with_capacity(2 * MESSAGE_BYTES);
    while stderr.read_buf(&mut kept).await.is_ok_and(|read| read > 0) {
        kept.drain(..kept.len().saturating_sub(MESSAGE_BYTES));
    }
    String::from_utf8_lossy(&kept).trim().replace('\n', "; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_sockets_is_reported_with_the_program() {
        let size = Resolution { width: 16, height: 16 };
        let input = Input { tag: *b"I420", size, ticks_per_second: 1 };
        let none_left = || Err(std::io::Error::other("too many open files"));
        let started = Ffmpeg::start_with(Path::new("my-ffmpeg"), &input, ("", ""), none_left);
        let message = started.err().unwrap().to_string();
        assert_eq!(message, "ffmpeg: cannot run my-ffmpeg: too many open files");
    }
}
