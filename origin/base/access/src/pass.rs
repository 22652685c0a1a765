//! Passes: signed path elements that stand for a token in HLS addresses.
//!
//! A shared pass (`s…`) is the same for all viewers of a stream, so caches serve them from one
//! copy. A personal pass (`p…`) ends with its token.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use crate::leases::Lease;
use crate::question::TokenId;

/// The shared pass changes this often, and stays valid for one more period: players never read the
/// multivariant playlist again.
const PERIOD_SECONDS: u64 = 12 * 3_600;
pub(crate) const SIGNATURE_BYTES: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Pass {
    /// Unix seconds.
    pub(crate) expires: u64,
    pub(crate) personal: Option<Personal>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Personal {
    pub(crate) token: Option<TokenId>,
    /// `max` is 0 if the viewer's sessions are not counted.
    pub(crate) lease: Lease,
}

impl Pass {
    pub(crate) fn shared(now: u64) -> Self {
        Self { expires: (now / PERIOD_SECONDS + 2) * PERIOD_SECONDS, personal: None }
    }

    fn numbers(&self) -> Vec<u64> {
        let personal = self.personal.iter().flat_map(|Personal { token, lease }| {
            [
                token.map_or(0, |id| id.0),
                lease.holder,
                lease.max.into(),
                lease.session,
                lease.client,
            ]
        });
        [self.expires].into_iter().chain(personal).collect()
    }

    fn from_numbers(kind: &str, numbers: &[u64]) -> Option<Self> {
        match (kind, numbers) {
            ("s", &[expires]) => Some(Self { expires, personal: None }),
            ("p", &[expires, token, holder, max, session, client]) => {
                let max = u32::try_from(max).ok()?;
                let lease = Lease { holder, max, session, client, is_replaceable: true };
                let token = (token != 0).then_some(TokenId(token));
                Some(Self { expires, personal: Some(Personal { token, lease }) })
            }
            _ => None,
        }
    }
}

/// Signs passes. All nodes of a cluster have the same; it cannot sign tokens.
pub(crate) struct PassKey(hmac::Key);

impl PassKey {
    pub(crate) fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    /// Signs `bytes` for `context`, which contains no zero byte.
    pub(crate) fn sign(&self, context: &str, bytes: &[u8]) -> [u8; SIGNATURE_BYTES] {
        let mut signer = hmac::Context::with_key(&self.0);
        [context.as_bytes(), &[0], bytes].iter().for_each(|part| signer.update(part));
        signer.sign().as_ref().first_chunk().copied().unwrap_or_default()
    }

    pub(crate) fn write(&self, stream: &str, pass: &Pass) -> String {
        let mut bytes: Vec<u8> = pass.numbers().into_iter().flat_map(u64::to_be_bytes).collect();
        bytes.extend(self.sign(stream, &bytes));
        let kind = if pass.personal.is_some() { 'p' } else { 's' };
        format!("{kind}{}", BASE64_URL_SAFE_NO_PAD.encode(bytes))
    }

    /// The pass, if this key signed it for `stream`.
    pub(crate) fn read(&self, stream: &str, text: &str) -> Option<Pass> {
        let (kind, text) = text.split_at_checked(1)?;
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (signed, signature) = bytes.split_last_chunk::<SIGNATURE_BYTES>()?;
        verify_slices_are_equal(signature, &self.sign(stream, signed)).ok()?;
        let numbers: Vec<_> =
            signed.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect();
        Pass::from_numbers(kind, &numbers)
    }
}
