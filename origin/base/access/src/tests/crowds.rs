//! Many viewers at a relay that is far from its origin, in virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::*;

const ROUND_TRIP: Duration = Duration::from_millis(160);
const SECOND: Duration = Duration::from_secs(1);

/// A relay's path to its origin, which also leads.
struct Link {
    origin: Mutex<Access>,
    /// The origin then acts as a release without batches.
    is_older: bool,
    is_cut: AtomicBool,
    calls: AtomicUsize,
    bytes: AtomicUsize,
}

#[async_trait]
impl Backend for Link {
    async fn fetch(&self, _: &str, _: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        unreachable!("a relay has no webhook")
    }

    async fn ask_origin(&self, mut call: Vec<u8>) -> Result<Vec<u8>, String> {
        self.calls.fetch_add(1, Relaxed);
        self.bytes.fetch_add(call.len(), Relaxed);
        assert!(call.len() < 1 << 20);
        if self.is_older {
            assert!(!call.starts_with(br#"{"Checks""#));
            call = String::from_utf8(call).unwrap().replace(r#""batch":"#, r#""other":"#).into();
        }
        sleep(ROUND_TRIP / 2).await;
        if self.is_cut.load(Relaxed) {
            return Err("cut".into());
        }
        let origin = self.origin.lock().clone();
        let answer = origin.answer(1, &call).await;
        assert!(answer.len() < 1 << 20);
        sleep(ROUND_TRIP / 2).await;
        Ok(answer)
    }

    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        self.ask_origin(call).await
    }

    fn is_serving(&self, _: u64) -> bool {
        true
    }

    fn origin_takes_batches(&self) -> bool {
        !self.is_older
    }
}

/// A webhook that takes as many milliseconds as the token says.
#[derive(Default)]
struct SlowWebhook(AtomicUsize);

#[async_trait]
impl Backend for SlowWebhook {
    async fn fetch(&self, _: &str, json: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        self.0.fetch_add(1, Relaxed);
        let question: Value = serde_json::from_slice(&json.unwrap()).unwrap();
        sleep(Duration::from_millis(question["token"].as_str().unwrap().parse().unwrap())).await;
        Ok((200, Vec::new()))
    }

    async fn ask_origin(&self, _: Vec<u8>) -> Result<Vec<u8>, String> {
        unreachable!("it is the origin")
    }

    async fn ask_leader(&self, _: Vec<u8>) -> Result<Vec<u8>, String> {
        unreachable!("no session is counted")
    }

    fn is_serving(&self, _: u64) -> bool {
        true
    }
}

fn relay_of(origin: Access, is_older: bool) -> (Access, Arc<Link>) {
    let relay = Access::new(false);
    relay.configure(origin.policy.load().settings.for_relays());
    tokio::spawn(origin.clone().run());
    tokio::spawn(relay.clone().run());
    let (is_cut, calls, bytes) = Default::default();
    let link = Arc::new(Link { origin: Mutex::new(origin), is_older, is_cut, calls, bytes });
    relay.connect(link.clone());
    (relay, link)
}

fn relay_with_webhook() -> (Access, Arc<SlowWebhook>) {
    let origin = access(|settings| settings.webhook = Some(Secret("hook".into())));
    let webhook = Arc::<SlowWebhook>::default();
    origin.connect(webhook.clone());
    (relay_of(origin, false).0, webhook)
}

fn viewer(number: u32, query: &str) -> AccessRequest {
    let address = (0x0a00_0000 + number).to_be_bytes().into();
    AccessRequest { address, ..request(Action::Play, "cam", query) }
}

fn ticket_of(subject: impl ToString) -> String {
    token(json!({ "play": "cam", "sub": subject.to_string(), "max_sessions": 1 }))
}

/// Each viewer's wait and verdict. `per_tenth` of them arrive every tenth of a second.
async fn arrive(
    relay: &Access,
    count: u32,
    per_tenth: u32,
    query: impl Fn(u32) -> String,
) -> Vec<(Duration, Result<Ticket, Refusal>)> {
    let mut viewers = JoinSet::new();
    for number in 0..count {
        let (relay, request, start) =
            (relay.clone(), viewer(number, &query(number)), Instant::now());
        viewers.spawn(async move {
            let verdict = relay.admit(request).await;
            (start.elapsed(), verdict)
        });
        if (number + 1) % per_tenth == 0 {
            sleep(SECOND / 10).await;
        }
    }
    viewers.join_all().await
}

#[tokio::test(start_paused = true)]
async fn a_lone_viewer_waits_for_no_batch() {
    let (relay, _) = relay_of(access(|_| {}), false);
    let viewers = arrive(&relay, 1, 1, ticket_of).await;
    assert_eq!((viewers[0].0, viewers[0].1.is_ok()), (2 * ROUND_TRIP, true));
}

#[tokio::test(start_paused = true)]
async fn a_crowd_takes_twenty_calls_a_second_and_then_one() {
    let (relay, link) = relay_of(access(|_| {}), false);
    let start = Instant::now();
    let viewers = arrive(&relay, 6_000, 300, ticket_of).await;
    assert!(viewers.iter().all(|(wait, verdict)| verdict.is_ok() && *wait < SECOND));
    assert!(link.calls.load(Relaxed) as f64 <= 20.0 * start.elapsed().as_secs_f64() + 10.0);
    sleep(SECOND).await;
    link.calls.store(0, Relaxed);
    link.bytes.store(0, Relaxed);
    sleep(20 * SECOND).await;
    assert!(link.calls.load(Relaxed) <= 20 && link.bytes.load(Relaxed) < 5_000);
    assert_eq!(reason(relay.admit(viewer(9_999, &ticket_of(1))).await), Some(Reason::MaxSessions));
}

#[tokio::test(start_paused = true)]
async fn beyond_a_relays_capacity_the_newest_are_refused_at_once_and_the_rest_get_in() {
    let (relay, _) = relay_of(access(|_| {}), false);
    let query = token(json!({ "play": "cam" }));
    let viewers = arrive(&relay, 24_000, 1_200, |_| query.clone()).await;
    let (admitted, refused): (Vec<_>, Vec<_>) = viewers.into_iter().partition(|it| it.1.is_ok());
    assert!(admitted.len() > 12_000 && admitted.iter().all(|(wait, _)| *wait < 2 * SECOND));
    assert!(!refused.is_empty());
    for (wait, verdict) in refused {
        assert_eq!((wait, reason(verdict)), (Duration::ZERO, Some(Reason::Unavailable)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_tokens_fit_their_calls_and_one_address_cannot_fill_the_queue() {
    let (relay, _) = relay_of(access(|_| {}), false);
    let long = token(json!({ "play": "cam", "sub": "x".repeat(5_000) }));
    let mut greedy = JoinSet::new();
    for number in 0..200 {
        let (relay, request) = (relay.clone(), from_host(1, &format!("{long}&n={number}")));
        greedy.spawn(async move { reason(relay.authorize(&request).await) });
    }
    let others = arrive(&relay, 200, 200, |_| long.clone()).await;
    assert!(others.iter().all(|(_, verdict)| verdict.is_ok()));
    assert!(greedy.join_all().await.contains(&Some(Reason::Unavailable)));
}

#[tokio::test(start_paused = true)]
async fn a_slow_webhook_holds_up_no_other_viewer_and_is_asked_once() {
    let (relay, webhook) = relay_with_webhook();
    let viewers = arrive(&relay, 50, 50, |number| match number {
        0 => "token=1500".into(),
        _ => "token=20".into(),
    });
    let viewers = viewers.await;
    assert!(viewers.iter().all(|(_, verdict)| verdict.is_ok()));
    assert_eq!(viewers.iter().filter(|(wait, _)| *wait > 2 * ROUND_TRIP).count(), 1);
    assert_eq!(webhook.0.load(Relaxed), 50);
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_webhook_still_admits_as_many_as_it_can() {
    let (relay, webhook) = relay_with_webhook();
    // 256 questions at a time, of half a second each.
    let viewers = arrive(&relay, 12_000, 150, |_| "token=500".into()).await;
    let admitted = viewers.iter().filter(|(_, verdict)| verdict.is_ok()).count();
    assert!(admitted >= 8 * 512, "{admitted}");
    assert_eq!(webhook.0.load(Relaxed), admitted, "no question was wasted");
}

#[tokio::test(start_paused = true)]
async fn a_crowd_with_one_password_needs_one_hash() {
    let password = Secret(password::hash("right").unwrap());
    let play = vec![StreamGlob::parse("cam").unwrap()];
    let user = User { name: "fans".into(), password, play, ..User::default() };
    let (relay, _) = relay_of(access(|settings| settings.users = vec![user]), false);
    let query = |number| format!("user=fans&pass={}", if number == 7 { "wrong" } else { "right" });
    let viewers = arrive(&relay, 3_000, 300, query).await;
    let refused: Vec<_> = viewers.into_iter().filter_map(|(_, verdict)| reason(verdict)).collect();
    assert_eq!(refused, [Reason::WrongPassword]);
}

#[tokio::test(start_paused = true)]
async fn a_lost_call_refuses_its_batch_and_no_later_one() {
    let (relay, link) = relay_of(access(|_| {}), false);
    for (is_cut, expected) in [(true, Some(Reason::Unavailable)), (false, None)] {
        link.is_cut.store(is_cut, Relaxed);
        for (_, verdict) in arrive(&relay, 10, 10, ticket_of).await {
            assert_eq!(reason(verdict), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn sessions_are_counted_again_after_an_election_also_by_an_older_leader() {
    for is_older in [false, true] {
        let (relay, link) = relay_of(access(|_| {}), is_older);
        let mut viewers = arrive(&relay, 500, 10, ticket_of).await;
        let successor = access(|_| {});
        tokio::spawn(successor.clone().run());
        *link.origin.lock() = successor;
        sleep(30 * SECOND).await;
        let friend = async |subject| reason(relay.admit(viewer(9_999, &ticket_of(subject))).await);
        let (_, left) = viewers.pop().unwrap();
        let subject = left.as_ref().unwrap().grant().subject().unwrap().to_owned();
        assert_eq!(friend(subject.clone()).await, Some(Reason::MaxSessions));
        drop(left);
        assert_eq!(friend(subject).await, None);
        assert!(viewers.iter().all(|(_, ticket)| ticket.as_ref().unwrap().cause().is_none()));
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_all_get_in_and_the_surplus_ends_later() {
    let (relay, link) = relay_of(access(|_| {}), false);
    relay.configure(access(|_| {}).policy.load().settings.clone());
    link.is_cut.store(true, Relaxed);
    let viewers = arrive(&relay, 3, 1, |_| ticket_of("ann")).await;
    let tickets: Vec<_> = viewers.into_iter().map(|(_, verdict)| verdict.unwrap()).collect();
    link.is_cut.store(false, Relaxed);
    sleep(3 * SECOND).await;
    assert_eq!(tickets.iter().filter(|ticket| ticket.cause().is_some()).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_leaves_during_its_admission_keeps_no_slot() {
    let (relay, _) = relay_of(access(|_| {}), false);
    let admit = |number| relay.admit(viewer(number, &ticket_of("ann")));
    assert!(tokio::time::timeout(ROUND_TRIP * 3 / 2, admit(1)).await.is_err());
    assert_eq!(reason(admit(2).await), None);
}

#[tokio::test(start_paused = true)]
async fn a_player_counts_until_it_is_idle_and_one_that_was_replaced_is_refused() {
    let (relay, _) = relay_of(access(|_| {}), false);
    let start = async |number| {
        let request = viewer(number, &ticket_of("ann"));
        let grant = relay.authorize(&request).await?;
        relay.issue_pass(&request, &grant).await.map(Option::unwrap)
    };
    let play = async |pass: &str, seconds| {
        for _ in 0..seconds {
            relay.check_pass(&name("cam"), pass)?;
            sleep(SECOND).await;
        }
        Ok(())
    };
    let first = start(1).await.unwrap();
    assert_eq!(reason(play(&first, 20).await), None);
    assert_eq!(reason(start(2).await), Some(Reason::MaxSessions));
    let reloaded = start(1).await.unwrap();
    let (old, new) = tokio::join!(play(&first, 4), play(&reloaded, 10));
    assert_eq!((reason(old), reason(new)), (Some(Reason::MaxSessions), None));
    sleep(8 * SECOND).await;
    assert_eq!(reason(start(2).await), None);
}
