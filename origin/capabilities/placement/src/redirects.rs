//! Decides whether a new client is sent on, and writes the address at which it goes on.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use headwater_access::redirect::{REDIRECTS, TICKET, redirects_in};
use headwater_access::{Action, Grant};
use headwater_balancer::{
    Client, ClientKind, Condition, Decision, Member, REDIRECTS_MAX, Reason, StreamKey,
};
use headwater_cluster::command::NodeInfo;
use headwater_cluster::id::NodeId;
use headwater_config::Redirect;
use headwater_context::Context;
use headwater_live::placer::{Placer, Start, StartKind};
use headwater_media::StreamName;
use http::header::USER_AGENT;
use parking_lot::Mutex;

use crate::own_load::OwnLoad;
use crate::peers::Peers;
use crate::pollers::{Began, Pollers};
use crate::reports::Advert;
use crate::unmet::UnmetViewers;
use crate::visit::Visit;

/// Bits per second of a stream that this node does not have.
const USUAL_BITRATE: u64 = 2_500_000;
/// The query parameters that go along. Any other may be a secret of the operator's webhook.
const KEPT_PARAMETERS: [&str; 5] = ["CMCD", "language", "role", "target_latency_ms", "wait"];

pub(crate) struct Redirects {
    context: Arc<Context>,
    own: Arc<OwnLoad>,
    peers: Arc<Peers>,
    pollers: Mutex<Pollers>,
    hasher: RandomState,
    pub(crate) unmet: UnmetViewers,
}

fn client_kind(kind: StartKind) -> ClientKind {
    match kind {
        StartKind::Hls | StartKind::Dash => ClientKind::HttpViewer,
        StartKind::Whep => ClientKind::WebRtcViewer,
        StartKind::Whip => ClientKind::Publisher,
    }
}

fn redirects_of(start: &Start<'_>) -> u8 {
    redirects_in(start.http.uri.query().unwrap_or_default())
}

impl Redirects {
    pub(crate) fn new(context: &Arc<Context>, own: &Arc<OwnLoad>, peers: &Arc<Peers>) -> Self {
        Self {
            context: Arc::clone(context),
            own: Arc::clone(own),
            peers: Arc::clone(peers),
            pollers: Mutex::new(Pollers::new(Instant::now())),
            hasher: RandomState::new(),
            unmet: UnmetViewers::default(),
        }
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        self.unmet.export().await;
    }

    pub(crate) fn rank(&self, action: Action, stream: &StreamName, address: IpAddr) -> Vec<NodeId> {
        let is_publisher = action == Action::Publish;
        let kind = if is_publisher { ClientKind::Publisher } else { ClientKind::WebRtcViewer };
        let region = self.peers.region_of(address);
        let client = self.client(kind, stream, region.as_deref());
        let suits = |member: &Member| {
            let takes_publishers = member.vacancy.is_some_and(|vacancy| vacancy.publishers > 0);
            !is_publisher || member.is_origin || takes_publishers
        };
        self.peers.rank(&client, suits)
    }

