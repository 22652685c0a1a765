//! The emulated network delays, loses and cuts as configured.
#![cfg(target_os = "linux")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use std::process::Command;
use std::time::{Duration, Instant};

use headwater_tests::namespace;
use headwater_tests::wan::link::Fault;
use headwater_tests::wan::{HostSpec, Link, Network};

/// Sends datagrams and waits for each echo up to a timeout. Prints the number of echoes and the
/// median round-trip time in milliseconds.
const PING: &str = "
import socket, sys, time, statistics
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.settimeout(float(sys.argv[3]))
times = []
for i in range(int(sys.argv[2])):
    began = time.monotonic(); s.sendto(b'%d' % i, (sys.argv[1], 9))
    try:
        while s.recv(99) != b'%d' % i: pass
        times.append((time.monotonic() - began) * 1000)
    except TimeoutError: pass
print(len(times), statistics.median(times) if times else -1)";
const ECHO: &str = "
import socket
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind(('', 9)); print('ready', flush=True)
while True: s.sendto(*s.recvfrom(99))";

fn python_on(host: &str, program: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", host, "python3", "-c", program]);
    command
}

/// Echo timeout on lossless links: long, so that a stalled machine does not look like packet loss.
const LOSSLESS_TIMEOUT_S: f32 = 5.0;
const LOSSY_TIMEOUT_S: f32 = 0.2;

fn ping(network: &Network, (from, to): (&str, &str), times: u32, wait_s: f32) -> (u32, f64) {
    let address = network.host_by_name(to).expect("a host").address;
    let host = network.host_by_name(from).expect("a host").namespace();
    let arguments = [address.to_string(), times.to_string(), wait_s.to_string()];
    let output = python_on(host, PING).args(arguments).output();
    let text = String::from_utf8(output.expect("python").stdout).expect("text");
    let (count, median) = text.trim().split_once(' ').expect("two numbers");
    (count.parse().expect("a number"), median.parse().expect("a number"))
}

#[test]
fn a_network_of_two_regions_delays_loses_and_cuts_as_configured() {
    if !namespace::is_available() {
        return;
    }
    let specs = [HostSpec::new("a1", "a"), HostSpec::new("a2", "a"), HostSpec::new("b1", "b")];
    let near = Link::delayed(Duration::from_millis(1));
    let far = Link::delayed(Duration::from_millis(40));
    let prefix = format!("w{}-", std::process::id() % 100_000);
    let network = Network::create(&prefix, &specs, (near, far), 1).expect("a network");
    let mut echo: Vec<_> = ["a2", "b1"]
        .map(|name| {
            let host = network.host_by_name(name).expect("a host").namespace();
            python_on(host, ECHO).stdout(std::process::Stdio::piped()).spawn().expect("python")
        })
        .into();
    let began = Instant::now();
    let (same_region, cross_region) = (("a1", "a2"), ("a1", "b1"));
    let is_silent = |direction| ping(&network, direction, 1, LOSSY_TIMEOUT_S).0 == 0;
    while is_silent(same_region) || is_silent(cross_region) {
        assert!(began.elapsed() < Duration::from_secs(20), "no echo");
    }

    let (count, median) = ping(&network, same_region, 50, LOSSLESS_TIMEOUT_S);
    assert_eq!(count, 50);
    assert!((2.0..12.0).contains(&median), "round trip of {median} ms at 1 ms delay");
    let (count, median) = ping(&network, cross_region, 20, LOSSLESS_TIMEOUT_S);
    assert_eq!(count, 20);
    assert!((80.0..95.0).contains(&median), "round trip of {median} ms at 40 ms delay");

    network.fault("a", "b", Fault::Degraded(near.with_loss(500_000))).expect("regions");
    let (count, _) = ping(&network, cross_region, 20, LOSSY_TIMEOUT_S);
    assert!((1..14).contains(&count), "{count} of 20 echoes at 50 % loss in each direction");
    network.fault("a1", "b", Fault::Cut).expect("a host and a region");
    assert_eq!(ping(&network, cross_region, 2, LOSSY_TIMEOUT_S).0, 0);
    network.heal_all();
    assert_eq!(ping(&network, cross_region, 5, LOSSLESS_TIMEOUT_S).0, 5);
    for child in &mut echo {
        child.kill().expect("the process is running");
        child.wait().expect("the program exits");
    }
}
