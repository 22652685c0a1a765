//! Nodes that share a store and an ACME server, in paused time.

mod changes;
mod issuer;
mod server;
mod store;

use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use rustls::pki_types::CertificateDer;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use self::server::{Fault, HTTP, LIFETIME_SECONDS, Server, TLS_ALPN, token_of};
use self::store::{NodeStore, SEAL, Shared};
use super::ordering::REPLICATION_DELAY;
use super::*;
use crate::ACME_PROTOCOL;
use crate::tests::{ALWAYS, Authority, DOMAIN, presented};

/// Enough for an order with a few retries.
const ORDER_SECONDS: u64 = 20;
const RENEWAL_SECONDS: u64 = LIFETIME_SECONDS / 2;

/// A wall clock that follows tokio's.
#[derive(Clone, Copy)]
struct TestClock(Instant);

impl TestClock {
    fn elapsed(self) -> u64 {
        self.0.elapsed().as_secs()
    }

    fn now(self) -> u64 {
        1_800_000_000 + self.elapsed()
    }
}

struct Cluster {
    clock: TestClock,
    options: AcmeOptions,
    server: Server,
    shared: Arc<Mutex<Shared>>,
    /// The domain leads to it, so an origin's own answer to a challenge does not count.
    relay: Node,
}

/// It stops when it is dropped.
struct Node {
    certificates: Arc<Certificates>,
    task: JoinHandle<()>,
}

impl Node {
    fn start(mut acme: Acme, clock: TestClock, server: &Server) -> Self {
        let server = server.clone();
        acme.clock = Box::new(move || clock.now().cast_signed());
        acme.client = Box::new(move || Box::new(server.clone()));
        // Once more, by the test's clock.
        acme.install();
        Self { certificates: acme.certificates.clone(), task: tokio::spawn(acme.run()) }
    }

    fn certificate(&self) -> Option<CertificateDer<'static>> {
        presented(&self.certificates, DOMAIN, &[])
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn acme(options: &AcmeOptions, shared: &Arc<Mutex<Shared>>, writer: Option<u64>) -> Acme {
    let store = Arc::new(NodeStore { shared: shared.clone(), writer });
    Acme::new(options.clone(), store, HttpsClient::default(), Certificates::new("test"))
}

impl Cluster {
    fn new() -> Self {
        let clock = TestClock(Instant::now());
        let options = AcmeOptions::new(&[DOMAIN.into()], "/directory".into());
        let server = Server::new(clock);
        let shared = Arc::default();
        let relay = Node::start(acme(&options, &shared, None), clock, &server);
        server.state().target = Some(relay.certificates.clone());
        Self { clock, options, server, shared, relay }
    }

    fn start_origin(&self, id: u64) -> Node {
        Node::start(acme(&self.options, &self.shared, Some(id)), self.clock, &self.server)
    }

    /// An origin whose configuration differs from the relay's.
    fn start_with(&self, id: u64, options: &AcmeOptions) -> Node {
        Node::start(acme(options, &self.shared, Some(id)), self.clock, &self.server)
    }

    fn start_for(&self, id: u64, names: &[&str]) -> Node {
        let names: Vec<_> = names.iter().map(ToString::to_string).collect();
        self.start_with(id, &AcmeOptions::new(&names, self.options.directory.clone()))
    }

    /// Whether a client that asks for `name` gets a valid certificate for it.
    fn serves(&self, node: &Node, name: &str) -> bool {
        presented(&node.certificates, name, &[]).is_some_and(|der| {
            let (_, parsed) = x509_parser::parse_x509_certificate(&der).unwrap();
            let is_valid = parsed.validity().not_after.timestamp() > self.clock.now().cast_signed();
            is_valid && der.windows(name.len()).any(|part| part == name.as_bytes())
        })
    }

    fn problem_of(&self, node: &Node) -> Option<String> {
        node.certificates.problem_at(self.clock.now().cast_signed())
    }

