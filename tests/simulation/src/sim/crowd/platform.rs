//! A platform: many streams, each with a sale, an audience at two relays, and a bid every five seconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use headwater_room::testing::begin_sale;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::counts::{Counts, answered};
use super::node::Machine;
use super::world::{ORIGINS, World, is_origin};
use super::{name, quantile, report, send, size};

const BID_INTERVAL: Duration = Duration::from_secs(5);
const ROUNDS: u32 = 2;
const LOTS: u32 = 20;

struct Outcome {
    counts: BTreeMap<u64, Counts>,
    /// From a bid until the audience at another relay has it.
    delivery_p99: Duration,
}

/// Bids at one relay in each round, and returns how long each bid took to reach the other.
async fn bid(room: StreamName, relays: [Arc<Machine>; 2], first_at: Instant) -> Vec<Duration> {
    let mut listeners = relays.each_ref().map(|relay| relay.hub.listen(&room, None).unwrap());
    let mut times = Vec::new();
    for round in 0..ROUNDS {
        let (start, amount) = (first_at + BID_INTERVAL * round, (round + 1) * 1_000_000);
        sleep_until(start).await;
        let bid = json!({ "kind": "bid", "id": round, "lot": "1", "amount": amount });
        let answer = send(&relays[0].hub, (&room, format!("{room} bidder {round}")), &bid).await;
        assert_eq!(answer["accepted"], true, "{answer}");
        let price = format!(r#""price":{amount}"#);
        for listener in &mut listeners {
            while !listener.next().await.iter().any(|(_, text)| text.contains(&price)) {}
        }
        times.push(start.elapsed());
    }
    sleep_until(first_at + BID_INTERVAL * ROUNDS).await;
    times
}

async fn run(relays: u64, streams: u64) -> Outcome {
    println!("{streams} streams on {relays} relays");
    let (world, mut sales) = (World::start(relays, 6).await, JoinSet::new());
    let owned = |number| (name(&format!("seller/{number:05}")), 1 + number % ORIGINS);
    let rooms: Vec<_> = (0..streams).map(owned).collect();
    world.publish(rooms.clone()).await;
    for (room, owner) in rooms.clone() {
        let hub = Arc::clone(&world.machine(owner).hub);
        sales.spawn(async move { begin_sale(&hub, &room, LOTS).await.unwrap() });
        if sales.len() > 100 {
            sales.join_next().await.unwrap().unwrap();
        }
    }
    sales.join_all().await;

    let (relays, mut bidders) = (world.relays(), JoinSet::new());
    let start = Instant::now() + BID_INTERVAL;
    for (number, (room, _)) in rooms.into_iter().enumerate() {
        let pair = [number, number + number / relays.len() + 1];
        let pair = pair.map(|relay| Arc::clone(&relays[relay % relays.len()]));
        // Neighbours bid at unrelated times.
        let phase = (number as f64 * 0.618_033_988_75).fract();
        bidders.spawn(bid(room, pair, start + BID_INTERVAL.mul_f64(phase)));
    }
    sleep_until(start).await;
    world.take_counts();
    sleep(BID_INTERVAL * ROUNDS).await;
    let counts = world.take_counts();
    let delivery_p99 = quantile(&mut bidders.join_all().await.concat(), 0.99);
    Outcome { counts, delivery_p99 }
}

/// The calls, bytes and steps of the busiest origin, or relay.
fn busiest(outcome: &Outcome, of_origins: bool) -> [u64; 3] {
    let nodes = || outcome.counts.iter().filter(|(node, _)| is_origin(**node) == of_origins);
    let most = |measure: fn(&Counts) -> u64| nodes().map(|(_, it)| measure(it)).max().unwrap();
    [most(|it| it.total().calls), most(|it| it.total().bytes), most(|it| it.steps)]
}

#[test]
fn a_platform() {
    let (relays, streams) = (size("CROWD_RELAYS", 18), size("CROWD_STREAMS", 500));
    // Each in a runtime of its own, whose end stops its nodes.
    let [small, large] = [streams / 10, streams].map(|streams| {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run(relays, streams))
    });
    let describe = |outcome: &Outcome| {
        let origins = outcome.counts.iter().filter(|(node, _)| is_origin(**node));
        json!({
            "origins": answered(origins.map(|(_, counts)| counts)),
            "busiest_origin_calls_bytes_steps": busiest(outcome, true),
            "busiest_relay_calls_bytes_steps": busiest(outcome, false),
            "delivery_p99_ms": outcome.delivery_p99.as_millis() as u64,
        })
    };
    report(&json!({ "a_tenth": describe(&small), "all": describe(&large) }));
    for of_origins in [true, false] {
        let mut pairs = busiest(&small, of_origins).into_iter().zip(busiest(&large, of_origins));
        assert!(pairs.all(|(small, large)| large <= 10 * small));
    }
    assert!(large.delivery_p99 < Duration::from_secs(1));
}
