//! Pulls by WHEP, and pushes by WHIP.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Instant;

use anyhow::{anyhow, bail, ensure};
use bytes::Bytes;
use headwater_live::ingest::PushError;
use headwater_media::codec::nal::length_prefixed_to_annex_b;
use headwater_media::{Broadcast, Codec, Frame, Start};
use headwater_sfu::{Client, PublisherSink as _};
use headwater_tls::HttpsClient;
use headwater_whip::{WhipSink, events};
use http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION};
use http::{Method, Request, Response, StatusCode};
use tokio::time::timeout;
use url::Url;

use super::feed::{Feed, Fit, Needs};
use super::{Connection, Sources, TIMEOUT, dial, web};

const REDIRECTS_MAX: usize = 3;
const OFFER_REFUSALS: [StatusCode; 2] = [StatusCode::BAD_REQUEST, StatusCode::NOT_ACCEPTABLE];
const G711_LEFT_OUT: &str =
    "its audio is left out, since it is G.711: pull it by RTSP, or set it to Opus";

/// The server's side of a session, which is deleted when this is dropped.
struct Resource {
    http: HttpsClient,
    authorization: Option<String>,
    url: Option<Url>,
}

impl Resource {
    fn request(&self, method: Method, url: &Url, sdp: Bytes) -> http::Result<Request<Bytes>> {
        let request = Request::builder()
            .method(method)
            .uri(url.as_str())
            .header(CONTENT_TYPE, "application/sdp");
        self.authorization
            .iter()
            .fold(request, |request, value| request.header(AUTHORIZATION, value))
            .body(sdp)
    }

