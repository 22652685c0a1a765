//! `/api/v1/node`.

use std::sync::Arc;

use headwater_cluster::command::Role;
use headwater_http::Problem;
use headwater_http::api::{Call, Json, Scope};
use headwater_media::clock_step;
use headwater_observe::Load;
use http::Method;
use http::StatusCode;
use schemars::JsonSchema;
use serde::Serialize;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::app::Addresses;
use crate::http::Site;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    api.add((Method::GET, "/api/v1/node"), "getNode", "The node itself", node);
    let summary = "Reads the configuration again, and applies the keys that need no restart";
    api.add((Method::POST, "/api/v1/node/reload"), "reloadNode", summary, reload).fails(&[422]);
}

#[derive(Serialize, JsonSchema)]
struct Node {
    /// The program's version.
    version: &'static str,
    #[schemars(extend("enum" = ["origin", "relay"]))]
    role: &'static str,
    #[schemars(extend("enum" = ["running", "draining"]))]
    state: &'static str,
    uptime_seconds: i64,
    /// Whether clients on other machines are allowed.
    open: bool,
    /// Whether a key, user, rule or webhook decides who may publish and play.
    protected: bool,
    /// Whether the caller has `admin`.
    operator: bool,
    /// For an operator: the folders below which stored settings may record.
    #[serde(skip_serializing_if = "Option::is_none")]
    recording_folders: Option<Vec<PathBuf>>,
    listeners: Listeners,
    /// Why HTTPS or RTMPS has no valid certificate, or why that is not renewed.
    tls_problems: Vec<String>,
    /// Streams that are live or waiting for their publisher.
    streams: usize,
    /// Sessions of publishers and viewers.
    sessions: usize,
    load: Load,
}

/// The bound addresses.
#[derive(Serialize, JsonSchema)]
struct Listeners {
    #[serde(flatten)]
    plain: Addresses,
    #[serde(skip_serializing_if = "Option::is_none")]
    https: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rtmps: Option<SocketAddr>,
}

#[derive(Serialize, JsonSchema)]
struct Reloaded {
    /// The changed keys that are not in force yet.
    needs_restart: Vec<String>,
}

async fn node(site: Arc<Site>, call: Call) -> Result<Json<Node>, Problem> {
    let app = &site.app;
    let tls = site.services.as_ref().map(|services| services.addresses).unwrap_or_default();
    let plain = app.addresses.get().cloned().unwrap_or_default();
    Ok(Json(Node {
        version: env!("CARGO_PKG_VERSION"),
        role: match app.cluster.role() {
            Role::Origin => "origin",
            Role::Relay => "relay",
        },
        state: if site.context.is_draining() { "draining" } else { "running" },
        uptime_seconds: (app.clock.now().micros_since(app.started) - clock_step::micros())
            / 1_000_000,
        open: app.access.is_open(),
        protected: app.access.is_protected(),
        operator: call.is_operator(),
        recording_folders: call
            .is_operator()
            .then(|| headwater_record::roots(&site.context.config())),
        listeners: Listeners { plain, https: tls.https, rtmps: tls.rtmps },
        tls_problems: site.tls_problems(),
        streams: app.streams.list().len(),
        sessions: app.sessions.list().len(),
        load: Load::of(&site.context, &app.probes()),
    }))
}

async fn reload(site: Arc<Site>, _: Call) -> Result<Json<Reloaded>, Problem> {
    let reloaded = match &site.services {
        Some(services) => Arc::clone(&services.reloader).reload().await,
        None => Err(anyhow::anyhow!("this node has no configuration to read again")),
    };
    let needs_restart = reloaded.map_err(|error| {
        let (status, detail) = (
            StatusCode::UNPROCESSABLE_ENTITY,
            format!("the old configuration stays in use: {error:#}"),
        );
        Problem::new(status, "invalid-config", "Invalid configuration", detail)
    })?;
    Ok(Json(Reloaded { needs_restart }))
}
