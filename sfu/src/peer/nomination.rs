//! Answers a DTLS handshake before the peer has nominated its path.
//!
//! Chromium begins the handshake after its first check, and nominates with the next, 50 ms later.
//! str0m would hold the answer until then.

use std::net::SocketAddr;

use str0m::Input;
use str0m::ice::{StunMessage, TransId};
use str0m::net::{Protocol, Receive};

use super::{Out, Peer};
use crate::now::Now;

/// The first byte of a DTLS handshake record.
const DTLS_HANDSHAKE: u8 = 22;
/// Enough for two ufrags of the greatest length.
const CHECK_BYTES_MAX: usize = 640;

impl Peer {
    /// Nominates the path of a first handshake record for the peer, if a check has passed there.
    /// The peer's own nominations count as always.
    pub(super) fn nominate_by_handshake(
        &mut self,
        (protocol, source, local): (Protocol, SocketAddr, SocketAddr),
        data: &[u8],
        now: Now,
        out: &mut Out<'_>,
    ) -> Option<()> {
        let input_of = |data| {
            let receive = Receive::new(protocol, source, local, data).ok()?;
            Some(Input::Receive(now.instant, receive))
        };
        let is_first =
            self.is_half_open() && self.path.is_none() && data.first() == Some(&DTLS_HANDSHAKE);
        if !is_first || !self.rtc.accepts(&input_of(data)?) {
            return None;
        }
        let check = self.nominating_check()?;
        let queued = out.engine.len();
        self.input(input_of(&check)?, now, out);
        // The peer has not asked for the response.
        let id = check.get(4..20);
        out.engine.extract_if(queued.., |sent| sent.contents.get(4..20) == id).for_each(drop);
        Some(())
    }

    fn nominating_check(&mut self) -> Option<Vec<u8>> {
        let ours = self.rtc.direct_api().local_ice_credentials();
        let username = format!("{}:{}", ours.ufrag, self.offer.credentials().0);
        // The path keeps the priority that it has.
        let message = StunMessage::binding_request(&username, TransId::new(), true, 0, 1, true);
        let sign =
            |key: &[u8], parts: &[&[u8]]| self.crypto.sha1_hmac_provider.sha1_hmac(key, parts);
        let mut check = vec![0; CHECK_BYTES_MAX];
        let length = message.to_bytes(Some(ours.pass.as_bytes()), &mut check, sign).ok()?;
        check.truncate(length);
        Some(check)
    }
}
