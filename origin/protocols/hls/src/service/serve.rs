//! [`HlsService`]: handles requests under `/hls/`, waiting for media where the protocol requires
//! it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use headwater_access::Access;
use headwater_access::request::HttpRequest;
use headwater_media::{BroadcastState, MediaKind, TrackName};
use http::header::{CONTENT_TYPE, HeaderValue, IF_NONE_MATCH, IF_RANGE, RANGE};
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, Version};

use super::admission::{self, Identified};
use super::audience;
use super::body::HlsBody;
use super::captions;
use super::counters::Counters;
use super::demand::{AudioCodec, Demand};
use super::errors::{
    bad_path, bad_request, key_unavailable, media_not_found, not_in_hls, nothing_to_list,
    source_not_started, stream_not_found, stream_pending, too_far, wait_failed,
};
use super::first_segment::FirstSegmentWait;
use super::gaps;
use super::observer::RequestObserver;
use super::path::{PathError, Query, Resource, Route, Target};
use super::placement::Placement;
use super::readiness::{
    has_transcoded, is_active, is_being_transcoded, is_settled, require_active, require_rendition,
    segments_to_start, stopped, wake_time,
};
use super::renditions::{self, FAR_BACKLOG, NEAR_BACKLOG, START_BACKLOG};
use super::reply::{self, Problem, Reply};
use super::shared_writer::SharedWriter;
use super::steering::SteeringOffer;
use super::wait::{Check, WaitError, WaitSlots, sleep_in_slot, wait_until};
use super::wait_queue::{WaitQueues, Want};
use crate::packager::multivariant::{AudioChoice, Entry, Labelled};
use crate::packager::snapshot::{Find, Reload, Snapshot};
use crate::packager::{Encoding, Flavour, Packager, Rendition, StreamRenditions, ad_breaks};

/// Settings of the HLS service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HlsOptions {
    /// `[hls] audio` (aac): the codecs in which audio is listed.
    pub audio: AudioChoice,
    /// `[limits] hls_waiting` (100,000): maximum number of requests waiting for a playlist or part.
    /// Each costs about 5 KiB over HTTP/1.1. Further requests get 503.
    pub waiting: usize,
    /// Maximum time a request waits for a stream that has just started (3 s), besides the time in
    /// which its first segment arrives.
    pub ready_timeout: Duration,
}

impl Default for HlsOptions {
    fn default() -> Self {
        Self {
            audio: AudioChoice::default(),
            waiting: 100_000,
            ready_timeout: Duration::from_secs(3),
        }
    }
}

/// Maximum wait for media that other nodes already have. Short, because the player may be able to
/// fail over to one of them.
const REMOTE_MEDIA_TIMEOUT: Duration = Duration::from_millis(700);

/// Maximum number of segments that another node may be ahead: the sequence numbers skipped by two
/// owner changes in a row.
const SEGMENTS_AHEAD_MAX: u64 = 34;
/// Polling interval while waiting for a stream's next broadcast.
const BROADCAST_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of blocking requests, in target durations.
const BLOCKING_TIMEOUT_TARGETS: u32 = 3;

/// The parts of a request, besides its target, that affect the response.
#[derive(Clone, Copy)]
pub(super) struct RequestParts<'a> {
    uri: &'a Uri,
    version: Version,
    pub(super) headers: &'a HeaderMap,
    /// False for `HEAD`, which does not count towards viewers.
    pub(super) body: bool,
    /// Set if the URL alone does not entitle the client to the response.
    pub(super) client: Option<&'a Identified>,
}

/// Serves `/hls/`. Clones are cheap and share their state.
#[derive(Clone)]
pub struct HlsService {
    pub(super) packager: Packager,
    pub(super) access: Access,
    demand: Arc<dyn Demand>,
    pub(super) options: HlsOptions,
    pub(super) waiting: Arc<WaitSlots>,
    pub(super) counters: Arc<Counters>,
    queues: Arc<WaitQueues>,
    pub(super) observer: Option<Arc<dyn RequestObserver>>,
    pub(super) placement: Option<Placement>,
    pub(super) steering: Arc<dyn Fn() -> Option<SteeringOffer> + Send + Sync>,
}

