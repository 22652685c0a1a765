//! Learns a client's address from the PROXY header with which a TCP load balancer begins its connection.
//!
//! Only `[auth] proxy_protocol` may send one. Such a machine may also connect for itself, without a header,
//! as the command line does.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use headwater_access::Access;
use headwater_access::log_limit::LogLimit;
use proxy_header::{Error, ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use crate::listen::unmapped;

/// Of versions 1 and 2.
const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];
const HEADER_BYTES_MAX: usize = 2_048;
/// Some load balancers send the header only with the client's first bytes.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// A header nearly always comes in one piece.
const PIECE_PAUSE: Duration = Duration::from_millis(20);
/// Connections that have not sent their header. Beyond this many, the oldest is closed.
const WAITING_MAX: usize = 256;

static FAILURES: LogLimit = LogLimit::new();

/// The connections of one listener whose clients are not known yet.
#[derive(Default)]
pub struct Arrivals {
    tasks: JoinSet<Option<(TcpStream, SocketAddr)>>,
    oldest_first: VecDeque<AbortHandle>,
}

impl Arrivals {
    /// The next connection, and its client. Cancelling this loses none.
    ///
    /// # Errors
    /// The listener cannot accept one.
    pub async fn accept(
        &mut self,
        listener: &TcpListener,
        access: &Access,
    ) -> io::Result<(TcpStream, SocketAddr)> {
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next() => {
                    if let Ok(Some(arrival)) = ended {
                        return Ok(arrival);
                    }
                }
                accepted = listener.accept() => {
                    let (stream, peer) = accepted?;
                    if !access.is_load_balancer(peer.ip()) {
                        return Ok((stream, unmapped(peer)));
                    }
                    self.wait_for_header(stream, unmapped(peer), access.clone());
                    // A burst's headers are read before they count as missing.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    fn wait_for_header(&mut self, mut stream: TcpStream, balancer: SocketAddr, access: Access) {
        self.oldest_first.retain(|task| !task.is_finished());
        if self.oldest_first.len() >= WAITING_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }
        self.oldest_first.push_back(self.tasks.spawn(async move {
            match tokio::time::timeout(HEADER_TIMEOUT, read_header(&mut stream)).await.ok()? {
                // The balancer's loopback is not this machine's.
                Ok(client) => Some((stream, client.filter(|it| !access.is_own(it.ip())).unwrap_or(balancer))),
                Err(error) => {
                    if error.kind() == io::ErrorKind::InvalidData && FAILURES.may_log() {
                        tracing::warn!(%balancer, %error, "closing a connection with a wrong PROXY header");
                    }
                    None
                }
            }
        }));
    }
}

/// Takes the header from the stream, if it begins with one. A health check's has no client.
async fn read_header(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut buffer = vec![0; HEADER_BYTES_MAX];
    loop {
        let count = stream.peek(&mut buffer).await?;
        let start =
            buffer.get(..count).filter(|it| !it.is_empty()).ok_or(io::ErrorKind::UnexpectedEof)?;
        if !SIGNATURES.iter().any(|it| it.starts_with(start) || start.starts_with(it)) {
            return Ok(None);
        }
        match ProxyHeader::parse(start, ParseConfig::default()) {
            Ok((header, length)) => {
                let client = header.proxied_address().map(|address| unmapped(address.source));
                buffer.truncate(length);
                stream.read_exact(&mut buffer).await?;
                return Ok(client);
            }
            Err(Error::BufferTooShort) if count < HEADER_BYTES_MAX => {
                tokio::time::sleep(PIECE_PAUSE).await
            }
            Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_access::{Settings, parse_network};
    use tokio::io::AsyncWriteExt as _;

    use super::*;

    const VERSION_1: &[u8] = b"PROXY TCP4 203.0.113.7 192.0.2.1 4000 443\r\n";

    struct Port {
        listener: TcpListener,
        access: Access,
        arrivals: Arrivals,
    }

    impl Port {
        async fn trusting(network: &str) -> Self {
            let (mut settings, access) = (Settings::default(), Access::new(false));
            settings.proxy_protocol = vec![parse_network(network).unwrap()];
            access.configure(settings);
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            Self { listener, access, arrivals: Arrivals::default() }
        }

        async fn connect(&self, bytes: &[u8]) -> TcpStream {
            let mut stream = TcpStream::connect(self.listener.local_addr().unwrap()).await.unwrap();
            stream.write_all(bytes).await.unwrap();
            stream
        }

        /// The client's address, and the first three bytes for the protocol.
        async fn next(&mut self) -> String {
            let (mut stream, client) =
                self.arrivals.accept(&self.listener, &self.access).await.unwrap();
            let mut start = [0; 3];
            stream.read_exact(&mut start).await.unwrap();
            format!("{} {}", client.ip(), start.escape_ascii())
        }
    }

    #[tokio::test]
    async fn a_balancer_names_the_client_but_never_makes_it_local() {
        let version_2 =
            [SIGNATURES[1], &[0x21, 0x11, 0, 12, 203, 0, 113, 8, 192, 0, 2, 1, 0, 9, 1, 187]]
                .concat();
        let health_check = [SIGNATURES[1], &[0x20, 0, 0, 0]].concat();
        let mut port = Port::trusting("127.0.0.1").await;
        for (header, expected) in [
            (VERSION_1, "203.0.113.7 PUT"),
            (&version_2, "203.0.113.8 PUT"),
            (&health_check, "127.0.0.1 PUT"),
            (b"PROXY TCP6 ::1 ::1 4000 443\r\n", "127.0.0.1 PUT"),
            (b"", "127.0.0.1 PUT"),
        ] {
            let _client = port.connect(&[header, b"PUT"].concat()).await;
            assert_eq!(port.next().await, expected);
        }
    }

    #[tokio::test]
    async fn another_address_cannot_name_a_client() {
        let mut port = Port::trusting("10.0.0.0/8").await;
        let _client = port.connect(VERSION_1).await;
        assert_eq!(port.next().await, "127.0.0.1 PRO");
    }

    #[tokio::test]
    async fn a_wrong_or_slow_header_keeps_nobody_waiting() {
        let mut port = Port::trusting("127.0.0.1").await;
        let _wrong = port.connect(b"PROXY TCP4 nobody\r\nGET / HTTP/1.1\r\n\r\n").await;
        let mut slow = port.connect(&VERSION_1[..3]).await;
        let _other = port.connect(b"GET").await;
        assert_eq!(port.next().await, "127.0.0.1 GET");
        slow.write_all(&[&VERSION_1[3..], b"PUT"].concat()).await.unwrap();
        assert_eq!(port.next().await, "203.0.113.7 PUT");
    }
}
