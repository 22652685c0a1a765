//! The text of `headwater cluster status`.

use headwater_cluster::cluster::NO_QUORUM;
use serde_json::Value as Json;

use super::client::list;
use super::table::align;

/// The fields of a node that `cluster status` shows.
const NODE_COLUMNS: [&str; 10] =
    ["id", "name", "role", "region", "state", "leader", "voter", "lag", "streams", "address"];

pub(super) fn description(answer: &Json) -> String {
    let text = |value: &Json, key: &str| match value.get(key) {
        Some(Json::String(text)) if !text.is_empty() => text.clone(),
        Some(Json::Number(number)) => number.to_string(),
        _ => "-".to_owned(),
    };
    let is = |value: &Json, key: &str| value.get(key).and_then(Json::as_bool) == Some(true);
    let nodes = list(answer, "nodes");
    let leader = nodes.iter().find(|node| is(node, "leader"));
    let leader = match leader {
        Some(node) => format!("led by {} ({})", text(node, "name"), text(node, "id")),
        None => "WITHOUT A LEADER".to_owned(),
    };
    let mut out = format!(
        "cluster {}, term {}, {leader}; seen from node {}\n",
        text(answer, "cluster"),
        text(answer, "term"),
        text(answer, "this")
    );
    let cell =
        |node: &Json, key: &str| if is(node, key) { "yes".to_owned() } else { text(node, key) };
    let heading = |key: &str| if key == "voter" { "VOTES".to_owned() } else { key.to_uppercase() };
    let mut rows = vec![NODE_COLUMNS.map(heading)];
    rows.extend(nodes.iter().map(|node| NODE_COLUMNS.map(|key| cell(node, key))));
    out += &align(&rows);
    if let Some(region) = answer["leader_region"].as_str() {
        out += &format!("the leader's preferred region is {region}\n");
    }
    match answer.get("fault").and_then(Json::as_str) {
        // A faulty node cannot tell whether the others have a quorum.
        Some(fault) => out += &format!("FAULT of this node: {fault}\n"),
        None if !is(answer, "quorum") && !list(answer, "room_faults").is_empty() => {
            out += "NO QUORUM: too many origins are down or have a fault. Mend the faults below \
                    first; live streams continue, new publishers and bids are refused\n";
        }
        None if !is(answer, "quorum") => {
            out += &format!(
                "NO QUORUM: {NO_QUORUM}; live streams continue, new publishers are refused\n"
            );
        }
        None => {}
    }
    let name_of = |id: &Json| {
        let node = nodes.iter().find(|node| node["id"] == *id);
        node.map_or_else(|| format!("node {id}"), |node| format!("{} ({id})", text(node, "name")))
    };
    let trusted: Vec<_> = list(answer, "trusted_relays").iter().map(name_of).collect();
    if !trusted.is_empty() {
        out += &format!("trusted relays: {}\n", trusted.join(", "));
    }
    for fault in list(answer, "room_faults") {
        out += &format!("FAULT of {}: {}\n", name_of(&fault["node"]), text(fault, "fault"));
    }
    for problem in list(answer, "tls_problems").iter().filter_map(Json::as_str) {
        out += &format!("FAULT of this node: {problem}\n");
    }
    for clock in list(answer, "wrong_clocks") {
        out += &describe_clock(&name_of(&clock["node"]), clock);
    }
    for origin in list(answer, "older_origins") {
        out += &format!(
            "WARNING: {} runs an older version, or has not been heard from. Until it is upgraded or \
             removed, rooms and sales keep the older version's rules\n",
            name_of(origin)
        );
    }
    if is(answer, "low_on_space") {
        out += "WARNING: this node's disk is nearly full, and the node may not start again. Free \
                some space\n";
    }
    let warnings = list(answer, "layout_warnings").iter().chain(answer.get("warning"));
    for warning in warnings.filter_map(Json::as_str) {
        out += &format!("WARNING: {warning}\n");
    }
    for node in nodes.iter().filter(|node| !is(node, "connected")) {
        let why = text(node, "error");
        if node.get("id") == answer.get("this") {
            out += &format!(
                "no origin feeds this relay, which continues with its last known state: {why}\n"
            );
            continue;
        }
        out += &format!("no connection to {} ({}): {why}\n", text(node, "name"), text(node, "id"));
    }
    out
}

