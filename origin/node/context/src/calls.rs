//! The table of calls between nodes, and which capability answers each.
//!
//! A call's first byte is its kind. The calls of access control have no such byte: they are JSON.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_cluster::id::NodeId;

use crate::Capability;

macro_rules! call_kinds {
    ($($(#[$doc:meta])+ $kind:ident = $byte:literal,)+) => {
        /// What a call asks for. Released nodes know these bytes, so none may change or be reused.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
        #[repr(u8)]
        pub enum CallKind {
            $($(#[$doc])+ $kind = $byte,)+
        }

        impl CallKind {
            const ALL: &[Self] = &[$(Self::$kind),+];
        }

        $(const _: () = assert!($byte.is_ascii_alphabetic(), "a JSON object begins with no letter");)+
    };
}

call_kinds! {
    /// A relay hands its audit entries to an origin. JSON follows.
    AuditEntries = b'A',
    /// Like [`Self::PostWebhook`], with a line for each of several events.
    PostWebhooks = b'B',
    /// An origin has the leader change settings. The rest is sealed, so no relay can make one.
    ChangeSettings = b'C',
    /// Ends a session on whichever node has it. JSON follows.
    EndSession = b'D',
    /// Posts an event to a stream's owner, or copies its state to another origin. JSON follows.
    StreamEvents = b'E',
    /// Has a stream's owner end its fallback. The stream's name follows.
    EndFallback = b'F',
    /// A relay asks its origin for a stream's history in the whole cluster. The name follows.
    ClusterHistory = b'G',
    /// Asks for a node's history of a stream, whose name follows.
    StreamHistory = b'H',
    /// A relay has its origin claim a stream, or lend it settings. JSON follows.
    RelayOwner = b'I',
    /// A relay tells its origin that it uploads a recording, or has done so. JSON follows.
    RecordingUpload = b'J',
    /// Asks for a content key, or for the end of a clear broadcast. JSON follows.
    ContentKey = b'K',
    /// Asks an origin about the streams that it owns. JSON follows.
    OwnedStreams = b'L',
    /// Has an origin leave a source to the caller, or asks whether it would. JSON follows.
    MoveSource = b'M',
    /// Has a node apply the stored token key.
    NewTokenKey = b'N',
    /// A relay has an origin post a webhook. The webhook's id, a space and the event follow.
    PostWebhook = b'O',
    /// Asks an origin for its pulls and pushes. A stream's name follows, or nothing for all.
    ListRemotes = b'P',
    /// Asks for a node's figures of playback quality.
    PlaybackQuality = b'Q',
    /// Any call about rooms.
    Room = b'R',
    /// Tells the origin that pulls a stream, whose name follows, that it has viewers.
    SourceViewers = b'S',
    /// Has the parent add its hop to a trace. JSON follows.
    Trace = b'T',
    /// A relay asks its origin for all other nodes' figures of playback quality. JSON follows.
    ClusterQuality = b'U',
    /// Asks an origin for the command version of each node that it has heard from.
    NodeVersions = b'V',
    /// A WebRTC request for a session or a stream on another node. JSON follows.
    WebRtc = b'W',
    /// Any call about the nodes' loads. Compressed JSON follows.
    Loads = b'X',
    /// Asks for a node's figures of one step of the history. Its number follows, big-endian.
    HistoryStep = b'Y',
    /// A relay has its origin fill an ad break. JSON follows.
    FillAdBreak = b'a',
    /// A relay has its origin change a stream's shared value. JSON follows.
    StreamValue = b'v',
}

impl CallKind {
    /// The first byte of such a call.
    pub const fn byte(self) -> u8 {
        self as u8
    }

    /// A whole call of this kind.
    pub fn with_body(self, body: &[u8]) -> Vec<u8> {
        [&[self.byte()], body].concat()
    }

    /// A call's kind and body; `None` unless its first byte is in the table.
    pub fn split(call: &[u8]) -> Option<(Self, &[u8])> {
        let (first, body) = call.split_first()?;
        let kind = Self::ALL.iter().find(|kind| kind.byte() == *first)?;
        Some((*kind, body))
    }
}

/// A mistake in the capabilities' [`calls`](Capability::calls), with which no node starts.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AnswererError {
    #[error("two capabilities answer the call {0:?}")]
    Twice(CallKind),
    #[error("no capability answers the call {0:?}")]
    Missing(CallKind),
}

/// Exactly one capability for each kind of call.
pub struct Answerers(HashMap<CallKind, Arc<dyn Capability>>);

impl Answerers {
    pub fn new(capabilities: &[Arc<dyn Capability>]) -> Result<Self, AnswererError> {
        let mut answerers = HashMap::new();
        for capability in capabilities {
            for kind in capability.calls() {
                if answerers.insert(*kind, Arc::clone(capability)).is_some() {
                    return Err(AnswererError::Twice(*kind));
                }
            }
        }
        match CallKind::ALL.iter().find(|kind| !answerers.contains_key(kind)) {
            Some(kind) => Err(AnswererError::Missing(*kind)),
            None => Ok(Self(answerers)),
        }
    }

    /// The answer to a whole call; `None` unless its first byte is in the table.
    pub async fn answer(&self, call: &[u8]) -> Option<Vec<u8>> {
        let (kind, body) = CallKind::split(call)?;
        Some(self.0.get(&kind)?.answer(kind, body).await)
    }

    /// Like [`Self::answer`], for a caller that the cluster has identified.
    pub async fn answer_node(&self, from: NodeId, call: &[u8]) -> Option<Vec<u8>> {
        let (kind, body) = CallKind::split(call)?;
        Some(self.0.get(&kind)?.answer_node(from, kind, body).await)
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use futures_util::FutureExt as _;

    use super::*;

    /// Answers with its name, the call's kind and its body.
    struct Echo(&'static str, &'static [CallKind]);

    #[async_trait]
    impl Capability for Echo {
        fn calls(&self) -> &'static [CallKind] {
            self.1
        }

        async fn answer(&self, kind: CallKind, body: &[u8]) -> Vec<u8> {
            format!("{} {kind:?} {}", self.0, String::from_utf8_lossy(body)).into_bytes()
        }
    }

    fn answerers(
        first: &'static [CallKind],
        second: &'static [CallKind],
    ) -> Result<Answerers, AnswererError> {
        Answerers::new(&[Arc::new(Echo("first", first)), Arc::new(Echo("second", second))])
    }

    #[test]
    fn released_calls_keep_their_bytes() {
        let released = [
            (b'A', CallKind::AuditEntries),
            (b'C', CallKind::ChangeSettings),
            (b'E', CallKind::StreamEvents),
            (b'H', CallKind::StreamHistory),
            (b'K', CallKind::ContentKey),
            (b'L', CallKind::OwnedStreams),
            (b'N', CallKind::NewTokenKey),
            (b'O', CallKind::PostWebhook),
            (b'P', CallKind::ListRemotes),
            (b'Q', CallKind::PlaybackQuality),
            (b'R', CallKind::Room),
            (b'S', CallKind::SourceViewers),
            (b'T', CallKind::Trace),
            (b'V', CallKind::NodeVersions),
            (b'W', CallKind::WebRtc),
            (b'Y', CallKind::HistoryStep),
        ];
        for (byte, kind) in released {
            assert_eq!(kind.with_body(b"x"), [byte, b'x']);
            assert_eq!(CallKind::split(&[byte, b'x']), Some((kind, &b"x"[..])));
        }
    }

    #[test]
    fn a_call_goes_to_its_capability_and_any_other_bytes_to_none() {
        let (first, second) = CallKind::ALL.split_at(1);
        let answerers = answerers(first, second).unwrap();
        let answer = |call: &[u8]| answerers.answer(call).now_or_never().unwrap();
        assert_eq!(answer(b"A[]").unwrap(), b"first AuditEntries []");
        assert_eq!(answer(b"Hcam").unwrap(), b"second StreamHistory cam");
        for other in [&b""[..], br#"{"Leases":{}}"#, br#""text""#, b"Z", b"\xff"] {
            assert_eq!(answer(other), None, "{other:?}");
        }
    }

    #[test]
    fn a_call_with_two_answerers_is_refused() {
        let refused = answerers(CallKind::ALL, &[CallKind::Room]).err();
        assert_eq!(refused, Some(AnswererError::Twice(CallKind::Room)));
    }

    #[test]
    fn a_call_without_an_answerer_is_refused() {
        let refused = answerers(&CallKind::ALL[1..], &[]).err();
        assert_eq!(refused, Some(AnswererError::Missing(CallKind::AuditEntries)));
    }
}
