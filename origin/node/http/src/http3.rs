//! The HTTP/3 listener. It serves the same routes as HTTPS, on the same port over UDP.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h3::error::Code;
use h3::server::{RequestResolver, RequestStream};
use h3_quinn::quinn::crypto::rustls::QuicServerConfig;
use h3_quinn::quinn::{self, Endpoint, EndpointConfig, Incoming, TokioRuntime, TransportConfig};
use headwater_access::Access;
use headwater_live::listen;
use headwater_live::share::{ClientShare, ClientSlots};
use headwater_live::slots::Open;
use http::header::{HOST, HeaderValue};
use http::uri::Authority;
use http::{Method, Request, Response};
use http_body_util::{BodyExt as _, Full};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

use crate::body::SDP_BYTES_MAX;
use crate::server::OPERATOR_RESERVE;
use crate::service::{HEADER_BYTES_MAX, HttpOptions, Peer};

/// Concurrent requests per connection. A player makes about ten.
const STREAMS_MAX: u32 = 64;
/// Unread request bytes and unacknowledged response bytes per connection.
const RECEIVE_BYTES_MAX: u32 = 256 << 10;
const SEND_BYTES_MAX: u64 = 2 << 20;
/// Handshakes that wait to be accepted.
const INCOMING_MAX: usize = 1_024;
/// Time for the last responses to be acknowledged, since closing discards them.
const CLOSE_DELAY: Duration = Duration::from_millis(300);

type Stream = RequestStream<h3_quinn::BidiStream<Bytes>, Bytes>;

/// Answers the requests.
pub trait Responder: Send + Sync + 'static {
    /// The request carries the [`Peer`] extension.
    fn respond(
        &self,
        request: Request<Full<Bytes>>,
    ) -> impl Future<Output = axum::response::Response> + Send;
}

/// A bound listener.
pub struct Http3Server {
    endpoint: Endpoint,
    options: HttpOptions,
    access: Access,
    share: ClientShare,
}

impl Http3Server {
    pub fn bind(
        options: HttpOptions,
        tls: Arc<ServerConfig>,
        access: Access,
        share: ClientShare,
    ) -> anyhow::Result<Self> {
        let mut transport = TransportConfig::default();
        transport
            .max_concurrent_bidi_streams(STREAMS_MAX.into())
            .receive_window(RECEIVE_BYTES_MAX.into())
            .send_window(SEND_BYTES_MAX)
            .datagram_receive_buffer_size(None)
            .max_idle_timeout(Some(options.idle_timeout.try_into()?));
        let mut config =
            quinn::ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls)?));
        config.transport_config(Arc::new(transport)).max_incoming(INCOMING_MAX);
        let socket = listen::socket(options.listen, socket2::Type::DGRAM)?;
        socket.bind(&options.listen.into())?;
        let endpoint = Endpoint::new(
            EndpointConfig::default(),
            Some(config),
            socket.into(),
            Arc::new(TokioRuntime),
        )?;
        Ok(Self { endpoint, options, access, share })
    }

    /// Serves until `drain`, then lets requests in flight finish. `force` closes what remains.
    pub async fn run(
        self,
        routes: Arc<impl Responder>,
        drain: CancellationToken,
        force: CancellationToken,
    ) {
        let mut connections = JoinSet::new();
        let slots = ClientSlots::new("http3", self.options.connections);
        while let Some(Some(incoming)) = drain.run_until_cancelled(self.endpoint.accept()).await {
            while connections.try_join_next().is_some() {}
            let peer = listen::unmapped(incoming.remote_address());
            let spare = if self.share.is_own(peer.ip()) { OPERATOR_RESERVE } else { 0 };
            if !incoming.remote_address_validated() {
                // Costs a round trip; otherwise forged addresses could use up other clients' limits.
                if let Err(error) = incoming.retry() {
                    error.into_incoming().ignore();
                }
            } else if connections.len() >= self.options.connections + spare {
                refuse(incoming);
            } else if self.access.count_handshake(peer.ip()).is_err() {
                incoming.refuse();
            } else if let Some(slot) = slots.take(peer.ip(), &self.share) {
                let connection =
                    Connection { routes: Arc::clone(&routes), peer, options: self.options };
                let drain = drain.clone();
                connections.spawn(async move {
                    if let Err(error) = Arc::new(connection).serve(incoming, drain).await {
                        tracing::debug!(%peer, %error, "HTTP/3 connection ended");
                    }
                    drop(slot);
                });
            } else {
                refuse(incoming);
            }
        }
        self.endpoint.set_server_config(None);
        force.run_until_cancelled(connections.join_all()).await;
        self.endpoint.close(0_u8.into(), b"");
    }
}

