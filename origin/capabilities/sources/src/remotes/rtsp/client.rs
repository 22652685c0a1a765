//! The requests of one RTSP connection, with their login.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::net::SocketAddr;

use anyhow::{anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use headwater_tls::Fingerprint;
use http_auth::{PasswordClient, PasswordParams};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use url::Url;

use super::message::{self, Message, Text};
use crate::remotes::dial::{self, Socket};
use crate::remotes::{Denied, TIMEOUT};

const PORTS: (u16, u16) = (554, 322);
const READ_BYTES: usize = 16 << 10;
/// Packets that are kept while a response is awaited: they may have the first keyframe.
const EARLY_PACKETS_MAX: usize = 1_024;
/// Logins that one request tries.
const LOGINS_MAX: usize = 4;
const WRONG_LOGIN: &str = "the camera refuses the user or the password";
const NOT_RTSP: &str =
    "the server does not speak RTSP at this port: check the port, and rtsp:// or rtsps://";

/// A user and a password.
pub(super) type Login = (String, String);

pub(super) struct Client {
    /// `None` once it is handed over for the teardown.
    socket: Option<Box<dyn Socket>>,
    pub(super) peer: SocketAddr,
    input: BytesMut,
    has_read: bool,
    early: VecDeque<(u8, Bytes)>,
    sequence: u32,
    /// The ways in which the URL's login may be meant.
    logins: Vec<Login>,
    /// The challenge that is being answered, and with which of the pairs of challenge and login.
    answering: Option<(PasswordClient, Login)>,
    choice: usize,
    /// The session's id, and the URL that controls it.
    pub(super) session: Option<(String, String)>,
}

impl Client {
    pub(super) async fn connect(
        url: &Url,
        logins: Vec<Login>,
        fingerprint: Option<Fingerprint>,
    ) -> anyhow::Result<Self> {
        let (socket, peer) = dial::connect(url, PORTS, fingerprint).await?;
        Ok(Self::new(socket, peer, logins))
    }

    pub(super) fn new(socket: Box<dyn Socket>, peer: SocketAddr, logins: Vec<Login>) -> Self {
        let (input, early) = Default::default();
        Self {
            socket: Some(socket),
            peer,
            input,
            has_read: false,
            early,
            sequence: 0,
            logins,
            answering: None,
            choice: 0,
            session: None,
        }
    }

    fn request_text(&mut self, method: &str, url: &str, headers: &str) -> String {
        self.sequence += 1;
        let url = url.replace(' ', "%20");
        let mut text = format!(
            "{method} {url} RTSP/1.0\r\nCSeq: {}\r\nUser-Agent: Headwater\r\n",
            self.sequence
        );
        if let Some((challenge, (username, password))) = &mut self.answering
            && let Ok(answer) = challenge.respond(&PasswordParams {
                username,
                password,
                uri: &url,
                method,
                body: Some(&[]),
            })
        {
            let _ = write!(text, "Authorization: {answer}\r\n");
        }
        if let Some((id, _)) = &self.session {
            let _ = write!(text, "Session: {id}\r\n");
        }
        text + headers + "\r\n"
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> anyhow::Result<()> {
        let Some(socket) = &mut self.socket else { return Ok(()) };
        let write = async {
            socket.write_all(bytes).await?;
            socket.flush().await
        };
        Ok(timeout(TIMEOUT, write).await.map_err(|_| anyhow!("the camera takes no requests"))??)
    }

    /// Sends a request without waiting for its response. Each of the `headers` ends its line.
    pub(super) async fn send(
        &mut self,
        method: &str,
        url: &str,
        headers: &str,
    ) -> anyhow::Result<()> {
        let text = self.request_text(method, url, headers);
        self.write(text.as_bytes()).await
    }

    /// Like [`Self::send`]; logs in if it must, and returns the status and the response.
    pub(super) async fn request(
        &mut self,
        method: &str,
        url: &str,
        headers: &str,
    ) -> anyhow::Result<(u16, Text)> {
        let mut tried = 0;
        loop {
            self.send(method, url, headers).await?;
            let (status, response) = match timeout(TIMEOUT, self.response()).await {
                Ok(Ok(response)) => response,
                _ if self.sequence == 1 && self.has_read => bail!(NOT_RTSP),
                Ok(Err(_)) if self.sequence == 1 => bail!(
                    "the server hangs up at once: check the port, rtsp:// or rtsps://, and its limit of clients"
                ),
                Ok(Err(error)) => return Err(error),
                Err(_) => bail!("the camera does not answer"),
            };
            if status != 401 {
                return Ok((status, response));
            }
            ensure!(
                !self.logins.is_empty(),
                Denied("the camera needs a login: write rtsp://USER:PASSWORD@HOST/…".into())
            );
            self.choice += usize::from(tried > 0);
            let choices = self.answer(&response)?;
            ensure!(tried < choices.min(LOGINS_MAX), Denied(WRONG_LOGIN.into()));
            tried += 1;
        }
    }

    /// Answers a 401's challenge from the next request on. Returns in how many ways that can be done.
    pub(super) fn answer(&mut self, response: &Text) -> anyhow::Result<usize> {
        // Some servers repeat no challenge after a wrong password.
        ensure!(response.headers("www-authenticate").next().is_some(), Denied(WRONG_LOGIN.into()));
        let parse = |header: &str| {
            // Some cameras end the header with a comma.
            let challenges = http_auth::parse_challenges(header.trim_end_matches([',', ' ']))
                .unwrap_or_default();
            challenges
                .iter()
                .filter_map(|challenge| PasswordClient::try_from(challenge).ok())
                .collect::<Vec<_>>()
        };
        let mut challenges: Vec<_> = response.headers("www-authenticate").flat_map(parse).collect();
        // Basic shows the password to the network.
        if challenges.iter().any(|challenge| matches!(challenge, PasswordClient::Digest(_))) {
            challenges.retain(|challenge| matches!(challenge, PasswordClient::Digest(_)));
        }
        let count = challenges.len() * self.logins.len();
        ensure!(
            count > 0,
            Denied("the camera asks for a login that is neither Basic nor Digest".into())
        );
        let (login, challenge) =
            (self.choice % count / challenges.len(), self.choice % challenges.len());
        self.answering = Some((challenges.swap_remove(challenge), self.logins[login].clone()));
        Ok(count)
    }

    async fn response(&mut self) -> anyhow::Result<(u16, Text)> {
        loop {
            match message::take(&mut self.input) {
                Some(Message::Packet(channel, packet)) if self.early.len() < EARLY_PACKETS_MAX => {
                    self.early.push_back((channel, packet));
                }
                Some(Message::Packet(..)) => {}
                Some(Message::Text(text)) => match text.status() {
                    Some(status) => return Ok((status, text)),
                    None if text.is_http() => bail!(NOT_RTSP),
                    None => self.acknowledge(&text).await?,
                },
                None => self.read().await?,
            }
        }
    }

    /// Answers a request of the server, which checks that the client is alive.
    pub(super) async fn acknowledge(&mut self, request: &Text) -> anyhow::Result<()> {
        let sequence = request.header("cseq").unwrap_or("0");
        self.write(format!("RTSP/1.0 200 OK\r\nCSeq: {sequence}\r\n\r\n").as_bytes()).await
    }

    /// The next message that has been read.
    pub(super) fn poll(&mut self) -> Option<Message> {
        let early =
            self.early.pop_front().map(|(channel, packet)| Message::Packet(channel, packet));
        early.or_else(|| message::take(&mut self.input))
    }

    /// Cancel-safe.
    pub(super) async fn read(&mut self) -> anyhow::Result<()> {
        let Some(socket) = &mut self.socket else { bail!(dial::CLOSED) };
        // The start of a packet that is left over must not double the buffer.
        self.input.reserve(READ_BYTES.saturating_sub(self.input.len()).max(READ_BYTES / 4));
        ensure!(
            socket.read_buf(&mut self.input).await? > 0,
            "the camera has closed the connection"
        );
        self.has_read = true;
        Ok(())
    }
}

/// Cameras have few sessions, and keep one until it times out.
impl Drop for Client {
    fn drop(&mut self) {
        let Some((_, url)) = self.session.clone() else { return };
        let request = self.request_text("TEARDOWN", &url, "");
        if let Some((mut socket, runtime)) =
            self.socket.take().zip(tokio::runtime::Handle::try_current().ok())
        {
            runtime.spawn(timeout(TIMEOUT / 10, async move {
                socket.write_all(request.as_bytes()).await?;
                socket.flush().await?;
                // To close with unread input would reset the connection, and might lose the request.
                tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
            }));
        }
    }
}
