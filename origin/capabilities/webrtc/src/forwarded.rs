//! The entries of `[webrtc] public_addresses` that are names or have a port of their own. The workers do not
//! know them, so they are put into each answer.

use std::fmt::Write as _;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use headwater_config::section::Rest;
use headwater_config::{Input, Value, quoted_list};
use headwater_sfu::Gateway;
use parking_lot::Mutex;

const LOOKUP_INTERVAL: Duration = Duration::from_secs(20);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Clients check each candidate.
const ADDRESSES_PER_NAME_MAX: usize = 4;

#[derive(Clone, PartialEq, Debug, Default)]
pub struct Forwarded(Vec<Entry>);

#[derive(Clone, PartialEq, Debug)]
struct Entry {
    text: String,
    host: String,
    /// It leads to the first worker, and the following ones to the others.
    port: Option<u16>,
}

impl Forwarded {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Entry {
    fn parse(text: &str) -> Option<Self> {
        let (host, port) = match (text.parse::<SocketAddr>(), text.split_once(':')) {
            (Ok(address), _) => {
                (plain(&address.ip().to_string())?.to_string(), Some(address.port()))
            }
            (_, Some((name, port))) => (host_name(name)?, Some(port.parse().ok()?)),
            (_, None) => (host_name(text)?, None),
        };
        (port != Some(0)).then(|| Self { text: text.to_owned(), host, port })
    }
}

fn plain(text: &str) -> Option<IpAddr> {
    Vec::<IpAddr>::read(Input::Text(text))?.pop()
}

/// One that ends in a number is a mistyped address.
fn host_name(text: &str) -> Option<String> {
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it))
    };
    let (_, last) = text.rsplit_once('.')?;
    let is_name = text.split('.').all(is_label) && last.starts_with(char::is_alphabetic);
    is_name.then(|| text.to_owned())
}

impl Rest<Vec<IpAddr>> for Forwarded {
    fn allowed() -> String {
        "a list of IP addresses or full host names that others can reach, each with or without a port, \
         such as [\"203.0.113.7\", \"hall.example.org:18189\"]"
            .into()
    }

    fn read(input: Input<'_>) -> Option<(Vec<IpAddr>, Self)> {
        let (mut addresses, mut others) = (Vec::new(), Vec::new());
        for item in input.items()? {
            match item.parse::<IpAddr>() {
                Ok(_) => addresses.push(plain(item)?),
                Err(_) => others.push(Entry::parse(item)?),
            }
        }
        Some((addresses, Self(others)))
    }

    fn render(&self, addresses: &Vec<IpAddr>) -> String {
        let others = self.0.iter().map(|entry| entry.text.clone());
        quoted_list(addresses.iter().map(ToString::to_string).chain(others))
    }
}

/// What the entries stand for now.
pub(crate) struct Lookups {
    /// Each with its last known addresses.
    entries: Mutex<Vec<(Entry, Vec<IpAddr>)>>,
    /// Whether there is no plain address, so that the workers offer those of the interfaces.
    replaces_all: bool,
}

impl Lookups {
    pub(crate) fn new(forwarded: &Forwarded, plain: &[IpAddr]) -> Self {
        let known = |entry: &Entry| (entry.clone(), entry.host.parse().into_iter().collect());
        Self {
            entries: Mutex::new(forwarded.0.iter().map(known).collect()),
            replaces_all: plain.is_empty(),
        }
    }

    /// `ports` are the workers'.
    pub(crate) async fn run(&self, gateway: Gateway, ports: &[u16]) {
        let Some(first) = ports.first().filter(|_| !self.entries.lock().is_empty()) else { return };
        loop {
            self.refresh(async |host| Ok(tokio::net::lookup_host((host, 0)).await?.collect()))
                .await;
            let offered = ports.iter().flat_map(|port| self.addresses(*port, *first));
            gateway.set_forwarded(offered.collect());
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
    }

    /// A name that cannot be looked up keeps its addresses.
    async fn refresh<F>(&self, look_up: impl Fn(String) -> F)
    where
        F: Future<Output = io::Result<Vec<SocketAddr>>>,
    {
        let mut entries = self.entries.lock().clone();
        for (Entry { host, .. }, known) in &mut entries {
            let found = tokio::time::timeout(LOOKUP_TIMEOUT, look_up(host.clone())).await;
            let mut found: Vec<_> = match found.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(found) => found.iter().map(SocketAddr::ip).collect(),
                Err(error) => {
                    tracing::warn!(host, %error, ?known, "cannot look up a name in [webrtc] public_addresses");
                    continue;
                }
            };
            found.sort();
            found.dedup();
            found.truncate(ADDRESSES_PER_NAME_MAX);
            if std::mem::replace(known, found.clone()) != found {
                tracing::info!(host, addresses = ?found, "WebRTC clients are sent to these addresses");
            }
        }
        *self.entries.lock() = entries;
    }

