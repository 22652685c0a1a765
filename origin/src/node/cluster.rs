//! Opens the node's cluster.
//!
//! A standalone node needs no cluster port. If the default port is in use (by a second node on the
//! machine, for example), it starts without one and warns. This is an error instead if `[cluster]
//! listen` is set, the node is joining, or it knows other nodes.

use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;

use anyhow::Context as _;
use headwater_cluster::application::Application;
use headwater_cluster::cluster::{Cluster, ClusterOptions, OpenError};
use headwater_cluster::command::COMMAND_VERSION;
use headwater_cluster::endpoint;
use headwater_cluster::identity::{Folder, IdentityError};
use headwater_config::Tree;

use super::cannot_listen;

/// Resumes from the data folder, joins a cluster, or starts a cluster of one.
///
/// # Errors
/// The message tells the operator what to do.
pub(super) async fn open(
    config: &Tree,
    options: ClusterOptions,
    rooms: Arc<dyn Application>,
) -> anyhow::Result<Cluster> {
    let is_new = options.join.is_none() && !Folder::exists(&options.data);
    let cluster = Box::pin(open_on_some_port(config, options, rooms)).await?;
    if is_new {
        // It has no older version to go back to. If this fails, its first room does the same.
        cluster.require_version(COMMAND_VERSION).await;
    }
    Ok(cluster)
}

async fn open_on_some_port(
    config: &Tree,
    mut options: ClusterOptions,
    rooms: Arc<dyn Application>,
) -> anyhow::Result<Cluster> {
    let listen = config.cluster.listen;
    let port_is_optional = options.join.is_none() && !config.is_given("cluster.listen");
    // Probe the port by binding and releasing it.
    let bind_error = match &options.endpoint {
        Some(_) if port_is_optional => UdpSocket::bind(listen).err(),
        _ => None,
    };
    let error = match bind_error {
        Some(error) => error,
        None => match Box::pin(Cluster::open_with(options.clone(), Arc::clone(&rooms))).await {
            // The port was taken after the probe.
            Err(OpenError::Endpoint(endpoint::OpenError::Listen { source, .. }))
                if port_is_optional =>
            {
                source
            }
            opened => return opened.map_err(|error| explain(error, listen)),
        },
    };
    options.endpoint = None;
    let cluster = match Box::pin(Cluster::open_with(options, rooms)).await {
        Err(OpenError::NeedsEndpoint) => {
            return Err(error).with_context(|| cannot_listen("cluster", listen));
        }
        other => other.map_err(|error| explain(error, listen))?,
    };
    let others = cluster.view().borrow().nodes().any(|node| node.info.id != cluster.node());
    if others {
        cluster.shutdown().await;
        return Err(error).with_context(|| cannot_listen("cluster", listen));
    }
    tracing::warn!(
        address = %listen, %error,
        "the cluster port is in use: this node starts standalone and cannot be joined; set \
         [cluster] listen to a free address, or [cluster] enabled = false"
    );
    Ok(cluster)
}

fn explain(error: OpenError, listen: SocketAddr) -> anyhow::Error {
    match error {
        OpenError::Endpoint(endpoint::OpenError::Listen { source, .. }) => {
            anyhow::Error::new(source).context(cannot_listen("cluster", listen))
        }
        OpenError::Identity(error) if is_of_wrong_folder(&error) => {
            anyhow::Error::new(error).context("cannot use the data folder (--data names another)")
        }
        other => anyhow::Error::new(other).context("cannot open the cluster"),
    }
}

/// Whether the folder is another node's or another user's, or cannot be written at all.
fn is_of_wrong_folder(error: &IdentityError) -> bool {
    match error {
        IdentityError::InUse(_) => true,
        IdentityError::File { source, .. } => {
            matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_data_folder_that_is_not_ours_gets_the_advice_to_name_another() {
        let of_file =
            |kind: ErrorKind| IdentityError::File { path: "a".into(), source: kind.into() };
        for (error, is_advised) in [
            (IdentityError::InUse("a".into()), true),
            (of_file(ErrorKind::PermissionDenied), true),
            (of_file(ErrorKind::ReadOnlyFilesystem), true),
            (of_file(ErrorKind::StorageFull), false),
        ] {
            let message = format!("{:#}", explain(error.into(), ([127, 0, 0, 1], 1).into()));
            assert_eq!(message.contains("--data"), is_advised, "{message}");
        }
    }
}
