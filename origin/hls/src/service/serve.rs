//! [`HlsService`]: handles requests under `/hls/`, waiting for media where the protocol requires
//! it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_access::request::bearer;
use headwater_access::{Access, Action, Caller};
use headwater_media::{BroadcastState, MediaKind, StreamName};
use http::header::RANGE;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};

use super::audience;
use super::body::HlsBody;
use super::crowd::Crowds;
use super::demand::{AudioCodec, Demand};
use super::meter::Meter;
use super::path::{PathError, Query, Resource, Route, Target};
use super::refusals::{
    bad_path, bad_request, media_not_found, not_in_hls, nothing_to_list, on_its_way,
    stream_not_found, too_far, unanswered,
};
use super::renditions::{existing, goes_on, live, settled, stopped};
use super::reply::{self, Failure, Reply};
use super::wait::{Look, Unanswered, Waiting, pause, until};
use crate::packager::multivariant::{self, AudioChoice, Entry};
use crate::packager::snapshot::{Find, Reload, Snapshot};
use crate::packager::{Flavour, Packager, Rendition, StreamRenditions};

/// Settings of the HLS service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HlsOptions {
    /// `[hls] audio` (aac): the codecs in which audio is listed.
    pub audio: AudioChoice,
    /// `[limits] hls_waiting` (100,000): maximum number of requests waiting for a playlist or part.
    /// Each costs about 5 KiB over HTTP/1.1. Further requests get 503.
    pub waiting: usize,
    /// Maximum time a request waits for a stream that has just started (3 s).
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
const COMES_WITHIN: Duration = Duration::from_millis(700);

/// Maximum number of segments that another node may be ahead: the sequence numbers skipped by two
/// owner changes in a row.
const LEAP_MAX: u64 = 34;
/// Polling interval while waiting for a stream's next broadcast.
const LOOK: Duration = Duration::from_millis(50);
/// Timeout of blocking requests, in target durations.
pub(super) const BLOCKED_TARGETS: u32 = 3;
/// Target duration assumed until the real one is known, in seconds.
pub(super) const TARGET_GUESS_S: u32 = 2;

/// The parts of a request, besides its target, that affect the response.
#[derive(Clone, Copy)]
struct Asked<'a> {
    uri: &'a Uri,
    headers: &'a HeaderMap,
    /// False for `HEAD`, which does not count towards viewers.
    body: bool,
}

/// Serves `/hls/`. Clones are cheap and share their state.
#[derive(Clone)]
pub struct HlsService {
    packager: Packager,
    pub(super) access: Access,
    demand: Arc<dyn Demand>,
    options: HlsOptions,
    pub(super) waiting: Arc<Waiting>,
    pub(super) meter: Arc<Meter>,
    pub(super) crowds: Arc<Crowds>,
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
        let (waiting, meter) = (Waiting::new(options.waiting), Arc::<Meter>::default());
        let crowds = Crowds::new(Arc::clone(&waiting), Arc::clone(&meter));
        Self { packager, access, demand, options, waiting, meter, crowds }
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

    /// Handles a request whose path begins with `/hls/`. Dropping the future cancels any wait.
    pub async fn handle<B>(&self, request: &Request<B>, peer: IpAddr) -> Response<HlsBody> {
        self.reply(request, peer).await.into_response()
    }

    /// Like [`Self::handle`], without converting to an [`http::Response`].
    pub async fn reply<B>(&self, request: &Request<B>, peer: IpAddr) -> Reply {
        let target = Target::parse(request.uri().path());
        let route = target.as_ref().map_or(Route::Unknown, |target| target.resource.route());
        let (uri, headers) = (request.uri(), request.headers());
        let reply = match *request.method() {
            Method::OPTIONS => reply::preflight(),
            Method::GET => self.get(target, Asked { uri, headers, body: true }, peer).await,
            Method::HEAD => {
                // Ranges apply to GET only (RFC 9110, 14.2).
                let mut headers = headers.clone();
                headers.remove(RANGE);
                let asked = Asked { uri, headers: &headers, body: false };
                reply::without_body(self.get(target, asked, peer).await)
            }
            _ => Failure::new(
                StatusCode::METHOD_NOT_ALLOWED,
                "method-not-allowed",
                "Method not allowed",
                "use GET, HEAD or OPTIONS",
            )
            .into_reply(),
        };
        self.meter.count(route, reply.status(), reply.body().rope().len());
        reply
    }

