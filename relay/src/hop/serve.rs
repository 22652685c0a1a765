//! The parent's end: answers one child and runs the tasks that send its streams.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use headwater_media::{Broadcast, BroadcastState, Epoch, Group, Labels, Start, Track};
use parking_lot::Mutex;
use quinn::VarInt;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::control::{ControlReader, ControlWriter};
use super::send::TrackSender;
use super::{Context, Counted, Hold, HopError, ServeCommand, rendition_requests};
use crate::parent::{
    FetchRequest, Parent, ParentOptions, ParentOutput, Refusal, Subscription, Terms,
};
use crate::route::StreamPath;
use crate::wire::{
    FRAME_HEAD_BYTES_MAX, FrameCoder, GroupHead, Message, Position, Received, RefusalCode, StartAt,
    StreamKind, TRACKS_MAX, TrackEntry, Trailer, encode_events, encode_group_end,
    encode_group_head, encode_with_trailer,
};

/// The tracks of a subscription by id.
type TrackTable = Arc<Mutex<HashMap<u64, Track>>>;

/// A subscription that is being sent.
struct Served {
    stream: headwater_media::StreamName,
    broadcast: Broadcast,
    cancel: CancellationToken,
    terms: watch::Sender<Terms>,
    tracks: TrackTable,
    hold: Option<Arc<dyn Hold>>,
}

/// The outcome of a subscription's or fetch's task.
enum Finished {
    Subscription(u64),
    Fetch(u64, Result<(), Refusal>),
}

/// Waits for the child's control stream, then answers it until the end. Stays pending while the
/// peer requests nothing.
pub(super) async fn run(
    context: Context,
    commands: mpsc::Receiver<ServeCommand>,
) -> Result<!, HopError> {
    let (send, receive) = context.connection.accept_bi().await?;
    let (control, writer) = ControlWriter::new(send);
    let options = ParentOptions {
        node: context.options.node.clone(),
        version: context.options.version.clone(),
        subscriptions_max: context.options.subscriptions_max,
    };
    let server = Server {
        core: Parent::new(options),
        served: HashMap::new(),
        jobs: JoinSet::new(),
        all: CancellationToken::new(),
        announce: false,
        asks_for_audio: false,
        context,
        control,
    };
    let _open = Counted::new("headwater_relay_children");
    tokio::select! {
        error = writer => Err(error),
        ended = server.serve(ControlReader::new(receive), commands) => ended,
    }
}

struct Server {
    context: Context,
    control: ControlWriter,
    core: Parent,
    served: HashMap<u64, Served>,
    jobs: JoinSet<Finished>,
    all: CancellationToken,
    /// The announced streams may have changed since they were last sent.
    announce: bool,
    /// The child names the transcoded audio that it needs. Older releases expect all.
    asks_for_audio: bool,
}

impl Server {
    async fn serve(
        mut self,
        mut reader: ControlReader,
        mut commands: mpsc::Receiver<ServeCommand>,
    ) -> Result<!, HopError> {
        let _stop_all = self.all.clone().drop_guard();
        let mut announced = self.context.source.announced();
        loop {
            tokio::select! {
                received = reader.next() => match received? {
                    Received::Message(message, _) => {
                        let load = self.context.source.load();
                        self.core.handle(message, self.context.wall_now(), load)?;
                    }
                    Received::RenditionRequest(rendition_requests::ASKS_FOR_AUDIO, _) => {
                        self.asks_for_audio = true;
                    }
                    Received::RenditionRequest(id, wanted) => {
                        if let Some(served) = self.served.get(&id) {
                            rendition_requests::record(&served.broadcast, wanted);
                        }
                    }
                },
                Some(job) = self.jobs.join_next() => {
                    if let Ok(job) = job {
                        self.finished(job);
                    }
                }
                Some(command) = commands.recv() => self.command(command),
                Some(()) = changed(&mut announced) => self.announce = true,
                error = self.context.connection.closed() => return Err(error.into()),
            }
            self.drain()?;
            let subscriptions = self.served.len();
            self.context.status.send_if_modified(|status| {
                std::mem::replace(&mut status.subscriptions, subscriptions) != subscriptions
            });
            if std::mem::take(&mut self.announce)
                && let Some(streams) = &announced
            {
                self.core.announce(&streams.borrow());
                self.drain()?;
            }
        }
    }

