use headwater_context::meeting::StartObserver as _;
use headwater_media::SessionId;
use http::HeaderMap;
use serde_json::json;

use super::*;
use crate::tests::service::{Service, broken_service};
use crate::tests::{Observed, name, skip};

fn config(url: &str) -> String {
    format!("[telemetry]\notlp = '{url}'\n")
}

/// A node that traces starts.
async fn tracing_node() -> Observed {
    Observed::new(&config(&broken_service().await)).await
}

fn take_spans(observed: &Observed) -> Vec<Span> {
    std::mem::take(&mut observed.observer.telemetry.spans.lock())
}

/// Sends one span, and returns whether the receiver counts as failing.
async fn send_span(observed: &Observed) -> bool {
    let telemetry = &observed.observer.telemetry;
    telemetry.send("traces", &[Span { name: "a span".into(), ..Span::default() }]).await;
    *telemetry.is_failing.lock()
}

#[tokio::test]
async fn spans_reach_their_path_with_the_headers_however_the_url_ends() {
    let mut service = Service::start().await;
    let observed = Observed::new("").await;
    for end in ["", "/", "/v1/traces", "/v1/metrics/"] {
        let toml = config(&format!("{}/otlp{end}", service.url)) + "headers = ['api-key: 7']";
        observed.node.reload(&*observed.observer, &toml);
        send_span(&observed).await;
        let request = service.next().await;
        assert_eq!(request.path, "/otlp/v1/traces");
        assert_eq!(request.headers["api-key"], "7");
        assert!(request.mentions("a span") && request.mentions("service.instance.id"));
    }
}

#[tokio::test]
async fn a_receiver_that_refuses_or_hangs_up_counts_as_failing_until_it_answers_again() {
    let service = Service::start().await;
    let observed = tracing_node().await;
    assert!(send_span(&observed).await);
    observed.node.reload(&*observed.observer, &config(&service.url));
    assert!(!send_span(&observed).await);
    service.answer_next_with(503);
    assert!(send_span(&observed).await);
    assert!(!send_span(&observed).await);
}

#[tokio::test]
async fn a_receiver_that_never_answers_is_given_up() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let observed = Observed::new(&config(&url)).await;
    tokio::time::pause();
    let (is_failing, ()) = tokio::join!(biased; send_span(&observed), skip(REQUEST_TIMEOUT));
    assert!(is_failing);
}

#[tokio::test]
async fn telemetry_starts_with_a_reload() {
    let mut service = Service::start().await;
    let observed = Observed::serving("").await;
    assert!(observed.observer.trace(&name("cam"), &HeaderMap::new()).is_none());
    tokio::time::pause();
    tokio::time::sleep(SPANS_INTERVAL).await;
    observed.node.reload(&*observed.observer, &config(&service.url));
    drop(observed.observer.trace(&name("cam"), &HeaderMap::new()));
    tokio::time::sleep(SPANS_INTERVAL).await;
    tokio::time::resume();
    assert!(service.next().await.mentions("whep"));
}

#[tokio::test]
async fn spans_that_wait_for_the_receiver_are_limited() {
    let observed = tracing_node().await;
    for _ in 0..=SPANS_MAX {
        observed.observer.telemetry.queue(Span::default());
    }
    assert_eq!(take_spans(&observed).len(), SPANS_MAX);
}

#[tokio::test]
async fn a_crowd_of_viewers_is_traced_only_up_to_the_limit_per_second() {
    let toml = config(&broken_service().await) + "traces_per_second = 3";
    let observed = Observed::new(&toml).await;
    let second = || observed.node.context.clock.now().micros() as usize / 1_000_000;
    let first_second = second();
    let traces = (0..100).filter_map(|_| observed.observer.trace(&name("cam"), &HeaderMap::new()));
    let count = traces.count();
    let seconds = second() - first_second + 1;
    assert!((3..=3 * seconds).contains(&count), "{count} in {seconds} s");
}

#[tokio::test]
async fn a_refused_start_is_a_failed_span_with_its_steps_below_the_clients_own() {
    let observed = tracing_node().await;
    let parent = format!("00-{}-{}-01", "11".repeat(16), "22".repeat(8));
    let headers = HeaderMap::from_iter([("traceparent".parse().unwrap(), parent.parse().unwrap())]);
    let mut trace = observed.observer.trace(&name("cam"), &headers).unwrap();
    trace.step("find-stream");
    trace.fail("no such stream".into());
    let spans = take_spans(&observed);
    let names: Vec<_> = spans.iter().map(|span| &span.name).collect();
    assert_eq!(names, ["authorize", "find-stream", "whep"]);
    let (root, steps) = spans.split_last().unwrap();
    assert!(spans.iter().all(|span| span.trace_id == [0x11; 16]));
    assert!(steps.iter().all(|step| step.parent_span_id == root.span_id));
    assert_eq!(root.parent_span_id, [0x22; 8]);
    assert_eq!(root.status.as_ref().unwrap().message, "no such stream");
}

#[tokio::test]
async fn a_session_that_vanishes_before_it_connects_ends_its_trace_as_failed() {
    let observed = tracing_node().await;
    let trace = observed.observer.trace(&name("cam"), &HeaderMap::new()).unwrap();
    trace.follow(SessionId::from_random([1; 16]));
    tokio::time::pause();
    tokio::time::sleep(Duration::from_millis(100)).await;
    let root = take_spans(&observed).pop().unwrap();
    assert_eq!(root.status.unwrap().message, "the session has not got past connect");
}

#[tokio::test]
async fn a_parent_adds_its_span_to_a_childs_trace_whatever_age_that_claims() {
    let observed = tracing_node().await;
    let _publisher = observed.node.publish("cam").await;
    for age in [1_000, i64::MIN, i64::MAX] {
        let call = json!({ "stream": "cam", "trace_id": 1, "parent": 2, "age": age, "hops": 255 });
        observed.observer.telemetry.answer(call.to_string().as_bytes()).await;
        let [span] = &take_spans(&observed)[..] else { panic!("expected one span") };
        assert_eq!(span.name, "owner-forward");
        assert_eq!(span.parent_span_id, 2_u64.to_be_bytes());
    }
}
