//! Pulls from a camera or another RTSP server: by TCP, or else by UDP.

mod aac;
mod audio;
mod client;
mod clocks;
pub(super) mod fuzz;
mod klv;
mod message;
mod rtp;
mod sdp;
mod setup;
mod tracks;
mod udp;
mod video;

use std::task::Poll;
use std::time::Duration;

use anyhow::{bail, ensure};
use bytes::Bytes;
use headwater_live::ingest::PushError;
use tokio::time::{Instant, MissedTickBehavior};

use self::message::Message;
#[cfg(test)]
pub(super) use self::message::field;
use self::setup::{Route, Session, Transport, TransportError};
use self::tracks::Tracks;
use super::{Connection, Sources, TIMEOUT};

const TICK: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const DATAGRAM_BYTES_MAX: usize = 1 << 16;

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let by_tcp = match play(sources, connection, Transport::Tcp).await {
        // UDP would leave the media of `rtsps` unencrypted.
        Err(error)
            if error.is::<TransportError>() && connection.remote.url.url().scheme() == "rtsp" =>
        {
            error
        }
        ended => return ended,
    };
    play(sources, connection, Transport::Udp).await.map_err(|by_udp| match by_udp.downcast_ref() {
        Some(TransportError::Refused(_)) => by_tcp,
        _ => by_udp,
    })
}

/// A session, and the stream once its first packet has come.
struct Player<'a> {
    sources: &'a Sources,
    connection: &'a Connection,
    session: Session,
    tracks: Option<Tracks>,
    /// Each track's last RTCP before that packet.
    early_reports: Vec<(Option<usize>, Bytes)>,
    began: Instant,
    kept_alive: Instant,
    reported: Instant,
}

async fn play(
    sources: &Sources,
    connection: &Connection,
    transport: Transport,
) -> anyhow::Result<()> {
    let (session, now) = (setup::open(&connection.remote, transport).await?, Instant::now());
    let mut player = Player {
        sources,
        connection,
        session,
        tracks: None,
        early_reports: Vec::new(),
        began: now,
        kept_alive: now,
        reported: now,
    };
    let mut buffer = vec![0; if transport == Transport::Udp { DATAGRAM_BYTES_MAX } else { 0 }];
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while let Some(message) = player.session.client.poll() {
            player.message(message).await?;
        }
        let Session { client, routes, .. } = &mut player.session;
        let datagram = std::future::poll_fn(|context| {
            for (index, route) in routes.iter().enumerate().rev() {
                if let Route::Udp(sockets) = route
                    && let Poll::Ready(packet) = sockets.poll(context, &mut buffer)
                {
                    return Poll::Ready((index, packet));
                }
            }
            Poll::Pending
        });
        tokio::select! {
            biased;
            _ = ticks.tick() => player.tick().await?,
            read = client.read() => read?,
            (index, packet) = datagram => player.packet(Some(index), &packet).await?,
        }
    }
}

impl Player<'_> {
    async fn message(&mut self, message: Message) -> anyhow::Result<()> {
        let Session { client, routes, keep_alive, .. } = &mut self.session;
        match message {
            Message::Packet(channel, packet) => {
                let has_channel = |route: &Route| matches!(route, Route::Channels(rtp, rtcp) if [*rtp, *rtcp].contains(&channel));
                let index = routes.iter().position(has_channel);
                self.packet(index, &packet).await?;
            }
            Message::Text(text) => match text.status() {
                None => client.acknowledge(&text).await?,
                // The nonce has expired.
                Some(401) => {
                    client.answer(&text)?;
                    self.kept_alive = self.began;
                }
                Some(200..300) => {}
                Some(_) => {
                    keep_alive.0 =
                        if keep_alive.0 == "OPTIONS" { "GET_PARAMETER" } else { "OPTIONS" }
                }
            },
        }
        Ok(())
    }

    async fn packet(&mut self, index: Option<usize>, packet: &Bytes) -> anyhow::Result<()> {
        let clock = self.sources.context.clock;
        let tracks = match &mut self.tracks {
            Some(tracks) => tracks,
            None if rtp::is_rtcp(packet) => {
                self.early_reports.retain(|(known, _)| *known != index);
                self.early_reports.push((index, packet.clone()));
                return Ok(());
            }
            None => {
                let claimed = Box::pin(self.sources.claim(self.connection)).await?;
                let tracks =
                    Tracks::new(std::mem::take(&mut self.session.tracks), claimed, clock.now())?;
                let tracks = self.tracks.insert(tracks);
                if !self.session.left_out.is_empty() {
                    tracks.publisher.leave_out("camera_codec", self.session.left_out.join("; "));
                }
                tracks.report(self.connection, clock.now());
                for (index, report) in self.early_reports.drain(..) {
                    tracks.push(index, &report, clock.now())?;
                }
                tracks
            }
        };
        Ok(tracks.push(index, packet, clock.now())?)
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        let now = self.sources.context.clock.now();
        match &self.tracks {
            None => ensure!(self.began.elapsed() < TIMEOUT, TransportError::Silent),
            Some(tracks) => {
                if let Some(reason) = tracks.publisher.reason() {
                    bail!(PushError::Ended(reason));
                }
                let silence = now.micros_since(tracks.last_packet());
                ensure!(silence < TIMEOUT.as_micros() as i64, "the camera has stopped sending");
                tracks.report(self.connection, now);
            }
        }
        let Session { client, routes, keep_alive: (method, interval), .. } = &mut self.session;
        if self.kept_alive.elapsed() >= *interval
            && let Some((_, url)) = client.session.clone()
        {
            self.kept_alive = Instant::now();
            client.send(method, &url, "").await?;
        }
        if self.reported.elapsed() >= REPORT_INTERVAL {
            self.reported = Instant::now();
            for route in routes.iter() {
                match route {
                    Route::Udp(sockets) => sockets.report().await,
                    Route::Channels(_, channel) => {
                        let header = [b'$', *channel, 0, rtp::RECEIVER_REPORT.len() as u8];
                        client.write(&[&header, rtp::RECEIVER_REPORT].concat()).await?;
                    }
                }
            }
        }
        Ok(())
    }
}
