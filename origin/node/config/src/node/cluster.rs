//! `[cluster]`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use headwater_access::Secret;
use headwater_cluster::id::{NodeName, Region};
use headwater_cluster::identity::JoinToken;

use crate::value::keywords;
use crate::{BaseUrl, BitRate, HostPort, HttpUrl, NodeRole, ms, secs, section};
use crate::{Input, Value, quoted};

section! {
    /// The node's identity and the port for traffic between nodes (QUIC with mutual TLS, using the
    /// cluster's own certificates). A standalone node needs none of this.
    ClusterSection ["cluster"]
    as Cluster {
        /// Whether the cluster port is open. Without it the node is standalone.
        enabled: bool = true;
        /// UDP address and port; set it to an address that the other nodes can reach. If it is not
        /// set, the default port is in use and no other node is known, the node starts without it.
        listen: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 4443);
        /// "HOST:PORT" at which the other nodes reach this one, if it differs from `listen` (NAT,
        /// containers, a wildcard address). Empty: `listen`.
        advertise: Option<HostPort> = None;
        /// Base URLs at which viewers reach this node, such as "https://eu-1.example.org". Empty:
        /// `http.listen`, with the cluster address as host if that is a wildcard address.
        http: Vec<BaseUrl> = Vec::new();
        /// The node's display name. Empty: the host name.
        name: Option<NodeName> = None;
        /// The node's region: a group of nodes with low latency between them. A stream enters a
        /// region through a few gateways, which pass it on to the other nodes.
        region: Region = default_region();
        /// Bandwidth of the node's network link. At nine tenths of it, new viewers are sent on to
        /// nodes that have room. Nodes with more capacity act as their region's gateway for more
        /// streams.
        capacity: BitRate = BitRate::mbps(1_000), in (BitRate::mbps(1), BitRate::mbps(1_000_000));
        /// "origin" votes and accepts publishers; "relay" joins a cluster of origins and serves
        /// nearby viewers. Applies only while the data folder is empty; then it is stored there.
        role: NodeRole = NodeRole::Origin;
        /// "HOST:PORT" of the cluster port of any origin in the cluster to join. Applies only while
        /// the data folder is empty; then membership is stored there. Empty: start a new cluster.
        join: Option<HostPort> = None;
        /// Join token, printed by `headwater cluster join-token` on a node of that cluster. Also
        /// HEADWATER_JOIN_TOKEN.
        join_token: Option<JoinToken> = None;
        /// File that contains the join token, to keep it off the command line. Read only when the
        /// node joins.
        join_token_file: Option<PathBuf> = None;
        /// Interval of the leader's heartbeats. Shorter, together with shorter `election_min` and
        /// `election_max`, detects a dead leader sooner and causes more traffic.
        heartbeat: Duration = ms(50), in (ms(10), secs(5));
        /// A node starts an election after hearing no leader for a random time between this and
        /// `election_max`. The default is four heartbeats, so that packet loss causes no needless
        /// elections. Origins over 200 ms of round trip apart need more.
        election_min: Duration = ms(200), in (ms(20), secs(30));
        /// Maximum election timeout, and the leader's lease: a dead leader is replaced within twice
        /// this time. A larger gap to `election_min` makes split votes rarer.
        election_max: Duration = ms(400), in (ms(40), secs(60));
        /// Maximum time a claim or other change waits for a quorum before it is refused. Keep it
        /// longer than an election, so that publishers do not notice one.
        propose_within: Duration = secs(2), in (ms(100), secs(60));
        /// Keep-alive interval of idle connections between nodes.
        keep_alive: Duration = ms(100), in (ms(10), secs(10));
        /// A node is suspected after this much silence; once a second node suspects it too, its
        /// streams may be taken over. The default is three keep-alives: one may be lost and one
        /// late. Shorter fails over sooner, but may mistake a busy machine for a dead one.
        suspect_after: Duration = ms(300), in (ms(50), secs(60));
    }
    as #[non_exhaustive] ExtendedCluster {
        /// HTTP address of an origin, or of a balancer over the origins. With an empty data folder, the
        /// node waits for it and fetches its own join token. Replaces `join`.
        join_url: Option<HttpUrl> = None;
        /// Shared by the origins: whoever has it may add nodes. It is sent to `join_url`, so use HTTPS
        /// or a private network.
        join_secret: Option<Secret> = None;
        /// The same, but it admits only relays. Origins and relays need it.
        relay_secret: Option<Secret> = None;
        /// The name of the origin that begins a cluster if no node answers at `join_url`.
        first: Option<String> = None;
        /// Whether this relay joins as a new node at every start, as in an autoscaling group.
        ephemeral: bool = false;
        /// Relays that are down for this long are removed. Set it on the origins. "0s": never.
        forget_relays_after: Duration = Duration::ZERO, in (secs(0), secs(30 * 86_400));
    }
    {
        /// When this node sends a new viewer or WHIP publisher on to another node, by a 307. "full":
        /// when it is full or draining. "nearest": also when [[regions]] has a nearer region for the
        /// client. "never".
        redirect: Redirect = Redirect::Full;
        /// Whether it also does so for requests that came through a proxy. Set it if each node has a
        /// proxy of its own and `http` names that, and never behind a cache.
        redirect_proxied: bool = false;
        /// Whether relays that join by `relay_secret` get the right to own streams and to transcode. Set
        /// it on the origins.
        trust_relays: bool = false;
        /// Whether this relay offers to own streams: to take publishers, and the sources of its region.
        /// It also needs the right, which `headwater cluster trust` gives at an origin.
        accept_publishers: bool = false;
    }
}

keywords! {
    /// When a node sends a client on to another.
    Redirect {
        /// When it is full or draining.
        Full = "full",
        /// Also when it is far from the client.
        Nearest = "nearest",
        /// Not at all.
        Never = "never",
    }
}

fn default_region() -> Region {
    #[allow(clippy::expect_used, reason = "a constant")]
    Region::parse("default").expect("a name")
}