    /// Whether the server has the data channel for events. One that does not say so in time has not.
    async fn has_events(&self, url: &Url) -> bool {
        let Ok(request) = self.request(Method::OPTIONS, url, Bytes::new()) else { return false };
        let answer = timeout(TIMEOUT / 4, self.http.send(request)).await;
        matches!(answer, Ok(Ok(answer)) if answer.headers().contains_key(events::CHANNEL_HEADER))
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
    let server = dial::resolve(url, url.port_or_known_default().unwrap_or(443)).await?[0];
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
    let remote = &connection.remote;
    let http = dial::http_client(remote.fingerprint).await?;
    let (scheme, rest) = remote.url.url().as_str().split_once("://").unwrap_or_default();
    let url =
        Url::parse(&format!("{}://{rest}", if scheme.ends_with('s') { "https" } else { "http" }))?;
    let bearer = remote.token.as_ref().map(|token| format!("Bearer {}", token.0));
    let authorization = web::basic_login(&remote.url).or(bearer);
    let connect = async {
        let (local, clock) = (local_address(&url).await?, sources.context.clock);
        let mut resource = Resource { http, authorization, url: None };
        let (mut client, mut offer) = match resource.has_events(&url).await {
            true => Client::offer_with_events(local, sends, clock.now()).await?,
            false => Client::offer(local, sends, clock.now()).await?,
        };
        let mut response = resource.create(url.clone(), offer.into()).await?;
        // MediaMTX needs G.711 even for a stream without audio. Others might prefer it to Opus.
        if !sends && OFFER_REFUSALS.contains(&response.status()) {
            (client, offer) = Client::offer_with_g711(local, clock.now()).await?;
            response = resource.create(url.clone(), offer.into()).await?;
        }
        match response.status() {
            status if OFFER_REFUSALS.contains(&status) => {
                bail!(
                    "the server refuses the offer ({status}): it may need other codecs than H.264 and Opus"
                )
            }
            status @ StatusCode::NOT_FOUND if sends => {
                bail!("the server has no WHIP at this URL ({status})")
            }
            status => web::check_status(status, "the stream")?,
        }
        let answer = String::from_utf8_lossy(response.body()).into_owned();
        client.connect(&answer).await?;
        Ok((client, answer, resource))
    };
    timeout(TIMEOUT, connect)
        .await
        .map_err(|_| anyhow!("no connection in time: WebRTC needs UDP to the server"))?
}

/// Turns a server's answer into one to a publisher, from which the sink reads the tracks to expect.
/// Servers also accept m-lines for which they have no track.
pub(super) fn as_to_publisher(answer: &str) -> String {
    let names_track = |text: &str| text.contains("a=ssrc:") || text.contains("a=msid:");
    let turn = |section: &str| {
        let is_usable = !section.starts_with("audio") || section.to_lowercase().contains("opus/");
        let is_sent = is_usable && (names_track(section) || !names_track(answer));
        section.replace("a=sendonly", if is_sent { "a=recvonly" } else { "a=inactive" })
    };
    answer.split("\nm=").map(turn).collect::<Vec<_>>().join("\nm=")
}

pub(super) async fn pull(sources: &Sources, connection: &Connection) -> anyhow::Result<()> {
    let (mut client, answer, _resource) = connect(sources, connection, false).await?;
    let (publisher, session) = sources.claim(connection).await?;
    let (control, mut sink, mut heard) =
        (publisher.control(), WhipSink::new(sources.context.clock, &answer), Instant::now());
    sink.begin(publisher, session, &as_to_publisher(&answer));
    let mut has_g711 = false;
    loop {
        client.turn().await?;
        if client.has_dropped_g711() && !std::mem::replace(&mut has_g711, true) {
            connection.note("audio", Some(G711_LEFT_OUT.into()));
        }
        if let Some(reason) = control.reason() {
            bail!(PushError::Ended(reason));
        }
        while let Some(frame) = client.poll_frame() {
            ensure!(sink.frame(frame).is_ok(), "the source's frames are refused");
            heard = Instant::now();
        }
        while let Some(message) = client.poll_message() {
            sink.event_of_source(&message);
        }
        let silence = if has_g711 {
            "the source sends only G.711: pull it by RTSP"
        } else {
            "the source sends nothing"
        };
        ensure!(heard.elapsed() < TIMEOUT, silence);
        if sink.wants_keyframe(Instant::now()) {
            client.request_keyframe();
        }
    }
}

pub(super) async fn push(
    sources: &Sources,
    connection: &Connection,
    broadcast: Broadcast,
) -> anyhow::Result<()> {
    let fit = |codec: &Codec| match codec {
        Codec::H264(config) if config.reorder_frames == 0 => Fit::Takes,
        Codec::Opus(_) => Fit::Takes,
        _ => Fit::Refuses,
    };
    // What the groups have already would arrive as a burst.
    let needs = Needs { start: Start::Next, ..Needs::new(fit) };
    let mut feed = Feed::new(&sources.context, connection, broadcast, needs);
    feed.tracks().await?;
    // Servers give up on a track that does not begin soon.
    feed.first_frame().await;
    let (mut client, answer, _resource) = connect(sources, connection, true).await?;
    let has_channel = answer.contains("m=application");
    connection.connected();
    loop {
        while let Some(answer) = client.poll_message() {
            connection.note(
                "events",
                events::refusal_in(&answer)
                    .map(|why| format!("the target refuses an event: {why}")),
            );
        }
        tokio::select! {
            turn = client.turn() => turn?,
            next = feed.next() => {
                let Some((frame, config)) = next else { return Ok(()) };
                let due = if has_channel { feed.take_events() } else { Vec::new() };
                for message in due.iter().filter_map(events::message_for_target) {
                    client.send_message(message);
                }
                let data = payload(&frame, &config.codec)?;
                client.write(config.codec.kind(), (frame.pts, frame.capture), data)?;
            }
        }
    }
}

/// H.264 has start codes, and its parameter sets before each keyframe.
fn payload(frame: &Frame, codec: &Codec) -> anyhow::Result<Vec<u8>> {
    let Codec::H264(config) = codec else { return Ok(frame.payload.to_vec()) };
    let sets = config.sps.iter().chain(&config.pps).filter(|_| frame.keyframe);
    let mut data: Vec<u8> =
        sets.flat_map(|set| [0, 0, 0, 1].iter().chain(set.iter())).copied().collect();
    data.extend(length_prefixed_to_annex_b(&frame.payload)?);
    Ok(data)
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_tracks_that_are_sent_and_usable_are_expected() {
        let expected = |video: &str, audio: &str| {
            let answer =
                format!("v=0\nm=video 9\n{video}\na=sendonly\nm=audio 9\n{audio}\na=sendonly\n");
            let turned = super::as_to_publisher(&answer);
            turned.split("m=").skip(1).map(|it| it.contains("a=recvonly")).collect::<Vec<_>>()
        };
        assert_eq!(expected("", "a=rtpmap:111 OPUS/48000/2"), [true, true]);
        assert_eq!(expected("", "a=rtpmap:111 opus/48000/2\na=msid:a b"), [false, true]);
        assert_eq!(expected("a=ssrc:1 cname:a", "a=rtpmap:0 PCMU/8000\na=msid:a b"), [true, false]);
    }
}
