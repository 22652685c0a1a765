//! Consent checks (RFC 7675): media goes to a new address only after it answers a STUN request.
//! Otherwise a spoofed source address could direct a stream at a third party.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use str0m::config::CryptoProvider;

/// Whether the transport is TCP, and the peer's address.
pub(crate) type Remote = (bool, SocketAddr);

/// Retransmission interval of an unanswered check.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const BINDING_REQUEST: [u8; 2] = [0, 1];
const BINDING_SUCCESS: [u8; 2] = [1, 1];
const MAGIC_COOKIE: [u8; 4] = [0x21, 0x12, 0xa4, 0x42];
const USERNAME: u16 = 0x0006;
const MESSAGE_INTEGRITY: u16 = 0x0008;
const PRIORITY: u16 = 0x0024;
const FINGERPRINT: u16 = 0x8028;
const ICE_CONTROLLED: u16 = 0x8029;
const FINGERPRINT_XOR: u32 = 0x5354_554e;
/// STUN header: type, length, cookie and transaction id.
const HEADER_BYTES: usize = 20;
const ATTRIBUTE_HEADER_BYTES: u16 = 4;
const INTEGRITY_BYTES: u16 = 20;
const FINGERPRINT_BYTES: u16 = 4;

#[derive(Clone, Copy, Debug)]
struct PendingCheck {
    remote: Remote,
    id: [u8; 12],
    at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Consent {
    handshake: Option<Remote>,
    handshake_moved: bool,
    pending: Option<PendingCheck>,
}

/// Both ICE ufrags and the remote password, which authenticate a check (RFC 8445 §7.2.2).
pub(crate) struct Credentials<'a> {
    pub(crate) ours: &'a str,
    pub(crate) theirs: &'a str,
    pub(crate) password: &'a str,
}

impl Consent {
    /// Records that DTLS handshake packets are sent to this address.
    pub(crate) fn record_handshake(&mut self, remote: Remote) {
        self.handshake_moved |= self.handshake.is_some_and(|previous| previous != remote);
        self.handshake = Some(remote);
    }

    /// Whether the whole handshake used one address. Completing it then proves that the peer
    /// receives there.
    pub(crate) fn is_handshake_verified(&self) -> bool {
        !self.handshake_moved
    }

    /// The address of the pending check, or else that of the handshake.
    pub(crate) fn candidate(&self) -> Option<Remote> {
        self.pending.map(|pending| pending.remote).or(self.handshake)
    }

    /// When the pending check is due for retransmission.
    pub(crate) fn retry_at(&self) -> Option<Instant> {
        self.pending.map(|pending| pending.at + RETRY_INTERVAL)
    }

    /// The check to send to this address, or `None` if one was sent within [`RETRY_INTERVAL`].
    pub(crate) fn check(
        &mut self,
        remote: Remote,
        credentials: &Credentials<'_>,
        crypto: &CryptoProvider,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let previous = self.pending.filter(|pending| pending.remote == remote);
        if previous.is_some_and(|pending| now < pending.at + RETRY_INTERVAL) {
            return None;
        }
        let mut id = previous.map_or([0; 12], |pending| pending.id);
        if previous.is_none() {
            getrandom::fill(&mut id).ok()?;
        }
        self.pending = Some(PendingCheck { remote, id, at: now });
        request(id, credentials, crypto)
    }

    /// Whether `data` answers the pending check and arrived from the checked address.
    pub(crate) fn is_response(&mut self, remote: Remote, data: &[u8]) -> bool {
        let Some(pending) = self.pending.filter(|pending| pending.remote == remote) else {
            return false;
        };
        let answers =
            data.starts_with(&BINDING_SUCCESS) && data.get(8..20) == Some(&pending.id[..]);
        if answers {
            self.pending = None;
        }
        answers
    }
}

