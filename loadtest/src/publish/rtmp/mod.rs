//! An RTMP publisher on the chunk and AMF0 codecs of `headwater-rtmp`.
//!
//! RTMPS and enhanced RTMP are not supported.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

mod session;

use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use headwater_media::codec::aac::AacConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use self::session::Session;
use super::{Schedule, Task};
use crate::counters::add;
use crate::source::Item;

/// Maximum time to connect, and for the server to accept data.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Publishes until the task is stopped.
///
/// # Errors
/// The server refuses, or the connection is lost.
pub(super) async fn run(task: &mut Task) -> anyhow::Result<()> {
    let stream = &task.stream;
    let (app, key) =
        stream.name.split_once('/').context("the name has no application: it must be APP/KEY")?;
    let key = match &stream.token {
        Some(token) => format!("{key}?token={token}"),
        None => key.to_owned(),
    };
    let connect = tokio::time::timeout(TIMEOUT, TcpStream::connect(&stream.address)).await;
    let socket = connect
        .context("the server does not answer")?
        .with_context(|| format!("no RTMP listener at {}", stream.address))?;
    socket.set_nodelay(true)?;
    let url = format!("rtmp://{}/{app}", stream.address);
    let mut publisher = Publisher { socket, session: Session::new(app, &key, &url), bytes: 0 };
    let until = Instant::now() + TIMEOUT;
    while !publisher.session.is_live() {
        publisher.step(until, task).await?;
        if task.is_stopped() {
            return Ok(());
        }
        if until <= Instant::now() {
            bail!("the server did not accept the stream within {} s", TIMEOUT.as_secs());
        }
    }
    publisher.send_frames(task).await
}

struct Publisher {
    socket: TcpStream,
    session: Session,
    bytes: u64,
}

impl Publisher {
    async fn send_frames(&mut self, task: &mut Task) -> anyhow::Result<()> {
        let mut schedule = Schedule::start(task);
        let audio = task.stream.settings.audio.then(|| AacConfig::lc(48_000, 2)).transpose()?;
        let (num, den) = task.stream.settings.fps;
        let fps = f64::from(num) / f64::from(den.max(1));
        self.session.describe(&schedule.program.video().config()?, audio.as_ref(), fps);
        while !task.is_stopped() {
            while let Some(item) = schedule.take(Instant::now()) {
                match item {
                    Item::Video(unit) => {
                        self.session.video(&unit);
                        add(&task.counters.frames, 1);
                    }
                    Item::Audio { pts, packet } => self.session.audio(pts / 48, packet),
                }
                self.flush().await?;
                add(&task.counters.bytes, std::mem::take(&mut self.bytes));
            }
            self.step(schedule.due(), task).await?;
        }
        self.session.end();
        self.flush().await
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        let out = self.session.take_output();
        self.bytes += out.len() as u64;
        tokio::time::timeout(TIMEOUT, self.socket.write_all(&out))
            .await
            .context("the server does not read")?
            .context("the connection is lost")
    }

    /// Sends pending output, then reads until `until`.
    async fn step(&mut self, until: Instant, task: &mut Task) -> anyhow::Result<()> {
        self.flush().await?;
        let mut buffer = [0; 4_096];
        tokio::select! {
            biased;
            read = self.socket.read(&mut buffer) => match read {
                Ok(0) => bail!("the server closed the connection"),
                Ok(count) => self.session.handle(buffer.get(..count).unwrap_or_default())?,
                Err(error) => return Err(error).context("the connection is lost"),
            },
            () = tokio::time::sleep_until(until.into()) => {}
            () = task.stopped() => {}
        }
        Ok(())
    }
}
