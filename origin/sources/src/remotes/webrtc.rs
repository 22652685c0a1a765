//! Pulls by WHEP, and pushes by WHIP.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use headwater_whip::WhipSink;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use headwater_live::ingest::PushError;
use headwater_media::bus::{Cursor, Item, Start};
use headwater_media::codec::nal::length_prefixed_to_annex_b;
use headwater_media::{Broadcast, Codec, Frame, MediaKind};
use headwater_sfu::{Client, PublisherSink as _};
use headwater_tls::HttpsClient;
use headwater_transcode::audio::AudioTarget;
use http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION};
use http::{Method, Request, Response};
use tokio::time::timeout;
use url::Url;

use super::{Connection, Sources, TIMEOUT};
use crate::redundancy::published_tracks;

const REDIRECTS_MAX: usize = 3;
const AUDIO_WAIT: Duration = Duration::from_secs(3);

/// The server's side of a session, which is deleted when this is dropped.
struct Resource {
    http: HttpsClient,
    token: Option<String>,
    url: Option<Url>,
}

impl Resource {
    fn request(&self, method: Method, url: &Url, sdp: Bytes) -> http::Result<Request<Bytes>> {
        let request = Request::builder()
            .method(method)
            .uri(url.as_str())
            .header(CONTENT_TYPE, "application/sdp");
        self.token
            .iter()
            .fold(request, |it, token| it.header(AUTHORIZATION, format!("Bearer {token}")))
            .body(sdp)
    }

    async fn create(&mut self, mut url: Url, offer: Bytes) -> anyhow::Result<Response<Bytes>> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.http.send(self.request(Method::POST, &url, offer.clone())?).await?;
            let location = response
                .headers()
                .get(LOCATION)
                .and_then(|value| url.join(value.to_str().ok()?).ok());
            match location.clone().filter(|_| response.status().is_redirection()) {
                Some(next) => url = next,
                None => {
                    self.url = location;
                    return Ok(response);
                }
            }
        }
        bail!("the server redirects too often")
    }
}

impl Drop for Resource {
    fn drop(&mut self) {
        let request =
            self.url.as_ref().and_then(|url| self.request(Method::DELETE, url, Bytes::new()).ok());
        if let Some((request, runtime)) = request.zip(tokio::runtime::Handle::try_current().ok()) {
            let http = self.http.clone();
            // Without it, the session times out.
            runtime.spawn(async move { drop(timeout(TIMEOUT, http.send(request)).await) });
        }
    }
}

/// This node's address on the route to a server.
async fn local_address(url: &Url) -> anyhow::Result<IpAddr> {
    let host = format!(
        "{}:{}",
        url.host_str().unwrap_or_default(),
        url.port_or_known_default().unwrap_or(443)
    );
    let server = tokio::net::lookup_host(host)
        .await?
        .min_by_key(|address| address.is_ipv6())
        .context("the host has no address")?;
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = tokio::net::UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    Ok(socket.local_addr()?.ip())
}

