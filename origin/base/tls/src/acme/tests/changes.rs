//! An operator changes the names or the issuer.

use super::*;

const NEW: &str = "new.example";
const TYPO: &str = "typo.example";

/// A cluster whose origin has got its certificate for [`DOMAIN`], and has stopped.
async fn with_certificate() -> Cluster {
    let cluster = Cluster::new();
    let _origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_new_name_is_validated_at_a_node_that_lacks_it_while_the_old_certificate_serves() {
    let cluster = with_certificate().await;
    let origin = cluster.start_for(1, &[DOMAIN, NEW]);
    assert!(cluster.serves(&origin, DOMAIN));
    assert_eq!(
        cluster.problem_of(&origin).unwrap(),
        format!("[test] has no valid certificate for {NEW}")
    );
    pass(ORDER_SECONDS).await;
    assert!(cluster.serves(&origin, DOMAIN) && cluster.serves(&origin, NEW));
    assert_eq!(cluster.problem_of(&origin), None);
    assert_eq!(cluster.server.times_of("/account").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_acme_answers_challenges_too() {
    let cluster = Cluster::new();
    let plain = Certificates::new("test");
    plain
        .answer_challenges_in(Arc::new(NodeStore { shared: cluster.shared.clone(), writer: None }));
    cluster.server.state().target = Some(plain);
    let origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    assert!(cluster.serves(&origin, DOMAIN));
}

#[tokio::test(start_paused = true)]
async fn a_name_that_fails_costs_the_others_neither_their_certificate_nor_its_renewal() {
    for is_forbidden in [false, true] {
        let cluster = Cluster::new();
        match is_forbidden {
            true => cluster.server.state().forbidden_name = Some(TYPO),
            false => cluster.server.state().dead_names.push(TYPO),
        }
        let origins = [1, 2].map(|id| cluster.start_for(id, &[DOMAIN, NEW, TYPO]));
        for _ in 0..2 * LIFETIME_SECONDS / ORDER_SECONDS {
            pass(ORDER_SECONDS).await;
            assert!(cluster.serves(&origins[0], DOMAIN) && cluster.serves(&origins[1], NEW));
        }
        for origin in &origins {
            let problem = cluster.problem_of(origin).unwrap();
            assert!(problem.contains(&format!("no valid certificate for {TYPO}: ")), "{problem}");
        }
        cluster.server.state().dead_names.clear();
        cluster.server.state().forbidden_name = None;
        pass(RENEWAL_SECONDS + ORDER_SECONDS).await;
        assert!(cluster.serves(&origins[0], TYPO));
        assert_eq!(cluster.problem_of(&origins[1]), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_name_that_fails_its_renewal_keeps_the_old_certificate_to_its_end() {
    let cluster = Cluster::new();
    let origin = cluster.start_for(1, &[DOMAIN, NEW]);
    pass(ORDER_SECONDS).await;
    cluster.server.state().dead_names.push(NEW);
    pass(LIFETIME_SECONDS - 2 * ORDER_SECONDS).await;
    assert!(cluster.serves(&origin, NEW));
    assert!(cluster.problem_of(&origin).unwrap().contains("still uses its old certificate"));
    pass(3 * ORDER_SECONDS).await;
    assert!(cluster.serves(&origin, DOMAIN) && !cluster.serves(&origin, NEW));
}

#[tokio::test(start_paused = true)]
async fn another_issuers_certificate_serves_only_until_the_node_has_its_own_issuers() {
    let cluster = with_certificate().await;
    let old = cluster.relay.certificate();
    let other = AcmeOptions::new(&[DOMAIN.into()], "/directory?staging".into());
    let origin = cluster.start_with(1, &other);
    assert_eq!(origin.certificate(), old);
    pass(ORDER_SECONDS).await;
    assert_ne!(origin.certificate(), old);
    assert_eq!(cluster.relay.certificate(), old);
}

#[tokio::test(start_paused = true)]
async fn the_values_of_a_list_that_is_long_out_of_use_are_deleted() {
    let cluster = Cluster::new();
    let entry = |what| cluster.options.entry_for(&[NEW.into()], what);
    let expired = Authority::new().issue(NEW, ALWAYS.start..ALWAYS.start + 1);
    cluster.store().values.insert(entry("certificate"), expired.pem().into());
    let turn = r#"{"node": 1, "until": 1, "challenges": []}"#;
    cluster.store().values.insert(entry("turn"), turn.into());
    let _origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    let values = &cluster.store().values;
    assert_eq!(values.len(), 3, "an account, a turn and a certificate: {:?}", values.keys());
}

#[tokio::test(start_paused = true)]
async fn the_account_that_an_older_release_has_stored_is_used() {
    let cluster = with_certificate().await;
    let account = cluster.store().values.remove(&cluster.options.entry_for(&[], "account"));
    cluster.put("account", account.unwrap());
    let _origin = cluster.start_origin(1);
    pass(RENEWAL_SECONDS).await;
    assert_eq!((cluster.orders().len(), cluster.server.times_of("/account").len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_joins_has_the_certificate_as_soon_as_its_store_has() {
    let cluster = Cluster::new();
    let joiner = acme(&cluster.options, &cluster.shared, None);
    assert!(joiner.certificates.key_for(Some(DOMAIN)).is_none());
    let _origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    assert!(joiner.certificates.key_for(Some(DOMAIN)).is_some());
}
