//! The child's end: subscribes to streams of one parent and runs the tasks that read their groups.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::{Broadcast, GroupSeq, StreamName, TrackName};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::control::{ControlReader, ControlWriter};
use super::read::{self, ActiveSubscription, FetchReply, ReadContext};
use super::rendition_requests::ASKS_FOR_AUDIO;
use super::{
    Context, FetchError, HopError, HopStatus, PendingUnsubscribes, PulledStream, now,
    rendition_requests,
};
use crate::child::{Child, ChildEvent, ChildOptions, ChildOutput};
use crate::intake::SourceId;
use crate::parent::{FETCHES_MAX, ProtocolError, Refusal};
use crate::route::Route;
use crate::wire::encode_rendition_request;
use crate::wire::{Received, RefusalCode, TrackEntry, Trailer};

/// Smaller changes of the parent's clock offset are ignored: it serves to report delays, in
/// milliseconds.
const CLOCK_TOLERANCE_MICROS: u64 = 2_000;

/// Maximum number of keyframe requests waiting to be sent to the parent.
const KEYFRAME_REQUESTS_MAX: usize = 256;

/// A node's command to one of its hops.
pub(crate) enum Command {
    Subscribe {
        pulled: Arc<PulledStream>,
        source: SourceId,
        /// Higher goes first on the hop.
        priority: u8,
        /// Keep the present parent until this one delivers the stream.
        keep_current: bool,
    },
    /// The stream's priority changed.
    Update {
        source: SourceId,
        priority: u8,
    },
    Unsubscribe {
        source: SourceId,
    },
    /// Only check whether the peer answers.
    Watch,
    Fetch {
        stream: StreamName,
        track: TrackName,
        group: GroupSeq,
        from: u32,
        reply: FetchReply,
    },
}

/// Executes commands until the hop ends. The first one opens the control stream.
pub(super) async fn run(
    context: Context,
    mut commands: mpsc::Receiver<Command>,
    unsubscribes: Arc<PendingUnsubscribes>,
) -> Result<!, HopError> {
    let Some(first) = commands.recv().await else {
        // No handle is left that could send commands: this end only serves.
        return Err(context.connection.closed().await.into());
    };
    let (send, receive) = context.connection.open_bi().await?;
    let options = ChildOptions {
        node: context.options.node.clone(),
        version: context.options.version.clone(),
        announcements: context.options.announcements,
        ping_interval: context.options.ping_interval,
        silent_after: context.options.silent_after,
    };
    let (control, writer) = ControlWriter::new(send);
    let (keyframe_requests, requested) = mpsc::channel(KEYFRAME_REQUESTS_MAX);
    let subscriber = Subscriber {
        core: Child::new(options, now(), context.wall_now()),
        readers: Arc::new(ReadContext::new(Arc::clone(&context.options))),
        ids: HashMap::new(),
        context,
        control,
        keyframe_requests,
        forwarders: HashMap::new(),
        rendition_forwarders: HashMap::new(),
        routes: HashMap::new(),
        known_clock_offset: None,
        unsubscribes,
    };
    let _open = super::Counted::new("headwater_relay_parents");
    tokio::select! {
        error = writer => Err(error),
        ended = subscriber.run(ControlReader::new(receive), commands, first, requested) => ended,
    }
}

struct Subscriber {
    context: Context,
    control: ControlWriter,
    core: Child,
    readers: Arc<ReadContext>,
    ids: HashMap<SourceId, u64>,
    /// Takes the keyframe requests of `forwarders`: subscription and track.
    keyframe_requests: mpsc::Sender<(u64, u64)>,
    /// The tasks that forward keyframe requests of a subscription's track.
    forwarders: HashMap<(u64, u64), AbortOnDropHandle<()>>,
    /// The tasks that forward rendition requests, by subscription.
    rendition_forwarders: HashMap<u64, (Broadcast, AbortOnDropHandle<()>)>,
    /// The route of each subscription, as reported by the parent.
    routes: HashMap<u64, Route>,
    /// The clock offset that the intakes know.
    known_clock_offset: Option<i64>,
    unsubscribes: Arc<PendingUnsubscribes>,
}

