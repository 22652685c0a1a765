//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    (
        "headwater_room_batches_total",
        "Batches of bids, votes and changes that this origin has committed.",
    ),
    (
        "headwater_room_gaps_total",
        "Listeners that missed messages, because they were too slow or away too long.",
    ),
    ("headwater_room_limited_total", "Times that a shared limit of [rooms] took effect, by limit."),
    ("headwater_room_listeners", "Clients that listen to a room."),
    (
        "headwater_room_logs_incomplete",
        "Rooms whose log this origin still has to fetch from another.",
    ),
    ("headwater_room_logs_repaired_total", "Rooms' logs that were fetched or repaired."),
    ("headwater_room_messages_total", "Messages from clients, by result."),
    (
        "headwater_room_unwritten_entries",
        "Entries of rooms' logs that wait for this origin's disk.",
    ),
    ("headwater_room_write_failures_total", "Failed attempts to write the rooms' logs."),
    ("headwater_rooms", "Rooms that this node hosts or follows."),
];
