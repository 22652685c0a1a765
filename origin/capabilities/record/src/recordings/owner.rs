//! Runs a recorder for each recorded stream that this node owns.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use crate::{Destination, INTERNAL_ERROR, RecordingId, Span, SpoolWriter};
use futures_util::FutureExt as _;
use headwater_access::log_limit::LogLimit;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_hls::packager::StreamRenditions;
use headwater_media::{BroadcastState, StreamName, WallTime};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::breaks::{Gate, Gates};
use super::{Recordings, STATES, State};
use crate::config::{Record, Recording};
use crate::recorder::backlog::Backlog;
use crate::recorder::record_through;
use headwater_context::restarts::Waits;
use headwater_context::shared_map::ChangeError;

/// The packager follows a new stream a moment later, and a change may have found no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// An automatic recording includes what its stream sent before the cluster knew of it.
const HEAD_START_MICROS: i64 = 10_000_000;

struct Recorder {
    id: RecordingId,
    renditions: Arc<StreamRenditions>,
    span: watch::Sender<Span>,
    /// Cancelled when the recording is over, unlike one that goes on at another node.
    stopped: CancellationToken,
    /// Cancelled when the last segment is the end of this node's work.
    released: CancellationToken,
}

type Recorders = BTreeMap<StreamName, Recorder>;

/// The cluster has not taken a change, which is tried again.
struct Unstored;

impl From<ChangeError> for Unstored {
    fn from(error: ChangeError) -> Self {
        static REFUSALS: LogLimit = LogLimit::new();
        if error.is_temporary() {
            tracing::debug!(%error, "cannot begin or end a recording yet");
        } else if REFUSALS.may_log() {
            tracing::error!(%error, "cannot begin or end a recording");
        }
        Self
    }
}

fn owner(view: &View, stream: &StreamName) -> Option<NodeId> {
    view.stream(stream)?.owner().map(|owner| owner.node)
}

/// Ends when the node stops.
pub(super) async fn run(recordings: &Recordings) {
    let (context, mut recorders) = (&recordings.context, Recorders::new());
    let (mut views, mut config) = (context.cluster.changes(), recordings.archives.config.clone());
    // Streams whose last seconds were not to be recorded, or are in an earlier recording.
    let mut interrupted = BTreeSet::new();
    let (mut gates, mut waits) = (Gates::default(), Waits::default());
    loop {
        let view = views.borrow_and_update().clone();
        gates.follow(&view, &context.config().section::<Recording>(), context.clock.now());
        let states = STATES.readable(&view);
        let is_ended = |stream: &&StreamName| owner(&view, stream).is_none();
        let mut ended = states
            .keys()
            .filter(|_| context.cluster.is_leader())
            .filter(is_ended)
            .cloned()
            .collect();
        waits.keep_due(
            &mut ended,
            &view,
            context.clock.now(),
            context.startup.ingest.reconnect_window,
        );
        let mut must_retry = !waits.is_empty();
        for stream in &ended {
            let removed = STATES.change(&context.cluster, stream, |state| *state = None).await;
            must_retry |= removed.map_err(Unstored::from).is_err();
        }
        let mut current = Recorders::new();
        let is_own = |stream: &StreamName| owner(&view, stream) == Some(context.cluster.node());
        interrupted.retain(is_own);
        for stream in context.streams.names().0.into_iter().filter(is_own) {
            let rule = recordings.archives.rule(&stream);
            let is_off = rule.as_ref().is_some_and(|rule| !rule.enabled);
            let Some(rule) = rule.filter(|rule| rule.enabled) else {
                let is_running = recorders.contains_key(&stream);
                if is_running || is_off {
                    interrupted.insert(stream.clone());
                }
                // An earlier owner may have left the recording running.
                if is_running || is_off && states.contains_key(&stream) {
                    must_retry |= end(recordings, &mut recorders, &stream).await.is_err();
                    current.extend(recorders.remove_entry(&stream));
                }
                continue;
            };
            let state = states.get(&stream).map(|state| Ok(Some(*state)));
            let over_since = gates.of(&stream).over_since();
            let recorder = match state.unwrap_or_else(|| STATES.get(&view, &stream)) {
                Ok(Some(state)) if over_since.is_some_and(|over| state.from < over.0) => {
                    end(recordings, &mut recorders, &stream).await.map(|()| None)
                }
                Ok(Some(state)) => {
                    let gate = gates.watch(&stream);
                    follow(recordings, &mut recorders, (&stream, rule), (state, gate)).await
                }
                Ok(None) if rule.automatic && over_since.is_none() => {
                    begin(recordings, &mut interrupted, &stream).await.map(|()| None)
                }
                Ok(None) => Ok(None),
                // A recording that runs goes on, and none begins.
                Err(_) => Ok(recorders.remove(&stream)),
            };
            must_retry |= recorder.is_err();
            if let Some(recorder) = recorder.unwrap_or_else(|Unstored| recorders.remove(&stream)) {
                current.insert(stream, recorder);
            }
        }
        for (stream, recorder) in std::mem::replace(&mut recorders, current) {
            let is_replaced =
                matches!(recordings.state(&stream), Ok(Some(state)) if state.id != recorder.id);
            recorder.release(context.clock.now(), owner(&view, &stream).is_none() || is_replaced);
        }
        let is_busy = must_retry
            || !config.borrow_and_update().list::<Record>().is_empty()
                && !context.streams.is_empty();
        let mut streams = context.streams.watch();
        streams.mark_unchanged();
        tokio::select! {
            changed = views.changed() => if changed.is_err() { break },
            () = recordings.stopping.cancelled() => break,
            _ = config.changed() => {}
            _ = streams.changed() => {}
            () = tokio::time::sleep(RETRY_INTERVAL), if is_busy => {}
        }
    }
    for (stream, recorder) in recorders {
        recorder.release(context.clock.now(), owner(&views.borrow(), &stream).is_none());
    }
}

