//! Keeps the data folder's reserve of disk space complete.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Inner;
use crate::identity::Reserve;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Refills the reserve until the node stops.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut has_warned = false;
    loop {
        let reserve = Reserve::in_folder(cluster.identity.folder().path());
        let refilled = tokio::task::spawn_blocking(move || reserve.refill()).await;
        let refilled = refilled.map_err(io::Error::other).flatten();
        cluster.is_low_on_space.store(matches!(refilled, Ok(false)), Ordering::Relaxed);
        let failure = refilled.err();
        if let Some(error) = failure.as_ref().filter(|_| !has_warned) {
            tracing::warn!(%error, "cannot set space aside: the node may not start on a full disk");
        }
        has_warned = failure.is_some();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
