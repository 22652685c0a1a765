//! Captures the SRTP keys of a DTLS handshake for our own egress.
//!
//! str0m does not expose its keys, so its DTLS provider is wrapped: the wrapper stores them in a
//! thread-local, where the peer that was just polled picks them up. A handshake runs on a single
//! worker thread. The wrapper also limits data channel traffic.

use std::cell::RefCell;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use str0m::crypto::dtls::{
    DtlsCert, DtlsImplError, DtlsInstance, DtlsOutput, DtlsProvider, DtlsVersion, ProtocolVersion,
    SrtpProfile,
};
use str0m::crypto::{CryptoProvider, from_feature_flags};

use crate::rsa;

/// Negotiated keying material (RFC 5764 §4.2): client key, server key, client salt, server salt.
pub(crate) struct SrtpKeys {
    pub(crate) profile: SrtpProfile,
    pub(crate) material: Vec<u8>,
    /// We are the DTLS client.
    pub(crate) active: bool,
}

thread_local! {
    static CAPTURED: RefCell<Option<SrtpKeys>> = const { RefCell::new(None) };
}

/// The keys of the handshake that completed on this thread since the last call, if any.
pub(crate) fn take() -> Option<SrtpKeys> {
    CAPTURED.take()
}

/// str0m's crypto provider, wrapped so that handshakes store their keys for [`take`].
pub(crate) fn provider() -> CryptoProvider {
    static PROVIDER: OnceLock<KeyCapture> = OnceLock::new();
    wrapped(&PROVIDER, OF_VIEWER)
}

/// The same for a publisher, who may send events.
pub(crate) fn publisher_provider() -> CryptoProvider {
    static PROVIDER: OnceLock<KeyCapture> = OnceLock::new();
    wrapped(&PROVIDER, OF_PUBLISHER)
}

fn wrapped(cell: &'static OnceLock<KeyCapture>, limit: DataLimit) -> CryptoProvider {
    let own = from_feature_flags();
    let dtls_provider = cell.get_or_init(|| KeyCapture(own.dtls_provider, limit));
    CryptoProvider { dtls_provider, ..own }
}

