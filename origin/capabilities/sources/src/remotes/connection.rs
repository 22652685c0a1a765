//! A source or a target, and what the operator is told about it.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::atomic::AtomicBool;

use headwater_access::Secret;
use headwater_config::When;
use headwater_media::{SessionId, StreamName};
use headwater_tls::Fingerprint;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::dormancy::Usage;
use crate::config::{Pull, Push};
use crate::remote_url::RemoteUrl;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Pull(When),
    Push,
}

/// A source or a target of one stream.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Remote {
    pub(super) stream: StreamName,
    pub(super) direction: Direction,
    pub(super) url: RemoteUrl,
    pub(super) token: Option<Secret>,
    pub(super) fingerprint: Option<Fingerprint>,
}

impl Hash for Remote {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.stream.hash(hasher);
    }
}

impl Remote {
    pub(super) fn source(rule: &Pull) -> Option<Self> {
        rule.enabled.then_some(Self {
            stream: rule.stream.clone()?,
            direction: Direction::Pull(rule.when),
            url: rule.from.clone()?,
            token: rule.token.clone(),
            fingerprint: rule.fingerprint.as_deref().and_then(Fingerprint::parse),
        })
    }

    pub(super) fn target(rule: &Push, stream: &StreamName) -> Option<Self> {
        rule.enabled.then_some(Self {
            stream: stream.clone(),
            direction: Direction::Push,
            url: rule.to.as_ref()?.for_stream(stream),
            token: rule.token.clone(),
            fingerprint: rule.fingerprint.as_deref().and_then(Fingerprint::parse),
        })
    }
}

/// The other side refuses the credentials. That is retried rarely, since cameras lock accounts.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Denied(pub(super) String);

#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum State {
    #[default]
    Idle,
    Connecting,
    Connected,
    Failed,
}

#[derive(Default)]
struct Status {
    state: State,
    /// The cause of the last failure, until it connects again.
    failure: Option<String>,
    /// What a working connection lacks, by subject.
    notes: BTreeMap<String, String>,
}

/// A source or a target.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Source")]
pub(super) struct SourceView {
    stream: String,
    #[schemars(extend("enum" = ["pull", "push"]))]
    direction: String,
    /// Which `[[pull]]` or `[[push]]` of the configuration it is, counted from 1.
    section: usize,
    /// The id of its entry in the settings.
    id: String,
    /// Without credentials, path and query.
    url: String,
    #[schemars(extend("enum" = ["idle", "connecting", "connected", "failed"]))]
    state: String,
    /// Of a connected source that is pulled "always": how much of its media the node keeps.
    #[schemars(extend("enum" = ["awake", "dormant", "asleep", null]))]
    activity: Option<String>,
    /// Of a source that is asleep: which limit it sleeps for, and the remedy.
    sleep_reason: Option<String>,
    /// The cause of the last failure, until it connects again. While it is connected, which track is
    /// missing and why.
    problem: Option<String>,
}

/// A remote and how it is doing.
pub(super) struct Connection {
    pub(super) remote: Remote,
    status: Mutex<Status>,
    /// Names the last segment of a live HLS source that was played, so that a retry repeats none.
    pub(super) last_segment: Mutex<Option<(u64, String)>>,
    pub(super) usage: Mutex<Usage>,
    /// Wakes a source that waits for its first viewer.
    pub(super) demand: Notify,
    /// Ends a source that another origin takes over.
    pub(super) moved: Notify,
    pub(super) has_let_go: AtomicBool,
    /// The last session at another origin that this one has tried to take over.
    pub(super) tried: Mutex<Option<SessionId>>,
}

impl Connection {
    pub(super) fn new(remote: Remote) -> Self {
        Self {
            remote,
            status: Mutex::default(),
            last_segment: Mutex::default(),
            usage: Mutex::default(),
            demand: Notify::new(),
            moved: Notify::new(),
            has_let_go: AtomicBool::new(false),
            tried: Mutex::default(),
        }
    }

    fn direction(&self) -> &'static str {
        if self.remote.direction == Direction::Push { "push" } else { "pull" }
    }

    pub(super) fn state(&self) -> State {
        self.status.lock().state
    }

    pub(super) fn has_failed_with(&self, problem: &str) -> bool {
        self.status.lock().failure.as_deref() == Some(problem)
    }

    /// Keeps the cause of the last failure.
    pub(super) fn set_state(&self, state: State) {
        let mut status = self.status.lock();
        status.state = state;
        status.notes.clear();
    }

    pub(super) fn connected(&self) {
        let mut status = self.status.lock();
        status.failure = None;
        if std::mem::replace(&mut status.state, State::Connected) != State::Connected {
            tracing::info!(stream = %self.remote.stream, url = %self.remote.url, direction = self.direction(), "connected");
        }
    }

    /// It has ended without a fault.
    pub(super) fn ended(&self) {
        *self.status.lock() = Status::default();
    }

    pub(super) fn failed(&self, problem: String) {
        let direction = self.direction();
        metrics::counter!("headwater_source_failures_total", "direction" => direction).increment(1);
        self.set_state(State::Failed);
        if self.status.lock().failure.replace(problem.clone()).as_ref() != Some(&problem) {
            tracing::warn!(stream = %self.remote.stream, url = %self.remote.url, direction, problem, "a connection has failed and is retried");
        }
    }

    /// Says what is wrong with `subject`, or with `None` that nothing is any more.
    pub(super) fn note(&self, subject: &str, text: Option<String>) {
        let notes = &mut self.status.lock().notes;
        match text {
            Some(text) => drop(notes.insert(subject.into(), text)),
            None => drop(notes.remove(subject)),
        }
    }

    pub(super) fn notes(&self) -> Vec<String> {
        self.status.lock().notes.values().cloned().collect()
    }

    /// `missing` tells which of a pulled stream's tracks are not playing.
    pub(super) fn describe(
        &self,
        (section, id): (usize, String),
        missing: impl FnOnce() -> Vec<String>,
    ) -> SourceView {
        let (state, failure) = {
            let status = self.status.lock();
            (status.state, status.failure.clone())
        };
        let mut problems: Vec<_> = failure.into_iter().collect();
        if state == State::Connected {
            problems.extend(self.notes());
            if self.remote.direction != Direction::Push {
                problems.extend(missing());
            }
        }
        let usage = self.usage.lock();
        SourceView {
            stream: self.remote.stream.to_string(),
            direction: self.direction().into(),
            section,
            id,
            url: self.remote.url.to_string(),
            state: match state {
                State::Idle => "idle",
                State::Connecting => "connecting",
                State::Connected => "connected",
                State::Failed => "failed",
            }
            .into(),
            activity: usage.activity().map(Into::into),
            sleep_reason: usage.sleep_reason(),
            problem: (!problems.is_empty()).then(|| problems.join("; ")),
        }
    }
}