    fn client<'a>(
        &self,
        kind: ClientKind,
        stream: &StreamName,
        region: Option<&'a str>,
    ) -> Client<'a> {
        let bitrate = self.own.bitrate_of(stream).unwrap_or(USUAL_BITRATE);
        Client { kind, stream: StreamKey::of(stream.as_str()), bitrate, region, redirects: 0 }
    }

    /// This node's state for such a client, whatever its place.
    fn condition(&self, start: &Start<'_>) -> Condition {
        let kind = start.kind;
        if self.context.is_draining() {
            return Condition::Draining;
        }
        // A publisher may have a slot already, and a player without WebRTC here falls back to HLS.
        if kind == StartKind::Whip || kind == StartKind::Whep && !self.own.has_webrtc() {
            return Condition::HasRoom;
        }
        match self.own.vacancy(redirects_of(start)) {
            // A manifest is never refused.
            vacancy if vacancy.refuses(client_kind(kind)) && kind != StartKind::Dash => {
                Condition::Refusing
            }
            vacancy if vacancy.kilobits == 0 => Condition::Full,
            _ => Condition::HasRoom,
        }
    }

    /// Why the client may go elsewhere; `None` if it is well placed.
    fn cause(&self, start: &Start<'_>) -> Option<Condition> {
        let condition = self.condition(start);
        if condition != Condition::HasRoom {
            return Some(condition);
        }
        let config = self.context.config();
        if config.cluster.redirect != Redirect::Nearest || redirects_of(start) > 0 {
            return None;
        }
        let region = self.peers.region_of(start.http.address(&self.context.access))?;
        (region != config.cluster.region.as_str()).then_some(Condition::PrefersNearer)
    }

    /// Calls `then` unless the configuration, or the way by which the request came, forbids a redirect.
    fn if_allowed<T>(
        &self,
        start: &Start<'_>,
        then: impl FnOnce(&Visit<'_>) -> Option<T>,
    ) -> Option<T> {
        let config = self.context.config();
        let is_off =
            config.cluster.redirect == Redirect::Never || config.hls.allow_origin.is_some();
        if is_off || redirects_of(start) >= REDIRECTS_MAX || !self.peers.has_any() {
            return None;
        }
        let view = self.context.cluster.view().borrow().clone();
        let own_urls = &view.node(self.context.cluster.node())?.info.http;
        let has_balancers = !config.auth.proxy_protocol.is_empty();
        let visit = Visit::of(start, &self.context.access, own_urls, has_balancers);
        if visit.is_proxied && !config.cluster.redirect_proxied {
            return None;
        }
        then(&visit)
    }

    /// `only` restricts the choice to one node.
    fn choose(
        &self,
        start: &Start<'_>,
        grant: Option<&Grant>,
        condition: Condition,
        only: Option<u64>,
    ) -> Option<String> {
        let access = &self.context.access;
        let (decision, path, url) = self.if_allowed(start, |visit| {
            let path = self.path_and_query(start, grant)?;
            let region = self.peers.region_of(start.http.address(access));
            let client = self.client(client_kind(start.kind), start.stream, region.as_deref());
            let client = Client { redirects: redirects_of(start), ..client };
            let admission = access.admission_id();
            let (decision, url) =
                self.peers.place(&client, condition, |node: &NodeInfo, advert: &Advert| {
                    let suits =
                        advert.admission == admission && only.is_none_or(|id| id == node.id.0);
                    visit.choose(&node.http, advert.has_stated_url).filter(|_| suits)
                });
            Some((decision, path, url?))
        })?;
        if let Decision::SendOn { node, reason } = decision {
            self.note_poller(start, Began::At(node));
            if only.is_none() {
                self.count(start, reason);
            }
        }
        Some(url + &path)
    }

    fn count(&self, start: &Start<'_>, reason: Reason) {
        let label = match reason {
            Reason::Far => "far",
            Reason::Draining => "draining",
            Reason::Full => "full",
            Reason::RegionFull => "region_full",
        };
        metrics::counter!("headwater_redirects_total", "reason" => label).increment(1);
        if reason == Reason::RegionFull && start.kind != StartKind::Whip {
            self.unmet.count();
        }
        self.peers.note_busy();
    }

    /// `None` if the client needs a ticket, and cannot have one.
    fn path_and_query(&self, start: &Start<'_>, grant: Option<&Grant>) -> Option<String> {
        let stream = start.stream;
        let (action, path) = match start.kind {
            StartKind::Hls => (Action::Play, format!("/hls/{stream}/index.m3u8")),
            StartKind::Dash => (Action::Play, format!("/dash/{stream}/manifest.mpd")),
            StartKind::Whep => (Action::Play, format!("/whep/{stream}")),
            StartKind::Whip => (Action::Publish, format!("/whip/{stream}")),
        };
        let is_kept = |pair: &&str| {
            pair.split_once('=').is_some_and(|(name, _)| KEPT_PARAMETERS.contains(&name))
        };
        let given = start.http.uri.query().unwrap_or_default().split('&');
        let mut pairs: Vec<String> = given.filter(is_kept).map(str::to_owned).collect();
        let redirects = redirects_of(start) + 1;
        pairs.push(format!("{REDIRECTS}={redirects}"));
        if let Some(grant) = grant.filter(|grant| !grant.is_anonymous()) {
            let ticket = self.context.access.redirect_ticket(action, stream, grant, redirects)?;
            pairs.push(format!("{TICKET}={ticket}"));
        }
        Some(format!("{path}?{}", pairs.join("&")))
    }

    /// Names a DASH player by what is equal in all its polls; `None` for other clients.
    fn poller(&self, start: &Start<'_>) -> Option<u64> {
        if start.kind != StartKind::Dash {
            return None;
        }
        let http = start.http;
        let query = http.uri.query().unwrap_or_default().split('&');
        let query: Vec<_> = query.filter(|pair| !pair.starts_with("CMCD=")).collect();
        let (address, program) = (http.address(&self.context.access), http.headers.get(USER_AGENT));
        Some(self.hasher.hash_one((start.stream, address, program, query.concat())))
    }

    fn began(&self, start: &Start<'_>) -> Option<Began> {
        self.pollers.lock().find(self.poller(start)?, Instant::now())
    }

    fn note_poller(&self, start: &Start<'_>, began: Began) {
        if let Some(player) = self.poller(start) {
            self.pollers.lock().note(player, began, Instant::now());
        }
    }
}

impl Placer for Redirects {
    fn is_misplaced(&self, start: &Start<'_>) -> bool {
        self.if_allowed(start, |_| self.cause(start)).is_some()
    }

    fn send_on(&self, start: &Start<'_>, grant: Option<&Grant>) -> Option<String> {
        let again = match self.began(start) {
            Some(Began::Here) => return None,
            Some(Began::At(node)) => self.choose(start, grant, Condition::Refusing, Some(node)),
            None => None,
        };
        again.or_else(|| self.choose(start, grant, self.cause(start)?, None))
    }

    fn send_on_refused(&self, start: &Start<'_>, grant: &Grant) -> Option<String> {
        self.choose(start, Some(grant), Condition::Refusing, None)
    }

    fn note_start(&self, start: &Start<'_>) {
        let is_playing = self.began(start) == Some(Began::Here);
        self.note_poller(start, Began::Here);
        if is_playing || start.kind == StartKind::Whip {
            return;
        }
        if !self.context.is_draining() && self.own.vacancy(redirects_of(start)).kilobits == 0 {
            self.unmet.count();
        }
        // A cache asks for each of its viewers, but takes the media once.
        let is_cached = start.kind != StartKind::Whep
            && !self.context.config().cluster.redirect_proxied
            && Visit::of(start, &self.context.access, &[], false).is_proxied;
        if !is_cached && self.own.note_viewer(start.stream) {
            self.peers.note_busy();
        }
    }

    fn note_refusal(&self, start: &Start<'_>) {
        if start.kind != StartKind::Whip && !self.context.is_draining() {
            self.unmet.count();
        }
        self.peers.note_busy();
    }
}
