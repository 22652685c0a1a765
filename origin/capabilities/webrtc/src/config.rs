//! `[webrtc]`.

use std::net::{IpAddr, SocketAddr};

use headwater_access::Secret;
use headwater_config::{Findings, Listener, Schema, Tree, all_interfaces, section};

use crate::forwarded::Forwarded;
use crate::ice::IceServer;

section! {
    /// WebRTC media for WHIP and WHEP.
    WebRtcSection ["webrtc"]
    as WebRtc {
        /// Whether WHIP and WHEP are served.
        enabled: bool = true;
        /// UDP and TCP address and port of the first worker; further workers use the following
        /// ports.
        listen: SocketAddr = all_interfaces(8189);
        /// Addresses at which clients reach this node, if they differ from those of its interfaces
        /// (NAT, containers). Each may be a host name, which is looked up every 20 s, and may end in the
        /// port that is forwarded to the first worker. Empty: the interfaces' addresses.
        public_addresses: Vec<IpAddr> = Vec::new();
        /// STUN and TURN servers advertised to clients: "stun:HOST:PORT" or "turn:HOST:PORT USER
        /// CREDENTIAL". With `turn_secret`, leave the last two out. The node itself needs none.
        ice_servers: Vec<IceServer> = Vec::new();
        /// Worker threads, each with its own port. More serve more viewers, up to the number of
        /// cores. 0: one per core.
        workers: u32 = 0, in (0, 256);
    }
    {
        /// Whether the port of [http.tls] also takes WebRTC, as ICE over TCP and as TURN over TLS, for
        /// viewers and publishers whose network lets nothing else through.
        share_tls_port: bool = true;
        /// The secret from which the TURN servers in `ice_servers` without a password get one that
        /// expires after a day: coturn's `static-auth-secret`.
        turn_secret: Option<Secret> = None;
        /// Whether the player library keeps a second, idle session at another node, to which it
        /// switches without a handshake when this one fails. Each viewer then has two sessions.
        standby: bool = false;
    }
    public_addresses also forwarded: Forwarded
}

impl WebRtcSection {
    /// The number of SFU workers: as configured, otherwise one per core.
    pub fn worker_count(&self) -> usize {
        match self.workers {
            0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            count => usize::try_from(count).unwrap_or(usize::MAX),
        }
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_section(WebRtcSection::default());
}

fn check(config: &Tree, findings: &mut Findings) {
    let webrtc = config.section::<WebRtcSection>();
    findings.warn_if(
        webrtc.listen.ip().is_loopback()
            && !webrtc.public_addresses.iter().all(IpAddr::is_loopback),
        "webrtc.listen",
        "is a loopback address, which clients cannot reach at webrtc.public_addresses",
    );
    for (at, server) in webrtc.ice_servers.iter().enumerate() {
        // Not quoted: it may hold a password.
        let message = format!(
            "item {} is left out, since browsers refuse it: write it like \"turn:HOST:3478\" or \
             \"turn:HOST:3478?transport=tcp\", without \"//\" or \"@\". Ports end at 65535, and \
             \"stun:\" takes no transport",
            at + 1
        );
        findings.warn_if(!server.is_well_formed(), "webrtc.ice_servers", &message);
    }
    let needs_secret = webrtc.ice_servers.iter().any(IceServer::needs_login);
    findings.error_if(
        needs_secret && webrtc.turn_secret.is_none(),
        "webrtc.ice_servers",
        "has a TURN server without a password: add USER and CREDENTIAL, or set webrtc.turn_secret",
    );
    findings.warn_if(
        !needs_secret && webrtc.turn_secret.is_some(),
        "webrtc.turn_secret",
        "is unused: webrtc.ice_servers has no TURN server without a password",
    );
    if !webrtc.enabled {
        return;
    }
    if !config.http.enabled {
        findings.conflict(
            ("webrtc.enabled", "needs http.enabled = true, which carries WHIP and WHEP".into()),
            ("http.enabled", "carries WHIP and WHEP: set webrtc.enabled = false too".into()),
        );
    }
    let (address, ports) =
        (webrtc.listen, u16::try_from(webrtc.worker_count()).unwrap_or(u16::MAX));
    let first = address.port();
    if first != 0 && first.checked_add(ports - 1).is_none() {
        let message = format!(
            "{ports} workers need consecutive ports from {first}, which would exceed 65535"
        );
        findings.conflict(("webrtc.workers", message.clone()), ("webrtc.listen", message));
    }
    for transport in ["TCP", "UDP"] {
        findings.listen(Listener { key: "webrtc.listen", transport, address, ports });
    }
}
