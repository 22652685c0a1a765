//! `GET /api/v1/cluster/backup`.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_access::Action;
use headwater_cluster::cluster::ProposeError;
use headwater_cluster::command::Role;
use headwater_context::problems::proposal_problem;
use headwater_context::{Capability, Context};
use headwater_http::Problem;
use headwater_http::api::{Api, Call};
use headwater_room::hub::Hub;
use http::Method;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};

use super::About;
use super::write::archive;

/// Joins the cluster's state and the rooms into a backup.
pub(crate) struct Backups {
    pub(crate) context: Arc<Context>,
    pub(crate) hub: Arc<Hub>,
}

impl Capability for Backups {
    fn api(self: Arc<Self>, api: &mut Api) {
        let summary = "A backup of the rooms, keys, revocations and settings, for `headwater cluster \
                       restore`. It is not encrypted, and needs `admin`";
        api.with(self)
            .add((Method::GET, "/api/v1/cluster/backup"), "getBackup", summary, send)
            .checks_access_itself()
            .audited(true)
            .sends("application/x-tar")
            .fails(&[409]);
    }
}

async fn send(backups: Arc<Backups>, call: Call) -> Result<Response, Problem> {
    call.allow(Action::Admin).await?;
    let context = &backups.context;
    if context.cluster.role() == Role::Relay {
        return Err(proposal_problem(&ProposeError::Relay));
    }
    let hub = Arc::clone(&backups.hub);
    let rooms = hub.export().await.map_err(|_| proposal_problem(&ProposeError::NoQuorum))?;
    // After the rooms, so that it requires the version that their format needs.
    let heritage = context.cluster.heritage().await.map_err(|error| proposal_problem(&error))?;
    let about = About::new(&context.cluster, context.clock.now());
    let archive = archive(&about, &heritage, rooms, hub);
    tracing::info!(peer = %call.peer, "sending a backup by API request");
    let headers = [
        (CONTENT_TYPE, "application/x-tar"),
        (CONTENT_DISPOSITION, "attachment; filename=\"headwater-backup.tar\""),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::from_stream(archive)).into_response())
}