    fn store(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    fn put(&self, what: &str, value: impl Into<Bytes>) {
        self.store().values.insert(self.options.entry(what), value.into());
    }

    fn fail_requests_for(&self, failing: &'static str, fault: Fault) {
        self.server.state().fault = Box::new(move |_, path| (path == failing).then_some(fault));
    }

    fn mend_server(&self) {
        self.server.state().fault = Box::new(|_, _| None);
    }

    fn orders(&self) -> Vec<u64> {
        self.server.times_of("/new-order")
    }
}

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn of_three_origins_one_orders_and_every_node_presents_the_result() {
    let cluster = Cluster::new();
    let origins = [1, 2, 3].map(|id| cluster.start_origin(id));
    pass(ORDER_SECONDS).await;
    let certificate = cluster.relay.certificate().unwrap();
    assert!(origins.iter().all(|origin| origin.certificate().as_ref() == Some(&certificate)));
    assert_eq!(cluster.orders().len(), 1);
    assert!(cluster.store().values[&cluster.options.entry_for(&[], "account")].starts_with(SEAL));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_origin_has_the_certificate_at_once_and_orders_none() {
    let cluster = Cluster::new();
    let origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    drop(origin);
    let restarted = cluster.start_origin(1);
    assert_eq!(restarted.certificate().unwrap(), cluster.relay.certificate().unwrap());
    pass(ORDER_SECONDS).await;
    assert_eq!(cluster.orders().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_certificate_is_renewed_once_after_half_of_its_short_life_by_the_same_account() {
    let cluster = Cluster::new();
    let _origins = [1, 2].map(|id| cluster.start_origin(id));
    pass(RENEWAL_SECONDS).await;
    let first = cluster.relay.certificate().unwrap();
    assert_eq!(cluster.orders().len(), 1);
    pass(ORDER_SECONDS).await;
    assert_ne!(cluster.relay.certificate().unwrap(), first);
    assert_eq!(cluster.orders().len(), 2);
    assert_eq!(cluster.server.times_of("/account").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_challenge_is_answered_only_while_it_is_pending_and_only_to_the_acme_server() {
    let cluster = Cluster::new();
    let relay = &cluster.relay.certificates;
    let _origin = cluster.start_origin(1);
    sleep(REPLICATION_DELAY / 2).await;
    assert!(relay.http_challenge(&token_of(DOMAIN)).is_some());
    assert!(presented(relay, DOMAIN, &[ACME_PROTOCOL]).is_some());
    assert_eq!(relay.http_challenge("other"), None);
    assert_eq!(presented(relay, "other.example", &[ACME_PROTOCOL]), None);
    assert_eq!(presented(relay, DOMAIN, &[b"h2"]), None);
    pass(ORDER_SECONDS).await;
    assert_eq!(relay.http_challenge(&token_of(DOMAIN)), None);
    assert_eq!(presented(relay, DOMAIN, &[ACME_PROTOCOL]), None);
}

#[tokio::test(start_paused = true)]
async fn either_challenge_suffices_when_the_other_is_blocked_or_not_offered() {
    for (offered, reachable) in [
        (vec![HTTP, TLS_ALPN], vec![TLS_ALPN]),
        (vec![HTTP, TLS_ALPN], vec![HTTP]),
        (vec![HTTP], vec![HTTP, TLS_ALPN]),
    ] {
        let cluster = Cluster::new();
        cluster.server.state().offered.clone_from(&offered);
        cluster.server.state().reachable.clone_from(&reachable);
        let _origin = cluster.start_origin(1);
        pass(ORDER_SECONDS).await;
        assert!(cluster.relay.certificate().is_some(), "{offered:?}, {reachable:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn all_origins_together_fail_at_most_five_validations_an_hour() {
    let cluster = Cluster::new();
    cluster.server.state().reachable.clear();
    let _origins = [1, 2].map(|id| cluster.start_origin(id));
    pass(ORDER_SECONDS).await;
    // Time jumps by minutes, which spares the nodes' polls in between.
    for _ in 0..55 {
        tokio::time::advance(Duration::from_secs(60)).await;
        pass(5).await;
    }
    assert!((3..=5).contains(&cluster.orders().len()), "{:?}", cluster.orders());
}

#[tokio::test(start_paused = true)]
async fn retries_slow_down_while_the_server_fails_and_succeed_when_it_is_back() {
    let cluster = Cluster::new();
    cluster.fail_requests_for("/new-order", Fault::Answers503);
    let _origin = cluster.start_origin(1);
    pass(100).await;
    assert_eq!(cluster.orders(), [0, 2, 6, 14, 30, 62]);
    cluster.mend_server();
    pass(64).await;
    assert!(cluster.relay.certificate().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_certificate_comes_whichever_request_fails_once() {
    let undisturbed = Cluster::new();
    let _origin = undisturbed.start_origin(1);
    pass(ORDER_SECONDS).await;
    let requests = undisturbed.server.state().requests.clone();
    for fault in [Fault::Disconnects, Fault::AnswersGarbage] {
        for (failing, (path, _)) in requests.iter().enumerate() {
            let cluster = Cluster::new();
            cluster.server.state().fault =
                Box::new(move |number, _| (number == failing).then_some(fault));
            let _origin = cluster.start_origin(1);
            pass(ORDER_SECONDS).await;
            assert!(cluster.relay.certificate().is_some(), "{fault:?} at {path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_certificate_comes_whichever_write_fails_once() {
    let undisturbed = Cluster::new();
    let _origin = undisturbed.start_origin(1);
    pass(ORDER_SECONDS).await;
    let writes = undisturbed.store().writes;
    for failing in 0..writes {
        let cluster = Cluster::new();
        cluster.store().failing_write = Some(failing);
        let _origin = cluster.start_origin(1);
        pass(ORDER_SECONDS).await;
        assert!(cluster.relay.certificate().is_some(), "write {failing}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_order_that_hangs_is_given_up_and_placed_again() {
    let cluster = Cluster::new();
    cluster.fail_requests_for("/finalize", Fault::Hangs);
    let _origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    cluster.mend_server();
    sleep(ORDER_TIMEOUT).await;
    assert!(cluster.relay.certificate().is_some());
}

#[tokio::test(start_paused = true)]
async fn a_renewal_that_yields_no_usable_certificate_leaves_the_old_one_stored() {
    let cluster = Cluster::new();
    let _origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    let old = cluster.relay.certificate().unwrap();
    cluster.fail_requests_for("/certificate", Fault::AnswersGarbage);
    pass(RENEWAL_SECONDS).await;
    assert!(cluster.orders().len() > 1);
    assert_eq!(cluster.start_origin(2).certificate(), Some(old));
}

#[tokio::test(start_paused = true)]
async fn another_origin_takes_over_an_order_once_its_origin_is_known_to_be_dead() {
    let cluster = Cluster::new();
    let first = cluster.start_origin(1);
    sleep(REPLICATION_DELAY / 2).await;
    drop(first);
    let second = cluster.start_origin(2);
    pass(ORDER_SECONDS).await;
    assert_eq!(cluster.orders().len(), 1);
    cluster.store().dead_nodes.push(1);
    pass(ORDER_SECONDS).await;
    assert!(second.certificate().is_some());
}

#[tokio::test(start_paused = true)]
async fn nothing_is_ordered_without_a_quorum() {
    let cluster = Cluster::new();
    cluster.store().lacks_quorum = true;
    let origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    assert_eq!(cluster.server.state().requests, []);
    cluster.store().lacks_quorum = false;
    pass(ORDER_SECONDS).await;
    assert!(origin.certificate().is_some());
}

#[tokio::test(start_paused = true)]
async fn unreadable_state_stops_orders_and_stays_as_it_is() {
    for (what, value) in [
        ("turn", "{\"node\":"),
        ("certificate", "-----BEGIN CERTIFICATE-----"),
        ("account", "sealed {}"),
        ("account", "not sealed"),
    ] {
        let cluster = Cluster::new();
        cluster.put(what, value);
        let _origin = cluster.start_origin(1);
        pass(ORDER_SECONDS).await;
        assert_eq!(Vec::from_iter(cluster.store().values.values()), [value], "{what}");
        assert_eq!(cluster.server.state().requests, [], "{what}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_its_certificate_when_the_stored_one_becomes_unreadable() {
    let cluster = Cluster::new();
    let issued = Authority::new().issue(DOMAIN, ALWAYS);
    for stored in [issued.pem(), "damaged".into()] {
        cluster.put("certificate", stored);
        pass(ORDER_SECONDS).await;
        assert_eq!(cluster.relay.certificate().as_ref(), Some(&issued.der));
    }
}

#[test]
fn nodes_share_a_certificate_however_they_spell_its_names_but_not_across_servers() {
    let entry = |domains: &[&str], directory: &str| {
        let domains: Vec<_> = domains.iter().map(ToString::to_string).collect();
        AcmeOptions::new(&domains, directory.into()).entry("certificate")
    };
    let plain = entry(&["a.example", "b.example"], "/live");
    assert_eq!(entry(&["B.example", "a.example", "b.example"], "/live"), plain);
    assert_ne!(entry(&["a.example", "b.example"], "/staging"), plain);
}
