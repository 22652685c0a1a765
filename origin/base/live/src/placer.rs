//! What the HTTP protocols ask before they start a client: whether another node should take it.

use headwater_access::Grant;
use headwater_access::request::HttpRequest;
use headwater_media::StreamName;

/// The requests that may be sent on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StartKind {
    /// For a multivariant playlist.
    Hls,
    /// For a manifest, which a player also polls.
    Dash,
    Whep,
    Whip,
}

/// A request that starts to play or publish.
#[derive(Clone, Copy)]
pub struct Start<'a> {
    pub kind: StartKind,
    pub stream: &'a StreamName,
    pub http: HttpRequest<'a>,
    /// It came to the HTTPS listener.
    pub is_tls: bool,
    /// It came by HTTP/1.0, as from a proxy that adds no header.
    pub is_http_1_0: bool,
}

/// Finds a node with room. No method waits.
pub trait Placer: Send + Sync {
    /// Whether [`Self::send_on`] may name a node. Cheap, for before the client's credentials are checked.
    fn is_misplaced(&self, start: &Start<'_>) -> bool;

    /// The address of the same request at a better node. `grant` is `None` if anybody may make it.
    fn send_on(&self, start: &Start<'_>, grant: Option<&Grant>) -> Option<String>;

    /// The same for a client that has met a limit here.
    fn send_on_refused(&self, start: &Start<'_>, grant: &Grant) -> Option<String>;

    /// The client is served here.
    fn note_start(&self, start: &Start<'_>);

    /// The client is refused for lack of room.
    fn note_refusal(&self, start: &Start<'_>);
}
