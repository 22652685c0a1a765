//! Finds other ports for the demo where its usual ones are taken, as by the package's service.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};

use headwater_live::listen;
use socket2::Type;

use crate::config::{Config, FlagValue};

/// How many ports above the usual one are tried.
const SEARCH_PORTS: u16 = 500;

struct Listener {
    section: &'static str,
    is_enabled: bool,
    address: SocketAddr,
    transports: &'static [Type],
    /// The number of consecutive ports.
    ports: u16,
}

/// Settings that move each listener whose port is taken, unless the user has chosen that port.
pub(super) fn avoid_taken(config: &Config) -> Vec<FlagValue> {
    let mut flags = Vec::new();
    for listener in listeners(config) {
        let Listener { section, address: usual, .. } = listener;
        if !listener.is_enabled || config.is_given(&format!("{section}.listen")) {
            continue;
        }
        let Some(free) = listener.replacement(is_taken) else { continue };
        let remedy = match section {
            "http" => format!(". Commands reach it with --api {}", crate::node::api_url(free)),
            _ => String::new(),
        };
        tracing::info!(
            "another program has port {}, so the demo's [{section}] listens on {}{remedy}",
            usual.port(),
            free.port(),
        );
        flags.push(FlagValue { flag: "demo", section, key: "listen", value: free.to_string() });
    }
    flags
}

fn listeners(config: &Config) -> [Listener; 4] {
    let values = config.values();
    let single = |section, is_enabled, address, transports| Listener {
        section,
        is_enabled,
        address,
        transports,
        ports: 1,
    };
    [
        single("http", values.http.enabled, values.http.listen, &[Type::STREAM]),
        single("rtmp", values.rtmp.enabled, values.rtmp.listen, &[Type::STREAM]),
        single("srt", values.srt.enabled, values.srt.listen, &[Type::DGRAM]),
        Listener {
            section: "webrtc",
            is_enabled: values.webrtc.enabled,
            address: values.webrtc.listen,
            transports: &[Type::STREAM, Type::DGRAM],
            ports: u16::try_from(config.webrtc_workers()).unwrap_or(u16::MAX),
        },
    ]
}

impl Listener {
    /// `None` if its own ports are free, or no others are.
    fn replacement(&self, is_taken: impl Fn(SocketAddr, Type) -> bool) -> Option<SocketAddr> {
        let with_port = |port| SocketAddr::new(self.address.ip(), port);
        let is_free = |port| !self.transports.iter().any(|kind| is_taken(with_port(port), *kind));
        let usual = self.address.port();
        let mut candidates = usual..usual.saturating_add(SEARCH_PORTS);
        let first =
            candidates.find(|&first| (first..first.saturating_add(self.ports)).all(is_free))?;
        (first != usual).then(|| with_port(first))
    }
}

/// Other errors are left to the listener, which explains them.
fn is_taken(address: SocketAddr, kind: Type) -> bool {
    let is_in_use = |address: SocketAddr| {
        let bound = listen::socket(address, kind).and_then(|socket| {
            // As the listener does, so that the closed connections of an earlier run do not count.
            socket.set_reuse_address(kind == Type::STREAM)?;
            socket.bind(&address.into())
        });
        bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    };
    // macOS lets a wildcard listener share its port with one on loopback, which gets the clients.
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, address.port()));
    is_in_use(listen::available(address)) || address.ip().is_unspecified() && is_in_use(loopback)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use super::*;

    /// The first port of two workers, while these ports are taken.
    fn moved_to(taken: &[(u16, Type)]) -> Option<u16> {
        let config = Config::read(Some(("file", "[webrtc]\nworkers = 2")), &[], []).unwrap();
        let [.., webrtc] = listeners(&config);
        let free = webrtc.replacement(|address, kind| taken.contains(&(address.port(), kind)));
        free.map(|address| address.port())
    }

    #[test]
    fn a_listener_moves_to_the_first_run_of_ports_that_is_free_for_all_its_transports() {
        assert_eq!(moved_to(&[(8191, Type::DGRAM)]), None);
        assert_eq!(moved_to(&[(8189, Type::STREAM)]), Some(8190));
        assert_eq!(moved_to(&[(8190, Type::DGRAM), (8192, Type::STREAM)]), Some(8193));
        assert_eq!(moved_to(&Vec::from_iter((8000..9000).map(|port| (port, Type::DGRAM)))), None);
    }

    #[test]
    fn a_port_is_taken_while_a_program_listens_on_one_of_its_addresses() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        for (bound, kind) in [(tcp.local_addr(), Type::STREAM), (udp.local_addr(), Type::DGRAM)] {
            let everywhere = format!("[::]:{}", bound.unwrap().port());
            assert!(is_taken(everywhere.parse().unwrap(), kind), "{kind:?}");
        }
        assert!(!is_taken("127.0.0.1:0".parse().unwrap(), Type::STREAM));
    }

    #[test]
    fn a_port_that_the_user_chose_stays() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let text = format!("[http]\nlisten = \"{}\"", taken.local_addr().unwrap());
        let config = Config::read(Some(("file", &text)), &[], []).unwrap();
        assert!(avoid_taken(&config).iter().all(|flag| flag.section != "http"));
    }
}
