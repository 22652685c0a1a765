//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_cluster_applied_index", "Index of the last Raft log entry applied on this node."),
    (
        "headwater_cluster_call_bytes_total",
        "Bytes of the calls that this node has answered, and of its answers.",
    ),
    ("headwater_cluster_calls_total", "Calls of other nodes that this node has answered, by kind."),
    (
        "headwater_cluster_certificate_remaining_seconds",
        "Time until this node's certificate expires.",
    ),
    (
        "headwater_cluster_clock_offset_seconds",
        "How far this node's clock is ahead of the cluster's time; negative if it is behind.",
    ),
    (
        "headwater_cluster_connected_nodes",
        "Other origins connected to this one; on a relay, 1 if an origin feeds it.",
    ),
    ("headwater_cluster_feed_followers", "Relays that this origin feeds with the directory."),
    ("headwater_cluster_feed_snapshots_total", "Directory snapshots sent to relays."),
    ("headwater_cluster_feed_switches_total", "Times this relay started following an origin."),
    ("headwater_cluster_has_leader", "1 if this node sees a leader with a quorum."),
    ("headwater_cluster_health_changes_total", "Times a node became silent or responsive again."),
    ("headwater_cluster_leader", "1 if this node is the leader."),
    ("headwater_cluster_log_failures_total", "Disk errors of the Raft log."),
    ("headwater_cluster_log_sync_seconds", "Time to sync the Raft log to disk."),
    ("headwater_cluster_log_syncs_total", "Syncs of the Raft log."),
    ("headwater_cluster_log_writes_total", "Writes to the Raft log; several share a sync."),
    ("headwater_cluster_nodes", "Nodes of the cluster, dead ones included."),
    ("headwater_cluster_owned_streams", "Streams that have an owner, in the whole cluster."),
    (
        "headwater_cluster_proposals_refused_total",
        "Proposals refused because too many are pending.",
    ),
    ("headwater_cluster_propose_seconds", "Time from a proposal to its answer."),
    ("headwater_cluster_refused_total", "Refusals on the cluster port, by reason."),
    ("headwater_cluster_snapshot_bytes", "Size of this origin's newest snapshot."),
    (
        "headwater_cluster_snapshots_superfluous_total",
        "Needless snapshots from the leader, sent because this node's replies were lost.",
    ),
    ("headwater_cluster_term", "Raft term; increases with each election."),
];