    async fn get(
        &self,
        target: Result<Target, PathError>,
        asked: Asked<'_>,
        peer: IpAddr,
    ) -> Reply {
        let Asked { uri, headers, .. } = asked;
        let answer = async {
            let target = target.map_err(bad_path)?;
            let query = Query::parse(uri.query().unwrap_or(""));
            let token = bearer(headers)
                .or_else(|| query.as_ref().ok().and_then(|query| query.token.as_deref()));
            let nearness = headwater_access::request::nearness(headers, uri, &self.access);
            self.allow(Caller { peer, token, nearness }, &target.stream)?;
            let query = query.map_err(|why| bad_request("invalid-directive", why))?;
            self.answer(&target, &query, asked).await
        };
        answer.await.unwrap_or_else(Failure::into_reply)
    }

    pub(super) fn allow(&self, caller: Caller<'_>, name: &StreamName) -> Result<(), Failure> {
        self.access.check(caller, Action::Play, Some(name)).map_err(|why| {
            let status = match caller.token {
                Some(_) => StatusCode::FORBIDDEN,
                None => StatusCode::UNAUTHORIZED,
            };
            Failure::new(status, "not-allowed", "Not allowed", why.to_string())
        })
    }

    /// Finds the stream, pulling it if another node owns it. A stream that has ended here may have
    /// restarted there.
    pub(super) fn stream(&self, target: &Target) -> Result<Arc<StreamRenditions>, Failure> {
        let known = self.packager.get(&target.stream);
        if let Some(known) = &known
            && known.broadcast().state() != BroadcastState::Ended
        {
            return Ok(Arc::clone(known));
        }
        let found = self.demand.find(&target.stream).map(|found| self.packager.attach(&found));
        found.or(known).ok_or_else(|| {
            let comes = self.demand.is_coming(&target.stream);
            if comes { on_its_way() } else { stream_not_found(target) }
        })
    }

    /// Finds the stream for a starting player. If it has ended here and its next broadcast is
    /// arriving from another node, waits for that one: a new player would otherwise be stuck on the
    /// old broadcast.
    async fn newest(&self, target: &Target) -> Result<Arc<StreamRenditions>, Failure> {
        let mut left = self.options.ready_timeout;
        loop {
            let stream = self.stream(target)?;
            let is_over = stream.broadcast().state() == BroadcastState::Ended;
            if !is_over || !self.demand.is_coming(&target.stream) {
                return Ok(stream);
            }
            if left.is_zero() || self.waiting.is_closed() || !pause(&self.waiting, LOOK).await {
                return Err(on_its_way());
            }
            left = left.saturating_sub(LOOK);
        }
    }