impl HlsService {
    /// A service over the streams of `packager`.
    #[must_use]
    pub fn new(
        packager: Packager,
        access: Access,
        demand: Arc<dyn Demand>,
        options: HlsOptions,
    ) -> Self {
        let (waiting, counters) = (WaitSlots::new(options.waiting), Arc::<Counters>::default());
        let queues = WaitQueues::new(Arc::clone(&waiting), Arc::clone(&counters));
        Self {
            packager,
            access,
            demand,
            options,
            waiting,
            counters,
            queues,
            observer: None,
            placement: None,
            steering: Arc::new(|| None),
        }
    }

    /// Tells `observer` about requests with CMCD.
    #[must_use]
    pub fn with_observer(self, observer: Arc<dyn RequestObserver>) -> Self {
        Self { observer: Some(observer), ..self }
    }

    /// Names a content steering server whenever `offer` has one.
    #[must_use]
    pub fn with_steering(
        self,
        offer: impl Fn() -> Option<SteeringOffer> + Send + Sync + 'static,
    ) -> Self {
        Self { steering: Arc::new(offer), ..self }
    }

    /// The streams that it serves.
    #[must_use]
    pub fn packager(&self) -> &Packager {
        &self.packager
    }

    /// Starts shutdown: requests that wait, or would have to, get 503 so that players fail over.
    pub fn close(&self) {
        self.waiting.close();
        self.packager.wake();
    }

    /// Handles a request whose path begins with `/hls/` or `/dash/`. Dropping the future cancels any wait.
    pub async fn handle<B>(&self, request: &Request<B>, peer: IpAddr) -> Response<HlsBody> {
        self.reply(request, peer).await.into_response()
    }

