//! `headwater cluster …`. `init`, `recover` and `restore` work on the data folder of a stopped node; the other
//! commands call a running node.
#![allow(clippy::disallowed_methods, reason = "driver: a new cluster's certificates begin now")]

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use headwater_cluster::cluster::{NO_QUORUM, recover_force};
use headwater_cluster::id::{NameError, NodeName};
use headwater_cluster::identity::{Folder, Identity};
use headwater_live::clock::Clock;
use headwater_live::ingest::first_group_for_unknown;
use headwater_media::StreamName;
use headwater_room::hub::STILL_CHECKING;
use http::Method;
use serde_json::Value as Json;

use super::client::{call, list, send};
use super::table::align;
use super::{FindArgs, backup, print, print_error, print_json, tree};
use crate::config::{Config, Input, NodeRole, Value as _};

#[derive(Subcommand, Debug)]
pub(super) enum ClusterCommand {
    /// Prepare a data folder as the first node of a new cluster
    Init {
        #[command(flatten)]
        folder: FolderArgs,
    },
    /// Print a token that lets one node join the cluster of a running node
    JoinToken {
        /// How long the token is valid, such as 30m or 1h
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
        expires: Duration,
        /// Role that may join; `relay` excludes origins, which receive the cluster's CA key
        #[arg(long, value_name = "ROLE", default_value = "origin", value_parser = role)]
        role: NodeRole,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Show the cluster's nodes, its leader and the streams per node
    Status {
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Draw a stream's distribution tree, with the reason for each edge
    Explain {
        /// The stream
        #[arg(value_parser = StreamName::parse)]
        stream: StreamName,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Change the distribution tree options of the whole cluster
    Set {
        /// Nodes per region that pull a stream from its owner's region
        #[arg(long, value_name = "NUMBER", required_unless_present = "max_children")]
        gateways: Option<u32>,
        /// Maximum nodes that pull a stream from one node
        #[arg(long, value_name = "NUMBER")]
        max_children: Option<u32>,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Drain a node: it accepts no new publishers and hands over leadership, until it restarts
    Drain {
        /// The node's id or name; use `id:NUMBER` if the id is also another node's name
        #[arg(value_parser = node)]
        node: String,
        /// End the drain: the node accepts publishers again
        #[arg(long)]
        end: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Remove a node permanently
    Remove {
        /// The node's id or name; use `id:NUMBER` if the id is also another node's name
        #[arg(value_parser = node)]
        node: String,
        /// Remove it even if no other origin has some rooms' logs, and name those rooms
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Save the rooms with their logs, the keys, revocations and settings of a running cluster
    Backup {
        /// The file to write
        file: PathBuf,
        /// Encrypt the backup with the passphrase in this file
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Prepare an empty data folder as the first node of a new cluster, from a backup
    Restore {
        /// The backup
        file: PathBuf,
        /// The file with the passphrase of an encrypted backup
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        #[command(flatten)]
        folder: FolderArgs,
    },
    /// Turn a stopped node into a cluster of one, after most origins are permanently lost
    Recover {
        /// Proceed, discarding what the other nodes committed without this one
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        folder: FolderArgs,
    },
}

/// Selects a data folder.
#[derive(Args, Debug, Default)]
pub(super) struct FolderArgs {
    /// The node's configuration file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's data folder
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
}

impl FolderArgs {
    /// `--data` takes precedence over the environment, because these commands cannot be undone.
    fn data(&self) -> anyhow::Result<PathBuf> {
        if let Some(data) = self.data.as_ref().filter(|data| !data.is_empty()) {
            return Ok(PathBuf::from(data));
        }
        let config = Config::load(self.config.as_deref(), &[])?;
        Ok(config.values().general.data.clone())
    }
}

fn duration(text: &str) -> Result<Duration, String> {
    let read = Duration::read(Input::Text(text)).filter(|duration| !duration.is_zero());
    read.ok_or_else(|| format!("expected {}", Duration::allowed()))
}

/// Validates a node id or name, which makes it safe in a URL path.
fn node(text: &str) -> Result<String, NameError> {
    NodeName::parse(text.strip_prefix("id:").unwrap_or(text)).map(|_| text.to_owned())
}

fn role(text: &str) -> Result<NodeRole, String> {
    NodeRole::read(Input::Text(text)).ok_or_else(|| format!("expected {}", NodeRole::allowed()))
}

pub(super) fn run(command: ClusterCommand) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Init { folder } => init(&folder),
        ClusterCommand::JoinToken { expires, role, find } => join_token(&find, expires, role),
        ClusterCommand::Status { json, find } => status(&find, json),
        ClusterCommand::Explain { stream, json, find } => explain(&find, &stream, json),
        ClusterCommand::Set { gateways, max_children, find } => {
            let numbers = [("gateways", gateways), ("max_children", max_children)];
            let given = numbers.iter().filter_map(|(key, number)| Some((*key, (*number)?)));
            let body: HashMap<&str, u32> = given.collect();
            let body = serde_json::to_value(body)?;
            send(&find, Method::PUT, "/api/v1/cluster/tree", Some(&body))?;
            print("tree options changed: all nodes are replanning\n")
        }
        ClusterCommand::Drain { node, end, find } => drain(&find, &node, end),
        ClusterCommand::Remove { node, force, find } => remove(&find, &node, force),
        ClusterCommand::Backup { file, passphrase_file, find } => {
            backup::save(&find, &file, passphrase_file.as_deref())
        }
        ClusterCommand::Restore { file, passphrase_file, folder } => {
            backup::restore(&file, passphrase_file.as_deref(), &folder.data()?)
        }
        ClusterCommand::Recover { force, folder } => recover(&folder, force),
    }
}

fn init(folder: &FolderArgs) -> anyhow::Result<()> {
    let data = folder.data()?;
    let config = Config::load(folder.config.as_deref(), &[])?;
    anyhow::ensure!(
        config.values().cluster.role == NodeRole::Origin,
        "a cluster's first node must be an origin: set [cluster] role = \"origin\""
    );
    let identity = Identity::init(&data, SystemTime::now())?;
    let subject = identity.subject();
    print(&format!(
        "{} is node {} of the new cluster {}\n",
        data.display(),
        subject.node,
        subject.cluster
    ))
}

fn join_token(find: &FindArgs, expires: Duration, role: NodeRole) -> anyhow::Result<()> {
    // The API parses durations like the configuration does.
    let mut body = serde_json::json!({ "expires": format!("{}ms", expires.as_millis().max(1)) });
    // Omit the default role: older nodes do not know the field.
    if role == NodeRole::Relay {
        body["role"] = "relay".into();
    }
    let answer = send(find, Method::POST, "/api/v1/cluster/join-tokens", Some(&body))?;
    let text = |key| answer.get(key).and_then(Json::as_str);
    let token = text("token").context("the node's answer has no token")?;
    if let Some(end) = text("expires") {
        let kind = if role == NodeRole::Relay { "relay" } else { "node" };
        print_error(&format!("for one {kind}, until {end}"));
    }
    print(&format!("{token}\n"))
}

fn status(find: &FindArgs, json: bool) -> anyhow::Result<()> {
    let answer = call(find, Method::GET, "/api/v1/cluster")?;
    if json { print_json(&answer) } else { print(&description(&answer)) }
}

fn drain(find: &FindArgs, node: &str, end: bool) -> anyhow::Result<()> {
    let path = format!("/api/v1/cluster/nodes/{node}/drain");
    if end {
        call(find, Method::DELETE, &path)?;
        return print(&format!("{node} accepts publishers again\n"));
    }
    call(find, Method::PUT, &path)?;
    print(&format!("{node} is draining: it accepts no new publishers until it restarts\n"))?;
    let cluster = call(find, Method::GET, "/api/v1/cluster")?;
    let nodes = list(&cluster, "nodes");
    if !nodes.iter().any(|node| node["role"] == "origin" && node["state"] == "up") {
        print_error(&format!(
            "WARNING: no origin is left to accept publishers; to undo: headwater cluster drain --end {node}{}",
            find.to_flags()
        ));
    }
    Ok(())
}

fn remove(find: &FindArgs, node: &str, force: bool) -> anyhow::Result<()> {
    let path = format!("/api/v1/cluster/nodes/{node}{}", if force { "?force=1" } else { "" });
    let mut has_waited = false;
    let answer = loop {
        match call(find, Method::DELETE, &path) {
            // The node holds each request for a while, and goes on checking in between.
            Err(error) if error.to_string().contains(STILL_CHECKING) => {
                if !std::mem::replace(&mut has_waited, true) {
                    print_error(&format!("{STILL_CHECKING}; waiting for them"));
                }
            }
            answer => break answer?,
        }
    };
    for room in list(&answer, "lost_rooms").iter().filter_map(Json::as_str) {
        print_error(&format!(
            "LOST: no other origin that is up has the whole log of the room {room}"
        ));
    }
    print(&format!("{node} is removed\n"))
}

fn explain(find: &FindArgs, stream: &StreamName, json: bool) -> anyhow::Result<()> {
    let answer = call(find, Method::GET, &format!("/api/v1/cluster/tree/{stream}?coming=all"))?;
    if json { print_json(&answer) } else { print(&tree::draw(&answer)) }
}

/// The warning shown before a recovery.
const RECOVER: &str = "\
This turns the data folder's node into a cluster of one, with the state that it has. Use it only \
when most of the cluster's origins are permanently lost.
- Changes that this node had not received are lost: the most recent claims, stream ends and bids. Choose \
the most up-to-date origin; see `applied` in `cluster status --json`.
- All other origins are removed. They must never run again on their old data, or two clusters will \
assign the same numbers. Stop them first, then rejoin them with empty data folders.";

fn recover(folder: &FolderArgs, force: bool) -> anyhow::Result<()> {
    let data = folder.data()?;
    let command = format!("headwater cluster recover --force --data {}", data.display());
    anyhow::ensure!(force, "{RECOVER}\nTo proceed: {command}");
    if !Folder::exists(&data) {
        anyhow::bail!("{} is not a node's data folder", data.display());
    }
    print_error(&format!("WARNING: {RECOVER}\nThe data folder is {}", data.display()));
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let first = first_group_for_unknown(Clock::start().now());
    let done = runtime.block_on(async { Box::pin(recover_force(&data, first)).await })?;
    let removed: Vec<_> = done.removed.iter().map(ToString::to_string).collect();
    let removed = if removed.is_empty() { "none".to_owned() } else { removed.join(", ") };
    print(&format!(
        "node {} is a cluster of its own from entry {} on; removed: {removed}\n",
        done.node, done.last_index
    ))
}

/// The fields of a node that `cluster status` shows.
const NODE_COLUMNS: [&str; 10] =
    ["id", "name", "role", "region", "state", "leader", "voter", "lag", "streams", "address"];

fn description(answer: &Json) -> String {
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
    if let Some(warning) = answer.get("warning").and_then(Json::as_str) {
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

    #[test]
    fn a_nodes_number_or_name_is_safe_in_a_path() {
        for bad in ["", "a/b", "a b", "..%2f", "?", "id:", "id:../x"] {
            assert!(node(bad).is_err(), "{bad}");
        }
        for good in ["12", "origin-1.example", "id:2"] {
            assert_eq!(node(good).unwrap(), good);
        }
    }
}
