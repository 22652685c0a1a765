//! Pulls and pushes by SRT.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::BytesMut;
use headwater_media::ts::{MuxError, Muxer};
use headwater_media::{Broadcast, Codec};
use headwater_srt::ts::TsIngest;
use headwater_srt::{Remote, RemoteError, RemoteSettings};
use headwater_transcode::audio::aac_recoder;

use super::feed::{Feed, Fit, Needs};
use super::frames::Frames;
use super::{Connection, Denied, Sources, TIMEOUT, dial};
use crate::remote_url::{RemoteProtocol, RemoteUrl};

/// Time for a target to read the last packets after they are due.
const DELIVERY_MARGIN: Duration = Duration::from_millis(250);

fn failure(error: RemoteError) -> anyhow::Error {
    match error {
        RemoteError::Socket(error) => error.into(),
        denied if denied.is_denied() => Denied(denied.to_string()).into(),
        other => other.into(),
    }
}

fn settings_of(url: &RemoteUrl) -> anyhow::Result<RemoteSettings> {
    let query = url.after_host().split_once('?').unwrap_or_default().1;
    RemoteSettings::parse(query).map_err(|rule| anyhow!("in the URL, {rule}"))
}

/// Whether the other side dials this node's address, as it does for a listener or a rendezvous.
pub(super) fn is_dialled(url: &RemoteUrl) -> bool {
    url.protocol() == RemoteProtocol::Srt
        && settings_of(url).is_ok_and(|settings| !settings.is_caller())
}

async fn open(connection: &Connection) -> anyhow::Result<Remote> {
    let url = &connection.remote.url;
    let settings = settings_of(url)?;
    let port = url.url().port().context("the URL needs a port, as in srt://HOST:9000")?;
    let mut addresses = dial::resolve(url.url(), port).await?;
    if !settings.is_caller() {
        addresses.truncate(1);
    }
    open_first(addresses, &settings).await
}

/// Tries one address after the other. If all fail, the first one's cause is given.
async fn open_first(
    addresses: Vec<SocketAddr>,
    settings: &RemoteSettings,
) -> anyhow::Result<Remote> {
    let mut first_failure = None;
    for address in addresses {
        match Remote::open(address, settings.clone()).await {
            Ok(remote) => return Ok(remote),
            Err(error) => first_failure = first_failure.or(Some(error)),
        }
    }
    Err(first_failure.map_or_else(|| anyhow::anyhow!("the host has no address"), failure))
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let (mut remote, clock) = (open(connection).await?, sources.context.clock);
    let (latency, _) = remote.latencies().unwrap_or_default();
    let (mut publishing, mut heard) = (None, Instant::now());
    let (mut frames_seen, mut progressed) = (0, Instant::now());
    loop {
        let turn = remote.turn().await;
        while let Some(payload) = remote.poll_data() {
            let (ingest, frames) = match &mut publishing {
                Some(publishing) => publishing,
                None => {
                    let (publisher, session) = sources.claim(connection).await?;
                    progressed = Instant::now();
                    let ingest = TsIngest::new(publisher).with_recoder(aac_recoder);
                    publishing.insert((ingest, Frames::new(session)))
                }
            };
            ingest.push(&payload, clock.now())?;
            frames.count_bytes(payload.len());
            frames.count_ts(ingest);
            heard = Instant::now();
            if std::mem::replace(&mut frames_seen, ingest.counts().frames) != frames_seen {
                progressed = heard;
            }
            let has_tracks = || !ingest.publisher().broadcast().tracks().is_empty();
            if progressed.elapsed() > TIMEOUT && !has_tracks() {
                let left_out = ingest.publisher().broadcast().left_out();
                bail!(
                    left_out
                        .map_or("the source sends something other than MPEG-TS".into(), |why| why
                            .to_string())
                );
            }
        }
        if let (Err(_), Some((ingest, _))) = (&turn, &mut publishing) {
            ingest.finish(clock.now())?;
        }
        turn.map_err(failure)?;
        ensure!(heard.elapsed() < TIMEOUT + latency, "the source is connected but sends nothing");
    }
}

pub(super) async fn push(
    sources: &Sources,
    connection: &Connection,
    broadcast: Broadcast,
) -> anyhow::Result<()> {
    let mut remote = open(connection).await?;
    let fit = |codec: &Codec| match codec {
        Codec::H264(_) | Codec::H265(_) | Codec::Aac(_) | Codec::Opus(_) => Fit::Takes,
        _ => Fit::Refuses,
    };
    let mut feed = Feed::new(&sources.context, connection, broadcast.clone(), Needs::new(fit));
    let tracks = keeping_alive(&mut remote, feed.tracks()).await??;
    let mut muxer = Muxer::new(tracks.iter().map(|config| &**config))?;
    broadcast.tracks().iter().for_each(|track| muxer.expect_events_of(track));
    connection.connected();
    let mut packets = BytesMut::new();
    loop {
        let next = tokio::select! {
            biased;
            next = feed.next(), if remote.has_room() => next,
            turn = remote.turn() => {
                turn.map_err(failure)?;
                // A target has nothing to say.
                while remote.poll_data().is_some() {}
                continue;
            }
        };
        let Some((frame, config)) = next else { break };
        let track = tracks.iter().position(|track| track.codec.kind() == config.codec.kind());
        muxer.push_events(&feed.take_events(), &mut packets);
        match muxer.push(track.unwrap_or(0), &frame, &config, &mut packets) {
            Ok(()) => remote.send(&packets.split().freeze()).map_err(failure)?,
            Err(error @ (MuxError::NalUnits | MuxError::FrameSize(_))) => {
                tracing::debug!(%error, "a frame cannot be pushed");
            }
            Err(error) => return Err(error.into()),
        }
    }
    // On close, libsrt discards packets that are not due yet.
    let (_, latency) = remote.latencies().unwrap_or_default();
    keeping_alive(&mut remote, tokio::time::sleep(latency + DELIVERY_MARGIN)).await
}

async fn keeping_alive<T>(remote: &mut Remote, work: impl Future<Output = T>) -> anyhow::Result<T> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Ok(done),
            turn = remote.turn() => turn.map_err(failure)?,
        }
        while remote.poll_data().is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;

    use super::*;

    /// Connected elsewhere, so it refuses all datagrams, and no other test takes its port.
    fn closed_port() -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(socket.local_addr().unwrap()).unwrap();
        socket
    }

    #[tokio::test]
    async fn a_hosts_next_address_is_called_when_one_fails() {
        let settings = |query| RemoteSettings::parse(query).unwrap();
        let (closed, reserved) = (closed_port(), closed_port());
        let first = closed.local_addr().unwrap();
        let second = SocketAddr::from(([127, 0, 0, 2], reserved.local_addr().unwrap().port()));
        let error = open_first(vec![first, second], &settings("")).await.err().unwrap();
        assert!(dial::in_words(&error).contains("nothing listens"), "{error:#}");

        let serve = async {
            let mut listener = Remote::open(second, settings("mode=listener")).await.unwrap();
            while listener.turn().await.is_ok() {}
        };
        let caller = settings("");
        tokio::select! {
            biased;
            () = serve => panic!("the listener has ended"),
            remote = open_first(vec![first, second], &caller) => {
                assert!(remote.unwrap().latencies().is_some());
            }
        }
    }
}
