//! Fallback DTLS server for clients that may have an RSA certificate, which str0m's DTLS rejects:
//! GStreamer before 1.28, and embedded devices.

use std::collections::VecDeque;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rtc_dtls::config::{ClientAuthType, ConfigBuilder, ExtendedMasterSecretType};
use rtc_dtls::crypto::Certificate;
use rtc_dtls::crypto_provider::{SignatureScheme, default_provider};
use rtc_dtls::endpoint::{Endpoint, EndpointEvent};
use rtc_dtls::extension::extension_use_srtp::SrtpProtectionProfile;
use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, KeyingMaterial, ProtocolVersion, SrtpProfile,
};
use tokio::sync::Mutex;

/// Exporter label for SRTP keys (RFC 5764 §4.2).
const EXPORTER_LABEL: &str = "EXTRACTOR-dtls_srtp";
/// Timeout returned when no timer is running.
const IDLE: Duration = Duration::from_secs(60);
/// The extension `encrypt_then_mac` (RFC 7366). OpenSSL and mbedTLS offer it, browsers never do.
const ENCRYPT_THEN_MAC: u16 = 22;
/// OpenSSL fragments even a hello this short unless it is told the MTU; browsers never do.
const SHORT_HELLO_BYTES: usize = 512;

/// Whether a client's first datagram suggests that it may have an RSA key.
pub(crate) fn may_be_needed(datagram: &[u8]) -> bool {
    let Some((length, fragment)) = client_hello(datagram) else { return false };
    if fragment.len() < length {
        return length < SHORT_HELLO_BYTES;
    }
    extensions(fragment).is_some_and(|mut list| {
        std::iter::from_fn(|| {
            let kind = take_u16(&mut list)?;
            let length = take_u16(&mut list)?;
            take(&mut list, length.into()).map(|_| kind)
        })
        .any(|kind| kind == ENCRYPT_THEN_MAC)
    })
}

/// The whole length of a `ClientHello`, and the fragment of it in `datagram` (RFC 6347 §4.2.2).
fn client_hello(mut datagram: &[u8]) -> Option<(usize, &[u8])> {
    const HANDSHAKE: u8 = 22;
    const CLIENT_HELLO: u8 = 1;
    let record = take(&mut datagram, 13)?;
    let message = take(&mut datagram, 12)?;
    if record.first() != Some(&HANDSHAKE) || message.first() != Some(&CLIENT_HELLO) {
        return None;
    }
    let length = |at: usize| {
        let bytes = message.iter().skip(at).take(3);
        bytes.fold(0, |length, byte| length << 8 | usize::from(*byte))
    };
    Some((length(1), take(&mut datagram, length(9))?))
}

/// The extensions of a `ClientHello` (RFC 6347 §4.2.1, RFC 5246 §7.4.1.2).
fn extensions(mut hello: &[u8]) -> Option<&[u8]> {
    take(&mut hello, 34)?;
    for _ in ["session", "cookie"] {
        let length = take(&mut hello, 1)?.first().copied()?;
        take(&mut hello, length.into())?;
    }
    let suites = take_u16(&mut hello)?;
    take(&mut hello, suites.into())?;
    let compressions = take(&mut hello, 1)?.first().copied()?;
    take(&mut hello, compressions.into())?;
    let length = take_u16(&mut hello)?;
    take(&mut hello, length.into())
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

fn take_u16(bytes: &mut &[u8]) -> Option<u16> {
    take(bytes, 2)?.try_into().ok().map(u16::from_be_bytes)
}

/// An event waiting to be polled by str0m.
enum Event {
    Certificate(Vec<u8>),
    Keys(Vec<u8>, SrtpProfile),
    Connected,
    Data(BytesMut),
    Closed,
}

/// The server side of one connection.
pub(crate) struct Server {
    /// Never locked; the mutex only provides the `Sync` that str0m requires.
    endpoint: Mutex<Endpoint>,
    now: Instant,
    events: VecDeque<Event>,
    closed: bool,
    /// All output after closing has been polled.
    drained: bool,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("closed", &self.closed).finish_non_exhaustive()
    }
}

