//! Pulls and pushes by RTMP and RTMPS.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use bytes::BytesMut;
use headwater_media::{Broadcast, Codec, MediaKind};
use headwater_rtmp::client::{Address, Client, ClientError, ClientEvent, four_cc};
use headwater_rtmp::session::Event;
use headwater_rtmp::{FlvIngest, IngestError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, timeout, timeout_at};

use super::dial::{self, Socket};
use super::feed::{Feed, Fit, Needs};
use super::{Connection, Denied, Sources, TIMEOUT};
use crate::remote_url::RemoteUrl;

const PORTS: (u16, u16) = (1_935, 443);
const READ_BYTES: usize = 64 << 10;
/// Each piece of this size must be taken within the time limit.
const WRITE_BYTES: usize = 32 << 10;
/// A target that hangs up within this time has not taken the stream.
const PROBATION: Duration = Duration::from_secs(5);
const DROPPED: &str = "the server hangs up just after the start: check the stream's key and the \
                       credentials, and that no other encoder uses them";

struct Link<'a> {
    url: &'a RemoteUrl,
    socket: Box<dyn Socket>,
    client: Client,
    input: BytesMut,
    /// Bytes received and not yet counted.
    received: usize,
}

impl<'a> Link<'a> {
    /// Connects and logs in, up to the server's first event.
    async fn open(
        connection: &'a Connection,
        publishes: bool,
    ) -> anyhow::Result<(Self, ClientEvent)> {
        let url = &connection.remote.url;
        let rest = url.after_host().strip_prefix('/').unwrap_or_default();
        let mut address = Address::new(url.to_string(), rest, url.login());
        loop {
            let (socket, _) =
                dial::connect(url.url(), PORTS, connection.remote.fingerprint).await?;
            let client = Client::new(address.clone(), publishes);
            let mut link = Self { url, socket, client, input: BytesMut::new(), received: 0 };
            let error = match timeout(TIMEOUT, link.next()).await {
                Ok(Ok(event)) => return Ok((link, event)),
                Ok(Err(error)) => error,
                Err(_) if link.received == 0 => {
                    bail!("the server does not answer by RTMP: check the port")
                }
                Err(_) if publishes => bail!("the server neither takes nor refuses the stream"),
                Err(_) => bail!("the server sends nothing: check that the stream is live"),
            };
            let nonce = getrandom::u32().unwrap_or_else(|_| std::process::id());
            match error.downcast_ref() {
                Some(ClientError::Rejected(why)) if address.log_in(why, nonce) => {}
                Some(ClientError::Rejected(why)) if why.contains("authmod=") => {
                    bail!(Denied(
                        "the server refuses the user or the password, or needs them".into()
                    ));
                }
                Some(_) => return Err(link.failure(error)),
                None if link.received == 0 => {
                    bail!("the server hangs up at once: check the port, and rtmp:// or rtmps://")
                }
                None => bail!(
                    "the server hangs up without a reason: check the stream's name or key, and the credentials"
                ),
            }
        }
    }

    /// A server's description may repeat the stream key.
    fn failure(&self, error: anyhow::Error) -> anyhow::Error {
        match error.downcast() {
            Ok(ClientError::Rejected(why)) => ClientError::Rejected(self.url.redact(&why)).into(),
            Ok(ClientError::Refused { code, description }) => {
                ClientError::Refused { code, description: self.url.redact(&description) }.into()
            }
            Ok(other) => anyhow!("{other}"),
            Err(other) => other,
        }
    }

    async fn flush(&mut self) -> anyhow::Result<()> {
        let stalled = |_| anyhow!("the other side takes nothing: the link is down, or too slow");
        for piece in self.client.take_output().chunks(WRITE_BYTES) {
            timeout(TIMEOUT, self.socket.write_all(piece)).await.map_err(stalled)??;
        }
        Ok(timeout(TIMEOUT, self.socket.flush()).await.map_err(stalled)??)
    }

    /// Cancel-safe.
    async fn read(&mut self) -> anyhow::Result<()> {
        self.input.reserve(READ_BYTES);
        let count = self.socket.read_buf(&mut self.input).await?;
        ensure!(count > 0, dial::CLOSED);
        self.client.received(count);
        self.received += count;
        Ok(())
    }

