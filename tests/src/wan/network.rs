//! Hosts in namespaces, and the threads that forward their packets according to `link`.
//!
//! One thread per host reads its device, and one delivers all packets when they are due. Each
//! packet takes a lock twice, which suffices for tens of thousands of packets per second.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock, owns threads")]

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::{Condvar, Mutex};
use tun_rs::{DeviceBuilder, InterruptEvent, Layer, SyncDevice};

use super::link::{Counts, Fault, Link, Links};
use super::namespace::{Namespace, batch};

const MTU: u16 = 1_500;
/// Limit of packets in flight; more are dropped. At 100 ms this is 3 Gb/s.
const IN_FLIGHT_MAX: usize = 32_768;
/// How often the idle delivery thread checks for shutdown.
const SHUTDOWN_POLL: Duration = Duration::from_millis(200);

/// A host's name and region.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HostSpec {
    /// Its name, such as `b1`.
    pub name: String,
    /// Hosts in the same region have a short link between them.
    pub region: String,
}

impl HostSpec {
    /// A host in a region.
    #[must_use]
    pub fn new(name: &str, region: &str) -> Self {
        Self { name: name.to_owned(), region: region.to_owned() }
    }
}

/// A host of the network.
#[derive(Debug)]
pub struct Host {
    /// Its name and region.
    pub spec: HostSpec,
    /// Its address in the wide-area network.
    pub address: Ipv4Addr,
    /// Its address in the management network, which has no delay or loss.
    pub management: Ipv4Addr,
    namespace: Namespace,
}

impl Host {
    /// Its namespace, for `ip netns exec NAME PROGRAM…`.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace.name
    }
}

/// A packet in flight: arrival time, send order, destination host, bytes.
type Packet = Reverse<(Instant, u64, usize, Vec<u8>)>;

#[derive(Debug)]
struct InFlight {
    links: Links,
    heap: BinaryHeap<Packet>,
    sent: u64,
}

struct Shared {
    in_flight: Mutex<InFlight>,
    wake: Condvar,
    stopping: AtomicBool,
    /// Interrupts the reader threads at shutdown.
    end: InterruptEvent,
}

/// Hosts and the links between them. Dropping it removes everything.
pub struct Network {
    hosts: Vec<Host>,
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
    bridge: String,
}

impl Network {
    /// Creates a namespace named `{prefix}{name}` for each host. Hosts of one region are linked by
    /// `inside`, others by `between`. `prefix` must be unique and at most 8 bytes long.
    ///
    /// # Errors
    /// The process is not root, `ip` is missing, or a name is taken.
    pub fn create(
        prefix: &str,
        specs: &[HostSpec],
        (inside, between): (Link, Link),
        seed: u64,
    ) -> anyhow::Result<Self> {
        ensure!(
            prefix.len() <= 8 && specs.len() < 250,
            "the prefix is over 8 bytes, or there are over 249 hosts"
        );
        let mut links = Links::new(seed);
        for (one, from) in specs.iter().enumerate() {
            for (other, to) in specs.iter().enumerate().skip(one + 1) {
                let same_region = from.region == to.region;
                links.connect(one, other, if same_region { inside } else { between });
            }
        }
        let bridge = format!("{prefix}br");
        batch(
            None,
            &[
                format!("link add {bridge} type bridge"),
                format!("addr add 10.98.0.254/24 dev {bridge}"),
                format!("link set {bridge} up"),
                // WebRTC peers use multicast DNS.
                format!("route add 224.0.0.0/4 dev {bridge}"),
            ],
        )?;
        let in_flight = InFlight { links, heap: BinaryHeap::new(), sent: 0 };
        let shared = Arc::new(Shared {
            in_flight: Mutex::new(in_flight),
            wake: Condvar::new(),
            stopping: AtomicBool::new(false),
            end: InterruptEvent::new()?,
        });
        let mut network = Self { hosts: Vec::new(), shared, threads: Vec::new(), bridge };
        let mut devices = Vec::new();
        for (number, spec) in specs.iter().enumerate() {
            let (host, device) = network.host(prefix, number, spec)?;
            network.hosts.push(host);
            devices.push(Arc::new(device));
        }
        network.run(&devices);
        Ok(network)
    }

    fn host(
        &self,
        prefix: &str,
        number: usize,
        spec: &HostSpec,
    ) -> anyhow::Result<(Host, SyncDevice)> {
        let last = u8::try_from(number + 1)?;
        let (address, management) =
            (Ipv4Addr::new(10, 99, 0, last), Ipv4Addr::new(10, 98, 0, last));
        let namespace = Namespace::create(format!("{prefix}{}", spec.name))?;
        let name = &namespace.name;
        let (device, outer) = (format!("{prefix}t{number}"), format!("{prefix}v{number}"));
        let tun = DeviceBuilder::new()
            .name(&device)
            .layer(Layer::L3)
            .with(|builder| {
                builder.packet_information(false);
            })
            .build_sync()
            .context("cannot create a TUN device: needs root and /dev/net/tun")?;
        batch(
            None,
            &[
                format!("link set {device} netns {name}"),
                format!("link add {outer} type veth peer name near netns {name}"),
                format!("link set {outer} master {} up", self.bridge),
            ],
        )?;
        batch(
            Some(name),
            &[
                format!("link set {device} name wan mtu {MTU}"),
                format!("addr add {address}/32 dev wan"),
                "link set wan up".to_owned(),
                format!("route add 10.99.0.0/24 dev wan src {address}"),
                format!("addr add {management}/24 dev near"),
                "link set near up".to_owned(),
            ],
        )?;
        let host = Host { spec: spec.clone(), address, management, namespace };
        Ok((host, tun))
    }

