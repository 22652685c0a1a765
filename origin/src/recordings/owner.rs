//! Runs a recorder for each recorded stream that this node owns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_hls::packager::StreamRenditions;
use headwater_media::{BroadcastState, StreamName, WallTime};
use headwater_record::{Destination, RecordingId, Span, SpoolWriter, record};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Recordings, STATES, State};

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

/// Ends when the node stops.
pub(super) async fn run(recordings: &Recordings) {
    let (app, mut recorders) = (&recordings.app, BTreeMap::<StreamName, Recorder>::new());
    let (mut views, mut config) = (app.cluster.view(), recordings.archives.config.clone());
    loop {
        let view = views.borrow_and_update().clone();
        let (mut states, mut must_retry) = (STATES.all(&view), false);
        let owner =
            |stream: &StreamName| view.stream(stream).and_then(|it| it.owner()).map(|it| it.node);
        for stream in
            states.keys().filter(|stream| app.cluster.is_leader() && owner(stream).is_none())
        {
            must_retry |= STATES.change(&app.cluster, stream, |state| *state = None).await.is_err();
        }
        let mut current = BTreeMap::new();
        for stream in app
            .streams
            .names()
            .0
            .into_iter()
            .filter(|stream| owner(stream) == Some(app.cluster.node()))
        {
            let Some(rule) = recordings.archives.rule(&stream) else { continue };
            let Some(state) = states.remove(&stream) else {
                let now = app.clock.now();
                let begin = |state: &mut Option<State>| {
                    *state =
                        state.or(Some(State { from: now.0 - HEAD_START_MICROS, ..State::new(now) }))
                };
                must_retry |=
                    rule.automatic && STATES.change(&app.cluster, &stream, begin).await.is_err();
                continue;
            };
            let Some(renditions) = app.packager.get(&stream) else { continue };
            let known = recorders
                .get(&stream)
                .is_some_and(|it| it.id == state.id && Arc::ptr_eq(&it.renditions, &renditions));
            let recorder = match known.then(|| recorders.remove(&stream)).flatten() {
                Some(recorder) => recorder,
                None if state.is_stopped => continue,
                None => {
                    let destination = Destination {
                        to: rule.to.unwrap_or_default(),
                        stream: stream.clone(),
                        recording: state.id,
                    };
                    tracing::info!(%stream, recording = %state.id, "recording");
                    Recorder::start(renditions, recordings.spool.writer(destination), state)
                }
            };
            recorder.follow(state);
            current.insert(stream, recorder);
        }
        for (stream, recorder) in std::mem::replace(&mut recorders, current) {
            let is_replaced =
                recordings.state(&stream).is_some_and(|state| state.id != recorder.id);
            recorder.release(app.clock.now(), owner(&stream).is_none() || is_replaced);
        }
        let is_busy = must_retry
            || !config.borrow_and_update().extended().record.is_empty() && !app.streams.is_empty();
        let mut streams = app.streams.watch();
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
        recorder.release(
            app.clock.now(),
            views.borrow().stream(&stream).and_then(|it| it.owner()).is_none(),
        );
    }
}

impl Recorder {
    fn start(renditions: Arc<StreamRenditions>, writer: SpoolWriter, state: State) -> Self {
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
                record(&renditions, &writer, span.subscribe()).await;
                let resumed = async { changes.wait_for(|span| span.until.is_none()).await.is_ok() };
                if has_ended() || released.run_until_cancelled(resumed).await != Some(true) {
                    break;
                }
            }
            released.cancelled().await;
            if stopped.is_cancelled() {
                writer.finish().await;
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
