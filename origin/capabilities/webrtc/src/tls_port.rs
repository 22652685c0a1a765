//! WebRTC on the HTTPS port, for networks that let nothing else through: takes the port's ICE and
//! TURN connections, and tells clients where they are.

use headwater_http::Local;
use headwater_http::guest::{Guest, TlsStream};
use headwater_sfu::Gateway;
use http::request::Parts;
use http::uri::Authority;
use http::{Uri, Version};
use tokio::net::TcpStream;

use crate::IceServer;

const HTTPS_PORT: u16 = 443;

/// The shared port.
pub(crate) struct TlsPort {
    pub(crate) gateway: Gateway,
    /// As it is bound.
    pub(crate) port: u16,
    /// The node's first URL in `[cluster] http` that is HTTPS.
    pub(crate) own_url: Option<Uri>,
}

impl TlsPort {
    /// The host and the port at which the client of a request reaches this port.
    pub(crate) fn address(&self, request: &Parts) -> (Option<String>, u16) {
        address(self.own_url.as_ref(), self.port, request)
    }

    /// The built-in TURN server, with a login for `user`.
    pub(crate) fn turn_server(&self, request: &Parts, user: &str) -> Option<IceServer> {
        let (host, port) = self.address(request);
        let uri = format!("turns:{}:{port}?transport=tcp", host?);
        Some(IceServer::with_login(uri, self.gateway.turn_login(user)))
    }
}

/// The node's own URL comes first: the request may have used a name that all nodes share. Either has
/// the port from which a router or a container forwards to `bound`.
fn address(own_url: Option<&Uri>, bound: u16, request: &Parts) -> (Option<String>, u16) {
    let is_tls = match request.extensions.get::<Local>() {
        Some(Local(local)) => local.port() == bound,
        None => request.version == Version::HTTP_3,
    };
    let header = request.headers.get(http::header::HOST);
    let header = header.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let own = own_url.and_then(Uri::authority);
    let authority = own.or(request.uri.authority()).or(header.as_ref());
    let port = match authority {
        Some(authority) if is_tls || own.is_some() => authority.port_u16().unwrap_or(HTTPS_PORT),
        _ => bound,
    };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_:[]".contains(c);
    let host = authority.map(Authority::host).filter(|host| host.chars().all(is_plain));
    (host.map(str::to_owned), port)
}

/// Repeats each TCP candidate of an answer with this port.
pub(crate) fn add_candidates(answer: &str, port: u16) -> String {
    let with_copy = |line: &str| {
        let candidate = line.strip_prefix("a=candidate:")?;
        let mut fields: Vec<&str> = candidate.split(' ').collect();
        let port = port.to_string();
        fields.get(2).filter(|protocol| protocol.eq_ignore_ascii_case("tcp"))?;
        *fields.get_mut(5)? = &port;
        // A foundation of its own, so that its checks do not wait for the other's (RFC 8445 §6.1.2.6).
        Some(format!("{line}a=candidate:1{}", fields.join(" ")))
    };
    let lines = answer.split_inclusive('\n');
    lines.map(|line| with_copy(line).unwrap_or_else(|| line.to_owned())).collect()
}

impl Guest for TlsPort {
    fn take_ice(&self, stream: TcpStream) {
        let Some(admitted) = self.gateway.admit(&stream) else { return };
        let gateway = self.gateway.clone();
        tokio::spawn(async move { gateway.serve_ice(stream, admitted).await });
    }

    fn take_turn(&self, stream: TlsStream) {
        let Some(admitted) = self.gateway.admit(stream.get_ref().0) else { return };
        let gateway = self.gateway.clone();
        tokio::spawn(async move { gateway.serve_turn(stream, admitted).await });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_the_nodes_own_or_the_one_that_the_client_used() {
        for (own, host, local_port, expected) in [
            (None, "live.example", 8443, (Some("live.example"), 443)),
            (None, "[2001:db8::1]:9443", 8443, (Some("[2001:db8::1]"), 9443)),
            (None, "live.example:8080", 8080, (Some("live.example"), 8443)),
            (Some("https://eu-1.example"), "live.example:8080", 8080, (Some("eu-1.example"), 443)),
            (None, "a;b", 8443, (None, 443)),
            (None, "a\"b", 8443, (None, 8443)),
        ] {
            let local = Local(([203, 0, 113, 1], local_port).into());
            let request = http::Request::post("/whep/a").header("host", host).extension(local);
            let (parts, ()) = request.body(()).unwrap().into_parts();
            let (host, port) = address(own.map(Uri::from_static).as_ref(), 8443, &parts);
            assert_eq!((host.as_deref(), port), expected);
        }
    }

    #[test]
    fn each_tcp_candidate_is_repeated_with_the_shared_port() {
        let udp = "a=candidate:7 1 udp 9 203.0.113.1 8189 typ host\r\n";
        let tcp = "a=candidate:8 1 tcp 5 203.0.113.1 8189 typ host tcptype passive\r\n";
        let shared = "a=candidate:18 1 tcp 5 203.0.113.1 443 typ host tcptype passive\r\n";
        let answer = add_candidates(&format!("v=0\r\n{udp}{tcp}a=mid:0\r\n"), 443);
        assert_eq!(answer, format!("v=0\r\n{udp}{tcp}{shared}a=mid:0\r\n"));
    }
}
