//! Sends a segment that is still growing, part by part, as low-latency DASH players expect.

use std::fmt;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use headwater_access::request::HttpRequest;
use http::header::RANGE;
use http::{Method, Request, Response, StatusCode, Version};
use http_body::{Body, Frame};

use super::path::{Resource, Route, Target};
use super::readiness::is_being_transcoded;
use super::renditions::{self, FAR_BACKLOG};
use super::serve::HlsService;
use super::wait::{Check, wait_until};
use super::{admission, reply};
use crate::packager::snapshot::SegmentState;
use crate::packager::{Rendition, Rope, StreamRenditions};

/// The segment will not be completed. The response must be aborted, so that no cache keeps it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Truncated;

impl fmt::Display for Truncated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the segment will not be completed")
    }
}

impl std::error::Error for Truncated {}

/// The bytes of the finished segment, each part as soon as it exists.
pub struct GrowingBody(BoxStream<'static, Result<Bytes, Truncated>>);

impl Body for GrowingBody {
    type Data = Bytes;
    type Error = Truncated;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Truncated>>> {
        self.0.poll_next_unpin(context).map_ok(Frame::data)
    }
}

impl HlsService {
    /// Whether `path` is that of a segment which is still growing.
    #[must_use]
    pub fn is_growing(&self, path: &str) -> bool {
        self.open_segment(path).is_some()
    }

    /// The response to a plain `GET` of a growing segment. `None` for any other request, which
    /// [`Self::handle`] answers; for such a segment, once it is complete.
    #[must_use]
    pub fn handle_growing<B>(
        &self,
        request: &Request<B>,
        peer: IpAddr,
    ) -> Option<Response<GrowingBody>> {
        let (target, stream, rendition, msn) = self.open_segment(request.uri().path())?;
        let http = HttpRequest { peer, uri: request.uri(), headers: request.headers() };
        // HTTP/1.0 cannot tell an aborted response from a complete one.
        let is_plain = request.method() == Method::GET
            && request.version() >= Version::HTTP_11
            && !http.headers.contains_key(RANGE);
        if !is_plain
            || !admission::is_entitled(&self.access, &target, http)
            || self.access.count_request(|| http.address(&self.access)).is_err()
        {
            return None;
        }
        renditions::request(&stream, Some(rendition.name().as_str()), FAR_BACKLOG);
        self.observe(&target, http.uri, http.headers);
        self.counters.count(Route::Segment, StatusCode::OK, 0);
        let head = reply::growing(rendition.kind()).into_response();
        let parts = stream::try_unfold(
            (self.clone(), rendition, 0),
            move |(service, rendition, index)| async move {
                let part = service.next_part(&rendition, msn, index).await?;
                Ok(part.map(|part| (part, (service, rendition, index + 1))))
            },
        );
        let pieces = parts.flat_map(|part: Result<Rope, Truncated>| {
            stream::iter(part.map_or_else(
                |error| vec![Err(error)],
                |part| part.pieces().iter().cloned().map(Ok).collect(),
            ))
        });
        Some(head.map(|_| GrowingBody(pieces.boxed())))
    }

    fn open_segment(
        &self,
        path: &str,
    ) -> Option<(Target, Arc<StreamRenditions>, Arc<Rendition>, u64)> {
        // Most requests are for playlists and parts, and must not pay for parsing.
        if path.strip_suffix(".m4s")?.rsplit('/').next()?.contains('.') {
            return None;
        }
        let target = Target::parse(path).ok()?;
        let Resource::Segment { rendition, msn } = &target.resource else { return None };
        let stream = self.packager.get(&target.stream)?;
        let (rendition, msn) = (stream.get(rendition)?, *msn);
        let is_open = rendition.version().snapshot().find(msn).is_some_and(|it| it.is_open());
        (is_open || is_being_transcoded(&stream, &rendition, msn))
            .then_some((target, stream, rendition, msn))
    }

    /// Waits for part `index` of segment `msn`; `None` if the segment is complete without it.
    async fn next_part(
        &self,
        rendition: &Rendition,
        msn: u64,
        index: usize,
    ) -> Result<Option<Rope>, Truncated> {
        let check = |_: &mut Vec<_>| {
            let version = rendition.version();
            let snapshot = version.snapshot();
            match snapshot.find(msn).map(|segment| (segment.parts.get(index), segment.state)) {
                Some((Some(part), _)) => Check::Done(Ok(Some(part.data.clone()))),
                Some((None, SegmentState::Complete(_))) => Check::Done(Ok(None)),
                Some((None, SegmentState::Open)) => Check::Wait(self.blocking_timeout(snapshot)),
                None if snapshot.segments.last().is_none_or(|last| last.seq.0 < msn) => {
                    Check::Wait(self.options.ready_timeout)
                }
                Some((None, SegmentState::Gap(_))) | None => Check::Done(Err(Truncated)),
            }
        };
        let part = wait_until(&self.waiting, vec![rendition.changes()], check)
            .await
            .map_err(|_| Truncated)??;
        self.counters.count_bytes(Route::Segment, part.as_ref().map_or(0, Rope::len));
        Ok(part)
    }
}
