//! `headwater cluster …`. `init`, `recover` and `restore` work on the data folder of a stopped node; the other
//! commands call a running node.
#![allow(clippy::disallowed_methods, reason = "driver: a new cluster's certificates begin now")]

use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use clap::{Args, Subcommand};
use headwater_cluster::cluster::recover_force;
use headwater_cluster::id::{NameError, NodeName};
use headwater_cluster::identity::{Folder, Identity};
use headwater_live::clock::Clock;
use headwater_live::ingest::first_group_for_unknown;
use headwater_media::StreamName;
use headwater_room::hub::STILL_CHECKING;
use http::Method;
use serde_json::Value as Json;

use super::client::{call, list, send};
use super::cluster_status::description;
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
        /// Admit only a relay, and give it the right to own streams
        #[arg(long)]
        trusted: bool,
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
    /// Change the distribution tree, or the leader's region, for the whole cluster
    Set {
        #[command(flatten)]
        options: SetArgs,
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
    /// Give a relay the right to own streams
    Trust {
        /// The relay's id or name; use `id:NUMBER` if the id is also another node's name
        #[arg(value_parser = node)]
        node: String,
        /// Take the right away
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
        /// Let the old cluster's relays follow the new one, without joining again
        #[arg(long)]
        keep_relays: bool,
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

#[derive(Args, Debug)]
#[group(required = true, multiple = true)]
pub(super) struct SetArgs {
    /// Nodes per region that pull a stream from its owner's region
    #[arg(long, value_name = "NUMBER")]
    gateways: Option<u32>,
    /// Maximum nodes that pull a stream from one node
    #[arg(long, value_name = "NUMBER")]
    max_children: Option<u32>,
    /// Keep the leader in this region, whenever an origin there can lead
    #[arg(long, value_name = "NAME")]
    leader_region: Option<String>,
    /// Let the leader stay in any region
    #[arg(long, conflicts_with = "leader_region")]
    no_leader_region: bool,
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
        ClusterCommand::JoinToken { expires, role, trusted, find } => {
            join_token(&find, expires, role, trusted)
        }
        ClusterCommand::Status { json, find } => status(&find, json),
        ClusterCommand::Explain { stream, json, find } => explain(&find, &stream, json),
        ClusterCommand::Set { options, find } => set(&find, &options),
        ClusterCommand::Drain { node, end, find } => drain(&find, &node, end),
        ClusterCommand::Trust { node, end, find } => trust(&find, &node, end),
        ClusterCommand::Remove { node, force, find } => remove(&find, &node, force),
        ClusterCommand::Backup { file, passphrase_file, find } => {
            backup::save(&find, &file, passphrase_file.as_deref())
        }
        ClusterCommand::Restore { file, passphrase_file, keep_relays, folder } => {
            backup::restore(&file, passphrase_file.as_deref(), &folder.data()?, keep_relays)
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

fn join_token(
    find: &FindArgs,
    expires: Duration,
    role: NodeRole,
    trusted: bool,
) -> anyhow::Result<()> {
    let role = if trusted { NodeRole::Relay } else { role };
    // The API parses durations like the configuration does.
    let mut body = serde_json::json!({ "expires": format!("{}ms", expires.as_millis().max(1)) });
    // Omit the default role: older nodes do not know the field.
    if role == NodeRole::Relay {
        body["role"] = "relay".into();
    }
    if trusted {
        body["trusted"] = true.into();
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

fn set(find: &FindArgs, options: &SetArgs) -> anyhow::Result<()> {
    const LEADER_REGION: &str = "/api/v1/cluster/leader-region";
    if let Some(region) = &options.leader_region {
        send(find, Method::PUT, LEADER_REGION, Some(&serde_json::json!({ "region": region })))?;
        print(&format!(
            "the leader moves to {region} within seconds, and returns there after a failure\n"
        ))?;
    }
    if options.no_leader_region {
        call(find, Method::DELETE, LEADER_REGION)?;
        print("the leader stays in any region\n")?;
    }
    let numbers = [("gateways", options.gateways), ("max_children", options.max_children)];
    let given = numbers.iter().filter_map(|(key, number)| Some((*key, (*number)?)));
    let body: HashMap<&str, u32> = given.collect();
    if body.is_empty() {
        return Ok(());
    }
    send(find, Method::PUT, "/api/v1/cluster/tree", Some(&serde_json::to_value(body)?))?;
    print("tree options changed: all nodes are replanning\n")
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

fn trust(find: &FindArgs, node: &str, end: bool) -> anyhow::Result<()> {
    let path = format!("/api/v1/cluster/nodes/{node}/trust");
    if end {
        call(find, Method::DELETE, &path)?;
        return print(&format!("{node} takes no new publishers; those that it has stay\n"));
    }
    call(find, Method::PUT, &path)?;
    print(&format!(
        "{node} is trusted: it takes publishers if it has [cluster] accept_publishers\n"
    ))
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

#[cfg(test)]
mod tests {
    use super::*;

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