impl Subscriber {
    async fn run(
        mut self,
        mut reader: ControlReader,
        mut commands: mpsc::Receiver<Command>,
        first: Command,
        mut requested: mpsc::Receiver<(u64, u64)>,
    ) -> Result<!, HopError> {
        let mut groups = JoinSet::new();
        // That of the message just handled, until its event is drained.
        let mut trailer = Trailer::default();
        self.drain(&trailer)?;
        self.control.send_encoded(encode_rendition_request(ASKS_FOR_AUDIO, &[]))?;
        self.command(first);
        loop {
            // Only after the commands that created these subscriptions.
            if commands.is_empty() {
                let unsubscribes = std::mem::take(&mut *self.unsubscribes.lock());
                for source in unsubscribes {
                    self.command(Command::Unsubscribe { source });
                }
            }
            self.drain(&std::mem::take(&mut trailer))?;
            let wake_at = tokio::time::Instant::from_std(self.core.wake_at());
            tokio::select! {
                received = reader.next() => {
                    let Received::Message(message, its_trailer) = received? else {
                        return Err(ProtocolError::Unexpected.into());
                    };
                    trailer = its_trailer;
                    self.core.handle(message, now(), self.context.wall_now())?;
                }
                stream = self.context.connection.accept_uni() => {
                    groups.spawn(read::run(stream?, Arc::clone(&self.readers)));
                }
                Some(read) = groups.join_next() => {
                    if let Some(id) = read.unwrap_or(Ok(None))? {
                        self.core.fetched(id);
                    }
                }
                Some(command) = commands.recv() => self.command(command),
                Some((id, track)) = requested.recv() => {
                    self.core.request_keyframe(id, track, now());
                }
                () = tokio::time::sleep_until(wake_at) => {
                    self.core.heard(self.readers.last_received());
                    self.core.tick(now(), self.context.wall_now(), self.context.source.load());
                }
            }
        }
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Subscribe { pulled, source, priority, keep_current } => {
                let mut intake = pulled.intake.lock();
                let from = if keep_current { intake.prepare(source) } else { intake.begin(source) };
                drop(intake);
                let terms = self.context.options.terms(priority);
                let id = self.core.subscribe(pulled.name.clone(), None, from, terms);
                tracing::debug!(stream = %pulled.name, id, "subscribing");
                self.ids.insert(source, id);
                let subscription = ActiveSubscription { pulled, source };
                self.readers.subscriptions.lock().insert(id, subscription);
            }
            Command::Update { source, priority } => {
                if let Some(id) = self.ids.get(&source) {
                    self.core.update(*id, self.context.options.terms(priority));
                }
            }
            Command::Unsubscribe { source } => {
                if let Some(id) = self.ids.remove(&source) {
                    self.core.unsubscribe(id);
                    self.forget(id);
                }
            }
            Command::Fetch { stream, track, group, from, reply } => {
                let id = self.core.fetch(stream, track, group, from);
                let mut fetches = self.readers.fetches.lock();
                // A group that never arrived leaves its entry here.
                if fetches.len() >= FETCHES_MAX {
                    fetches.retain(|_, reply| !reply.answer.is_closed());
                }
                fetches.insert(id, reply);
            }
            Command::Watch => {}
        }
    }

    fn forget(&mut self, id: u64) -> Option<ActiveSubscription> {
        let subscription = self.readers.subscriptions.lock().remove(&id)?;
        self.ids.remove(&subscription.source);
        self.forwarders.retain(|(of, _), _| *of != id);
        self.rendition_forwarders.remove(&id);
        self.routes.remove(&id);
        subscription.pulled.intake.lock().stop(subscription.source);
        Some(subscription)
    }

    fn drain(&mut self, trailer: &Trailer) -> Result<(), HopError> {
        while let Some(output) = self.core.poll() {
            match output {
                ChildOutput::Send(message) => self.control.send(&message)?,
                ChildOutput::Event(event) => self.event(event, trailer),
            }
        }
        Ok(())
    }

    fn event(&mut self, event: ChildEvent, trailer: &Trailer) {
        match event {
            ChildEvent::Tracks { id, epoch, state, tracks, route } => {
                let Some(subscription) = self.readers.subscription(id) else { return };
                if self.context.options.id.is_some_and(|own| route.is_loop_for(own)) {
                    self.leave_loop(id, &route);
                    return;
                }
                let mut intake = subscription.pulled.intake.lock();
                intake.route(
                    subscription.source,
                    route.clone().with_clock_offset(self.known_clock_offset),
                );
                self.routes.insert(id, route);
                intake.tracks_with_trailer(subscription.source, epoch, state, &tracks, trailer);
                let broadcast = intake.broadcast().borrow().clone();
                drop(intake);
                self.forward_keyframe_requests(id, &tracks, &broadcast);
                self.forward_rendition_requests(id, broadcast);
                subscription.pulled.changed.notify_one();
            }
            ChildEvent::Refused(id, refusal) => {
                self.core.fetched(id);
                if let Some(reply) = self.readers.fetches.lock().remove(&id) {
                    let _ = reply.answer.send(Err(FetchError::Refused(refusal)));
                    return;
                }
                self.refused(id, refusal);
            }
            ChildEvent::Dropped(id, track, order) => {
                if let Some(subscription) = self.readers.subscription(id) {
                    subscription.pulled.intake.lock().dropped(subscription.source, track, order);
                }
            }
            ChildEvent::Named(node) => {
                let peer = self.context.connection.remote_address();
                tracing::info!(node, %peer, "parent connected");
                self.context.status.send_modify(|status| status.node = Some(node));
            }
            ChildEvent::Goaway(reason) => {
                self.context.status.send_modify(|status| status.goaway = Some(reason));
                self.wake_all();
            }
            ChildEvent::Silent(silent) => {
                let steady = (!silent).then(now);
                self.context.status.send_modify(|status| {
                    status.silent = silent;
                    status.steady_since = steady.or(status.steady_since);
                });
                self.wake_all();
            }
            ChildEvent::Measured(load) => {
                let clock_offset_micros = self.core.clock().micros();
                let round_trip = self.core.clock().round_trip();
                self.context.status.send_if_modified(|status| {
                    let new = HopStatus { clock_offset_micros, round_trip, load, ..status.clone() };
                    let changed = *status != new;
                    *status = new;
                    changed
                });
                self.update_clock(clock_offset_micros);
            }
            ChildEvent::Announced(announced) => {
                tracing::debug!(stream = %announced.stream, "parent has a stream");
            }
            ChildEvent::Unannounced(stream) => {
                tracing::debug!(%stream, "parent no longer has a stream");
            }
        }
    }

    /// Ends a subscription and reports why, so that another parent can be chosen.
    fn refused(&mut self, id: u64, refusal: Refusal) {
        if let Some(subscription) = self.forget(id) {
            let code = refusal.code.as_str();
            tracing::debug!(stream = %subscription.pulled.name, code,
                "parent refused a subscription");
            *subscription.pulled.refused.lock() = Some((subscription.source, refusal));
            subscription.pulled.changed.notify_one();
        }
    }

    /// Leaves a parent that receives the stream from this node, perhaps through others.
    fn leave_loop(&mut self, id: u64, route: &Route) {
        metrics::counter!("headwater_relay_rings_total").increment(1);
        tracing::debug!(id, nodes = ?route.nodes,
            "a parent's route to a stream leads through this node");
        self.core.unsubscribe(id);
        self.refused(id, Refusal::new(RefusalCode::NotOwner));
    }

    /// Passes the parent's clock offset on to the intakes if it has changed enough to matter.
    fn update_clock(&mut self, offset_micros: Option<i64>) {
        let moved =
            self.known_clock_offset.zip(offset_micros).map(|(known, now)| known.abs_diff(now));
        if moved.map_or(offset_micros.is_none(), |moved| moved < CLOCK_TOLERANCE_MICROS) {
            return;
        }
        self.known_clock_offset = offset_micros;
        let subscriptions = self.readers.subscriptions.lock();
        for (id, route) in &self.routes {
            if let Some(subscription) = subscriptions.get(id) {
                let route = route.clone().with_clock_offset(offset_micros);
                subscription.pulled.intake.lock().clock(subscription.source, &route);
            }
        }
    }

    /// Forwards keyframe requests for newly listed tracks.
    fn forward_keyframe_requests(&mut self, id: u64, tracks: &[TrackEntry], broadcast: &Broadcast) {
        let is_listed = |track: u64| tracks.iter().any(|entry| entry.id == track);
        self.forwarders.retain(|(of, track), _| *of != id || is_listed(*track));
        for entry in tracks {
            let Some(track) = broadcast.track(&entry.name) else { continue };
            let key = (id, entry.id);
            self.forwarders.entry(key).or_insert_with(|| {
                let (mut requested, queue) =
                    (track.keyframe_requests(), self.keyframe_requests.clone());
                AbortOnDropHandle::new(tokio::spawn(async move {
                    while requested.changed().await.is_ok() && queue.send(key).await.is_ok() {}
                }))
            });
        }
    }

    fn forward_rendition_requests(&mut self, id: u64, broadcast: Broadcast) {
        if self.rendition_forwarders.get(&id).is_none_or(|(known, _)| !known.is(&broadcast)) {
            let forward = rendition_requests::forward(broadcast.clone(), id, self.control.clone());
            let task = AbortOnDropHandle::new(tokio::spawn(forward));
            self.rendition_forwarders.insert(id, (broadcast, task));
        }
    }

    fn wake_all(&self) {
        for subscription in self.readers.subscriptions.lock().values() {
            subscription.pulled.changed.notify_one();
        }
    }
}

/// Ends all subscriptions with the hop; groups in flight stay open for another parent.
impl Drop for Subscriber {
    fn drop(&mut self) {
        self.context.status.send_modify(|status| status.closed = true);
        let ids: Vec<_> = self.readers.subscriptions.lock().keys().copied().collect();
        for id in ids {
            if let Some(subscription) = self.forget(id) {
                subscription.pulled.changed.notify_one();
            }
        }
    }
}
