//! The session of a fallback, which feeds a stream while that has no publisher.
//!
//! The cluster records a stream's session with each claim. A fallback's id has a mark, so every node
//! knows it from the same log entry, and the record keeps the form that older releases read.

use headwater_media::{SessionId, WallTime};

/// How a fallback's id begins. One random id in 2^56 does too.
const MARK: [u8; 7] = *b"\xfa\x11\xba\xc6\x00\x00\x00";
/// After the mark: when the publisher left, in milliseconds since 1970. The rest is random.
const TIME_BYTES: usize = 6;

/// What the cluster knows of a running fallback.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FallbackSession {
    /// `None` before the stream's first publisher.
    pub publisher_left: Option<WallTime>,
}

impl FallbackSession {
    /// `None` for a publisher's session.
    #[must_use]
    pub fn of(id: SessionId) -> Option<Self> {
        let bytes = id.to_bytes();
        let time = bytes.strip_prefix(&MARK)?.iter().take(TIME_BYTES);
        let millis = time.fold(0, |millis, byte| millis << 8 | i64::from(*byte));
        Some(Self { publisher_left: (millis > 0).then(|| WallTime(millis * 1_000)) })
    }

    /// An id for one claim. The cluster takes a claim with a known id for a repeat.
    #[must_use]
    pub fn id(self, nonce: u32) -> SessionId {
        let millis = self.publisher_left.map_or(0, |left| (left.micros() / 1_000).max(1));
        let time = millis.to_be_bytes().into_iter().skip(size_of::<i64>() - TIME_BYTES);
        let mut bytes = MARK.into_iter().chain(time).chain(nonce.to_le_bytes());
        SessionId::from_random(std::array::from_fn(|_| bytes.next().unwrap_or(0)))
    }
}

/// Whether a session is a fallback's.
#[must_use]
pub fn is_fallback(id: SessionId) -> bool {
    FallbackSession::of(id).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_says_when_the_publisher_left_and_differs_for_each_claim() {
        for publisher_left in [None, Some(WallTime(1_800_000_000_123_000))] {
            let session = FallbackSession { publisher_left };
            assert_eq!(FallbackSession::of(session.id(7)), Some(session));
            assert_ne!(session.id(7), session.id(8));
        }
        assert!(!is_fallback(SessionId::from_random([0xfa; 16])));
    }

    #[test]
    fn the_form_that_the_cluster_stores_stays() {
        let session = FallbackSession { publisher_left: Some(WallTime(0x0102_0304_0506 * 1_000)) };
        assert_eq!(session.id(0x0009_0807).to_string(), "fa11bac6000000010203040506070809");
    }
}