/// A STUN Binding request (RFC 8489 §5) from the controlled agent.
fn request(
    id: [u8; 12],
    credentials: &Credentials<'_>,
    crypto: &CryptoProvider,
) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(128);
    out.extend(BINDING_REQUEST);
    out.extend([0, 0]);
    out.extend(MAGIC_COOKIE);
    out.extend(id);
    attribute(
        &mut out,
        USERNAME,
        format!("{}:{}", credentials.theirs, credentials.ours).as_bytes(),
    )?;
    // Peer-reflexive priority, although this never becomes a candidate.
    attribute(&mut out, PRIORITY, &(110_u32 << 24).to_be_bytes())?;
    attribute(&mut out, ICE_CONTROLLED, &[0; 8])?;
    // For each of the last two attributes, the length covers the message up to its own end.
    set_length(&mut out, ATTRIBUTE_HEADER_BYTES + INTEGRITY_BYTES)?;
    let integrity = crypto.sha1_hmac_provider.sha1_hmac(credentials.password.as_bytes(), &[&out]);
    attribute(&mut out, MESSAGE_INTEGRITY, &integrity)?;
    set_length(&mut out, ATTRIBUTE_HEADER_BYTES + FINGERPRINT_BYTES)?;
    let fingerprint = crc32fast::hash(&out) ^ FINGERPRINT_XOR;
    attribute(&mut out, FINGERPRINT, &fingerprint.to_be_bytes())?;
    Some(out)
}

fn attribute(out: &mut Vec<u8>, kind: u16, value: &[u8]) -> Option<()> {
    out.extend(kind.to_be_bytes());
    out.extend(u16::try_from(value.len()).ok()?.to_be_bytes());
    out.extend(value);
    out.resize(out.len().next_multiple_of(4), 0);
    Some(())
}

/// Sets the message length to the current body plus `more` bytes.
fn set_length(out: &mut [u8], more: u16) -> Option<()> {
    let length = u16::try_from(out.len() - HEADER_BYTES).ok()?.checked_add(more)?;
    out.get_mut(2..4)?.copy_from_slice(&length.to_be_bytes());
    Some(())
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
mod tests {
    use str0m::ice::StunMessage;

    use super::*;

    const CREDENTIALS: Credentials<'_> =
        Credentials { ours: "node", theirs: "viewer", password: "a-long-password" };

    fn remote(port: u16) -> Remote {
        (false, SocketAddr::from(([192, 0, 2, 1], port)))
    }

    #[test]
    fn only_the_recipient_of_a_check_can_answer_it() {
        let (crypto, now) = (crate::egress::keys::provider(), Instant::now());
        let mut consent = Consent::default();
        let pending = consent.check(remote(1), &CREDENTIALS, &crypto, now).unwrap();
        let hmac = |key: &[u8], parts: &[&[u8]]| crypto.sha1_hmac_provider.sha1_hmac(key, parts);
        let request = StunMessage::parse(&pending).unwrap();
        assert!(request.is_binding_request() && request.verify(b"a-long-password", hmac));
        assert_eq!(request.split_username(), Some(("viewer", "node")));
        let mut reply = [0; 256];
        let answer = StunMessage::binding_reply(request.trans_id(), remote(1).1);
        let length = answer.to_bytes(Some(b"a-long-password"), &mut reply, hmac).unwrap();
        let reply = &reply[..length];
        assert!(
            consent.check(remote(1), &CREDENTIALS, &crypto, now).is_none(),
            "a check was just sent"
        );
        assert!(!consent.is_response(remote(2), reply), "from another address");
        let mut guess = reply.to_vec();
        guess[19] ^= 1;
        assert!(!consent.is_response(remote(1), &guess));
        let again = consent.check(remote(1), &CREDENTIALS, &crypto, now + RETRY_INTERVAL).unwrap();
        assert_eq!(again, pending, "a retransmission keeps the transaction id");
        assert!(consent.is_response(remote(1), reply));
        assert!(!consent.is_response(remote(1), reply), "once");
    }

    #[test]
    fn a_handshake_verifies_an_address_only_if_it_used_no_other() {
        let mut consent = Consent::default();
        consent.record_handshake(remote(1));
        consent.record_handshake(remote(1));
        assert!(consent.is_handshake_verified());
        consent.record_handshake(remote(2));
        consent.record_handshake(remote(1));
        assert!(!consent.is_handshake_verified());
    }
}
