//! A final: a crowd arrives with tickets, and then votes, chats and reacts, while bids go on elsewhere.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headwater_access::{AccessRequest, Credentials, Protocol, Ticket, signing};
use headwater_room::rules::Action;
use headwater_room::testing::begin_sale;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::counts::answered;
use super::node::{Machine, TOKEN_SECRET};
use super::world::{LEADER, World, is_origin};
use super::{name, quantile, report, send, size};

const POLL: Duration = Duration::from_secs(10);
const BID_INTERVAL: Duration = Duration::from_millis(130);
/// The owner of the final, and so the host of its room.
const HOST: u64 = 2;
/// A relay's calls to the origins in any second, as `docs/scaling.md` states it.
const CALLS_MAX: u64 = 175;
/// What one listener gets in a second: 50 texts and a burst of 100, and the sums of the poll and the reactions.
const MESSAGES_MAX: usize = 180;

/// Does `work` for each viewer at its relay, evenly over `time`.
async fn for_each_viewer<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    world: &World,
    (viewers, time): (u64, Duration),
    work: impl Fn(Arc<Machine>, u64) -> F,
) -> Vec<T> {
    let (relays, start) = (world.relays(), Instant::now());
    let (mut running, mut results) = (JoinSet::new(), Vec::new());
    for viewer in 0..viewers {
        let due = start + time.mul_f64(viewer as f64 / viewers as f64);
        if due > Instant::now() {
            sleep_until(due).await;
        }
        // As by a balancer that chooses at random.
        let relay = viewer.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29) ^ viewer >> 3;
        running.spawn(work(Arc::clone(&relays[relay as usize % relays.len()]), viewer));
        results.extend(std::iter::from_fn(|| running.try_join_next()).map(Result::unwrap));
    }
    results.extend(running.join_all().await);
    results
}

/// Opens the stream and its room. Returns the wait for both, and the ticket of a viewer who got in.
#[allow(clippy::disallowed_methods, reason = "tokens expire by the real clock")]
async fn arrive(relay: Arc<Machine>, viewer: u64) -> (Duration, Option<Ticket>) {
    let expiry = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 86_400;
    let subject = format!("fan-{viewer}");
    let claims = json!({ "play": "final", "room": ["chat"], "sub": subject, "max_sessions": 1, "exp": expiry });
    let query = format!("token={}", signing::sign(TOKEN_SECRET, &claims).unwrap());
    let address = IpAddr::from((0x0a00_0000 + viewer as u32).to_be_bytes());
    let action = headwater_access::Action::Play;
    let [stream, room] = [Protocol::Hls, Protocol::Room].map(|protocol| {
        let request = AccessRequest::new(action, Some(&name("final")), protocol, address);
        request.with(Credentials::from_query(&query))
    });
    let start = Instant::now();
    let (ticket, room) = tokio::join!(relay.access.admit(stream), relay.access.authorize(&room));
    (start.elapsed(), room.and(ticket).ok())
}

/// Votes. Every third voter reacts too, and every tenth writes. Returns whether a text was accepted.
async fn take_part(relay: Arc<Machine>, voter: u64) -> bool {
    let room = name("final");
    let say =
        async |message: Value| send(&relay.hub, (&room, format!("fan-{voter}")), &message).await;
    let vote = say(json!({ "kind": "vote", "id": "vote", "poll": "best", "choice": voter % 4 }));
    let rest = async {
        if voter.is_multiple_of(3) {
            say(json!({ "kind": "reaction", "id": "reaction", "reaction": "👏" })).await;
        }
        voter.is_multiple_of(10)
            && say(json!({ "kind": "chat", "id": "chat", "text": "Goal!" })).await["accepted"]
                == true
    };
    let (vote, has_written) = tokio::join!(vote, rest);
    assert_eq!(vote["accepted"], true, "{vote}");
    has_written
}

/// Bids in each region in turn, at a relay of the leader. Notes each bid's relay and time.
async fn bid(world: Arc<World>, times: Arc<Mutex<Vec<(u64, Duration)>>>) {
    let (room, mut relays) = (name("auction"), world.relays());
    relays.retain(|relay| world.origin_of(relay.id) == LEADER);
    relays.truncate(6);
    let mut bids = JoinSet::new();
    for (number, relay) in (1_u64..).zip(relays.into_iter().cycle()) {
        let (room, times) = (room.clone(), Arc::clone(&times));
        bids.spawn(async move {
            let bid =
                json!({ "kind": "bid", "id": number, "lot": "1", "amount": number * 1_000_000 });
            let start = Instant::now();
            send(&relay.hub, (&room, format!("bidder-{number}")), &bid).await;
            times.lock().push((relay.id, start.elapsed()));
        });
        sleep(BID_INTERVAL).await;
    }
}