#[derive(Debug)]
struct KeyCapture(&'static dyn DtlsProvider, DataLimit);

impl DtlsProvider for KeyCapture {
    fn generate_certificate(&self) -> Option<DtlsCert> {
        self.0.generate_certificate()
    }

    fn new_dtls(
        &self,
        certificate: &DtlsCert,
        now: Instant,
        version: DtlsVersion,
        mtu: Option<usize>,
    ) -> Result<Box<dyn DtlsInstance>, str0m::crypto::CryptoError> {
        let dtls = self.0.new_dtls(certificate, now, version, mtu)?;
        Ok(Box::new(Connection::new(dtls, now, certificate.clone(), self.1)))
    }

    fn is_test(&self) -> bool {
        self.0.is_test()
    }
}

/// Token bucket for incoming data channel traffic, since str0m has no limit on its work for that.
#[derive(Clone, Copy, Debug)]
struct DataLimit {
    burst_bytes: u64,
    bytes_per_second: u64,
}

/// Enough to open a few channels and keep them alive.
const OF_VIEWER: DataLimit = DataLimit { burst_bytes: 16 << 10, bytes_per_second: 100 };
/// Above any `[events] bitrate`, so that a publisher gets a refusal and not packet loss.
const OF_PUBLISHER: DataLimit = DataLimit { burst_bytes: 2 << 20, bytes_per_second: 512 << 10 };
/// What the peer may send in answer to each packet with a message: a SACK with some gaps.
const ACKNOWLEDGEMENT_BYTES: u64 = 96;

/// Maximum SCTP streams per peer, two per data channel. str0m polls all of them constantly.
const STREAMS_MAX: usize = 16;

#[derive(Debug)]
struct Connection {
    dtls: Box<dyn DtlsInstance>,
    /// Our certificate, kept until the first packet decides whether the RSA fallback is needed.
    certificate: Option<DtlsCert>,
    now: Instant,
    limit: DataLimit,
    /// Remaining data channel budget in bytes, and the time of its last refill.
    budget: (u64, Instant),
    /// The budget runs out, so a timeout must fire soon to refill it.
    exhausted: bool,
    /// SCTP streams seen so far.
    streams: Vec<u16>,
}

impl Connection {
    fn new(
        dtls: Box<dyn DtlsInstance>,
        now: Instant,
        certificate: DtlsCert,
        limit: DataLimit,
    ) -> Self {
        let certificate = Some(certificate);
        Self {
            dtls,
            certificate,
            now,
            limit,
            budget: (limit.burst_bytes, now),
            exhausted: false,
            streams: Vec::new(),
        }
    }

    /// Whether an SCTP packet is within the limits and may be passed to str0m.
    fn admits(&mut self, packet: &[u8]) -> bool {
        let new: Vec<_> = streams(packet).filter(|it| !self.streams.contains(it)).collect();
        let within_limit = self.streams.len() + new.len() <= STREAMS_MAX;
        let admitted = within_limit && self.spend(packet.len());
        if admitted {
            self.streams.extend(new);
        }
        admitted
    }

    /// Takes `bytes` from the budget. Returns false if it does not cover them.
    fn spend(&mut self, bytes: usize) -> bool {
        let (budget, since) = self.budget;
        let seconds = self.now.saturating_duration_since(since).as_secs();
        let budget = budget
            .saturating_add(seconds * self.limit.bytes_per_second)
            .min(self.limit.burst_bytes);
        let rest = budget.checked_sub(bytes as u64);
        self.budget = (rest.unwrap_or(budget), since + Duration::from_secs(seconds));
        self.exhausted = rest.is_none_or(|rest| rest < 2 * self.limit.bytes_per_second);
        rest.is_some()
    }
}

/// The stream ids of an SCTP packet's DATA and I-DATA chunks (RFC 9260 §3.3.1, RFC 8260 §2.1).
fn streams(packet: &[u8]) -> impl Iterator<Item = u16> {
    const HEADER: usize = 12;
    let mut rest = packet.get(HEADER..).unwrap_or_default();
    std::iter::from_fn(move || {
        let &[kind, _, high, low, ref body @ ..] = rest else { return None };
        let length = usize::from(u16::from_be_bytes([high, low])).max(4).next_multiple_of(4);
        rest = rest.get(length..).unwrap_or_default();
        let stream = body.get(4..6).and_then(|bytes| bytes.try_into().ok()).map(u16::from_be_bytes);
        Some(stream.filter(|_| matches!(kind, 0 | 64)))
    })
    .flatten()
}

impl DtlsInstance for Connection {
    fn poll_output<'a>(&mut self, buffer: &'a mut [u8]) -> DtlsOutput<'a> {
        let output = self.dtls.poll_output(buffer);
        if let DtlsOutput::KeyingMaterial(material, profile) = &output {
            let material = material.as_ref().to_vec();
            let keys = SrtpKeys { profile: *profile, material, active: self.dtls.is_active() };
            CAPTURED.set(Some(keys));
        }
        match output {
            // str0m ignores an empty packet.
            DtlsOutput::ApplicationData(data) if !self.admits(data) => {
                DtlsOutput::ApplicationData(&[])
            }
            DtlsOutput::Timeout(at) if self.exhausted => {
                DtlsOutput::Timeout(at.min(self.now + Duration::from_secs(1)))
            }
            other => other,
        }
    }

    fn set_active(&mut self, active: bool) {
        self.dtls.set_active(active);
    }

    fn handle_packet(&mut self, packet: &[u8]) -> Result<(), DtlsImplError> {
        if let Some(certificate) = self.certificate.take()
            && !self.dtls.is_active()
            && rsa::may_be_needed(packet)
        {
            match rsa::Server::new(&certificate, self.now) {
                Ok(server) => self.dtls = Box::new(server),
                Err(error) => {
                    tracing::warn!(error, "cannot start the DTLS fallback for RSA clients")
                }
            }
        }
        self.dtls.handle_packet(packet)
    }

    fn handle_timeout(&mut self, now: Instant) -> Result<(), DtlsImplError> {
        self.now = now;
        self.dtls.handle_timeout(now)
    }

    fn send_application_data(&mut self, data: &[u8]) -> Result<usize, DtlsImplError> {
        // Only for data, or a peer could earn budget with heartbeats.
        if streams(data).next().is_some() {
            self.budget.0 += ACKNOWLEDGEMENT_BYTES;
        }
        self.dtls.send_application_data(data)
    }

    fn is_active(&self) -> bool {
        self.dtls.is_active()
    }

    fn protocol_version(&self) -> Option<ProtocolVersion> {
        self.dtls.protocol_version()
    }

    fn is_closing(&self) -> bool {
        self.dtls.is_closing()
    }

    fn is_closed(&self) -> bool {
        self.dtls.is_closed()
    }

    fn close(&mut self) -> Result<(), DtlsImplError> {
        self.dtls.close()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection() -> Connection {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let now = Instant::now();
        let crypto = from_feature_flags();
        let certificate = crypto.dtls_provider.generate_certificate().unwrap();
        let version = DtlsVersion::default();
        let dtls = crypto.dtls_provider.new_dtls(&certificate, now, version, None).unwrap();
        Connection::new(dtls, now, certificate, OF_VIEWER)
    }

    #[test]
    fn data_channel_traffic_is_rate_limited() {
        let mut connection = connection();
        assert!(connection.spend(10_000) && connection.spend(6_000));
        assert!(!connection.spend(1_000) && connection.exhausted);
        connection.now += Duration::from_secs(60);
        assert!(connection.spend(6_000) && !connection.exhausted);
        assert!(!connection.spend(1_000));
    }

    #[test]
    fn the_number_of_sctp_streams_is_limited() {
        let mut connection = connection();
        // A SACK, then a padded 17-byte DATA chunk on each of two streams.
        let packet = |first: u8| {
            let mut packet = vec![0; 12];
            packet.extend([3, 0, 0, 16, 0, 0, 0, 9, 0, 9, 0, 9, 0, 0, 0, 0]);
            for stream in [first, first + 1] {
                packet.extend([0, 3, 0, 17, 0, 0, 0, 1, 0, stream, 0, 0, 0, 0, 0, 50, 1, 0, 0, 0]);
            }
            packet
        };
        assert_eq!(streams(&packet(7)).collect::<Vec<_>>(), [7, 8]);
        let taken = (0..40).step_by(2).filter(|at| connection.admits(&packet(*at))).count();
        assert_eq!(taken, STREAMS_MAX / 2);
        assert!(connection.admits(&packet(0)), "known streams still pass");
        for hostile in [&[][..], &[0; 12], &[0; 16], &[0xff; 40], &packet(0)[..50]] {
            streams(hostile).for_each(drop);
        }
    }
}