    fn drain(&mut self) -> Result<(), HopError> {
        while let Some(output) = self.core.poll() {
            match output {
                ParentOutput::Send(message) => self.control.send(&message)?,
                ParentOutput::Start(subscription) => self.start(subscription),
                ParentOutput::Update(id, terms) => {
                    if let Some(served) = self.served.get(&id) {
                        served.terms.send_replace(terms);
                        if let Some(hold) = &served.hold {
                            hold.terms(terms);
                        }
                    }
                }
                ParentOutput::Stop(id) => self.stop(id),
                ParentOutput::Wish(id, track) => {
                    let track =
                        self.served.get(&id).and_then(|s| s.tracks.lock().get(&track).cloned());
                    if let Some(track) = track {
                        track.request_keyframe();
                    }
                }
                ParentOutput::Fetch(request) => self.fetch(request),
                ParentOutput::Named(node) => {
                    let peer = self.context.connection.remote_address();
                    tracing::info!(node, %peer, "child connected");
                    self.announce = true;
                }
                ParentOutput::Leaving(reason) => {
                    tracing::info!(reason, "child is shutting down");
                }
            }
        }
        Ok(())
    }

    fn start(&mut self, wanted: Subscription) {
        let from = (wanted.epoch, &wanted.start);
        let source = &self.context.source;
        let taken = match self.asks_for_audio {
            true => source.take_as_requested(&wanted.stream, from, wanted.terms),
            false => source.take(&wanted.stream, from, wanted.terms),
        };
        let found = match taken {
            Ok(found) => found,
            Err(refusal) => return self.core.refuse(wanted.id, &refusal),
        };
        let followed = found.standing.borrow().epoch;
        let epoch = epoch_of(&found.broadcast, followed);
        if epoch < wanted.epoch {
            let refusal = Refusal { epoch, ..Refusal::new(RefusalCode::EpochTooOld) };
            return self.core.refuse(wanted.id, &refusal);
        }
        if let Some(hold) = &found.hold {
            hold.terms(wanted.terms);
        }
        let (terms, terms_seen) = watch::channel(wanted.terms);
        let served = Served {
            stream: wanted.stream.clone(),
            broadcast: found.broadcast.clone(),
            cancel: self.all.child_token(),
            terms,
            tracks: TrackTable::default(),
            hold: found.hold.clone(),
        };
        let sender = StreamSender {
            context: self.context.clone(),
            control: self.control.clone(),
            tracks: Arc::clone(&served.tracks),
            cancel: served.cancel.clone(),
            terms: terms_seen,
            broadcast: found.broadcast,
            path: found.standing,
            wanted,
            _hold: found.hold,
        };
        let id = sender.wanted.id;
        tracing::debug!(stream = %served.stream, id, "child subscribed");
        let open = Counted::new("headwater_relay_subscriptions");
        self.served.insert(id, served);
        self.jobs.spawn(async move {
            sender.run().await;
            drop(open);
            Finished::Subscription(id)
        });
    }

    fn stop(&mut self, id: u64) {
        if let Some(served) = self.served.remove(&id) {
            tracing::debug!(stream = %served.stream, id, "child unsubscribed");
            served.cancel.cancel();
        }
    }

    fn finished(&mut self, job: Finished) {
        match job {
            Finished::Subscription(id) => {
                self.served.remove(&id);
                self.core.done(id);
            }
            Finished::Fetch(id, Ok(())) => self.core.done(id),
            Finished::Fetch(id, Err(refusal)) => self.core.refuse(id, &refusal),
        }
    }

    fn command(&mut self, command: ServeCommand) {
        match command {
            ServeCommand::Revoke(stream, refusal) => {
                let of_stream = |served: &Served| served.stream == stream;
                let ids: Vec<_> =
                    self.served.iter().filter(|(_, s)| of_stream(s)).map(|(id, _)| *id).collect();
                for id in ids {
                    self.core.refuse(id, &refusal);
                    self.stop(id);
                }
            }
            ServeCommand::Goaway(reason) => self.core.leave(&reason),
        }
    }

    fn fetch(&mut self, request: FetchRequest) {
        let found = self.context.source.find(&request.stream);
        let connection = self.context.connection.clone();
        let cancel = self.all.clone();
        self.jobs.spawn(async move {
            let id = request.id;
            let sent = async {
                let broadcast = found?.broadcast;
                send_group(&connection, &broadcast, &request).await
            };
            let result = tokio::select! {
                result = sent => result,
                () = cancel.cancelled() => Ok(()),
            };
            Finished::Fetch(id, result)
        });
    }
}

