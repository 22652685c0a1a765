//! The part of `/api/v1` that is about the node itself: its cluster, its streams and its sessions.
//! Capabilities add their own operations.

mod access;
mod cluster;
mod cluster_streams;
mod kick;
mod leader_region;
mod node;
mod operator_token;
pub(super) mod page_status;
mod removal;
mod sessions;
mod streams;
mod thumbnail;
mod trust;
mod view;

use std::sync::Arc;

use headwater_http::api::Api;
pub use headwater_mesh::{ArrivalView, HopView, LoadView, TreeNodeView, TreeView};

pub(crate) use self::cluster::SECRET_HEADER;
pub use self::view::{
    ClusterNodeView, ClusterView, JoinTokenView, NodeView, ResolutionView, SessionList,
    SessionView, StreamList, StreamView, TrackView,
};
use super::Site;
#[doc(hidden)]
pub use crate::deprecated::http::api::*;
pub use crate::quorum::Quorum;

pub(super) fn add(site: &Arc<Site>, api: &mut Api) {
    for add in [
        node::add,
        streams::add,
        thumbnail::add,
        operator_token::add,
        sessions::add,
        cluster::add,
        leader_region::add,
        trust::add,
        cluster_streams::add,
        access::add,
    ] {
        add(&mut api.with(Arc::clone(site)));
    }
}
