//! What the issuer asks for: pauses, renewals and an external account.

use super::*;

#[tokio::test(start_paused = true)]
async fn retry_after_holds_for_all_origins_and_across_a_restart() {
    let cluster = Cluster::new();
    cluster.fail_requests_for("/new-order", Fault::Limits(200));
    let first = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    cluster.mend_server();
    drop(first);
    cluster.store().dead_nodes.push(1);
    let _origins = [1, 2].map(|id| cluster.start_origin(id));
    pass(200).await;
    assert_eq!(cluster.orders(), [0, 200]);
}

#[tokio::test(start_paused = true)]
async fn a_certificate_is_renewed_in_the_issuers_window_and_named_as_replaced() {
    let cluster = Cluster::new();
    cluster.server.state().window = Some(700..710);
    let _origin = cluster.start_origin(1);
    pass(100).await;
    // As before a revocation.
    cluster.server.state().window = Some(200..210);
    pass(115).await;
    let orders = cluster.orders();
    assert!(orders.len() == 2 && (200..=211).contains(&orders[1]), "{orders:?}");
    let payloads = cluster.server.state().payloads.clone();
    assert!(payloads[1]["replaces"].is_null() && payloads[2]["replaces"].is_string());
}

#[tokio::test(start_paused = true)]
async fn without_an_answer_about_the_window_the_usual_time_holds() {
    for fault in [Fault::Answers503, Fault::AnswersGarbage, Fault::Hangs] {
        let cluster = Cluster::new();
        cluster.server.state().window = Some(100..110);
        cluster.server.state().fault =
            Box::new(move |_, path| path.starts_with("/renewal/").then_some(fault));
        let _origin = cluster.start_origin(1);
        pass(RENEWAL_SECONDS).await;
        assert_eq!(cluster.orders().len(), 1, "{fault:?}");
        pass(ORDER_SECONDS).await;
        assert_eq!(cluster.orders().len(), 2, "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewal_goes_on_if_the_issuer_refuses_what_it_replaces() {
    let cluster = Cluster::new();
    cluster.server.state().window = Some(100..101);
    let origin = cluster.start_origin(1);
    pass(ORDER_SECONDS).await;
    let (old, is_first) = (origin.certificate(), Mutex::new(true));
    cluster.server.state().fault = Box::new(move |_, path| {
        let is_refused = path == "/new-order" && std::mem::take(&mut *is_first.lock().unwrap());
        is_refused.then_some(Fault::AnswersGarbage)
    });
    pass(90).await;
    assert_ne!(origin.certificate(), old);
    assert!(cluster.server.state().payloads.last().unwrap()["replaces"].is_null());
}

#[tokio::test(start_paused = true)]
async fn the_external_account_and_the_profile_are_sent() {
    let cluster = Cluster::new();
    let mut options = cluster.options.clone();
    options.external_account = ExternalAccount::new("customer-7", "a+b/cw==");
    options.profile = Some("shortlived".into());
    assert_eq!(options.external_account.as_ref().unwrap().key, [0x6b, 0xe6, 0xff, 0x73]);
    let _origin = cluster.start_with(1, &options);
    pass(ORDER_SECONDS).await;
    let payloads = cluster.server.state().payloads.clone();
    assert!(payloads[0]["externalAccountBinding"]["signature"].is_string());
    assert_eq!(payloads[1]["profile"], "shortlived");
    assert!(ExternalAccount::new("id", "not base64!").is_none());
}