    /// Like [`Self::handle`], without converting to an [`http::Response`].
    pub async fn reply<B>(&self, request: &Request<B>, peer: IpAddr) -> Reply {
        let target = Target::parse(request.uri().path());
        let route = target.as_ref().map_or(Route::Unknown, |target| target.resource.route());
        let (uri, headers) = (request.uri(), request.headers());
        let parts =
            RequestParts { uri, version: request.version(), headers, body: true, client: None };
        let reply = match *request.method() {
            Method::OPTIONS => reply::preflight(),
            Method::GET => self.get(target, parts, peer).await,
            Method::HEAD => {
                // Ranges apply to GET only (RFC 9110, 14.2).
                let mut headers = headers.clone();
                headers.remove(RANGE);
                let parts = RequestParts { headers: &headers, body: false, ..parts };
                reply::without_body(self.get(target, parts, peer).await)
            }
            _ => Problem::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "method-not-allowed",
                "Method not allowed",
                "use GET, HEAD or OPTIONS",
            )
            .into_reply(),
        };
        self.counters.count(route, reply.status(), reply.body().rope().len());
        reply
    }

    /// Queues a blocking playlist or part request, to be answered through `writer` in a batch, and
    /// returns its timeout. Returns `None` if the request need not wait or is unusual (conditional,
    /// ranged, invalid): call [`Self::reply`] then.
    pub fn enqueue(
        &self,
        request: &Request<()>,
        peer: IpAddr,
        writer: &Arc<SharedWriter>,
    ) -> Option<Duration> {
        let headers = request.headers();
        let conditions = [RANGE, IF_RANGE, IF_NONE_MATCH];
        // `reply` counts the requests of each client.
        if request.method() != Method::GET
            || self.access.limits_requests()
            || conditions.iter().any(|name| headers.contains_key(name))
        {
            return None;
        }
        let target = Target::parse(request.uri().path()).ok()?;
        let query = Query::parse(request.uri().query().unwrap_or("")).ok()?;
        let (rendition, want) = match &target.resource {
            Resource::Playlist { rendition } => {
                let encoding = reply::accepted(headers);
                let (msn, part, skip) = (query.msn?, Some(query.part?), query.skip);
                (rendition, Want::Playlist { msn, part, skip, encoding })
            }
            Resource::Part { rendition, msn, part } => {
                (rendition, Want::Part { msn: *msn, part: *part })
            }
            _ => return None,
        };
        if !admission::is_entitled(
            &self.access,
            &target,
            HttpRequest { peer, uri: request.uri(), headers },
        ) {
            return None;
        }
        let stream = self.stream(&target).ok()?;
        let rendition = match want {
            // This signals demand; waiting for a transcode to start is left to `reply`.
            Want::Playlist { .. } => {
                self.rendition(&stream, rendition, NEAR_BACKLOG).now_or_never()?.ok()?
            }
            Want::Part { .. } => stream.get(rendition)?,
        };
        let waits = self.queues.enqueue(&stream, &rendition, want, writer);
        if waits {
            self.observe(&target, request.uri(), headers);
        }
        waits.then(|| self.blocking_timeout(rendition.version().snapshot()))
    }

    /// The response to a queued request that timed out.
    pub fn timeout_reply(&self) -> Reply {
        wait_failed(WaitError::TimedOut).into_reply()
    }

    async fn get(
        &self,
        target: Result<Target, PathError>,
        parts: RequestParts<'_>,
        peer: IpAddr,
    ) -> Reply {
        let http = HttpRequest { peer, uri: parts.uri, headers: parts.headers };
        if let Err(refusal) = self.access.count_request(|| http.address(&self.access)) {
            return admission::refused(&refusal);
        }
        let target = match target {
            Ok(target) => target,
            Err(error) => return bad_path(error).into_reply(),
        };
        if let (Resource::Multivariant, None, Some(query)) =
            (&target.resource, &target.pass, parts.uri.query())
            && query.split('&').any(|pair| pair.starts_with("dvr="))
        {
            let recording = format!("/vod/{}/dvr.m3u8?{query}", target.stream);
            return reply::redirect(StatusCode::FOUND, &recording);
        }
        let mut client = None;
        if !admission::is_entitled(&self.access, &target, http) {
            // Boxed, so that the thousands of requests that wait stay small.
            match Box::pin(admission::identify(&self.access, &target, http)).await {
                Ok(identified) => client = Some(Box::new(identified)),
                Err(refused) => return refused,
            }
        }
        let newcomer = || self.newcomer(&target, http, parts.version);
        if let Some(redirect) = newcomer().and_then(|it| it.redirect(client.as_deref())) {
            return redirect;
        }
        self.observe_start(&target, http);
        self.observe(&target, parts.uri, parts.headers);
        let parts = RequestParts { client: client.as_deref(), ..parts };
        let reply = match Query::parse(parts.uri.query().unwrap_or("")) {
            Ok(query) => self.answer(&target, &query, parts).await,
            Err(why) => Err(bad_request("invalid-directive", why)),
        };
        let reply = match reply {
            Ok(reply) if client.is_some() => reply::private(reply),
            Ok(reply) => reply,
            Err(problem) => return problem.into_reply(),
        };
        match newcomer().filter(|_| parts.body) {
            Some(newcomer) => newcomer.serve(reply, client.as_deref()),
            None => reply,
        }
    }

    /// Finds the stream, pulling it if another node owns it. A stream that has ended here may have
    /// restarted there.
    fn stream(&self, target: &Target) -> Result<Arc<StreamRenditions>, Problem> {
        let known = self.packager.get(&target.stream);
        if let Some(known) = &known
            && known.broadcast().state() != BroadcastState::Ended
        {
            known.broadcast().note_use();
            return Ok(Arc::clone(known));
        }
        let found = self.demand.find(&target.stream).map(|found| self.packager.attach(&found));
        found.or(known).ok_or_else(|| {
            let pending = self.demand.is_coming(&target.stream);
            if pending { stream_pending() } else { stream_not_found(target) }
        })
    }

    /// Finds the stream for a starting player. If it has ended here and its next broadcast is
    /// arriving from another node, waits for that one: a new player would otherwise be stuck on the
    /// old broadcast.
    async fn newest_stream(&self, target: &Target) -> Result<Arc<StreamRenditions>, Problem> {
        let on_demand = self.demand.start(&target.stream);
        let mut left = self.options.ready_timeout.max(on_demand);
        loop {
            let stream = self.stream(target);
            let has_ended =
                stream.as_ref().is_ok_and(|it| it.broadcast().state() == BroadcastState::Ended);
            let is_starting = !on_demand.is_zero() && (has_ended || stream.is_err());
            let is_arriving = has_ended && self.demand.is_coming(&target.stream);
            if !is_arriving && (!is_starting || left.is_zero()) {
                return stream.map_err(|problem| {
                    if is_starting { source_not_started(target) } else { problem }
                });
            }
            if left.is_zero()
                || self.waiting.is_closed()
                || !sleep_in_slot(&self.waiting, BROADCAST_POLL_INTERVAL).await
            {
                return Err(stream_pending());
            }
            left = left.saturating_sub(BROADCAST_POLL_INTERVAL);
        }
    }

    async fn answer(
        &self,
        target: &Target,
        query: &Query,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let headers = parts.headers;
        let stream = match target.resource {
            Resource::PassCheck => return Ok(reply::pass_holds()),
            Resource::Multivariant | Resource::Manifest | Resource::ReplayPlaylist => {
                self.newest_stream(target).await?
            }
            _ => self.stream(target)?,
        };
        match &target.resource {
            Resource::PassCheck => Ok(reply::pass_holds()),
            Resource::Multivariant => self.multivariant(&stream, target, parts).await,
            // Boxed, so that the thousands of requests that wait stay small.
            Resource::Manifest => Box::pin(self.manifest(&stream, target, parts)).await,
            Resource::ReplayPlaylist => Box::pin(self.replay_playlist(&stream, parts)).await,
            Resource::SubtitlePlaylist { folder } => {
                Box::pin(self.subtitle_playlist(&stream, folder, query, parts)).await
            }
            Resource::Subtitles { folder, msn, part } => {
                Box::pin(self.subtitles(&stream, (folder, *msn, *part), query, parts)).await
            }
            Resource::AssetList { id } => {
                let breaks = stream.broadcast().ad_breaks();
                let found = breaks
                    .iter()
                    .find(|it| it.id() == *id)
                    .ok_or_else(|| media_not_found("ad break"))?;
                let list =
                    reply::playlist(ad_breaks::asset_list(found).into(), Encoding::Identity, None);
                Ok(list.with_header(&CONTENT_TYPE, HeaderValue::from_static("application/json")))
            }
            Resource::Playlist { .. } if query.part.is_some() && query.msn.is_none() => {
                let why = "_HLS_part needs _HLS_msn: add the part's media sequence number";
                Err(bad_request("invalid-directive", why))
            }
            Resource::Playlist { rendition } => {
                let backlog = match query.msn {
                    Some(_) => NEAR_BACKLOG,
                    None => renditions::playlist_backlog(&stream, rendition),
                };
                let rendition = self.rendition(&stream, rendition, backlog).await?;
                self.playlist(&stream, (&rendition, false), query, parts).await
            }
            Resource::Init { rendition, version } => {
                let found = |snapshot: &Snapshot| snapshot.init(*version);
                let source =
                    self.media_source(&stream, rendition, |it| found(it).is_some()).await?;
                let find = |it: &Snapshot| found(it).map_or(Find::Gone, Find::Found);
                let rope =
                    self.media(&stream, &source, ("init section", (*version).into()), find).await?;
                Ok(reply::media(&rope, &format!("i{version}"), source.kind(), headers))
            }
            Resource::Segment { rendition, msn } if query.gap => {
                Ok(gaps::reply(&stream, rendition, *msn, headers))
            }
            Resource::Segment { rendition, msn } => {
                let rendition = self
                    .media_source(&stream, rendition, |it| has_complete_segment(it, *msn))
                    .await?;
                let find = |it: &Snapshot| it.segment(*msn);
                let rope = self.media(&stream, &rendition, ("segment", *msn), find).await?;
                Ok(reply::media(&rope, &msn.to_string(), rendition.kind(), headers))
            }
            Resource::Part { rendition, msn, part } => {
                let rendition = self
                    .media_source(&stream, rendition, |it| has_complete_segment(it, *msn))
                    .await?;
                let find = |it: &Snapshot| it.part(*msn, *part);
                let found = self.media(&stream, &rendition, ("part", *msn), find).await?;
                let name = format!("{}.{}", found.seq, found.index);
                Ok(reply::media(&found.data, &name, rendition.kind(), headers))
            }
        }
    }

    /// The renditions that a starting player can use, once they are ready. It will start `backlog`
    /// behind the live edge.
    pub(super) async fn entries(
        &self,
        stream: &StreamRenditions,
        backlog: Duration,
        headers: &HeaderMap,
    ) -> Result<Vec<Labelled>, Problem> {
        let ask = || {
            stream.broadcast().note_use();
            renditions::request(stream, None, backlog);
            (self.wanted(stream), self.demand.start(stream.broadcast().name()))
        };
        let (mut wanted, on_demand) = ask();
        let segments = if on_demand.is_zero() { 1 } else { segments_to_start(headers) };
        let patience = self.options.ready_timeout + wake_time(stream, on_demand, segments);
        // A stream that is pulled for this request has no tracks yet, and its owner is not known.
        let mut is_provisional = false;
        let mut first_segment = FirstSegmentWait::new(stream);
        let waited = wait_until(&self.waiting, vec![stream.changes()], |changes| {
            // The wait may last longer than a source or a transcode runs without viewers.
            let was_provisional = is_provisional;
            is_provisional = self.demand.is_audio_provisional(stream.broadcast().name());
            if !on_demand.is_zero() || wanted.is_empty() || is_provisional && !was_provisional {
                (wanted, _) = ask();
            }
            let list = stream.list();
            // The first receiver watches the list; the others watch one rendition each.
            for rendition in list.iter().skip(changes.len() - 1) {
                changes.push(rendition.changes());
            }
            let awaits_copies = is_provisional && !has_transcoded(stream, &wanted, segments);
            if is_settled(&list, &wanted, stream, segments) && !awaits_copies {
                Check::Done(())
            } else {
                for rendition in list.iter() {
                    first_segment.observe(stream, rendition.version().snapshot());
                }
                Check::Wait(patience + first_segment.extension())
            }
        });
        match waited.await {
            Ok(()) | Err(WaitError::TimedOut) => {}
            Err(why) => return Err(wait_failed(why)),
        }
        let list = stream.list();
        let hides_source =
            is_provisional && !wanted.is_empty() && has_transcoded(stream, &wanted, 1);
        let entry = |rendition: &Arc<Rendition>| {
            if hides_source && *rendition.name() == TrackName::audio() {
                return None;
            }
            let entry = || Entry::of(rendition.name(), rendition.version().snapshot());
            let is_published = stream.broadcast().rendition(rendition.name().as_str()).is_none();
            (is_published && is_active(stream, rendition)).then(entry).flatten()
        };
        // Again: a stream that has just started had no plan above.
        renditions::request(stream, None, backlog);
        let ladder = renditions::entries(stream).into_iter().filter(|_| !stream.video_stalled());
        let entries = list.iter().filter_map(entry).chain(ladder);
        Ok(entries.map(|entry| Labelled::new(entry, stream.broadcast())).collect())
    }

    async fn multivariant(
        &self,
        stream: &StreamRenditions,
        target: &Target,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let mut entries = self.entries(stream, START_BACKLOG, parts.headers).await?;
        renditions::put_lowest_first(stream, &mut entries);
        let text = captions::multivariant(stream, &entries, self.options.audio)
            .ok_or_else(|| nothing_to_list(&stream.list(), stream.broadcast()))?;
        let text = (self.steering)().map(|offer| offer.add_to_playlist(&text)).unwrap_or(text);
        if target.pass.is_some() {
            return Ok(reply::playlist(
                admission::relative_to(&text, "").into(),
                Encoding::Identity,
                None,
            ));
        }
        // A pass may take one of the token's sessions, which `HEAD` must not.
        if let Some(client) = parts.client.filter(|_| parts.body) {
            let text = Box::pin(client.add_pass(&self.access, text)).await?;
            return Ok(reply::playlist(text.into(), Encoding::Identity, None));
        }
        let (text, encoding) = stream.multivariant(text, reply::accepted(parts.headers));
        Ok(reply::playlist(text, encoding, None))
    }

    /// Signals demand for the configured audio codecs, and returns those that exist or are about
    /// to.
    fn wanted(&self, stream: &StreamRenditions) -> Vec<AudioCodec> {
        let tracks = stream.broadcast().tracks();
        if !tracks.iter().any(|track| track.kind() == MediaKind::Audio) || stream.audio_stalled() {
            return Vec::new();
        }
        let name = stream.broadcast().name();
        let listed_codecs = self.listed_codecs().iter().copied();
        let by_name = self.demand.is_audio_provisional(name);
        listed_codecs.filter(|codec| self.demand.want(name, *codec, by_name)).collect()
    }

    fn listed_codecs(&self) -> &'static [AudioCodec] {
        match self.options.audio {
            AudioChoice::Aac => &[AudioCodec::Aac],
            AudioChoice::Opus => &[AudioCodec::Opus],
            AudioChoice::Both => &[AudioCodec::Aac, AudioCodec::Opus],
        }
    }

    /// Finds a rendition by name. Starts its transcode if needed, and waits for that or for a track
    /// that was only just announced. The player is `backlog` behind the live edge.
    pub(super) async fn rendition(
        &self,
        stream: &StreamRenditions,
        name: &str,
        backlog: Duration,
    ) -> Result<Arc<Rendition>, Problem> {
        let is_planned = renditions::request(stream, Some(name), backlog);
        let codec = match stream.get(name) {
            _ if is_planned => None,
            Some(rendition) if rendition.kind() == MediaKind::Video || stream.audio_stalled() => {
                return require_active(stream, rendition);
            }
            Some(rendition) => codec_of(&rendition).or(codec_named(name)),
            None => codec_named(name),
        };
        let broadcast = stream.broadcast();
        let is_transcoded = |codec: AudioCodec| name.ends_with(&format!("-{}", codec.name()));
        let want = |codec| self.demand.want(broadcast.name(), codec, is_transcoded(codec));
        let on_demand = is_planned || codec.is_some_and(want);
        if codec.is_some() && stream.note_audio_request() {
            // Apple's players leave low-latency mode when a rendition in the multivariant playlist
            // is no longer reported.
            self.listed_codecs()
                .iter()
                .for_each(|codec| self.demand.prolong(broadcast.name(), *codec));
        }
        let tracks = broadcast.tracks();
        let announced =
            tracks.is_empty() || tracks.iter().any(|track| track.name().as_str() == name);
        let existing = || require_active(stream, require_rendition(stream, name)?);
        if !on_demand && !announced {
            return existing();
        }
        let check = |changes: &mut Vec<_>| match stream.get(name) {
            Some(rendition) if !is_behind(stream, &rendition) => Check::Done(rendition),
            Some(rendition) => {
                // The first receiver watches the list; the second watches the rendition.
                if changes.len() == 1 {
                    changes.push(rendition.changes());
                }
                Check::Wait(self.options.ready_timeout)
            }
            None => Check::Wait(self.options.ready_timeout),
        };
        match wait_until(&self.waiting, vec![stream.changes()], check).await {
            Ok(rendition) => Ok(rendition),
            Err(WaitError::TimedOut) => existing(),
            Err(why) => Err(wait_failed(why)),
        }
    }

    /// A rendition's playlist, or with `of_subtitles` that of the captions that it carries.
    pub(super) async fn playlist(
        &self,
        stream: &StreamRenditions,
        (rendition, of_subtitles): (&Rendition, bool),
        query: &Query,
        parts: RequestParts<'_>,
    ) -> Result<Reply, Problem> {
        let mut ahead = None;
        let mut first_segment = FirstSegmentWait::new(stream);
        let check = |_: &mut Vec<_>| {
            ahead = None;
            let version = rendition.version();
            let snapshot = version.snapshot();
            let is_ready = snapshot.is_ready() && !first_segment.goes_on(snapshot);
            match query.msn.map(|msn| snapshot.reload(msn, query.part)) {
                Some(Reload::TooFar { last }) if self.may_lag(stream, last, query.msn) => {
                    ahead = Some(last);
                    Check::Wait(REMOTE_MEDIA_TIMEOUT)
                }
                Some(Reload::TooFar { last }) => Check::Done(Err(too_far(last))),
                Some(Reload::Wait) => match &snapshot.unsupported {
                    // A new publisher switched to an unsupported codec: the part will never exist.
                    Some(why) => Check::Done(Err(not_in_hls(why))),
                    None if !is_active(stream, rendition) => Check::Done(Err(stopped())),
                    None => Check::Wait(self.blocking_timeout(snapshot)),
                },
                None | Some(Reload::Now) if is_ready => Check::Done(Ok(version)),
                None | Some(Reload::Now) => match (&snapshot.unsupported, snapshot.ended) {
                    (Some(why), _) => Check::Done(Err(not_in_hls(why))),
                    (None, true) => Check::Done(Err(media_not_found("rendition's media"))),
                    (None, false) => {
                        first_segment.observe(stream, snapshot);
                        Check::Wait(self.options.ready_timeout + first_segment.extension())
                    }
                },
            }
        };
        let version = wait_until(&self.waiting, vec![rendition.changes()], check)
            .await
            .unwrap_or_else(|why| match (why, ahead) {
                (WaitError::TimedOut, Some(last)) => Err(too_far(last)),
                (why, _) => Err(key_unavailable(rendition).unwrap_or_else(|| wait_failed(why))),
            })?;
        let flavour = if query.skip { Flavour::Delta } else { Flavour::Full };
        let surroundings = || stream.surroundings(rendition.name());
        let text = match of_subtitles {
            true => {
                version.subtitle_playlist(flavour, reply::accepted(parts.headers), surroundings)
            }
            false => version.media_playlist(flavour, reply::accepted(parts.headers), surroundings),
        };
        let (text, encoding) = text.ok_or_else(|| wait_failed(WaitError::TimedOut))?;
        if parts.body && !of_subtitles {
            let directives = (query.msn, query.part);
            audience::record(stream, rendition, directives, version.snapshot(), 1);
        }
        Ok(match query.msn {
            Some(_) => reply::blocking(text, encoding, version.snapshot()),
            None => reply::playlist(text, encoding, None),
        })
    }

    /// The rendition to serve media from: the current broadcast's, or the previous broadcast's if
    /// only that one `has` the media.
    pub(super) async fn media_source(
        &self,
        stream: &StreamRenditions,
        name: &str,
        has: impl Fn(&Snapshot) -> bool,
    ) -> Result<Arc<Rendition>, Problem> {
        let current = stream.get(name);
        // DASH players request no playlist.
        let is_planned = renditions::request(stream, Some(name), FAR_BACKLOG);
        if let Some(current) = current.as_ref().filter(|it| has(it.version().snapshot())) {
            return Ok(Arc::clone(current));
        }
        let previous = stream.previous(name, &has);
        if is_planned && previous.is_none() {
            let caught_up = Box::pin(self.rendition(stream, name, FAR_BACKLOG)).await;
            // A rendition that is slow to catch up may have the media all the same.
            let with_media = || stream.get(name).filter(|it| has(it.version().snapshot()));
            return caught_up.or_else(|problem| with_media().ok_or(problem));
        }
        match previous.or(current) {
            Some(source) => Ok(source),
            None if self.is_backfilling(stream) => {
                let pending = self.rendition(stream, name, FAR_BACKLOG);
                let found = tokio::time::timeout(REMOTE_MEDIA_TIMEOUT, pending).await;
                found.unwrap_or_else(|_| require_rendition(stream, name))
            }
            None => require_rendition(stream, name),
        }
    }

    /// Whether a newly pulled stream may still be receiving its backlog, which a player can know
    /// about from another node's playlist.
    fn is_backfilling(&self, stream: &StreamRenditions) -> bool {
        let broadcast = stream.broadcast();
        let is_remote = || match broadcast.state() {
            BroadcastState::Live => self.demand.is_coming(broadcast.name()),
            BroadcastState::Waiting => true,
            BroadcastState::Ended => false,
        };
        stream.age() < REMOTE_MEDIA_TIMEOUT && is_remote()
    }

    /// Whether `msn` may exist on other nodes although `last` is the newest segment here. Players
    /// move between nodes, and a new owner skips sequence numbers.
    fn may_lag(&self, stream: &StreamRenditions, last: u64, msn: Option<u64>) -> bool {
        let near =
            msn.is_some_and(|msn| (last..=last.saturating_add(SEGMENTS_AHEAD_MAX)).contains(&msn));
        near && self.demand.is_coming(stream.broadcast().name())
    }

    /// Finds media, waiting if it is expected. `what` names it in errors; `group` is its sequence
    /// number.
    pub(super) async fn media<T>(
        &self,
        stream: &StreamRenditions,
        rendition: &Rendition,
        (what, group): (&str, u64),
        find: impl Fn(&Snapshot) -> Find<T>,
    ) -> Result<T, Problem> {
        let gone = || Err(media_not_found(what));
        let mut expected = false;
        // Groups arrive in order.
        let is_past = |it: &Snapshot| it.segments.first().is_some_and(|first| group < first.seq.0);
        let is_ahead = |it: &Snapshot| {
            it.segments.last().is_some_and(|last| {
                group > last.seq.0 && self.may_lag(stream, last.seq.0, Some(group))
            })
        };
        let check = |_: &mut Vec<_>| {
            let version = rendition.version();
            let found = find(version.snapshot());
            expected = matches!(found, Find::Wait);
            match found {
                Find::Found(found) => Check::Done(Ok(found)),
                Find::Wait => Check::Wait(self.blocking_timeout(version.snapshot())),
                Find::Gone if !is_past(version.snapshot()) && self.is_backfilling(stream) => {
                    Check::Wait(REMOTE_MEDIA_TIMEOUT)
                }
                Find::Gone if is_being_transcoded(stream, rendition, group) => {
                    Check::Wait(self.options.ready_timeout)
                }
                Find::Gone if is_ahead(version.snapshot()) => Check::Wait(REMOTE_MEDIA_TIMEOUT),
                Find::Gone => Check::Done(gone()),
            }
        };
        match wait_until(&self.waiting, vec![rendition.changes()], check).await {
            Ok(answer) => answer,
            Err(WaitError::TimedOut) if !expected => gone(),
            Err(why) => Err(wait_failed(why)),
        }
    }

    pub(super) fn blocking_timeout(&self, snapshot: &Snapshot) -> Duration {
        match snapshot.target_duration_s.filter(|_| snapshot.is_ready()) {
            Some(target) => Duration::from_secs(target.into()) * BLOCKING_TIMEOUT_TARGETS,
            None => self.options.ready_timeout,
        }
    }
}