async fn changed<T>(receiver: &mut Option<watch::Receiver<T>>) -> Option<()> {
    match receiver {
        Some(receiver) => receiver.changed().await.ok(),
        None => std::future::pending().await,
    }
}

/// The highest epoch that the node and its bus know of a stream.
fn epoch_of(broadcast: &Broadcast, followed: Epoch) -> Epoch {
    let newest = |track: &Track| track.newest().map(|group| group.header().epoch);
    broadcast.tracks().iter().filter_map(newest).fold(followed, Ord::max)
}

/// Sends a group's present frames, starting at the requested one.
async fn send_group(
    connection: &quinn::Connection,
    broadcast: &Broadcast,
    request: &FetchRequest,
) -> Result<(), Refusal> {
    let not_found = || Refusal::new(RefusalCode::NotFound);
    let track = broadcast.track(&request.track).ok_or_else(not_found)?;
    let group =
        track.group(request.group).filter(|group| !group.is_incomplete() && !group.is_hollow());
    let group = group.ok_or_else(not_found)?;
    let final_len = group.final_len();
    let len = final_len.unwrap_or_else(|| group.len());
    let header = group.header().clone();
    let mut coder = FrameCoder::new(&header);
    let kind = StreamKind::Fetch { id: request.id };
    let head = GroupHead { kind, header, first_frame: request.frame };
    let head = encode_group_head(&head).map_err(|_| not_found())?;
    let lost = |_| Refusal::new(RefusalCode::GoingAway);
    let mut stream = connection.open_uni().await.map_err(lost)?;
    // After all live media.
    let _ = stream.set_priority(-1);
    let lost = |_| Refusal::new(RefusalCode::GoingAway);
    stream.write_chunk(head).await.map_err(lost)?;
    for slot in (request.frame..len).filter_map(|index| group.slot(index)) {
        let frame = slot.frame();
        let mut head = BytesMut::with_capacity(FRAME_HEAD_BYTES_MAX);
        encode_events(slot.events(), &mut head);
        coder.encode(frame, &mut head);
        let mut chunks = [head.freeze(), frame.payload.clone()];
        stream.write_all_chunks(&mut chunks).await.map_err(lost)?;
    }
    if final_len.is_some() {
        let mut end = BytesMut::new();
        encode_group_end(len, &mut end);
        stream.write_chunk(end.freeze()).await.map_err(lost)?;
    }
    let _ = stream.finish();
    Ok(())
}

/// Sends a broadcast to a child.
struct StreamSender {
    context: Context,
    control: ControlWriter,
    tracks: TrackTable,
    cancel: CancellationToken,
    terms: watch::Receiver<Terms>,
    broadcast: Broadcast,
    path: watch::Receiver<StreamPath>,
    wanted: Subscription,
    /// Kept alive while the stream is sent.
    _hold: Option<Arc<dyn Hold>>,
}

/// A track in the child's list.
struct Listed {
    entry: TrackEntry,
    labels: Labels,
    track: Track,
    cancel: CancellationToken,
}