/// A connected session and the server's answer.
async fn connect(
    sources: &Sources,
    connection: &Connection,
    sends: bool,
) -> anyhow::Result<(Client, String, Resource)> {
    let (remote, http) = (&connection.remote, sources.context.client.clone());
    let (scheme, rest) = remote.url.as_str().split_once("://").unwrap_or_default();
    let url =
        Url::parse(&format!("{}://{rest}", if scheme.ends_with('s') { "https" } else { "http" }))?;
    let connect = async {
        let (mut client, offer) =
            Client::offer(local_address(&url).await?, sends, sources.context.clock.now()).await?;
        let mut resource =
            Resource { http, token: remote.token.as_ref().map(|token| token.0.clone()), url: None };
        let response = resource.create(url.clone(), offer.into()).await?;
        ensure!(response.status().is_success(), "the server answers {}", response.status());
        let answer = String::from_utf8_lossy(response.body()).into_owned();
        client.connect(&answer).await?;
        Ok((client, answer, resource))
    };
    timeout(TIMEOUT, connect)
        .await
        .context("no connection in time: WebRTC needs UDP to the server")?
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let (mut client, answer, _resource) = connect(sources, connection, false).await?;
    let (publisher, session) = sources.claim(connection).await?;
    let (control, mut sink, mut heard) =
        (publisher.control(), WhipSink::new(sources.context.clock, &answer), Instant::now());
    // The sink reads the tracks from an answer to a publisher.
    sink.begin(publisher, session, &answer.replace("a=sendonly", "a=recvonly"));
    loop {
        client.turn().await?;
        if let Some(reason) = control.reason() {
            bail!(PushError::Ended(reason));
        }
        while let Some(frame) = client.poll_frame() {
            ensure!(sink.frame(frame).is_ok(), "the source's frames are refused");
            heard = Instant::now();
        }
        ensure!(heard.elapsed() < TIMEOUT, "the source sends nothing");
        if sink.wants_keyframe(Instant::now()) {
            client.request_keyframe();
        }
    }
}

/// Reads a track's frames with their codec. Never ready without a track.
struct Reader(Option<Cursor>, Option<Codec>);

impl Reader {
    /// `None` at the track's end. Cancel-safe.
    async fn next(&mut self) -> Option<(Frame, &Codec)> {
        let Some(cursor) = &mut self.0 else { return std::future::pending().await };
        loop {
            match cursor.next().await {
                Item::Group { group, .. } => self.1 = Some(group.header().config.codec.clone()),
                Item::Frame(entry) => return entry.frame().cloned().zip(self.1.as_ref()),
                Item::GroupEnd(_) => {}
                Item::End => return None,
            }
        }
    }
}

pub(super) async fn push(
    sources: &Sources,
    connection: &Connection,
    broadcast: &Broadcast,
) -> anyhow::Result<()> {
    let track =
        published_tracks(broadcast).into_iter().find(|track| track.kind() == MediaKind::Video);
    let opus = sources.context.bridges.track(broadcast, AudioTarget::Opus, AUDIO_WAIT).await;
    let (mut client, _, _resource) = connect(sources, connection, true).await?;
    connection.connected();
    let mut video = Reader(track.as_ref().map(|track| track.read(Start::Newest)), None);
    let mut audio = Reader(opus.as_ref().map(|(it, _)| it.read(Start::Newest)), None);
    track.iter().for_each(|track| track.request_keyframe());
    // What the groups have already would arrive as a burst.
    for Reader(cursor, codec) in [&mut video, &mut audio] {
        while let Some(item) = cursor.as_mut().and_then(Cursor::try_next) {
            match item {
                Item::Group { group, .. } => *codec = Some(group.header().config.codec.clone()),
                Item::End => return Ok(()),
                _ => {}
            }
        }
    }
    let mut shown = None;
    loop {
        tokio::select! {
            turn = client.turn() => turn?,
            next = audio.next() => {
                let Some((frame, _)) = next else { return Ok(()) };
                client.write(MediaKind::Audio, (frame.pts, frame.capture), frame.payload.to_vec())?;
            }
            next = video.next() => {
                let Some((frame, codec)) = next else { return Ok(()) };
                let Codec::H264(config) = codec else { bail!("a WHIP target needs H.264") };
                if shown.is_none() && !frame.keyframe {
                    continue;
                }
                ensure!(shown.replace(frame.pts.micros()) < Some(frame.pts.micros()), "a WHIP target needs video without B-frames");
                let sets = config.sps.iter().chain(&config.pps).filter(|_| frame.keyframe);
                let mut data: Vec<u8> = sets.flat_map(|set| [0, 0, 0, 1].iter().chain(set.iter())).copied().collect();
                data.extend(length_prefixed_to_annex_b(&frame.payload)?);
                client.write(MediaKind::Video, (frame.pts, frame.capture), data)?;
            }
        }
    }
}