fn refuse(incoming: Incoming) {
    metrics::counter!("headwater_http_connections_refused_total").increment(1);
    incoming.refuse();
}

/// Advertises HTTP/3 on the port that the client used, which differs from ours behind NAT.
pub fn alt_svc<B>(request: &Request<B>) -> Option<HeaderValue> {
    let host = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
    let port = request.uri().authority().cloned().or_else(host)?.port_u16().unwrap_or(443);
    format!("h3=\":{port}\"; ma=3600").try_into().ok()
}

struct Connection<R> {
    routes: Arc<R>,
    peer: SocketAddr,
    options: HttpOptions,
}

impl<R: Responder> Connection<R> {
    async fn serve(
        self: Arc<Self>,
        incoming: Incoming,
        drain: CancellationToken,
    ) -> anyhow::Result<()> {
        let _open = Open::new(metrics::gauge!("headwater_http_connections"));
        let handshake = async {
            let quic = h3_quinn::Connection::new(incoming.await?);
            let mut builder = h3::server::builder();
            anyhow::Ok(builder.max_field_section_size(HEADER_BYTES_MAX.into()).build(quic).await?)
        };
        let mut connection =
            timeout(self.options.header_timeout, handshake).await?.inspect_err(|_| {
                metrics::counter!("headwater_tls_handshake_failures_total", "protocol" => "http3")
                    .increment(1);
            })?;
        let mut requests = JoinSet::new();
        loop {
            tokio::select! {
                request = connection.accept() => match request? {
                    Some(request) => drop(requests.spawn(Arc::clone(&self).answer(request))),
                    None => break,
                },
                Some(answered) = requests.join_next() => if let Err(error) = answered? {
                    tracing::debug!(peer = %self.peer, %error, "HTTP/3 request failed");
                },
                () = tokio::time::sleep(self.options.idle_timeout), if requests.is_empty() => break,
                () = drain.cancelled() => break,
            }
        }
        connection.shutdown(1).await?;
        while requests.join_next().await.is_some() {}
        tokio::time::sleep(CLOSE_DELAY).await;
        Ok(())
    }

    async fn answer(
        self: Arc<Self>,
        request: RequestResolver<h3_quinn::Connection, Bytes>,
    ) -> anyhow::Result<()> {
        let HttpOptions { header_timeout, write_timeout, .. } = self.options;
        let (mut request, mut stream) =
            timeout(header_timeout, request.resolve_request()).await??;
        let body = timeout(header_timeout, read_body(&mut stream)).await??;
        let is_head = request.method() == Method::HEAD;
        request.extensions_mut().insert(Peer(self.peer));
        let (head, mut body) =
            self.routes.respond(request.map(|()| Full::new(body))).await.into_parts();
        timeout(write_timeout, stream.send_response(Response::from_parts(head, ()))).await??;
        while !is_head && let Some(frame) = body.frame().await {
            // Dropping the stream would end the response as if it were complete.
            let frame = frame.inspect_err(|_| stream.stop_stream(Code::H3_INTERNAL_ERROR))?;
            if let Ok(data) = frame.into_data() {
                let sent = timeout(write_timeout, stream.send_data(data)).await;
                sent.inspect_err(|_| stream.stop_stream(Code::H3_REQUEST_CANCELLED))??;
            }
        }
        Ok(timeout(write_timeout, stream.finish()).await??)
    }
}

/// Reads a body, or enough of it for the route to find it too large.
async fn read_body(stream: &mut Stream) -> anyhow::Result<Bytes> {
    let mut body = BytesMut::new();
    while body.remaining() <= SDP_BYTES_MAX
        && let Some(data) = stream.recv_data().await?
    {
        body.put(data);
    }
    Ok(body.freeze())
}