/// Counts what a listener gets in each second, and notes the poll's last state.
async fn listen(relay: Arc<Machine>, heard: Arc<Mutex<(usize, Value)>>) {
    let mut listener = relay.hub.listen(&name("final"), None).unwrap();
    let (mut since, mut count) = (Instant::now(), 0);
    loop {
        let messages = listener.next().await;
        if since.elapsed() >= Duration::from_secs(1) {
            (since, count) = (Instant::now(), 0);
        }
        count += messages.len();
        let mut heard = heard.lock();
        heard.0 = heard.0.max(count);
        for (_, poll) in messages.iter().filter(|(_, text)| text.contains(r#""kind":"poll""#)) {
            heard.1 = serde_json::from_str(poll).unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_final() {
    let (relays, viewers) = (size("CROWD_RELAYS", 18), size("CROWD_VIEWERS", 9_000));
    let arrival = Duration::from_secs(size("CROWD_ARRIVAL_SECONDS", 3));
    let (world, mut tasks) = (World::start(relays, size("CROWD_REGIONS", 6)).await, JoinSet::new());
    let (room, operator) = (name("final"), &world.machine(LEADER).hub);
    world.publish(vec![(room.clone(), HOST), (name("auction"), LEADER)]).await;
    begin_sale(operator, &name("auction"), 10).await.unwrap();
    let listeners: Vec<Arc<Mutex<_>>> = (0..relays).map(|_| Arc::default()).collect();
    for (relay, heard) in world.relays().into_iter().zip(&listeners) {
        tasks.spawn(listen(relay, Arc::clone(heard)));
    }
    let bids = Arc::default();
    tasks.spawn(bid(Arc::clone(&world), Arc::clone(&bids)));
    sleep(Duration::from_secs(5)).await;
    let quiet_bids = std::mem::take(&mut *bids.lock());

    let farthest = world.relays().into_iter().max_by_key(|it| world.delay(it.id, LEADER)).unwrap();
    let (lone_wait, _ticket) = arrive(Arc::clone(&farthest), viewers).await;
    let two_round_trips = 4 * world.delay(farthest.id, LEADER);
    assert!(lone_wait <= two_round_trips + Duration::from_millis(2), "{lone_wait:?}");

    world.take_counts();
    println!("{viewers} viewers arrive at {relays} relays");
    let admissions = for_each_viewer(&world, (viewers, arrival), arrive).await;
    let arriving = world.take_counts();
    let wait_of =
        |(wait, ticket): &(_, Option<_>)| ticket.as_ref().map_or(Duration::MAX, |_| *wait);
    let admission_p99 = quantile(&mut admissions.iter().map(wait_of).collect::<Vec<_>>(), 0.99);

    let voters = viewers / 3;
    println!("{voters} of them vote");
    let choices = ["A", "B", "C", "D"].map(String::from).into();
    let poll =
        Action::PutCountedPoll { poll: "best".into(), question: "Best player?".into(), choices };
    operator.perform(&room, "", poll).await.unwrap().outcome.unwrap();
    sleep(Duration::from_secs(1)).await;
    world.take_counts();
    let death = async {
        sleep(POLL / 2).await;
        if size("CROWD_DEATHS", 1) > 0 {
            world.kill(HOST).await;
        }
    };
    let (texts, ()) = tokio::join!(for_each_viewer(&world, (voters, POLL), take_part), death);
    let voting = world.take_counts();
    let closing = Instant::now();
    let close = operator.perform(&room, "", Action::ClosePoll { poll: "best".into() });
    close.await.unwrap().outcome.unwrap();
    let closing = closing.elapsed();
    sleep(Duration::from_secs(2)).await;

    let in_round_trips = |(relay, time): &(u64, Duration)| {
        let quiet = quiet_bids.iter().filter(|(at, _)| at == relay).map(|(_, time)| *time).min();
        time.saturating_sub(quiet.unwrap()).div_duration_f64(2 * world.delay(*relay, LEADER))
    };
    let bid_delay = quantile(&mut bids.lock().iter().map(in_round_trips).collect::<Vec<_>>(), 0.99);
    let of_relays = arriving.iter().chain(&voting).filter(|(node, _)| !is_origin(**node));
    let calls =
        of_relays.flat_map(|(_, counts)| counts.to_origins.values().copied()).max().unwrap();
    let messages = listeners.iter().map(|heard| heard.lock().0).max().unwrap();
    let at_origins = |counts: &std::collections::BTreeMap<u64, _>| {
        answered(counts.iter().filter(|(node, _)| is_origin(**node)).map(|(_, counts)| counts))
    };
    report(&json!({
        "relays": relays,
        "viewers": viewers,
        "arrival_seconds": arrival.as_secs(),
        "refused": admissions.iter().filter(|(_, ticket)| ticket.is_none()).count(),
        "admission_p99_ms": admission_p99.as_millis() as u64,
        "bid_delay_p99_round_trips": bid_delay,
        "relay_calls_a_second": calls,
        "listener_messages_a_second": messages,
        "texts_accepted": texts.iter().filter(|is_accepted| **is_accepted).count(),
        "closing_ms": closing.as_millis() as u64,
        "origins": { "arriving": at_origins(&arriving), "voting": at_origins(&voting) },
    }));
    let votes: Vec<_> = (0..4).map(|choice| (voters + 3 - choice) / 4).collect();
    for heard in &listeners {
        let poll = &heard.lock().1;
        assert_eq!((&poll["votes"], &poll["state"]), (&json!(votes), &json!("closed")), "{poll}");
    }
    assert!(admission_p99 <= Duration::from_secs(2));
    assert!(bid_delay <= 1.0 && calls <= CALLS_MAX && messages <= MESSAGES_MAX);
}