/// Gaps do not count: a truncated segment may arrive complete when the stream is pulled again.
pub(super) fn has_complete_segment(snapshot: &Snapshot, msn: u64) -> bool {
    snapshot.find(msn).is_some_and(|segment| !segment.is_open() && !segment.is_gap())
}

fn codec_of(rendition: &Rendition) -> Option<AudioCodec> {
    let version = rendition.version();
    let codec = &version.snapshot().config.as_ref()?.codec;
    [AudioCodec::Aac, AudioCodec::Opus].into_iter().find(|known| known.name() == codec.name())
}

/// Whether a transcoded rendition has yet to catch up with the others. After a restart it still
/// lists stale segments from its previous run.
fn is_behind(stream: &StreamRenditions, rendition: &Rendition) -> bool {
    let (broadcast, name) = (stream.broadcast(), rendition.name());
    if broadcast.rendition(name.as_str()).is_some() {
        let has_whole = |one: &Rendition| one.version().snapshot().has_whole_segment();
        let source = stream.get("video");
        let is_starting = broadcast.track(name).is_none()
            || (!has_whole(rendition) && source.is_some_and(|source| has_whole(&source)));
        if is_starting && broadcast.state() != BroadcastState::Ended {
            return true;
        }
    } else if codec_named(name.as_str()).is_none() {
        return false;
    }
    let list = stream.list();
    let others = list.iter().filter(|other| other.name() != rendition.name());
    let edge = others.filter_map(|other| other.last_msn()).max();
    edge.is_some_and(|edge| rendition.last_msn().is_none_or(|own| own + 1 < edge))
}

/// The codec of a transcoded rendition, from its name.
fn codec_named(name: &str) -> Option<AudioCodec> {
    let suffix = name.strip_prefix("audio-")?;
    [AudioCodec::Aac, AudioCodec::Opus].into_iter().find(|known| known.name() == suffix)
}
