//! Consent checks (RFC 7675): media goes to a new address only after it answers a STUN request.
//! Otherwise a spoofed source address could direct a stream at a third party.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use str0m::config::CryptoProvider;

/// Whether the transport is TCP, and the peer's address.
pub(crate) type Way = (bool, SocketAddr);

/// Retransmission interval of an unanswered check.
const ASK_AGAIN: Duration = Duration::from_millis(100);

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
const HEAD_BYTES: u16 = 4;
const INTEGRITY_BYTES: u16 = 20;
const FINGERPRINT_BYTES: u16 = 4;

#[derive(Clone, Copy, Debug)]
struct Asked {
    way: Way,
    id: [u8; 12],
    at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Consent {
    handshake: Option<Way>,
    mixed: bool,
    asked: Option<Asked>,
}

/// Both ICE ufrags and the remote password, which authenticate a check (RFC 8445 §7.2.2).
pub(crate) struct Names<'a> {
    pub(crate) ours: &'a str,
    pub(crate) theirs: &'a str,
    pub(crate) password: &'a str,
}

impl Consent {
    /// Records that DTLS handshake packets are sent to this address.
    pub(crate) fn shake(&mut self, way: Way) {
        self.mixed |= self.handshake.is_some_and(|before| before != way);
        self.handshake = Some(way);
    }

    /// Whether the whole handshake used one address. Completing it then proves that the peer
    /// receives there.
    pub(crate) fn is_shaken(&self) -> bool {
        !self.mixed
    }

    /// The address of the pending check, or else that of the handshake.
    pub(crate) fn sought(&self) -> Option<Way> {
        self.asked.map(|asked| asked.way).or(self.handshake)
    }

    /// When the pending check is due for retransmission.
    pub(crate) fn again_at(&self) -> Option<Instant> {
        self.asked.map(|asked| asked.at + ASK_AGAIN)
    }

    /// The check to send to this address, or `None` if one was sent within [`ASK_AGAIN`].
    pub(crate) fn ask(
        &mut self,
        way: Way,
        names: &Names<'_>,
        crypto: &CryptoProvider,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let before = self.asked.filter(|asked| asked.way == way);
        if before.is_some_and(|asked| now < asked.at + ASK_AGAIN) {
            return None;
        }
        let mut id = before.map_or([0; 12], |asked| asked.id);
        if before.is_none() {
            getrandom::fill(&mut id).ok()?;
        }
        self.asked = Some(Asked { way, id, at: now });
        request(id, names, crypto)
    }

    /// Whether `data` answers the pending check and arrived from the checked address.
    pub(crate) fn is_answer(&mut self, way: Way, data: &[u8]) -> bool {
        let Some(asked) = self.asked.filter(|asked| asked.way == way) else { return false };
        let answers = data.starts_with(&BINDING_SUCCESS) && data.get(8..20) == Some(&asked.id[..]);
        if answers {
            self.asked = None;
        }
        answers
    }
}

/// A STUN Binding request (RFC 8489 §5) from the controlled agent.
fn request(id: [u8; 12], names: &Names<'_>, crypto: &CryptoProvider) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(128);
    out.extend(BINDING_REQUEST);
    out.extend([0, 0]);
    out.extend(MAGIC_COOKIE);
    out.extend(id);
    attribute(&mut out, USERNAME, format!("{}:{}", names.theirs, names.ours).as_bytes())?;
    // Peer-reflexive priority, although this never becomes a candidate.
    attribute(&mut out, PRIORITY, &(110_u32 << 24).to_be_bytes())?;
    attribute(&mut out, ICE_CONTROLLED, &[0; 8])?;
    // For each of the last two attributes, the length covers the message up to its own end.
    set_length(&mut out, HEAD_BYTES + INTEGRITY_BYTES)?;
    let integrity = crypto.sha1_hmac_provider.sha1_hmac(names.password.as_bytes(), &[&out]);
    attribute(&mut out, MESSAGE_INTEGRITY, &integrity)?;
    set_length(&mut out, HEAD_BYTES + FINGERPRINT_BYTES)?;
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
#[allow(clippy::disallowed_methods, reason = "tests begin at some time")]
mod tests {
    use str0m::ice::StunMessage;

    use super::*;

    const NAMES: Names<'_> = Names { ours: "node", theirs: "viewer", password: "a-long-password" };

    fn way(port: u16) -> Way {
        (false, SocketAddr::from(([192, 0, 2, 1], port)))
    }

    #[test]
    fn who_gets_the_question_alone_can_answer_it() {
        let (crypto, now) = (crate::egress::keys::provider(), Instant::now());
        let mut consent = Consent::default();
        let asked = consent.ask(way(1), &NAMES, &crypto, now).unwrap();
        let hmac = |key: &[u8], parts: &[&[u8]]| crypto.sha1_hmac_provider.sha1_hmac(key, parts);
        let request = StunMessage::parse(&asked).unwrap();
        assert!(request.is_binding_request() && request.verify(b"a-long-password", hmac));
        assert_eq!(request.split_username(), Some(("viewer", "node")));
        let mut reply = [0; 256];
        let answer = StunMessage::binding_reply(request.trans_id(), way(1).1);
        let length = answer.to_bytes(Some(b"a-long-password"), &mut reply, hmac).unwrap();
        let reply = &reply[..length];
        assert!(consent.ask(way(1), &NAMES, &crypto, now).is_none(), "it has just been asked");
        assert!(!consent.is_answer(way(2), reply), "from elsewhere");
        let mut guess = reply.to_vec();
        guess[19] ^= 1;
        assert!(!consent.is_answer(way(1), &guess));
        let again = consent.ask(way(1), &NAMES, &crypto, now + ASK_AGAIN).unwrap();
        assert_eq!(again, asked, "either answer will do");
        assert!(consent.is_answer(way(1), reply));
        assert!(!consent.is_answer(way(1), reply), "once");
    }

    #[test]
    fn a_handshake_shows_its_way_if_all_of_it_went_there() {
        let mut consent = Consent::default();
        consent.shake(way(1));
        consent.shake(way(1));
        assert!(consent.is_shaken());
        consent.shake(way(2));
        consent.shake(way(1));
        assert!(!consent.is_shaken());
    }
}
