//! Redundant publishers: the cluster's list of those that stand by for each stream.

mod forward;
mod switch;

use headwater_context::Capability;
use headwater_context::Context;
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Json};
use http::{Method, StatusCode};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_cluster::state::Publisher as PublisherState;
use headwater_cluster::view::View;
use headwater_live::fallback::is_fallback;
use headwater_live::ingest::Publisher;
use headwater_live::ownership::ClaimError;
use headwater_live::sessions::SessionRef;
use headwater_live::streams::{IngestRole, PublishError, Redundancy};
use headwater_media::{SessionId, StreamName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::forward::published_tracks;
use self::switch::Switch;
use headwater_context::shared_map::{ChangeError, SharedMap, Unreadable};

static STANDBYS: SharedMap<Vec<Standby>> = SharedMap::new("standbys/");

/// Cues that wait for the next frame.
const CUES_MAX: usize = 16;

/// A publisher with a role. It stays listed while it is on air.
#[derive(Clone, Serialize, Deserialize)]
struct Standby {
    role: IngestRole,
    session: SessionId,
    protocol: String,
    node: NodeId,
    incarnation: Incarnation,
    /// It gives way to another publisher with its role.
    is_silent: bool,
    /// An operator wants it on air.
    is_wanted: bool,
}

fn standbys(view: &View, stream: &StreamName) -> Result<Vec<Standby>, Unreadable> {
    let mut all = STANDBYS.get(view, stream)?.unwrap_or_default();
    all.retain(|standby| view.is_alive(standby.node, standby.incarnation));
    Ok(all)
}

/// The session that publishes the stream, at any node. A fallback does not count.
pub(crate) fn on_air(view: &View, stream: &StreamName) -> Option<SessionId> {
    let record = view.stream(stream).filter(|record| record.publisher == PublisherState::Live)?;
    let is_alive = view.is_alive(record.claimant.node, record.claimant.incarnation);
    (is_alive && !is_fallback(record.session)).then_some(record.session)
}

/// Whether a publisher that sends stands by, other than the one that had the stream last.
pub(crate) fn has_standby(view: &View, stream: &StreamName) -> bool {
    let last = view.stream(stream).map(|record| record.session);
    let can_take_over = |standby: &Standby| !standby.is_silent && Some(standby.session) != last;
    standbys(view, stream).is_ok_and(|all| all.iter().any(can_take_over))
}

/// The publishers with a role, of all streams.
pub struct Standbys {
    context: Arc<Context>,
}

/// What [`headwater_live::streams::Streams`] holds, which is itself part of the [`Context`].
struct Hook(Weak<Standbys>);

impl Standbys {
    pub fn new(context: &Arc<Context>) -> Arc<Self> {
        let this = Arc::new(Self { context: Arc::clone(context) });
        this.context.streams.set_redundancy(Arc::new(Hook(Arc::downgrade(&this))));
        this
    }

    fn view(&self) -> Arc<View> {
        self.context.cluster.view().borrow().clone()
    }

    async fn change<R>(
        &self,
        stream: &StreamName,
        mut change: impl FnMut(&mut Vec<Standby>) -> R,
    ) -> Result<R, ChangeError> {
        let change = |stored: &mut Option<Vec<Standby>>| {
            let (all, view) = (stored.get_or_insert_default(), self.view());
            all.retain(|standby| view.is_alive(standby.node, standby.incarnation));
            let result = change(all);
            stored.take_if(|all| all.is_empty());
            result
        };
        STANDBYS.change(&self.context.cluster, stream, change).await
    }

    /// Asks the publisher that stands by to take over. Returns its role, if there is one.
    pub(crate) async fn switch(
        &self,
        stream: &StreamName,
    ) -> Result<Option<IngestRole>, ChangeError> {
        let on_air = on_air(&self.view(), stream);
        self.change(stream, |all| {
            let next = all
                .iter_mut()
                .find(|standby| !standby.is_silent && Some(standby.session) != on_air)?;
            next.is_wanted = true;
            Some(next.role)
        })
        .await
    }

    /// For the API; `None` if the stream has no publisher with a role, and no merged link here.
    pub fn describe(&self, stream: &StreamName) -> Option<RedundancyView> {
        let (view, sessions) = (self.view(), self.context.sessions.of(stream));
        let describe = |standby: &Standby| StandbyView {
            role: standby.role,
            state: match standby.is_silent {
                _ if on_air(&view, stream) == Some(standby.session) => "on-air",
                true => "silent",
                false => "standing-by",
            },
            protocol: standby.protocol.clone(),
            node: view.node(standby.node).map(|node| node.info.name.to_string()),
        };
        // The stream's warnings tell of a list that cannot be read.
        let publishers: Vec<_> = standbys(&view, stream).iter().flatten().map(describe).collect();
        let protocols = sessions.iter().map(|session| session.info.protocol);
        let links = protocols.filter(|protocol| *protocol == headwater_srt::LINK_PROTOCOL).count();
        (!publishers.is_empty() || links > 0).then_some(RedundancyView { publishers, links })
    }

    async fn enlist(
        &self,
        stream: &StreamName,
        session: &SessionRef,
        role: IngestRole,
    ) -> Result<(), PublishError> {
        let (node, incarnation) = (self.context.cluster.node(), self.context.cluster.incarnation());
        let new = Standby {
            role,
            session: session.id,
            protocol: session.protocol.into(),
            node,
            incarnation,
            is_silent: false,
            is_wanted: false,
        };
        let add = |all: &mut Vec<Standby>| {
            all.retain(|standby| {
                standby.session != new.session && (standby.role != role || !standby.is_silent)
            });
            let is_free = all.iter().all(|standby| standby.role != role);
            all.extend(is_free.then(|| new.clone()));
            is_free
        };
        let refusal = |error: ChangeError| match error.is_temporary() {
            true => ClaimError::NoQuorum,
            false => ClaimError::NotHere(format!("none with a role, since {error}")),
        };
        if self.change(stream, add).await.map_err(refusal)? {
            return Ok(());
        }
        tracing::warn!(%stream, ?role, "refused a publisher: the stream has one with this role");
        Err(PublishError::Busy(stream.clone()))
    }
}

/// A stream's publishers with a role, and its merged links.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Redundancy")]
pub struct RedundancyView {
    publishers: Vec<StandbyView>,
    /// SRT links that this node merges.
    links: usize,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Standby")]
struct StandbyView {
    role: IngestRole,
    #[schemars(extend("enum" = ["on-air", "silent", "standing-by"]))]
    state: &'static str,
    protocol: String,
    /// The name of the node to which it is connected.
    node: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct Switched {
    /// Of the publisher that goes on air.
    role: IngestRole,
}

impl Capability for Standbys {
    fn api(self: Arc<Self>, api: &mut Api) {
        let route = (Method::POST, "/api/v1/streams/{stream}/-/switch");
        let summary = "Puts the publisher that stands by on air, at its next keyframe";
        api.with(self).add(route, "switchPublisher", summary, request_switch).fails(&[409]);
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        standbys(&self.view(), stream).err().iter().map(Unreadable::to_string).collect()
    }
}

async fn request_switch(standbys: Arc<Standbys>, call: Call) -> Result<Json<Switched>, Problem> {
    let role = standbys.switch(&call.stream()?).await?.ok_or_else(|| {
        let detail = "no publisher stands by for this stream";
        Problem::new(StatusCode::CONFLICT, "no-standby", "No standby", detail)
    })?;
    Ok(Json(Switched { role }))
}

#[async_trait]
impl Redundancy for Hook {
    fn is_on_backup(&self, stream: &StreamName) -> bool {
        let Some(view) = self.0.upgrade().map(|redundancy| redundancy.view()) else { return false };
        let is_on_air = |standby: &Standby| {
            standby.role == IngestRole::Backup && Some(standby.session) == on_air(&view, stream)
        };
        // Without a readable list, `[ingest] policy` decides about a publisher that has no role.
        standbys(&view, stream).is_ok_and(|all| all.iter().any(is_on_air))
    }

    fn has_standby(&self, stream: &StreamName) -> bool {
        let Some(view) = self.0.upgrade().map(|redundancy| redundancy.view()) else { return false };
        let is_ready = |standby: &Standby| {
            !standby.is_silent && Some(standby.session) != on_air(&view, stream)
        };
        standbys(&view, stream).is_ok_and(|all| all.iter().any(is_ready))
    }

    async fn admit(
        &self,
        stream: &StreamName,
        session: SessionRef,
        role: IngestRole,
    ) -> Result<Publisher, PublishError> {
        let (this, stream) = (self.0.upgrade().ok_or(PublishError::Draining)?, stream.clone());
        let (reply, answer) = oneshot::channel();
        // On a task of its own, so that a publisher that leaves meanwhile is taken off the list.
        tokio::spawn(async move {
            if let Err(error) = this.enlist(&stream, &session, role).await {
                return drop(reply.send(Err(error)));
            }
            let (sender, cues) = mpsc::channel(CUES_MAX);
            // The queue is full only while the publisher stands by, when its cues do not count.
            let publisher = this
                .context
                .streams
                .stand_by(&stream, &session, move |cue| drop(sender.try_send(cue)));
            let switch = Switch::new(this, &publisher, (session, role), cues);
            drop(reply.send(Ok(publisher)));
            switch.run().await;
        });
        answer.await.unwrap_or(Err(PublishError::Draining))
    }
}
