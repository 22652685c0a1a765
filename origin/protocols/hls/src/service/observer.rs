//! Tells the node about players that start, and about requests that carry CMCD.

use std::net::IpAddr;

use headwater_access::request::HttpRequest;
use headwater_media::StreamName;
use http::header::HeaderName;
use http::{HeaderMap, Uri};

use super::path::{Resource, Target};
use super::serve::HlsService;

static SESSION_HEADER: HeaderName = HeaderName::from_static("cmcd-session");

/// A request by a client that may play the stream.
#[non_exhaustive]
pub struct MediaRequest<'a> {
    /// The stream.
    pub stream: &'a StreamName,
    /// The rendition, segment and part, if it asks for media. A whole segment counts as its part 0.
    pub media: Option<(&'a str, u64, u64)>,
    /// Its query.
    pub query: Option<&'a str>,
    /// Its headers.
    pub headers: &'a HeaderMap,
}

/// Gets the requests that carry CMCD, when they arrive. Must not block.
pub trait RequestObserver: Send + Sync {
    /// Takes one request.
    fn observe(&self, request: &MediaRequest<'_>);

    /// A client asks for a stream's first playlist or its manifest, with or without CMCD.
    fn observe_start(&self, _stream: &StreamName, _client: IpAddr) {}
}

impl HlsService {
    pub(super) fn observe_start(&self, target: &Target, http: HttpRequest<'_>) {
        if let (Resource::Multivariant | Resource::Manifest, Some(observer)) =
            (&target.resource, &self.observer)
        {
            observer.observe_start(&target.stream, http.address(&self.access));
        }
    }

    pub(super) fn observe(&self, target: &Target, uri: &Uri, headers: &HeaderMap) {
        let query = uri.query();
        let has_cmcd = || {
            query.is_some_and(|query| query.contains("CMCD="))
                || headers.contains_key(&SESSION_HEADER)
        };
        let Some(observer) = self.observer.as_ref().filter(|_| has_cmcd()) else { return };
        let media = match &target.resource {
            Resource::Segment { rendition, msn } => Some((rendition.as_str(), *msn, 0)),
            Resource::Part { rendition, msn, part } => Some((rendition.as_str(), *msn, *part)),
            _ => None,
        };
        observer.observe(&MediaRequest { stream: &target.stream, media, query, headers });
    }
}
