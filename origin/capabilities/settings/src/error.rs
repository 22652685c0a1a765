//! Why a request fails, in a form that an origin can pass on.

use headwater_cluster::cluster::{NO_QUORUM, ProposeError, SharedError};
use headwater_context::problems::RETRY_SECONDS;
use headwater_http::Problem;
use http::StatusCode;
use serde::{Deserialize, Serialize};

#[derive(Debug, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum SettingsError {
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    NotFound(String),
    #[error(
        "{0} stands for a section of the configuration file: edit the file and reload, or use another id"
    )]
    ReadOnly(String),
    #[error("{0}")]
    Precondition(String),
    #[error("{0}")]
    Full(String),
    #[error("this node is a relay, which cannot manage the cluster: ask an origin")]
    Relay,
    #[error("{0} runs an older release, which would ignore this: upgrade all nodes first")]
    OlderNode(String),
    #[error(
        "the cluster's value {0} cannot be read: run the same release on all nodes, or restore a backup"
    )]
    Unreadable(String),
    #[error("{NO_QUORUM}")]
    NoQuorum,
    #[error("{0}")]
    Unavailable(String),
}

impl SettingsError {
    pub(crate) fn no_entry(section: &str, id: &str) -> Self {
        Self::NotFound(format!("{section} has no entry {id:?}"))
    }
}

impl From<ProposeError> for SettingsError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NoQuorum => Self::NoQuorum,
            other => Self::Unavailable(other.to_string()),
        }
    }
}

impl From<SharedError> for SettingsError {
    fn from(error: SharedError) -> Self {
        match error {
            SharedError::Propose(error) => error.into(),
            other => Self::Full(format!("the cluster cannot store this: {other}")),
        }
    }
}

impl From<SettingsError> for Problem {
    fn from(error: SettingsError) -> Self {
        use SettingsError::*;
        let (conflict, unavailable) = (StatusCode::CONFLICT, StatusCode::SERVICE_UNAVAILABLE);
        let (status, slug, title) = match error {
            Invalid(_) => {
                (StatusCode::UNPROCESSABLE_ENTITY, "invalid-config", "Invalid configuration")
            }
            NotFound(_) => (StatusCode::NOT_FOUND, "not-found", "Not found"),
            ReadOnly(_) => (conflict, "read-only", "Read-only"),
            Precondition(_) => (
                StatusCode::PRECONDITION_FAILED,
                "precondition-failed",
                "Changed by another writer",
            ),
            Full(_) => (conflict, "limit-reached", "Limit reached"),
            Relay => (conflict, "not-an-origin", "Not an origin"),
            OlderNode(_) => (conflict, "older-node", "A node is too old"),
            Unreadable(_) => (unavailable, "state-unreadable", "Stored state unreadable"),
            NoQuorum => (unavailable, "no-quorum", "Cluster unavailable"),
            Unavailable(_) => (unavailable, "unavailable", "Cluster unavailable"),
        };
        let problem = Self::new(status, slug, title, error.to_string());
        if matches!(error, NoQuorum | Unavailable(_)) {
            problem.retry_after(RETRY_SECONDS)
        } else {
            problem
        }
    }
}