    async fn answer(
        &self,
        target: &Target,
        query: &Query,
        asked: Asked<'_>,
    ) -> Result<Reply, Failure> {
        let headers = asked.headers;
        let stream = match target.resource {
            Resource::Multivariant => self.newest(target).await?,
            _ => self.stream(target)?,
        };
        match &target.resource {
            Resource::Multivariant => self.multivariant(&stream, headers).await,
            Resource::Playlist { .. } if query.part.is_some() && query.msn.is_none() => {
                let why = "_HLS_part needs _HLS_msn: give the number of the part's segment too";
                Err(bad_request("invalid-directive", why))
            }
            Resource::Playlist { rendition } => {
                let rendition = self.rendition(&stream, rendition).await?;
                self.playlist(&stream, &rendition, query, asked).await
            }
            Resource::Init { rendition, version } => {
                let found = |snapshot: &Snapshot| snapshot.init(*version);
                let holder = self.holder(&stream, rendition, |it| found(it).is_some()).await?;
                let find = |it: &Snapshot| found(it).map_or(Find::Gone, Find::Found);
                let rope =
                    self.media(&stream, &holder, ("init section", (*version).into()), find).await?;
                Ok(reply::media(&rope, &format!("i{version}"), holder.kind(), headers))
            }
            Resource::Segment { rendition, msn } => {
                let rendition = self.holder(&stream, rendition, |it| has_whole(it, *msn)).await?;
                let find = |it: &Snapshot| it.segment(*msn);
                let rope = self.media(&stream, &rendition, ("segment", *msn), find).await?;
                Ok(reply::media(&rope, &msn.to_string(), rendition.kind(), headers))
            }
            Resource::Part { rendition, msn, part } => {
                let rendition = self.holder(&stream, rendition, |it| has_whole(it, *msn)).await?;
                let find = |it: &Snapshot| it.part(*msn, *part);
                let found = self.media(&stream, &rendition, ("part", *msn), find).await?;
                let name = format!("{}.{}", found.seq, found.index);
                Ok(reply::media(&found.data, &name, rendition.kind(), headers))
            }
        }
    }

    async fn multivariant(
        &self,
        stream: &StreamRenditions,
        headers: &HeaderMap,
    ) -> Result<Reply, Failure> {
        let wanted = self.wanted(stream);
        let watch = vec![stream.changes()];
        let waited = until(&self.waiting, watch, |changes| {
            let list = stream.list();
            // The first receiver watches the list; the others watch one rendition each.
            for rendition in list.iter().skip(changes.len() - 1) {
                changes.push(rendition.changes());
            }
            if settled(&list, &wanted, stream) {
                Look::Done(())
            } else {
                Look::Wait(self.options.ready_timeout)
            }
        });
        match waited.await {
            Ok(()) | Err(Unanswered::TimedOut) => {}
            Err(why) => return Err(unanswered(why)),
        }
        let list = stream.list();
        let entry = |rendition: &Arc<Rendition>| {
            let entry = || Entry::of(rendition.name(), rendition.version().snapshot());
            let entry = goes_on(stream, rendition).then(entry).flatten();
            entry.map(|entry| entry.labelled(stream.broadcast()))
        };
        let entries: Vec<Entry> = list.iter().filter_map(entry).collect();
        let text = multivariant::render(&entries, self.options.audio)
            .ok_or_else(|| nothing_to_list(&list, stream.broadcast()))?;
        let (text, encoding) = stream.multivariant(text, reply::accepted(headers));
        Ok(reply::playlist(text, encoding, None))
    }

    /// Signals demand for the configured audio codecs, and returns those that exist or are about
    /// to.
    fn wanted(&self, stream: &StreamRenditions) -> Vec<AudioCodec> {
        let tracks = stream.broadcast().tracks();
        if !tracks.iter().any(|track| track.kind() == MediaKind::Audio) || stream.is_mute() {
            return Vec::new();
        }
        let name = stream.broadcast().name();
        let listed = self.listed().iter().copied();
        listed.filter(|codec| self.demand.want(name, *codec, false)).collect()
    }