    fn run(&mut self, devices: &[Arc<SyncDevice>]) {
        let by_address: HashMap<Ipv4Addr, usize> =
            self.hosts.iter().enumerate().map(|(number, host)| (host.address, number)).collect();
        let by_address = Arc::new(by_address);
        for (from, device) in devices.iter().enumerate() {
            let (shared, device) = (Arc::clone(&self.shared), Arc::clone(device));
            let by_address = Arc::clone(&by_address);
            let read = move || read(&shared, &device, from, &by_address);
            self.threads.push(std::thread::spawn(read));
        }
        let (shared, devices) = (Arc::clone(&self.shared), devices.to_vec());
        self.threads.push(std::thread::spawn(move || deliver(&shared, &devices)));
    }

    /// All hosts.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Looks up a host by name.
    ///
    /// # Errors
    /// There is none of that name.
    pub fn host_by_name(&self, name: &str) -> anyhow::Result<&Host> {
        let found = self.hosts.iter().find(|host| host.spec.name == name);
        found.with_context(|| format!("there is no host '{name}'"))
    }

    /// Injects a fault between the hosts that `one` and `other` select. Each is a host name, a
    /// region name or `*`.
    ///
    /// # Errors
    /// No host matches a name.
    pub fn fault(&self, one: &str, other: &str, fault: Fault) -> anyhow::Result<()> {
        self.pairs(one, other, |links, from, to| links.fault(from, to, fault))
    }

    /// Clears the faults between hosts, selected as for [`Self::fault`].
    ///
    /// # Errors
    /// No host matches a name.
    pub fn heal(&self, one: &str, other: &str) -> anyhow::Result<()> {
        self.pairs(one, other, Links::heal)
    }

    /// Clears all faults.
    pub fn heal_all(&self) {
        self.shared.in_flight.lock().links.heal_all();
    }

    fn pairs(
        &self,
        one: &str,
        other: &str,
        mut change: impl FnMut(&mut Links, usize, usize),
    ) -> anyhow::Result<()> {
        let (ones, others) = (self.select(one)?, self.select(other)?);
        let mut in_flight = self.shared.in_flight.lock();
        for from in &ones {
            for to in others.iter().filter(|to| *to != from) {
                change(&mut in_flight.links, *from, *to);
            }
        }
        Ok(())
    }

    fn select(&self, name: &str) -> anyhow::Result<Vec<usize>> {
        let matches_name =
            |host: &Host| name == "*" || host.spec.name == name || host.spec.region == name;
        let hosts = self.hosts.iter().enumerate().filter(|(_, host)| matches_name(host));
        let select: Vec<usize> = hosts.map(|(number, _)| number).collect();
        ensure!(!select.is_empty(), "there is no host and no region '{name}'");
        Ok(select)
    }

    /// Packet counters so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.shared.in_flight.lock().links.counts()
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.shared.stopping.store(true, Ordering::Relaxed);
        self.shared.wake.notify_all();
        if let Err(error) = self.shared.end.trigger() {
            eprintln!("cannot stop the network's reader threads: {error}");
            return;
        }
        if let Err(error) = batch(None, &[format!("link delete {}", self.bridge)]) {
            eprintln!("{error:#}");
        }
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                eprintln!("a thread of the network panicked");
            }
        }
        self.hosts.clear();
    }
}

/// The destination address of an IPv4 packet (RFC 791 §3.1).
fn destination(packet: &[u8]) -> Option<Ipv4Addr> {
    let version = packet.first()? >> 4;
    let address: [u8; 4] = packet.get(16..20)?.try_into().ok()?;
    (version == 4).then(|| Ipv4Addr::from(address))
}

fn read(shared: &Shared, device: &SyncDevice, from: usize, by_address: &HashMap<Ipv4Addr, usize>) {
    let mut buffer = vec![0; usize::from(MTU) + 4];
    while !shared.stopping.load(Ordering::Relaxed) {
        let Ok(length) = device.recv_intr(&mut buffer, &shared.end) else { continue };
        let Some(packet) = buffer.get(..length) else { continue };
        let Some(to) = destination(packet).and_then(|address| by_address.get(&address)) else {
            continue;
        };
        let mut in_flight = shared.in_flight.lock();
        let Some(at) = in_flight.links.transmit(Instant::now(), from, *to, length) else {
            continue;
        };
        if in_flight.heap.len() < IN_FLIGHT_MAX {
            let number = in_flight.sent;
            in_flight.sent += 1;
            in_flight.heap.push(Reverse((at, number, *to, packet.to_vec())));
            drop(in_flight);
            shared.wake.notify_one();
        }
    }
}

fn deliver(shared: &Shared, devices: &[Arc<SyncDevice>]) {
    let mut in_flight = shared.in_flight.lock();
    while !shared.stopping.load(Ordering::Relaxed) {
        let now = Instant::now();
        match in_flight.heap.peek() {
            Some(Reverse((at, ..))) if *at <= now => {
                let Some(Reverse((_, _, to, packet))) = in_flight.heap.pop() else { continue };
                parking_lot::MutexGuard::unlocked(&mut in_flight, || {
                    // A host with a full queue drops the packet, like a real one.
                    let _ = devices.get(to).map(|device| device.send(&packet));
                });
            }
            Some(Reverse((at, ..))) => {
                let until = *at;
                shared.wake.wait_until(&mut in_flight, until);
            }
            None => {
                shared.wake.wait_for(&mut in_flight, SHUTDOWN_POLL);
            }
        }
    }
}
