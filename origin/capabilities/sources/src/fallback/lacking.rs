//! Tells the other origins which files this one cannot read, so that this shows before it must take over.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_context::shared_map::SharedMap;
use headwater_media::StreamName;

use super::config::{Fallback, Location};
use super::library::Library;

/// For each origin, under its id: the causes by location.
static LACKING: SharedMap<BTreeMap<String, String>> = SharedMap::new("fallback-lacking/");

fn key(origin: NodeId) -> Option<StreamName> {
    StreamName::parse(&origin.to_string()).ok()
}

/// Stores what this origin lacks, if that has changed.
pub(super) async fn share(context: &Context, library: &Arc<Library>) {
    let Some(key) = key(context.cluster.node()) else { return };
    let config = context.config();
    let failure = |from: &Location| Some((from.to_string(), library.file(from).err()?.to_string()));
    let locations = config.list::<Fallback>().iter().filter_map(Fallback::location);
    let causes: BTreeMap<_, _> = locations.filter_map(failure).collect();
    metrics::gauge!("headwater_fallback_files_unreadable").set(causes.len() as f64);
    let causes = (!causes.is_empty()).then_some(causes);
    let stored = LACKING.get(&context.cluster.view().borrow(), &key);
    if stored.is_ok_and(|stored| stored != causes)
        && let Err(error) =
            LACKING.change(&context.cluster, &key, |it| it.clone_from(&causes)).await
    {
        tracing::warn!(%error, "cannot tell the other origins yet which files of fallbacks this one lacks");
    }
}

/// Why an origin cannot read a file, if it has said so.
pub(super) fn cause(context: &Context, origin: NodeId, location: &Location) -> Option<String> {
    let mut causes = LACKING.get(&context.cluster.view().borrow(), &key(origin)?).ok()??;
    causes.remove(&location.to_string())
}