    fn listed(&self) -> &'static [AudioCodec] {
        match self.options.audio {
            AudioChoice::Aac => &[AudioCodec::Aac],
            AudioChoice::Opus => &[AudioCodec::Opus],
            AudioChoice::Both => &[AudioCodec::Aac, AudioCodec::Opus],
        }
    }

    /// Finds a rendition by name. Starts its transcode if needed, and waits for that or for a track
    /// that was only just announced.
    pub(super) async fn rendition(
        &self,
        stream: &StreamRenditions,
        name: &str,
    ) -> Result<Arc<Rendition>, Failure> {
        let codec = match stream.get(name) {
            Some(there) if there.kind() == MediaKind::Video || stream.is_mute() => {
                return live(stream, there);
            }
            Some(there) => codec_of(&there).or(codec_named(name)),
            None => codec_named(name),
        };
        let broadcast = stream.broadcast();
        let is_made = |codec: AudioCodec| name.ends_with(&format!("-{}", codec.name()));
        let want = |codec| self.demand.want(broadcast.name(), codec, is_made(codec));
        let made = codec.is_some_and(want);
        if codec.is_some() && stream.is_heard_again() {
            // Apple's players leave low-latency mode when a rendition in the multivariant playlist
            // is no longer reported.
            self.listed().iter().for_each(|codec| self.demand.prolong(broadcast.name(), *codec));
        }
        let tracks = broadcast.tracks();
        let announced =
            tracks.is_empty() || tracks.iter().any(|track| track.name().as_str() == name);
        if !made && !announced {
            return existing(stream, name).and_then(|there| live(stream, there));
        }
        let look = |changes: &mut Vec<_>| match stream.get(name) {
            Some(there) if !is_behind(stream, &there) => Look::Done(there),
            Some(there) => {
                // The first receiver watches the list; the second watches the rendition.
                if changes.len() == 1 {
                    changes.push(there.changes());
                }
                Look::Wait(self.options.ready_timeout)
            }
            None => Look::Wait(self.options.ready_timeout),
        };
        match until(&self.waiting, vec![stream.changes()], look).await {
            Ok(there) => Ok(there),
            Err(Unanswered::TimedOut) => {
                existing(stream, name).and_then(|there| live(stream, there))
            }
            Err(why) => Err(unanswered(why)),
        }
    }

    async fn playlist(
        &self,
        stream: &StreamRenditions,
        rendition: &Rendition,
        query: &Query,
        asked: Asked<'_>,
    ) -> Result<Reply, Failure> {
        let mut ahead = None;
        let look = |_: &mut Vec<_>| {
            ahead = None;
            let version = rendition.version();
            let snapshot = version.snapshot();
            match query.msn.map(|msn| snapshot.reload(msn, query.part)) {
                Some(Reload::TooFar { last }) if self.may_lag(stream, last, query.msn) => {
                    ahead = Some(last);
                    Look::Wait(COMES_WITHIN)
                }
                Some(Reload::TooFar { last }) => Look::Done(Err(too_far(last))),
                Some(Reload::Wait) => match &snapshot.unsupported {
                    // A new publisher switched to an unsupported codec: the part will never exist.
                    Some(why) => Look::Done(Err(not_in_hls(why))),
                    None if !goes_on(stream, rendition) => Look::Done(Err(stopped())),
                    None => Look::Wait(self.patience(snapshot)),
                },
                None | Some(Reload::Now) if snapshot.is_ready() => Look::Done(Ok(version)),
                None | Some(Reload::Now) => match (&snapshot.unsupported, snapshot.ended) {
                    (Some(why), _) => Look::Done(Err(not_in_hls(why))),
                    (None, true) => Look::Done(Err(media_not_found("rendition has no media: it"))),
                    (None, false) => Look::Wait(self.options.ready_timeout),
                },
            }
        };
        let version = until(&self.waiting, vec![rendition.changes()], look).await.unwrap_or_else(
            |why| match (why, ahead) {
                (Unanswered::TimedOut, Some(last)) => Err(too_far(last)),
                (why, _) => Err(unanswered(why)),
            },
        )?;
        let flavour = if query.skip { Flavour::Delta } else { Flavour::Full };
        let siblings = || stream.siblings(rendition.name());
        let (text, encoding) = version
            .playlist(flavour, reply::accepted(asked.headers), siblings)
            .ok_or_else(|| unanswered(Unanswered::TimedOut))?;
        if asked.body {
            let asked_for = (query.msn, query.part);
            audience::note(stream, rendition, asked_for, version.snapshot(), 1);
        }
        Ok(match query.msn {
            Some(_) => reply::blocking(text, encoding, version.snapshot()),
            None => reply::playlist(text, encoding, None),
        })
    }

    /// The rendition to serve media from: the current broadcast's, or the previous broadcast's if
    /// only that one `has` the media.
    async fn holder(
        &self,
        stream: &StreamRenditions,
        name: &str,
        has: impl Fn(&Snapshot) -> bool,
    ) -> Result<Arc<Rendition>, Failure> {
        let here = stream.get(name);
        if let Some(here) = here.as_ref().filter(|it| has(it.version().snapshot())) {
            return Ok(Arc::clone(here));
        }
        match stream.before(name, has).or(here) {
            Some(holder) => Ok(holder),
            None if self.fills(stream) => {
                let comes = self.rendition(stream, name);
                let come = tokio::time::timeout(COMES_WITHIN, comes).await;
                come.unwrap_or_else(|_| existing(stream, name))
            }
            None => existing(stream, name),
        }
    }

    /// Whether a newly pulled stream may still be receiving its backlog, which a player can know
    /// about from another node's playlist.
    fn fills(&self, stream: &StreamRenditions) -> bool {
        let broadcast = stream.broadcast();
        let is_elsewhere = || match broadcast.state() {
            BroadcastState::Live => self.demand.is_coming(broadcast.name()),
            BroadcastState::Waiting => true,
            BroadcastState::Ended => false,
        };
        stream.age() < COMES_WITHIN && is_elsewhere()
    }

    /// Whether `msn` may exist on other nodes although `last` is the newest segment here. Players
    /// move between nodes, and a new owner skips sequence numbers.
    fn may_lag(&self, stream: &StreamRenditions, last: u64, msn: Option<u64>) -> bool {
        let near = msn.is_some_and(|msn| (last..=last.saturating_add(LEAP_MAX)).contains(&msn));
        near && self.demand.is_coming(stream.broadcast().name())
    }

    /// Finds media, waiting if it is expected. `what` names it in errors; `group` is its sequence
    /// number.
    async fn media<T>(
        &self,
        stream: &StreamRenditions,
        rendition: &Rendition,
        (what, group): (&str, u64),
        find: impl Fn(&Snapshot) -> Find<T>,
    ) -> Result<T, Failure> {
        let gone = || Err(media_not_found(what));
        let mut may_come = false;
        // Groups arrive in order.
        let is_past = |it: &Snapshot| it.segments.first().is_some_and(|first| group < first.seq.0);
        let is_ahead = |it: &Snapshot| {
            it.segments.last().is_some_and(|last| {
                group > last.seq.0 && self.may_lag(stream, last.seq.0, Some(group))
            })
        };
        let look = |_: &mut Vec<_>| {
            let version = rendition.version();
            let found = find(version.snapshot());
            may_come = matches!(found, Find::Wait);
            match found {
                Find::Found(found) => Look::Done(Ok(found)),
                Find::Wait => Look::Wait(self.patience(version.snapshot())),
                Find::Gone if !is_past(version.snapshot()) && self.fills(stream) => {
                    Look::Wait(COMES_WITHIN)
                }
                Find::Gone if is_ahead(version.snapshot()) => Look::Wait(COMES_WITHIN),
                Find::Gone => Look::Done(gone()),
            }
        };
        match until(&self.waiting, vec![rendition.changes()], look).await {
            Ok(answer) => answer,
            Err(Unanswered::TimedOut) if !may_come => gone(),
            Err(why) => Err(unanswered(why)),
        }
    }

    fn patience(&self, snapshot: &Snapshot) -> Duration {
        if snapshot.is_ready() {
            let target = snapshot.target_duration_s.unwrap_or(TARGET_GUESS_S);
            Duration::from_secs(u64::from(target.saturating_mul(BLOCKED_TARGETS)))
        } else {
            self.options.ready_timeout
        }
    }
}

/// Gaps do not count: a truncated segment may arrive complete when the stream is pulled again.
fn has_whole(snapshot: &Snapshot, msn: u64) -> bool {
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
    if codec_named(rendition.name().as_str()).is_none() {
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
