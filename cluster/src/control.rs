//! The control protocol: requests between members other than Raft's, and join requests.
//! The tasks that answer them are in `cluster`.

pub mod holder;
pub(crate) mod join;
pub(crate) mod messages;

/// Fuzz entry point: decodes `bytes` as every message that the cluster port accepts.
#[doc(hidden)]
pub fn read_as_everything(bytes: &[u8]) {
    use crate::transport::{hello::Hello, raft_messages, wire::decode};
    let _ = decode::<Hello>(bytes);
    let _ = decode::<messages::Request>(bytes);
    let _ = decode::<messages::Response>(bytes);
    crate::feed::read_as_everything(bytes);
    let _ = decode::<messages::JoinRequest>(bytes);
    let _ = decode::<messages::JoinResponse>(bytes);
    let _ = decode::<raft_messages::RaftRequest>(bytes);
    let _ = decode::<raft_messages::RaftResponse>(bytes);
    let _ = crate::identity::Request::read(bytes);
    let _ = crate::identity::CertificateInfo::read(&bytes.into());
    if let Ok(text) = std::str::from_utf8(bytes) {
        let _ = text.parse::<crate::identity::JoinToken>();
        let _ = crate::identity::Subject::from_uri(text);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            super::read_as_everything(&bytes);
        }
    }
}
