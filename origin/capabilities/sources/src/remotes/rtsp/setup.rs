//! Opens an RTSP session: from DESCRIBE, through redirects, to PLAY (RFC 2326).

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use url::Url;

use super::client::{Client, Login};
use super::message::{Text, field};
use super::sdp::{Description, control_url};
use super::tracks::Track;
use super::udp::Sockets;
use crate::remote_url::RemoteUrl;
use crate::remotes::{Denied, Remote};

const REDIRECTS_MAX: usize = 5;
/// The interval of keep-alives is a third of the session's timeout, within these bounds.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(20));

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Tcp,
    Udp,
}

/// Failures after which the other transport is worth a try.
#[derive(Debug, thiserror::Error)]
pub(super) enum TransportError {
    #[error("the camera refuses to send its media by TCP and by UDP (RTSP status {0})")]
    Refused(u16),
    #[error("the camera starts the stream but sends nothing, by TCP or by UDP")]
    Silent,
}

/// How a track's packets come.
pub(super) enum Route {
    /// On these interleaved channels, for RTP and RTCP.
    Channels(u8, u8),
    Udp(Sockets),
}

/// A session that plays.
pub(super) struct Session {
    pub(super) client: Client,
    pub(super) tracks: Vec<Track>,
    /// One for each track.
    pub(super) routes: Vec<Route>,
    /// Why other tracks are left out.
    pub(super) left_out: Vec<String>,
    /// The method and the interval of keep-alives.
    pub(super) keep_alive: (&'static str, Duration),
}

fn refusal(status: u16) -> anyhow::Error {
    let cause = match status {
        403 => {
            return Denied("the camera forbids this user the stream (RTSP status 403)".into())
                .into();
        }
        400 | 404 | 451 => "the camera has no stream at this path, or that is not live",
        453 | 503 => "the camera is busy, or has too many clients",
        _ => "the camera refuses the stream",
    };
    anyhow!("{cause} (RTSP status {status})")
}

/// A password with a `%` may have been pasted as it is.
fn logins(url: &RemoteUrl) -> Vec<Login> {
    let written =
        url.written_login().map(|(user, password)| (user.to_owned(), password.to_owned()));
    let mut logins: Vec<_> = url.login().into_iter().chain(written).collect();
    logins.dedup();
    logins
}

/// The connection that has answered DESCRIBE, its URL, the response, and the methods that it lists.
type Described = (Client, Url, Text, String);

async fn describe(remote: &Remote) -> anyhow::Result<Described> {
    let (mut url, mut logins) = (remote.url.url().clone(), logins(&remote.url));
    for _ in 0..=REDIRECTS_MAX {
        url.set_fragment(None);
        let mut client = Client::connect(&url, logins.clone(), remote.fingerprint).await?;
        // Some cameras insist on it, and others refuse it.
        let (mut status, mut response) = client.request("OPTIONS", url.as_str(), "").await?;
        let methods = response.header("public").unwrap_or_default().to_owned();
        if !(300..400).contains(&status) {
            if response
                .header("connection")
                .is_some_and(|value| value.eq_ignore_ascii_case("close"))
            {
                client = Client::connect(&url, logins.clone(), remote.fingerprint).await?;
            }
            (status, response) =
                client.request("DESCRIBE", url.as_str(), "Accept: application/sdp\r\n").await?;
        }
        let location = match (status, response.header("location")) {
            (200..300, _) => return Ok((client, url, response, methods)),
            (300..400, Some(location)) => {
                url.join(location).ok().and_then(|next| RemoteUrl::parse(next.as_str()))
            }
            _ => return Err(refusal(status)),
        };
        let next = location.filter(|next| {
            matches!((url.scheme(), next.url().scheme()), (_, "rtsps") | ("rtsp", "rtsp"))
        });
        let next = next.context(
            "the camera redirects to an address that is not RTSP, or lacks the TLS of this one",
        )?;
        logins = next.login().map_or(logins, |login| vec![login]);
        url = next.url().clone();
    }
    bail!("the camera redirects in a cycle")
}

/// The URL to which the description's controls are relative.
fn base_url(url: &Url, response: &Text, description: &Description) -> String {
    let base = match response.header("content-base").or(response.header("content-location")) {
        Some(base) if base.contains("://") => base.to_owned(),
        Some(path) if path.starts_with('/') => {
            format!("{}{path}", &url[..url::Position::BeforePath])
        }
        _ => url.to_string(),
    };
    if description.control.contains("://") { description.control.clone() } else { base }
}

pub(super) async fn open(remote: &Remote, transport: Transport) -> anyhow::Result<Session> {
    let described = describe(remote).await?;
    start(described, transport).await
}

/// Sets up the tracks that can be used, and plays them.
pub(super) async fn start(described: Described, transport: Transport) -> anyhow::Result<Session> {
    let (client, url, response, methods) = described;
    let description = Description::parse(&response.body);
    ensure!(
        !description.tracks.is_empty(),
        "the camera describes no video and no audio at this path"
    );
    let base = base_url(&url, &response, &description);
    let method = if methods.contains("GET_PARAMETER") { "GET_PARAMETER" } else { "OPTIONS" };
    let (tracks, routes, left_out) = Default::default();
    let mut session =
        Session { client, tracks, routes, left_out, keep_alive: (method, KEEP_ALIVE.1) };
    let mut first_refusal = None;
    for media in description.tracks {
        let name = media.name();
        let track = match Track::new(media, transport == Transport::Udp) {
            Ok(track) => track,
            Err(why) => {
                session.left_out.push(why);
                continue;
            }
        };
        match session.set_up(&track.media.control, [&base, url.as_str()], transport).await? {
            Ok(route) => {
                session.tracks.push(track);
                session.routes.push(route);
            }
            Err(461) if session.tracks.is_empty() => bail!(TransportError::Refused(461)),
            Err(status) => {
                first_refusal = first_refusal.or(Some(status));
                session.left_out.push(format!("the camera's {name} is left out because it refuses that track (RTSP status {status})"));
            }
        }
    }
    match first_refusal {
        _ if !session.tracks.is_empty() => {}
        Some(status @ (403 | 404 | 453 | 503)) => return Err(refusal(status)),
        Some(status) => bail!(TransportError::Refused(status)),
        None => bail!("{}", session.left_out.join("; ")),
    }
    match session.client.request("PLAY", &base, "Range: npt=0.000-\r\n").await?.0 {
        200..300 => Ok(session),
        461 => bail!(TransportError::Refused(461)),
        status => Err(refusal(status)),
    }
}

impl Session {
    /// The inner error is the camera's status. A track that is not at the first of the `bases` may be
    /// at the second.
    async fn set_up(
        &mut self,
        control: &str,
        bases: [&str; 2],
        transport: Transport,
    ) -> anyhow::Result<Result<Route, u16>> {
        let channel = 2 * self.tracks.len() as u8;
        let (offer, sockets) = match transport {
            Transport::Tcp => {
                (format!("RTP/AVP/TCP;unicast;interleaved={channel}-{}", channel + 1), None)
            }
            Transport::Udp => {
                let sockets = Sockets::bind(self.client.peer.ip()).await?;
                (sockets.offer()?, Some(sockets))
            }
        };
        let (headers, [url, other]) =
            (format!("Transport: {offer}\r\n"), bases.map(|base| control_url(base, control)));
        let (mut status, mut response) = self.client.request("SETUP", &url, &headers).await?;
        if matches!(status, 400 | 404) && other != url {
            (status, response) = self.client.request("SETUP", &other, &headers).await?;
        }
        if !(200..300).contains(&status) {
            return Ok(Err(status));
        }
        if let Some(session) = response.header("session") {
            let id = session.split(';').next().unwrap_or_default().trim();
            self.client.session = Some((id.into(), bases[0].into()));
            if let Some(seconds @ 1..) =
                field(session, "timeout").and_then(|seconds| seconds.parse().ok())
            {
                self.keep_alive.1 =
                    (Duration::from_secs(seconds) / 3).clamp(KEEP_ALIVE.0, KEEP_ALIVE.1);
            }
        }
        let answer = response.header("transport").unwrap_or_default();
        let mut channels =
            field(answer, "interleaved").into_iter().flat_map(|both| both.split('-'));
        Ok(match (channels.next().and_then(|first| first.parse::<u8>().ok()), sockets) {
            (Some(first), _) => {
                let second = channels.next().and_then(|second| second.parse().ok());
                Ok(Route::Channels(first, second.unwrap_or(first.wrapping_add(1))))
            }
            (None, Some(mut sockets)) => {
                sockets.accept(answer).await;
                Ok(Route::Udp(sockets))
            }
            // It has agreed to what was not asked for.
            (None, None) if field(answer, "server_port").is_some() => Err(461),
            (None, None) => Ok(Route::Channels(channel, channel + 1)),
        })
    }
}