/// Starts an automatic recording.
async fn begin(
    recordings: &Recordings,
    interrupted: &mut BTreeSet<StreamName>,
    stream: &StreamName,
) -> Result<(), Unstored> {
    let now = recordings.context.clock.now();
    let head_start = if interrupted.contains(stream) { 0 } else { HEAD_START_MICROS };
    let new = State { from: now.0 - head_start, ..State::new(now) };
    let begin = |state: &mut Option<State>| *state = state.or(Some(new));
    STATES.change(&recordings.context.cluster, stream, begin).await?;
    interrupted.remove(stream);
    Ok(())
}

/// Ends a recording whose section is gone or turned off, or whose show is over. It runs until the cluster has stored that.
async fn end(
    recordings: &Recordings,
    recorders: &mut Recorders,
    stream: &StreamName,
) -> Result<(), Unstored> {
    STATES.change(&recordings.context.cluster, stream, |state| *state = None).await?;
    if let Some(recorder) = recorders.remove(stream) {
        recorder.release(recordings.context.clock.now(), true);
    }
    Ok(())
}

/// The recorder that `state` calls for, which is taken from `recorders` if it runs already.
async fn follow(
    recordings: &Recordings,
    recorders: &mut Recorders,
    (stream, rule): (&StreamName, Record),
    (state, gate): (State, watch::Receiver<Gate>),
) -> Result<Option<Recorder>, Unstored> {
    let Some(renditions) = recordings.context.packager.get(stream) else { return Ok(None) };
    let owned = recordings.context.streams.owned(stream);
    let is_current = owned.is_some_and(|(broadcast, _)| broadcast.is(renditions.broadcast()));
    let known = recorders.get(stream).filter(|recorder| recorder.id == state.id);
    let recorder = match known.map(|known| Arc::ptr_eq(&known.renditions, &renditions)) {
        Some(true) => recorders.remove(stream),
        // The publisher was back before the leader saw the stream's end.
        Some(false) => {
            let end = |stored: &mut Option<State>| {
                *stored = stored.filter(|stored| stored.id != state.id)
            };
            STATES.change(&recordings.context.cluster, stream, end).await?;
            None
        }
        None if state.is_stopped => None,
        // The packager has yet to follow the new broadcast.
        None if !is_current => None,
        None => {
            // Now, since the section may be gone by the first upload.
            if let Err(error) = recordings.archives.open_for(rule.clone()) {
                tracing::debug!(%stream, %error, "cannot open the storage yet");
            }
            let to = rule.to.unwrap_or_default();
            let destination = Destination { to, stream: stream.clone(), recording: state.id };
            tracing::info!(%stream, recording = %state.id, "recording");
            let writer = recordings.spool.writer(destination);
            recordings.announcer.wake.notify_one();
            Some(Recorder::start(renditions, writer, state, Backlog::new(gate)))
        }
    };
    Ok(recorder.inspect(|recorder| recorder.follow(state)))
}

/// A panic costs the recording a segment, which the operator is told.
pub(crate) async fn outlive_panic(recorder: impl Future<Output = ()>, writer: &SpoolWriter) {
    if AssertUnwindSafe(recorder).catch_unwind().await.is_err() {
        writer.lose(INTERNAL_ERROR);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Recorder {
    fn start(
        renditions: Arc<StreamRenditions>,
        writer: SpoolWriter,
        state: State,
        mut backlog: Backlog,
    ) -> Self {
        let span = watch::Sender::new(state.span());
        let this = Self {
            id: state.id,
            renditions,
            span,
            stopped: CancellationToken::new(),
            released: CancellationToken::new(),
        };
        let (renditions, stopped, released) =
            (Arc::clone(&this.renditions), this.stopped.clone(), this.released.clone());
        // The sender outlives `this`, so that the last segment is waited for.
        let (span, mut changes) = (this.span.clone(), this.span.subscribe());
        tokio::spawn(async move {
            let has_ended = || renditions.broadcast().state() == BroadcastState::Ended;
            loop {
                let recording =
                    record_through(&renditions, &writer, span.subscribe(), &mut backlog);
                outlive_panic(recording, &writer).await;
                let resumed = async { changes.wait_for(|span| span.until.is_none()).await.is_ok() };
                if has_ended() || released.run_until_cancelled(resumed).await != Some(true) {
                    break;
                }
            }
            released.cancelled().await;
            if stopped.is_cancelled() {
                backlog.flush(&writer).await;
                writer.finish().await;
            } else {
                backlog.settle(&writer).await;
            }
        });
        this
    }

    fn follow(&self, state: State) {
        self.span.send_if_modified(|span| std::mem::replace(span, state.span()) != *span);
        if state.is_stopped {
            self.stopped.cancel();
            self.released.cancel();
        }
    }

    fn release(self, now: WallTime, is_over: bool) {
        self.span.send_modify(|span| span.until = span.until.or(Some(now)));
        if is_over || self.renditions.broadcast().state() == BroadcastState::Ended {
            self.stopped.cancel();
        }
        self.released.cancel();
    }
}
