//! `/api/v1/storages`: where the cluster has recorded to.

use std::sync::Arc;

use headwater_http::api::{Call, Json, NoContent, Parameter, Scope};
use headwater_http::{Problem, errors};
use headwater_media::StreamName;
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;

use crate::recordings::Recordings;

const STORAGE: Parameter<String> = Parameter::new("storage", "The storage's `id`");

pub(super) fn add(api: &mut Scope<'_, Recordings>) {
    let summary = "The storages that the cluster has recorded to";
    api.add((Method::GET, "/api/v1/storages"), "listStorages", summary, list);
    let summary = "Forgets a storage and its credentials, and deletes no file";
    api.add((Method::DELETE, "/api/v1/storages/{storage}"), "forgetStorage", summary, forget)
        .parameter(&STORAGE)
        .fails(&[404]);
}

#[derive(Serialize, JsonSchema)]
struct StorageList {
    storages: Vec<Storage>,
}

#[derive(Serialize, JsonSchema)]
struct Storage {
    id: String,
    to: String,
    /// The patterns of the streams whose recordings are looked for there.
    streams: Vec<String>,
    /// Whether a `[[record]]` of this node names it. If it is forgotten, the cluster learns it again,
    /// with only the present patterns.
    in_use: bool,
}

async fn list(recordings: Arc<Recordings>, _: Call) -> Result<Json<StorageList>, Problem> {
    let (present, remembered) =
        (recordings.archives.present_locations(), recordings.archives.remembered());
    let storages = remembered.iter().map(|storage| Storage {
        id: storage.id.to_string(),
        to: storage.to.clone(),
        streams: storage.streams.iter().map(ToString::to_string).collect(),
        in_use: present.contains(&storage.to),
    });
    Ok(Json(StorageList { storages: storages.collect() }))
}

async fn forget(recordings: Arc<Recordings>, call: Call) -> Result<NoContent, Problem> {
    let unknown = || errors::not_found("the cluster remembers no storage with this id");
    let id = StreamName::parse(&call.name("storage")?).map_err(|_| unknown())?;
    recordings.archives.storages.forget(&id).await?.then_some(NoContent).ok_or_else(unknown)
}
