//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_relay_children", "Hops over which other nodes pull streams from this one."),
    ("headwater_relay_commands_refused_total", "Commands refused by a busy or closed hop."),
    (
        "headwater_relay_delay_seconds",
        "Time from a frame's capture, by the owner's clock, to its arrival from another node.",
    ),
    ("headwater_relay_duplicate_frames_total", "Duplicate frames from other nodes."),
    (
        "headwater_relay_groups_given_up_total",
        "Groups abandoned as too old while being sent to another node.",
    ),
    ("headwater_relay_groups_left_out_total", "Groups not sent to a node that is behind."),
    ("headwater_relay_groups_overtaken_total", "Groups from other nodes that newer ones overtook."),
    (
        "headwater_relay_groups_skipped_total",
        "Group numbers missing from another node: not sent, or never published.",
    ),
    ("headwater_relay_groups_torn_total", "Groups from other nodes that stayed incomplete."),
    ("headwater_relay_hops", "Open hops to other nodes."),
    (
        "headwater_relay_keyframe_wishes_total",
        "Viewers' keyframe requests forwarded to the stream's owner.",
    ),
    ("headwater_relay_orphans_total", "Streams ended here because no node delivered them in time."),
    (
        "headwater_relay_parent_silences_total",
        "Times a parent became silent while streams were pulled from it.",
    ),
    ("headwater_relay_parents", "Hops over which this node pulls streams."),
    ("headwater_relay_protocol_errors_total", "Hops closed for a protocol error of the peer."),
    ("headwater_relay_pulled_streams", "Streams pulled from other nodes."),
    ("headwater_relay_pulls_refused_total", "Pulls from other nodes refused by a limit."),
    ("headwater_relay_received_bytes_total", "Bytes of media from other nodes."),
    ("headwater_relay_received_frames_total", "Frames from other nodes."),
    ("headwater_relay_received_groups_total", "Groups from other nodes."),
    (
        "headwater_relay_refusals_total",
        "Other nodes' requests for streams and groups that were refused.",
    ),
    ("headwater_relay_refused_total", "Groups and frames from other nodes that were rejected."),
    (
        "headwater_relay_rings_total",
        "Routing loops: parents left because they pull the stream from this node.",
    ),
    ("headwater_relay_sent_bytes_total", "Bytes of media sent to other nodes."),
    ("headwater_relay_sent_frames_total", "Frames sent to other nodes."),
    ("headwater_relay_sent_groups_total", "Groups sent to other nodes."),
    (
        "headwater_relay_subscribes_total",
        "Subscriptions sent to other nodes, including parent switches.",
    ),
    ("headwater_relay_subscriptions", "Streams being sent to other nodes, counted once per node."),
    ("headwater_relay_switches_total", "Parent switches, by reason."),
    ("headwater_relay_tracks_refused_total", "Tracks of other nodes that could not be added here."),
];