/// The status's line for an origin whose clock is off.
fn describe_clock(name: &str, clock: &Json) -> String {
    let seconds = clock["offset_ms"].as_f64().unwrap_or_default() / 1_000.0;
    let side = if seconds > 0.0 { "ahead of" } else { "behind" };
    let distance = format!("{:.1} s {side}", seconds.abs());
    match clock["outvoted"] == true {
        true => format!(
            "FAULT of {name}: its clock is {distance} the cluster's time. Synchronize it by NTP, \
             then restart the node\n"
        ),
        false => format!(
            "WARNING: the clock of {name} is {distance} the one by which lots close. Too few \
             origins answer to tell which is right: synchronize all by NTP\n"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_names_the_leader_and_lists_every_node_and_what_is_wrong() {
        let node = |id: u64, name: &str, leader: bool| {
            serde_json::json!({
                "id": id, "name": name, "role": "origin", "region": "eu", "state": "up",
                "leader": leader, "voter": true, "address": format!("127.0.0.{id}:4443"),
                "incarnation": 1, "streams": 3, "lag": if leader { None } else { Some(2) },
                "connected": id != 2, "error": if id == 2 { Some("silent") } else { None },
            })
        };
        let nodes = [node(1, "a", true), node(2, "a-long-name", false)];
        let mut answer = serde_json::json!({
            "cluster": "ab", "this": 1, "leader": 1, "quorum": true, "term": 7, "applied": 9, "fault": null,
            "nodes": nodes,
        });
        let expected = "\
cluster ab, term 7, led by a (1); seen from node 1
ID  NAME         ROLE    REGION  STATE  LEADER  VOTES  LAG  STREAMS  ADDRESS
1   a            origin  eu      up     yes     yes    -    3        127.0.0.1:4443
2   a-long-name  origin  eu      up     -       yes    2    3        127.0.0.2:4443
no connection to a-long-name (2): silent
";
        assert_eq!(description(&answer), expected);
        answer["warning"] = "it has no effect".into();
        answer["quorum"] = false.into();
        answer["nodes"] = serde_json::json!([]);
        let text = description(&answer);
        for line in ["WITHOUT A LEADER", "NO QUORUM", "WARNING: it has no effect"] {
            assert!(text.contains(line), "{text}");
        }
        answer["layout_warnings"] = serde_json::json!(["the region eu has 2 of 3 votes"]);
        answer["leader_region"] = "eu".into();
        for line in ["WARNING: the region eu has 2 of 3 votes\n", "preferred region is eu\n"] {
            assert!(description(&answer).contains(line), "{line}");
        }
        answer["room_faults"] = serde_json::json!([{ "node": 2, "fault": "no space" }]);
        let text = description(&answer);
        assert!(text.contains("FAULT of node 2: no space") && !text.contains("recover"), "{text}");
        answer["tls_problems"] = serde_json::json!(["it has no certificate"]);
        assert!(description(&answer).contains("FAULT of this node: it has no certificate\n"));
        answer["fault"] = "its disk is full".into();
        let text = description(&answer);
        assert!(text.contains("FAULT of this node: its disk is full"), "{text}");
        assert!(!text.contains("NO QUORUM"), "the others may have a quorum: {text}");
        assert_eq!(description(&Json::Null).lines().count(), 3);
    }

    #[test]
    fn a_wrong_clock_is_a_fault_if_it_is_outvoted_and_else_a_warning() {
        let answer = serde_json::json!({ "wrong_clocks": [
            { "node": 2, "offset_ms": 600_000, "outvoted": true },
            { "node": 3, "offset_ms": -1_500, "outvoted": false },
        ] });
        let text = description(&answer);
        assert!(text.contains("FAULT of node 2: its clock is 600.0 s ahead of"), "{text}");
        assert!(text.contains("WARNING: the clock of node 3 is 1.5 s behind"), "{text}");
    }
}
