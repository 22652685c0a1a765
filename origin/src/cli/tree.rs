//! Draws a stream's distribution tree as text, one line per node.

use std::collections::HashMap;

use serde_json::Value as Json;

use super::client::{list, text};

/// Draws a response of `/api/v1/cluster/tree/{stream}`.
pub(super) fn draw(answer: &Json) -> String {
    let nodes = list(answer, "nodes");
    let names: HashMap<u64, String> =
        nodes.iter().filter_map(|node| Some((number(node, "id")?, title(node)))).collect();
    let mut children: HashMap<u64, Vec<&Json>> = HashMap::new();
    for node in nodes {
        if let Some(parent) = number(node, "parent") {
            children.entry(parent).or_default().push(node);
        }
    }
    let figure = |key| number(answer, key).map_or_else(|| "-".to_owned(), |n| n.to_string());
    let mut out = format!(
        "{}, epoch {}: {} nodes, {} hops at most; seen from node {}\
         \n{} gateways per region, {} children per node at most\n",
        text(answer, "stream"),
        figure("epoch"),
        nodes.len(),
        figure("depth"),
        figure("this"),
        figure("gateways"),
        figure("max_children"),
    );
    // The nodes left to draw, each with its own prefix and that of its children.
    let mut left: Vec<(&Json, String, String)> = nodes
        .iter()
        .filter(|node| number(node, "parent").is_none())
        .map(|node| (node, String::new(), String::new()))
        .collect();
    while let Some((node, prefix, indent)) = left.pop() {
        out += &format!("{prefix}{}\n", describe_node(node, &names));
        let own = number(node, "id").and_then(|id| children.remove(&id)).unwrap_or_default();
        for (at, child) in own.iter().enumerate().rev() {
            let (branch, line) =
                if at + 1 == own.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            left.push((child, format!("{indent}{branch}"), format!("{indent}{line}")));
        }
    }
    out
}

fn describe_node(node: &Json, names: &HashMap<u64, String>) -> String {
    let name = |id: u64| names.get(&id).cloned().unwrap_or_else(|| id.to_string());
    let mut line = format!("{} {}, {}", title(node), text(node, "region"), text(node, "role"));
    if text(node, "state") != "up" {
        line += &format!(", {}", text(node, "state"));
    }
    line += &format!(": {}", text(node, "reason"));
    if let Some(second) = number(node, "second") {
        line += &format!("; else from {}", name(second));
    }
    let Some(stats) = node.get("coming").filter(|stats| stats.is_object()) else { return line };
    if let Some(parent) = number(stats, "parent")
        && Some(parent) != number(node, "parent")
    {
        line += &format!("; now from {}", name(parent));
    }
    // The capture time of SRT and RTMP frames is unknown to the owner.
    if let Some(delay) = stats.get("delay_ms").and_then(Json::as_f64).filter(|delay| *delay > 0.0) {
        line += &format!("; {delay:.0} ms behind the camera");
    }
    line
}

fn title(node: &Json) -> String {
    let id = number(node, "id").map_or_else(|| "-".to_owned(), |id| id.to_string());
    format!("{} ({id})", text(node, "name"))
}

fn number(value: &Json, key: &str) -> Option<u64> {
    value.get(key).and_then(Json::as_u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_is_drawn_under_its_parent_with_the_reason_and_its_backup() {
        let node = |id: u64, parent: Option<u64>, second: Option<u64>, region: &str, why: &str| {
            serde_json::json!({
                "id": id, "name": format!("n{id}"), "role": "relay", "region": region,
                "state": if id == 4 { "draining" } else { "up" }, "parent": parent,
                "second": second, "reason": why,
                "coming": (id == 4).then(|| serde_json::json!({ "parent": 5, "delay_ms": 41.7 })),
            })
        };
        let answer = serde_json::json!({
            "stream": "a/b", "this": 3, "epoch": 7, "depth": 2, "gateways": 2, "max_children": 32,
            "nodes": [
                node(1, None, None, "eu", "owns it"),
                node(3, Some(1), Some(2), "us", "gateway 1 of its region"),
                node(4, Some(3), Some(5), "us", "from a gateway of its region"),
                node(5, Some(1), Some(2), "us", "gateway 2 of its region"),
                node(2, Some(1), None, "eu", "in the owner's region"),
            ],
        });
        let expected = "\
a/b, epoch 7: 5 nodes, 2 hops at most; seen from node 3
2 gateways per region, 32 children per node at most
n1 (1) eu, relay: owns it
├─ n3 (3) us, relay: gateway 1 of its region; else from n2 (2)
│  └─ n4 (4) us, relay, draining: from a gateway of its region; else from n5 (5); now from n5 (5); 42 ms behind the camera
├─ n5 (5) us, relay: gateway 2 of its region; else from n2 (2)
└─ n2 (2) eu, relay: in the owner's region
";
        assert_eq!(draw(&answer), expected);
        assert_eq!(draw(&Json::Null).lines().count(), 2);
    }

    #[test]
    fn nodes_in_a_cycle_are_not_drawn() {
        let node = |id: u64, parent: u64| serde_json::json!({ "id": id, "parent": parent });
        let answer = serde_json::json!({ "nodes": [node(1, 2), node(2, 1)] });
        assert_eq!(draw(&answer).lines().count(), 2);
    }
}
