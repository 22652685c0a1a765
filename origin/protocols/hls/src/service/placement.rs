//! Sends a starting player on to another node, and tells the node what its players take.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use headwater_access::request::HttpRequest;
use headwater_live::placer::{Placer, Start, StartKind};
use headwater_media::{MediaKind, StreamName};
use http::{Request, StatusCode, Version};

use super::admission::{self, Identified};
use super::path::{Resource, Target};
use super::reply::{self, Reply};
use super::serve::HlsService;
use crate::packager::Packager;
use crate::packager::multivariant::Entry;

/// The node's placer, for one listener.
#[derive(Clone)]
pub(super) struct Placement {
    placer: Arc<dyn Placer>,
    is_tls: bool,
}

/// A player's first request, on a node that may send it on.
pub(super) struct Newcomer<'a> {
    placer: &'a dyn Placer,
    start: Start<'a>,
}

impl Newcomer<'_> {
    /// The redirect, if another node should take it. `client` is `None` if anybody may play.
    pub(super) fn redirect(&self, client: Option<&Identified>) -> Option<Reply> {
        let location = self.placer.send_on(&self.start, client.map(Identified::grant))?;
        Some(reply::redirect(StatusCode::TEMPORARY_REDIRECT, &location))
    }

    /// Its playlist, unless those who waited for the stream with it have filled the node.
    pub(super) fn serve(&self, playlist: Reply, client: Option<&Identified>) -> Reply {
        self.redirect(client).unwrap_or_else(|| {
            self.placer.note_start(&self.start);
            playlist
        })
    }
}

#[doc(hidden)]
impl HlsService {
    /// Asks `placer` about each player that starts. `is_tls` says whether this serves HTTPS.
    #[must_use]
    pub fn with_placer(mut self, placer: Arc<dyn Placer>, is_tls: bool) -> Self {
        self.placement = Some(Placement { placer, is_tls });
        self
    }

    /// Counts the bytes of all bodies.
    #[must_use]
    pub fn sent_bytes(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.counters.sent_bytes)
    }

    /// The redirect for a starting player that the node must refuse, if another node takes it.
    pub async fn redirect_refused(&self, request: &Request<()>, peer: IpAddr) -> Option<Reply> {
        let target = Target::parse(request.uri().path()).ok()?;
        let http = HttpRequest { peer, uri: request.uri(), headers: request.headers() };
        let newcomer = self.newcomer(&target, http, request.version())?;
        let redirect = self.identify_and_redirect(&newcomer, &target).await;
        match &redirect {
            Some(reply) => self.counters.count(target.resource.route(), reply.status(), 0),
            None => newcomer.placer.note_refusal(&newcomer.start),
        }
        redirect
    }

    async fn identify_and_redirect(
        &self,
        newcomer: &Newcomer<'_>,
        target: &Target,
    ) -> Option<Reply> {
        let http = newcomer.start.http;
        if !newcomer.placer.is_misplaced(&newcomer.start) {
            return None;
        }
        if let Err(refusal) = self.access.count_request(|| http.address(&self.access)) {
            return Some(admission::refused(&refusal));
        }
        if admission::is_entitled(&self.access, target, http) {
            return newcomer.redirect(None);
        }
        match admission::identify(&self.access, target, http).await {
            Ok(client) => newcomer.redirect(Some(&client)),
            Err(refusal) => Some(refusal),
        }
    }

    /// `None` for any other request. One with a pass is from a player that is under way.
    pub(super) fn newcomer<'a>(
        &'a self,
        target: &'a Target,
        http: HttpRequest<'a>,
        version: Version,
    ) -> Option<Newcomer<'a>> {
        let kind = match (&target.resource, &target.pass) {
            (Resource::Multivariant, None) => StartKind::Hls,
            (Resource::Manifest, None) => StartKind::Dash,
            _ => return None,
        };
        let Placement { placer, is_tls } = self.placement.as_ref()?;
        let is_http_1_0 = version < Version::HTTP_11;
        let start = Start { kind, stream: &target.stream, http, is_tls: *is_tls, is_http_1_0 };
        Some(Newcomer { placer: &**placer, start })
    }
}

/// What a viewer of a stream's best video and audio is sent, in bits per second. `None` until this
/// node has some of the stream.
#[doc(hidden)]
#[must_use]
pub fn viewer_bitrate(packager: &Packager, stream: &StreamName) -> Option<u64> {
    let renditions = packager.get(stream)?.list();
    let highest = |kind| {
        let of_kind = renditions.iter().filter(|rendition| rendition.kind() == kind);
        let entries = of_kind.filter_map(|it| Entry::of(it.name(), it.version().snapshot()));
        entries.map(|entry| entry.average).max().unwrap_or(0)
    };
    Some(highest(MediaKind::Video) + highest(MediaKind::Audio)).filter(|bitrate| *bitrate > 0)
}