    /// Those that lead to the worker at `port`.
    fn addresses(&self, port: u16, first_port: u16) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for (entry, ips) in self.entries.lock().iter() {
            let shifted = |first: u16| first.checked_add(port.checked_sub(first_port)?);
            let port = entry.port.map_or(Some(port), shifted);
            addresses.extend(ips.iter().filter_map(|ip| Some(SocketAddr::new(*ip, port?))));
        }
        addresses
    }

    /// Adds their candidates to an answer. It stays as it is until one is known.
    pub(crate) fn add_candidates(&self, answer: String, first_port: u16) -> String {
        let own: Vec<_> = answer.split_inclusive('\n').filter_map(Candidate::parse).collect();
        let mut added = String::new();
        let all = own.first().map(|first| self.addresses(first.address.port(), first_port));
        for (number, address) in all.unwrap_or_default().into_iter().enumerate() {
            // A worker takes only the families that it has candidates of.
            let model = own.iter().find(|own| own.address.is_ipv4() == address.is_ipv4());
            for candidate in
                own.iter().filter(|own| Some(own.address) == model.map(|it| it.address))
            {
                let Candidate { head, tail, .. } = candidate;
                // Writing to a string does not fail.
                let _ = write!(
                    added,
                    "a=candidate:8{number}{head} {} {} {tail}",
                    address.ip(),
                    address.port()
                );
            }
        }
        if added.is_empty() {
            return answer;
        }
        let rewrite = |line: &str| match (line.starts_with("a=candidate:"), self.replaces_all) {
            (false, _) => line.to_owned(),
            (true, true) => std::mem::take(&mut added),
            (true, false) => line.to_owned() + &std::mem::take(&mut added),
        };
        answer.split_inclusive('\n').map(rewrite).collect()
    }
}

struct Candidate<'a> {
    /// From its foundation to its priority.
    head: String,
    address: SocketAddr,
    tail: &'a str,
}

impl<'a> Candidate<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<_> = line.strip_prefix("a=candidate:")?.splitn(7, ' ').collect();
        let [head @ .., ip, port, tail] = fields.as_slice() else { return None };
        let address = SocketAddr::new(ip.parse().ok()?, port.parse().ok()?);
        Some(Self { head: head.join(" "), address, tail })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANSWER: &str = "v=0\r\na=candidate:1 1 udp 9 10.0.0.5 8190 typ host\r\n\
        a=candidate:2 1 tcp 5 10.0.0.5 8190 typ host tcptype passive\r\na=mid:0\r\n";

    fn lookups(list: &str) -> Lookups {
        let (plain, forwarded) = Forwarded::read(Input::Text(list)).unwrap();
        Lookups::new(&forwarded, &plain)
    }

    fn offered(lookups: &Lookups) -> Vec<String> {
        let answer = lookups.add_candidates(ANSWER.into(), 8189);
        assert!(answer.starts_with("v=0\r\n") && answer.ends_with("\r\na=mid:0\r\n"));
        answer
            .split_inclusive('\n')
            .filter_map(Candidate::parse)
            .map(|it| it.address.to_string())
            .collect()
    }

    #[test]
    fn an_entry_is_an_address_or_a_full_name_with_or_without_a_port() {
        let list = "192.0.2.1, ::1, 192.0.2.1:443, [2001:db8::1]:1, a.example, a.example:18189";
        let (plain, forwarded) = Forwarded::read(Input::Text(list)).unwrap();
        assert_eq!(plain.len(), 2);
        assert_eq!(forwarded.render(&plain).replace('"', ""), format!("[{list}]"));
        for wrong in [
            "0.0.0.0",
            "0.0.0.0:1",
            "192.0.2",
            "192.0.2.256",
            "a.example:0",
            "a.example:x",
            "https://a.example",
            "a",
        ] {
            assert_eq!(Forwarded::read(Input::Text(wrong)), None, "{wrong}");
        }
    }

    #[test]
    fn each_worker_is_offered_at_its_own_forwarded_port() {
        assert_eq!(offered(&lookups("192.0.2.1:18189")), ["192.0.2.1:18190"; 2]);
        let with_local = offered(&lookups("10.0.0.5, 192.0.2.1:18189, [2001:db8::1]:1"));
        assert_eq!(
            with_local,
            ["10.0.0.5:8190", "192.0.2.1:18190", "192.0.2.1:18190", "10.0.0.5:8190"]
        );
    }

    #[tokio::test]
    async fn a_name_is_followed_and_keeps_its_address_while_it_cannot_be_looked_up() {
        let lookups = lookups("hall.example");
        assert_eq!(offered(&lookups), ["10.0.0.5:8190"; 2]);
        for (found, expected) in [
            ("192.0.2.7:0", "192.0.2.7:8190"),
            ("", "192.0.2.7:8190"),
            ("192.0.2.8:0", "192.0.2.8:8190"),
        ] {
            lookups.refresh(async |_| Ok(vec![found.parse().map_err(io::Error::other)?])).await;
            assert_eq!(offered(&lookups), [expected; 2]);
        }
    }
}