impl StreamSender {
    /// Runs until the broadcast or the subscription ends.
    async fn run(mut self) {
        let mut watch = self.broadcast.watch();
        let mut senders = JoinSet::new();
        let mut listed: Vec<Listed> = Vec::new();
        let mut next_id = 0u64;
        let mut last_sent = None;
        let mut may_change = true;
        let mut started = false;
        loop {
            // Read before the tracks: when the stream is reported as flowing, all tracks are
            // listed.
            let path = self.path.borrow_and_update().clone();
            let state = self.broadcast.state();
            // The child ignores lists until the stream flows. Groups that it cannot assign
            // meanwhile would fill the flow-control window shared by all streams of the hop.
            started |= path.route.flowing || state == BroadcastState::Ended;
            if started {
                self.list(&mut listed, &mut next_id, &mut senders);
            }
            let done = listed.iter().all(|one| one.entry.finished.is_some());
            // The end is reported once everything has been sent.
            let ended = state == BroadcastState::Ended && done;
            let state = match state {
                BroadcastState::Ended if !done => BroadcastState::Waiting,
                other => other,
            };
            let message = self.encode_list(state, &listed, path);
            if last_sent.as_ref() != Some(&message) {
                if self.control.send_encoded(message.clone()).is_err() {
                    // The reader notices the hop's end; a blocked hop is closed here.
                    let code = VarInt::from_u32(crate::wire::close_code::PROTOCOL);
                    self.context.connection.close(code, b"control stream not read");
                    return;
                }
                last_sent = Some(message);
            }
            if ended {
                return;
            }
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => break,
                // Cannot fail: `self` holds the broadcast.
                _ = watch.changed() => {}
                changed = self.path.changed(), if may_change => may_change = changed.is_ok(),
                Some(sent) = senders.join_next() => {
                    if let Ok((id, orders)) = sent
                        && let Some(one) = listed.iter_mut().find(|one| one.entry.id == id)
                    {
                        one.entry.finished = Some(orders);
                    }
                }
            }
        }
        while senders.join_next().await.is_some() {}
    }

    fn encode_list(&self, state: BroadcastState, listed: &[Listed], path: StreamPath) -> Bytes {
        let (tracks, labels): (Vec<_>, Vec<_>) =
            listed.iter().map(|one| (one.entry.clone(), one.labels.clone())).unzip();
        let epoch = epoch_of(&self.broadcast, path.epoch);
        let own = self.context.options.id;
        let route = own.map_or(path.route.clone(), |own| path.route.through(own));
        let message = Message::Tracks { id: self.wanted.id, epoch, state, tracks, route };
        let renditions = self.broadcast.renditions().to_vec();
        let hold_back = self.broadcast.hold_back();
        encode_with_trailer(&message, &Trailer { labels, renditions, hold_back })
    }

    /// Updates the list of tracks and starts to send new ones.
    fn list(
        &mut self,
        listed: &mut Vec<Listed>,
        next_id: &mut u64,
        senders: &mut JoinSet<(u64, u64)>,
    ) {
        let tracks = self.broadcast.tracks();
        listed.retain(|one| {
            let stays = tracks.iter().any(|track| track.is(&one.track));
            if !stays && !one.track.is_finished() {
                one.cancel.cancel();
            }
            stays
        });
        for one in listed.iter_mut() {
            one.labels = Labels::clone(&one.track.labels());
        }
        for track in tracks.iter().take(TRACKS_MAX) {
            let wanted = self.wanted.track.as_ref().is_none_or(|name| name == track.name());
            if !wanted || listed.iter().any(|one| one.track.is(track)) {
                continue;
            }
            let id = *next_id;
            *next_id += 1;
            let (name, kind) = (track.name().clone(), track.kind());
            let labels = Labels::clone(&track.labels());
            let start = start_of(&self.wanted.start, track);
            let entry = TrackEntry { id, name, kind, finished: None };
            let cancel = self.cancel.child_token();
            listed.push(Listed { entry, labels, track: track.clone(), cancel: cancel.clone() });
            let sender = TrackSender {
                connection: self.context.connection.clone(),
                gate: self.context.gate.clone(),
                control: self.control.clone(),
                subscription: self.wanted.id,
                id,
                track: track.clone(),
                terms: self.terms.clone(),
                cancel,
                behind_since: None,
            };
            senders.spawn(async move { (id, sender.run(start).await) });
        }
        let table = listed.iter().map(|one| (one.entry.id, one.track.clone())).collect();
        *self.tracks.lock() = table;
    }
}

/// Where a track starts: at the child's position, else with the complete group before the newest
/// independent one. HLS players need a complete segment; and a child that received this track from
/// another node knows that group and can place newer ones after it.
fn start_of(start: &StartAt, track: &Track) -> Start {
    let at = match start {
        StartAt::Newest => None,
        StartAt::Positions(positions) => positions.iter().find(|at| at.track == *track.name()),
    };
    // A child that claims a position ahead of this node could wait forever, and hold up others.
    let next = track.newest().map(|newest| newest.seq().next());
    let within = at.filter(|at| next.is_some_and(|next| at.group <= next));
    within.map_or_else(
        || before_newest(track),
        |Position { group, frame, .. }| Start::At(*group, *frame),
    )
}

fn before_newest(track: &Track) -> Start {
    let window = track.window();
    if window.is_empty() {
        // The track's first group may be complete before this is read; starting later would leave a
        // gap for a child that resumes.
        return Start::Oldest;
    }
    let is_complete = |group: &&Arc<Group>| group.header().independent && !group.is_incomplete();
    // Groups without frames mark gaps while the publisher is away.
    let has_media = |group: &&Arc<Group>| group.final_len() != Some(0);
    let mut newer = window.iter().rev().filter(has_media);
    let Some(newest) = newer.find(|group| group.header().independent) else {
        return Start::Newest;
    };
    // By its number, since there may be a newer one by the time this is read.
    Start::At(newer.next().filter(is_complete).unwrap_or(newest).seq(), 0)
}