impl Server {
    /// Placeholder address: the endpoint keys connections by address, and there is only one.
    const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 9);

    /// A server with an ECDSA certificate.
    pub(crate) fn new(certificate: &DtlsCert, now: Instant) -> Result<Self, String> {
        let provider = default_provider().map_err(|error| error.to_string())?;
        let key = provider
            .crypto()
            .import_signing_key(SignatureScheme::EcdsaP256Sha256, &certificate.private_key)
            .map_err(|error| error.to_string())?;
        let chain = vec![certificate.certificate.clone().into()];
        let config = ConfigBuilder::default()
            .with_crypto_provider(provider)
            .with_certificates(vec![Certificate::from_signing_key(chain, key)])
            .with_srtp_protection_profiles(vec![
                SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm,
                SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80,
            ])
            .with_extended_master_secret(ExtendedMasterSecretType::Require)
            // str0m checks the fingerprint against the offer; there is no chain to verify.
            .with_client_auth(ClientAuthType::RequireAnyClientCert)
            .with_insecure_skip_verify(true)
            .build(false, None)
            .map_err(|error| error.to_string())?;
        let endpoint = Endpoint::new(Self::PEER, Default::default(), Some(Arc::new(config)));
        Ok(Self {
            endpoint: Mutex::new(endpoint),
            now,
            events: VecDeque::new(),
            closed: false,
            drained: false,
        })
    }

    fn queue_events(&mut self, events: Vec<EndpointEvent>) -> Result<(), String> {
        for event in events {
            match event {
                EndpointEvent::HandshakeComplete => self.connected()?,
                EndpointEvent::ApplicationData(data) => self.events.push_back(Event::Data(data)),
                EndpointEvent::PeerClosed => {
                    self.closed = true;
                    self.events.push_back(Event::Closed);
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn connected(&mut self) -> Result<(), String> {
        let state =
            self.endpoint.get_mut().get_connection_state(Self::PEER).ok_or("no connection")?;
        let certificate = state.peer_certificates.first().ok_or("no certificate")?.clone();
        let (profile, length) = match state.srtp_protection_profile() {
            SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm => (SrtpProfile::AEAD_AES_128_GCM, 56),
            SrtpProtectionProfile::Srtp_Aes128_Cm_Hmac_Sha1_80 => {
                (SrtpProfile::AES128_CM_SHA1_80, 60)
            }
            _ => return Err("no common SRTP profile".to_owned()),
        };
        let keys = state.export_keying_material(EXPORTER_LABEL, &[], length);
        let keys = keys.map_err(|error| error.to_string())?.into_bytes();
        self.events.extend([
            Event::Certificate(certificate),
            Event::Keys(keys, profile),
            Event::Connected,
        ]);
        Ok(())
    }

    /// Runs `act`, catching panics so that a library bug ends one connection and not the worker.
    fn guarded<T>(
        &mut self,
        act: impl FnOnce(&mut Self) -> Result<T, String>,
    ) -> Result<T, DtlsImplError> {
        let done = catch_unwind(AssertUnwindSafe(|| act(self)));
        done.unwrap_or_else(|_| Err("rtc-dtls panicked".to_owned())).map_err(|error| {
            tracing::debug!(%error, "the DTLS fallback for RSA clients failed");
            DtlsImplError::ConnectionClosed
        })
    }
}

impl DtlsInstance for Server {
    fn set_active(&mut self, _: bool) {}

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        if self.closed {
            return Ok(());
        }
        self.guarded(|it| {
            let read = it.endpoint.get_mut().read(it.now, Self::PEER, None, BytesMut::from(packet));
            it.queue_events(read.map_err(|error| error.to_string())?)
        })
    }

    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let (given, make): (_, fn(&'a [u8]) -> DtlsOutput<'a>) =
            if let Some(packet) = self.endpoint.get_mut().poll_transmit() {
                (packet.message.to_vec(), DtlsOutput::Packet)
            } else {
                match self.events.pop_front() {
                    Some(Event::Certificate(der)) => (der, DtlsOutput::PeerCert),
                    Some(Event::Data(data)) => (data.to_vec(), DtlsOutput::ApplicationData),
                    Some(Event::Keys(keys, profile)) => {
                        return DtlsOutput::KeyingMaterial(KeyingMaterial::new(&keys), profile);
                    }
                    Some(Event::Connected) => return DtlsOutput::Connected,
                    Some(Event::Closed) => return DtlsOutput::CloseNotify,
                    None => {
                        self.drained = self.closed;
                        let due = self.endpoint.get_mut().poll_timeout(&Self::PEER);
                        return DtlsOutput::Timeout(due.unwrap_or(self.now + IDLE));
                    }
                }
            };
        // str0m's buffer fits any datagram; only an implausibly large certificate is truncated.
        let length = given.len().min(buffer.len());
        let (buffer, _) = buffer.split_at_mut(length);
        buffer.copy_from_slice(given.get(..length).unwrap_or_default());
        make(buffer)
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), DtlsImplError> {
        self.now = now;
        if self.endpoint.get_mut().get_connection_state(Self::PEER).is_none() {
            return Ok(());
        }
        self.guarded(|it| {
            it.endpoint.get_mut().handle_timeout(Self::PEER, now).map_err(|error| error.to_string())
        })
    }

    fn send_application_data(&mut self, data: &[u8]) -> Result<usize, DtlsImplError> {
        self.guarded(|it| {
            let sent = it.endpoint.get_mut().write(it.now, Self::PEER, data);
            sent.map(|()| data.len()).map_err(|error| error.to_string())
        })
    }

    fn is_active(&self) -> bool {
        false
    }

    fn protocol_version(&self) -> Option<ProtocolVersion> {
        Some(ProtocolVersion::DTLS1_2)
    }

    fn is_closing(&self) -> bool {
        self.closed
    }

    fn is_closed(&self) -> bool {
        self.drained
    }

    fn close(&mut self) -> Result<(), DtlsImplError> {
        if !std::mem::replace(&mut self.closed, true) {
            self.endpoint.get_mut().stop(self.now, Self::PEER);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use str0m::crypto::from_feature_flags;

    use super::*;

    #[test]
    fn a_client_with_an_rsa_key_shares_its_keys_with_the_server() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let now = Instant::now();
        let own = from_feature_flags().dtls_provider.generate_certificate().unwrap();
        let mut server = Server::new(&own, now).unwrap();
        let provider = default_provider().unwrap();
        let names = vec!["client".to_owned()];
        let (rsa, crypto) = (&rcgen::PKCS_RSA_SHA256, provider.crypto());
        let certificate = Certificate::generate_self_signed_with_alg(names, rsa, crypto).unwrap();
        let shown = certificate.certificate[0].to_vec();
        let config = ConfigBuilder::default()
            .with_crypto_provider(provider)
            .with_certificates(vec![certificate])
            .with_srtp_protection_profiles(vec![SrtpProtectionProfile::Srtp_Aead_Aes_128_Gcm])
            .with_insecure_skip_verify(true)
            .build(true, None)
            .unwrap();
        let mut client = Endpoint::new(Server::PEER, Default::default(), None);
        client.connect(now, Server::PEER, Arc::new(config), None).unwrap();
        let (mut buffer, mut events) = (vec![0; 2_000], Vec::new());
        while !events.contains(&b"connected".to_vec()) {
            while let Some(packet) = client.poll_transmit() {
                server.handle_packet(&packet.message).unwrap();
            }
            loop {
                match server.poll_output(&mut buffer) {
                    DtlsOutput::Packet(packet) => {
                        client.read(now, Server::PEER, None, BytesMut::from(packet)).unwrap();
                    }
                    DtlsOutput::PeerCert(der) => events.push(der.to_vec()),
                    DtlsOutput::KeyingMaterial(keys, _) => events.push(keys.to_vec()),
                    DtlsOutput::Connected => events.push(b"connected".to_vec()),
                    DtlsOutput::Timeout(_) => break,
                    other => panic!("{other:?}"),
                }
            }
        }
        let state = client.get_connection_state(Server::PEER).unwrap();
        let keys = state.export_keying_material(EXPORTER_LABEL, &[], 56).unwrap().into_bytes();
        assert_eq!(events, [shown, keys, b"connected".to_vec()]);
    }

    #[test]
    fn possible_rsa_clients_are_detected_from_the_client_hello() {
        let hello = |extension: u8| {
            let mut hello = vec![22, 0xfe, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
            hello.extend([1, 0, 0, 53, 0, 0, 0, 0, 0, 0, 0, 53]);
            hello.resize(hello.len() + 34, 0);
            hello.extend([0, 0, 0, 2, 0xc0, 0x2b, 1, 0, 0, 9]);
            hello.extend([0, 23, 0, 0, 0, extension, 0, 1, 0]);
            hello
        };
        assert!(may_be_needed(&hello(22)) && !may_be_needed(&hello(10)));
        // The first fragment of a hello with this length.
        let of = |length: u16| {
            let mut fragment = hello(10);
            fragment[15..17].copy_from_slice(&length.to_be_bytes());
            fragment
        };
        assert!(may_be_needed(&of(237)), "GStreamer with OpenSSL 3.0.22");
        assert!(!may_be_needed(&of(1_400)), "a browser with a post-quantum key share");
        let whole = hello(22);
        for length in 0..whole.len() {
            assert!(!may_be_needed(&whole[..length]), "{length}");
        }
    }
}
