//! The `HELP` lines of this crate's metrics.

/// Each metric's name and description.
pub const METRICS: &[(&str, &str)] = &[
    ("headwater_access_jwks_fetches_total", "Fetches of JSON Web Key Sets, by result."),
    (
        "headwater_access_limited_total",
        "Requests refused by a limit per client, or on recordings, by limit.",
    ),
    (
        "headwater_access_refused_total",
        "Requests refused by access control, by protocol and reason.",
    ),
    ("headwater_access_sessions_ended_total", "Sessions ended with their grant, by reason."),
    (
        "headwater_access_shed_total",
        "Clients refused because too many waited for a check, by check.",
    ),
    (
        "headwater_access_table_full_total",
        "Entries for which a table, or a client's share of it, had no room, by table.",
    ),
    ("headwater_access_uncounted_total", "Updates for max_sessions that did not reach the leader."),
];
