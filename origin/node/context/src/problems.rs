//! The responses when the cluster cannot be read or changed.

use headwater_cluster::cluster::{ProposeError, SharedError};
use headwater_cluster::command::{Answer, Refusal};
use headwater_http::Problem;
use headwater_http::errors::{self, invalid};
use http::StatusCode;

use crate::shared_map::{ChangeError, Unreadable};

/// `Retry-After` without a quorum: an election is over by then.
pub const RETRY_SECONDS: u32 = 1;

pub fn check_proposal(answer: Result<Answer, ProposeError>) -> Result<(), Problem> {
    match answer {
        Ok(Answer::Refused(refusal)) => Err(refused(&refusal)),
        Ok(_) => Ok(()),
        Err(error) => Err(proposal_problem(&error)),
    }
}

pub fn proposal_problem(error: &ProposeError) -> Problem {
    let slug = match error {
        ProposeError::NoQuorum => "no-quorum",
        ProposeError::TooBusy => "limit-reached",
        ProposeError::Relay => {
            let (title, detail) = ("Not an origin", error.to_string());
            return Problem::new(StatusCode::CONFLICT, "not-an-origin", title, detail);
        }
        _ => return failed(error.to_string()),
    };
    let title = "Cluster unavailable";
    let detail = format!("{error}; try again");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, slug, title, detail).retry_after(RETRY_SECONDS)
}

pub fn shared_problem(error: SharedError) -> Problem {
    match error {
        SharedError::Propose(error) => proposal_problem(&error),
        other => {
            errors::limit_reached(format!("the cluster cannot store this: {other}"), RETRY_SECONDS)
        }
    }
}

pub fn failed(detail: String) -> Problem {
    let title = "Not in the cluster";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "cluster-failed", title, detail)
}

pub fn refused(refusal: &Refusal) -> Problem {
    let detail = refusal.to_string();
    match refusal {
        Refusal::UnknownNode => no_such_node("with that id or name"),
        Refusal::OverLimit { .. } | Refusal::TokenExpired => invalid(detail),
        Refusal::TooMany { .. } => errors::limit_reached(detail, RETRY_SECONDS),
        _ => {
            Problem::new(StatusCode::CONFLICT, "cluster-refused", "Refused by the cluster", detail)
        }
    }
}

pub fn no_such_node(which: &str) -> Problem {
    let detail = format!("the cluster has no node {which}");
    Problem::new(StatusCode::NOT_FOUND, "node-not-found", "Node not found", detail)
}

impl From<Unreadable> for Problem {
    fn from(error: Unreadable) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::new(status, "state-unreadable", "Stored state unreadable", error.to_string())
    }
}

impl From<ChangeError> for Problem {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::Unreadable(error) => error.into(),
            ChangeError::Cluster(error) => shared_problem(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_transient_cluster_errors_suggest_a_retry() {
        assert_eq!(proposal_problem(&ProposeError::NoQuorum).status(), 503);
        let retry = |problem: Problem| problem.into_hyper().headers().contains_key("retry-after");
        assert!(retry(proposal_problem(&ProposeError::TooBusy)));
        assert!(!retry(proposal_problem(&ProposeError::Stopped("x".into()))));
        assert_eq!(refused(&Refusal::NodeDown).status(), 409);
        assert_eq!(refused(&Refusal::TokenExpired).status(), 400);
    }
}