    async fn next(&mut self) -> anyhow::Result<ClientEvent> {
        loop {
            if let Some(event) = self.client.handle(&mut self.input)? {
                return Ok(event);
            }
            self.flush().await?;
            self.read().await?;
        }
    }
}

/// Keeps the cause of a stream's end where its source can see it.
pub(super) fn ingest_failure(error: IngestError) -> anyhow::Error {
    match error {
        IngestError::Push(error) => error.into(),
        other => other.into(),
    }
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let (mut link, mut next) = Link::open(connection, false).await?;
    let (publisher, session) = sources.claim(connection).await?;
    let mut ingest = FlvIngest::new(publisher, Arc::clone(session.counters()));
    let (clock, mut deadline) = (sources.context.clock, Instant::now());
    let error = loop {
        if let ClientEvent::Media(event) = next {
            if event == Event::Unpublished {
                break anyhow!("the source has ended");
            }
            ingest.handle(event, clock.now()).map_err(ingest_failure)?;
            link.client.pass_data(&ingest, clock.now());
            deadline = Instant::now() + TIMEOUT;
        }
        let received = std::mem::take(&mut link.received) as u64;
        session.counters().bytes_in.fetch_add(received, Ordering::Relaxed);
        next = match timeout_at(deadline, link.next()).await {
            Ok(Ok(event)) => event,
            Ok(Err(error)) => break link.failure(error),
            Err(_) => break anyhow!("the source is connected but sends nothing"),
        };
    };
    ingest.handle(Event::Unpublished, clock.now()).map_err(ingest_failure)?;
    Err(error)
}

pub(super) async fn push(
    sources: &Sources,
    connection: &Connection,
    broadcast: Broadcast,
) -> anyhow::Result<()> {
    let (mut link, _) = Link::open(connection, true).await?;
    let offered = link.client.offered().to_vec();
    let fit = move |codec: &Codec| match codec {
        Codec::H264(_) | Codec::Aac(_) => Fit::Takes,
        Codec::Vp8(_) => Fit::Refuses,
        // Servers that forward Opus often cannot pass it on to their players.
        _ if codec.kind() == MediaKind::Audio => Fit::Refuses,
        _ if offered.iter().any(|name| name == four_cc(codec) || name == "*") => Fit::Takes,
        _ => Fit::Unknown,
    };
    let needs = Needs { needs_audio: true, ..Needs::new(fit) };
    let mut feed = Feed::new(&sources.context, connection, broadcast, needs);
    let tracks = feed.tracks().await?;
    link.client.announce(&tracks.iter().map(|config| &**config).collect::<Vec<_>>());
    // Some servers take any stream, and only then check its key.
    if !connection.has_failed_with(DROPPED) {
        connection.connected();
    }
    let mut sending = pin!(send(link, feed));
    match timeout(PROBATION, &mut sending).await {
        Ok(Err(error)) if dial::in_words(&error) == dial::CLOSED => bail!(DROPPED),
        Ok(result) => result,
        Err(_) => {
            connection.connected();
            sending.await
        }
    }
}

async fn send(mut link: Link<'_>, mut feed: Feed<'_>) -> anyhow::Result<()> {
    loop {
        link.flush().await?;
        tokio::select! {
            biased;
            read = link.read() => read?,
            next = feed.next() => match next {
                Some((frame, config)) => {
                    for event in feed.take_events() {
                        link.client.write_event(&event, &frame);
                    }
                    link.client.write(&frame, &config.codec);
                }
                None => break,
            },
        }
        while let Some(event) =
            link.client.handle(&mut link.input).map_err(|error| link.failure(error.into()))?
        {
            ensure!(
                !matches!(event, ClientEvent::Media(Event::Unpublished)),
                "the server has ended the stream"
            );
        }
    }
    link.client.unpublish();
    link.flush().await?;
    // The server then frees the name, before this node may connect again.
    drop(timeout(TIMEOUT / 10, link.read()).await);
    Ok(())
}
