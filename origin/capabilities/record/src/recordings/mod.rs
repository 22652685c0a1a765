//! Which streams are being recorded. The cluster holds that, so a new owner goes on with the same recording.

mod announcer;
mod archives;
pub(crate) mod breaks;
mod notices;
pub(crate) mod owner;
mod retention;
mod storages;

use crate::UploadStatus;
use crate::config::Recording;
use crate::vod::Versions;
use headwater_cluster::id::NodeId;
use headwater_context::Context;
use std::sync::Arc;
use std::time::Duration;

use crate::{Destination, Observer as _, RecordingId, Span, Spool};
use headwater_media::{StreamName, WallTime};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use self::announcer::{Announcer, Uploads};
pub(crate) use self::archives::Archives;
use self::notices::NOTICES;
use headwater_context::meeting::Events;
use headwater_context::shared_map::{ChangeError, SharedMap, Unreadable};

static STATES: SharedMap<State> = SharedMap::new("recordings/");

/// How long a node that stops waits for its uploads.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A live stream's newest recording. It is removed when the stream ends.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) id: RecordingId,
    /// When it was last started or resumed, in microseconds since 1970.
    from: i64,
    /// When it was paused or stopped.
    until: Option<i64>,
    pub(crate) is_stopped: bool,
}

impl State {
    fn new(now: WallTime) -> Self {
        Self { id: RecordingId::at(now), from: now.0, until: None, is_stopped: false }
    }

    fn running(self) -> Option<RecordingId> {
        (!self.is_stopped).then_some(self.id)
    }

    fn span(self) -> Span {
        Span { from: WallTime(self.from), until: self.until.map(WallTime) }
    }

    pub(crate) fn name(self) -> &'static str {
        match (self.is_stopped, self.until) {
            (true, _) => "finished",
            (false, Some(_)) => "paused",
            (false, None) => "recording",
        }
    }
}

/// What an operator asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Start,
    Pause,
    Stop,
}

pub(crate) struct Recordings {
    pub(crate) context: Arc<Context>,
    pub(crate) archives: Arc<Archives>,
    pub(crate) versions: Arc<Versions>,
    announcer: Arc<Announcer>,
    spool: Arc<Spool>,
    stopping: CancellationToken,
}

impl Recordings {
    pub(crate) fn new(context: Arc<Context>, webhooks: Arc<dyn Events>) -> Arc<Self> {
        let announcer = Announcer::new(context.cluster.clone(), context.clock, webhooks);
        let archives =
            Archives::new(context.reloads.clone(), context.cluster.clone(), Arc::clone(&announcer));
        let archives = Arc::new(archives);
        let folder = context.startup.general.data.join("spool");
        let limits = context.startup.section::<Recording>().into_owned();
        Arc::new(Self {
            spool: Spool::open_with_reserve(
                folder,
                limits.spool.0,
                limits.reserve.0,
                archives.clone(),
            ),
            versions: Versions::open(context.startup.general.data.join("downloads.json")),
            context,
            archives,
            announcer,
            stopping: CancellationToken::new(),
        })
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let announce = self.announcer.run(|| self.uploads());
        tokio::join!(owner::run(&self), retention::run(&self), self.archives.remember(), announce);
    }

    /// Takes a relay's report of its spool.
    pub(crate) async fn answer(&self, relay: NodeId, call: &[u8]) -> Vec<u8> {
        self.announcer.answer(relay, call).await
    }

    fn uploads(&self) -> Uploads {
        let upload = |destination: Destination| {
            let location = self.archives.location(&destination);
            ((destination.stream, destination.recording), location)
        };
        self.spool.destinations().into_iter().map(upload).collect()
    }

    /// What keeps this node from storing all streams or `only` one, by the storage's location.
    pub(crate) fn upload_problems(&self, only: Option<&StreamName>) -> Vec<(String, String)> {
        let uploads = self.uploads().into_iter();
        uploads
            .filter(|((stream, _), _)| only.is_none_or(|only| only == stream))
            .filter_map(|((stream, _), to)| Some((to, self.spool.status(&stream)?.problem?)))
            .collect()
    }

    /// Waits for the last uploads of a node that stops.
    pub(crate) async fn finish(&self) {
        self.stopping.cancel();
        if tokio::time::timeout(FINISH_TIMEOUT, self.spool.flush()).await.is_err() {
            tracing::warn!("some recorded segments stay in the spool until the node starts again");
        }
        self.announcer.finish().await;
    }

    /// Checks that the cluster's values about the stream's recordings can be read.
    pub(crate) fn check(&self, stream: &StreamName) -> Result<(), Unreadable> {
        self.state(stream)?;
        NOTICES.get(&self.context.cluster.view().borrow(), stream).map(drop)
    }

    pub(crate) fn state(&self, stream: &StreamName) -> Result<Option<State>, Unreadable> {
        STATES.get(&self.context.cluster.view().borrow(), stream)
    }

    /// The recording that may still grow. [`Archives::of`] refuses while that cannot be read.
    pub(crate) fn running(&self, stream: &StreamName) -> Option<RecordingId> {
        self.state(stream).ok()??.running()
    }

    /// Returns the new state; `None` if there is no recording to pause or stop.
    pub(crate) async fn command(
        &self,
        stream: &StreamName,
        command: Command,
    ) -> Result<Option<State>, ChangeError> {
        let now = self.context.clock.now();
        let change = |stored: &mut Option<State>| {
            let state = match (stored.filter(|stored| !stored.is_stopped), command) {
                (None, Command::Start) => State::new(now),
                (None, _) => return None,
                (Some(state), Command::Start) => {
                    State { from: state.until.map_or(state.from, |_| now.0), until: None, ..state }
                }
                (Some(state), _) => State {
                    until: state.until.or(Some(now.0)),
                    is_stopped: command == Command::Stop,
                    ..state
                },
            };
            Some(*stored.insert(state))
        };
        STATES.change(&self.context.cluster, stream, change).await
    }

    pub(crate) fn describe(&self, stream: &StreamName) -> Option<RecordingStatus> {
        let state = self.state(stream).transpose()?.ok();
        Some(RecordingStatus {
            id: state.map(|state| state.id.to_string()),
            state: state.map_or("unknown", State::name),
            upload: self.spool.status(stream),
        })
    }
}

/// A live stream's recording.
#[derive(Serialize, JsonSchema)]
pub struct RecordingStatus {
    id: Option<String>,
    /// `unknown` if the cluster's value cannot be read.
    #[schemars(extend("enum" = ["recording", "paused", "finished", "unknown"]))]
    state: &'static str,
    /// At the stream's owner.
    upload: Option<UploadStatus>,
}

impl RecordingStatus {
    /// Whether it is neither paused nor finished.
    pub fn is_running(&self) -> bool {
        self.state == "recording"
    }

    /// Why its uploads fail.
    pub fn problem(&self) -> Option<String> {
        Some(format!("the recording: {}", self.upload.as_ref()?.problem.as_ref()?))
    }
}
