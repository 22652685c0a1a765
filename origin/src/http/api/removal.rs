//! Removes a node, unless entries of the rooms' logs would leave with it.

use crate::http::Site;
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_context::problems::{check_proposal, proposal_problem};
use headwater_http::Problem;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;

/// Rooms that a refusal names.
const NAMED_MAX: usize = 10;

/// The answer to a removal by force that has cost logs.
#[derive(Serialize, JsonSchema)]
pub(super) struct Removed {
    /// The rooms of whose logs no remaining origin that is up has a whole copy.
    pub(super) lost_rooms: Vec<String>,
}

/// Why a node stays.
pub(super) enum Kept {
    /// It may be the last that has these rooms' logs.
    LastCopy(Vec<String>),
    Other(Problem),
}

impl From<Problem> for Kept {
    fn from(problem: Problem) -> Self {
        Self::Other(problem)
    }
}

impl From<Kept> for Problem {
    fn from(kept: Kept) -> Self {
        kept.with_status(StatusCode::CONFLICT)
    }
}

impl Kept {
    /// As a refusal that may pass.
    pub(super) fn for_joiner(self) -> Problem {
        self.with_status(StatusCode::SERVICE_UNAVAILABLE)
    }

    fn with_status(self, status: StatusCode) -> Problem {
        let rooms = match self {
            Self::LastCopy(rooms) => rooms,
            Self::Other(problem) => return problem,
        };
        let mut names = rooms[..rooms.len().min(NAMED_MAX)].join(", ");
        if rooms.len() > NAMED_MAX {
            names += &format!(" and {} more", rooms.len() - NAMED_MAX);
        }
        let detail = format!(
            "no other origin that is up has the whole log of these rooms: {names}. Keep this origin \
             running, or start it again, until the others have fetched them (`headwater cluster \
             status` shows what stops them). To lose them: `headwater cluster remove --force`"
        );
        Problem::new(status, "last-copy", "Last copy of a log", detail)
    }
}

/// Returns the rooms that are lost, of which there are none without `force`.
pub(super) async fn remove_node(
    site: &Site,
    node: NodeId,
    force: bool,
) -> Result<Vec<String>, Kept> {
    let (app, services) = (&site.app, site.services.as_ref());
    let is_origin = app
        .cluster
        .view()
        .borrow()
        .node(node)
        .is_some_and(|record| record.info.role == Role::Origin);
    let Some(services) = services.filter(|_| is_origin && app.cluster.role() == Role::Origin)
    else {
        check_proposal(app.cluster.remove(node).await)?;
        return Ok(Vec::new());
    };
    let _turn = services.removal.lock().await;
    app.cluster.linearizable().await.map_err(|error| proposal_problem(&error))?;
    let lost = Box::pin(services.capabilities.rooms.hub.rooms_lost_without(node.0, force))
        .await
        .map_err(|cause| {
            let detail = format!(
                "it is not known yet whether this origin can be spared: {cause}; try again"
            );
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", "Unavailable", detail)
                .retry_after(1)
        })?;
    if !lost.is_empty() && !force {
        return Err(Kept::LastCopy(lost));
    }
    check_proposal(app.cluster.remove(node).await)?;
    Ok(lost)
}
