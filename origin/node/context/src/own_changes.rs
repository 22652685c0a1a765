//! Lets a caller read its own change at the node that confirmed it.

use headwater_cluster::cluster::Cluster;

/// Waits until this node shows a committed change. The change stands even if the wait fails.
pub async fn catch_up(cluster: &Cluster) {
    if let Err(error) = cluster.linearizable().await {
        tracing::warn!(%error, "a change is committed, but this node may not show it yet");
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use headwater_cluster::cluster::ClusterOptions;
    use tracing::instrument::WithSubscriber as _;

    use super::*;

    #[tokio::test]
    async fn a_wait_that_fails_ends_and_logs_its_cause() {
        let folder =
            std::env::temp_dir().join(format!("headwater-catch-up-{}", std::process::id()));
        let options =
            ClusterOptions::alone(&folder, "test".parse().unwrap(), "here".parse().unwrap());
        let cluster = Box::pin(Cluster::open(options)).await.unwrap();
        cluster.shutdown().await;
        let path = folder.join("warnings");
        let logger = tracing_subscriber::fmt().with_writer(fs::File::create(&path).unwrap());
        catch_up(&cluster).with_subscriber(logger.finish()).await;
        let log = fs::read_to_string(path).unwrap();
        fs::remove_dir_all(folder).unwrap();
        assert!(log.contains("is committed") && log.contains("shutting down"), "{log}");
    }
}
