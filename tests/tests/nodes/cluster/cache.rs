//! With a cache from `docs/cdn.md` in front of two relays, each part and playlist is requested from
//! the relays once, regardless of the number of viewers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _};
use headwater_tests::cluster::cache::{Cache, Kind};
use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Clip, Member, Trio};
use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::playlist::Playlist;
use headwater_tests::timing::percentile;

const STREAM: &str = "live/cam";
/// Parts that each viewer watches.
const PARTS: usize = 25;
const REPLAYS: usize = 1_000;
/// Each takes files of this process and of the cache, which may have no more than 1,024.
const REPLAYS_AT_ONCE: usize = 100;

/// A viewer's requests.
#[derive(Default)]
struct Watched {
    /// Non-blocking playlist requests.
    plain: u64,
    /// Arrival time of each blocking playlist reload, init section and part.
    names: BTreeMap<String, Instant>,
}

/// Plays like a low-latency player: requests the next playlist and the hinted part before either
/// exists.
async fn watch(client: Client) -> Result<Watched, String> {
    let folder = format!("/hls/{STREAM}/-/video");
    let mut watched = Watched::default();
    let mut list = playlist(&client, &format!("{folder}/index.m3u8")).await?;
    watched.plain += 1;
    if let Some(map) = list.segments.iter().find_map(|segment| segment.map.clone()) {
        watched.names.insert(map.clone(), media(&client, &format!("{folder}/{map}")).await?);
    }
    for _ in 0..PARTS {
        let (msn, part) = list.next_part();
        let query = format!("index.m3u8?_HLS_msn={msn}&_HLS_part={part}");
        let hint = list.hint.clone().ok_or("no part is hinted")?;
        let (list_path, part_path) = (format!("{folder}/{query}"), format!("{folder}/{hint}"));
        let (next, part) = tokio::join!(playlist(&client, &list_path), media(&client, &part_path));
        list = next?;
        watched.names.insert(query, Instant::now());
        watched.names.insert(hint, part?);
    }
    Ok(watched)
}

async fn playlist(client: &Client, path: &str) -> Result<Playlist, String> {
    let response = client.get(path).await?;
    response.text().and_then(Playlist::parse).map_err(|why| format!("{path}: {why}"))
}

async fn media(client: &Client, path: &str) -> Result<Instant, String> {
    let response = client.get(path).await?;
    if response.status == 200 {
        Ok(response.at)
    } else {
        Err(format!("{path}: {}", response.status))
    }
}

/// The number of requests that the relays have served, by route.
async fn served(relays: &[Member]) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for relay in relays {
        let response = relay.client().get("/metrics").await.expect("metrics");
        for line in response.text().expect("text").lines() {
            let Some(rest) = line.strip_prefix("headwater_hls_requests_total{") else { continue };
            let route = rest.split('"').nth(1).expect("a route");
            let count: u64 = rest.rsplit(' ').next().expect("a value").parse().expect("a number");
            *counts.entry(route.to_owned()).or_default() += count;
        }
    }
    counts
}

async fn check_coalescing(kind: Kind) {
    let name = format!("cache-{kind:?}").to_lowercase();
    let open = ("AUTH__OPEN", "true");
    let mut trio = Trio::start(&name, &[open]).await.expect("three origins");
    let settings = [("CLUSTER__ROLE", "relay"), ("CLUSTER__REGION", "eu"), open];
    for index in 3..5 {
        trio.add(index, &settings).await.expect("a relay");
    }
    let clip = Clip::create().await.expect("a clip");
    let _encoder = clip.publish(&trio.members[0].rtmp_url(STREAM)).expect("an encoder");
    let relays = &trio.members[3..];
    for relay in relays {
        let client = relay.client();
        let path = format!("/hls/{STREAM}/-/video/index.m3u8");
        until("the relay serves the stream", || async { playlist(&client, &path).await.is_ok() })
            .await
            .expect("no timeout");
    }
    let cache = Cache::start(kind, [relays[0].http, relays[1].http]).await.expect("a cache");

    let before = served(relays).await;
    let viewers: u32 = 30;
    let client = || Client::new(format!("http://{}", cache.http));
    let watching: Vec<_> = (0..viewers).map(|_| tokio::spawn(watch(client()))).collect();
    let mut all = Vec::new();
    for one in watching {
        let watched = one.await.expect("no panic").unwrap_or_else(|why| {
            panic!("a viewer could not watch: {why}\n{}", cache.log());
        });
        all.push(watched);
    }
    let after = served(relays).await;

    let names: BTreeSet<&String> = all.iter().flat_map(|one| one.names.keys()).collect();
    let wanted = |kind: &str| names.iter().filter(|name| name.contains(kind)).count() as u64;
    let plain: u64 = all.iter().map(|one| one.plain).sum();
    let relays_served = |route: &str| {
        after.get(route).copied().unwrap_or(0) - before.get(route).copied().unwrap_or(0)
    };
    println!(
        "{kind:?}: {viewers} viewers sent {} requests; the relays served {} parts, {} playlists",
        all.iter().map(|one| one.names.len()).sum::<usize>(),
        relays_served("part"),
        relays_served("playlist"),
    );
    println!("  lag behind the first viewer: {}", lags(&all));
    assert_eq!(relays_served("part"), wanted(".m4s"), "each part is fetched once");
    assert_eq!(relays_served("init"), wanted("init-"), "the init section is fetched once");
    let playlists = wanted("_HLS_msn") + plain;
    assert_eq!(relays_served("playlist"), playlists, "each blocking reload is forwarded once");
    check_replays(&cache, relays).await;
}

/// Asks for what the library's replay does. Half of the viewers have a playlist in which the segment is
/// still being made, and so take its parts.
async fn check_replays(cache: &Cache, relays: &[Member]) {
    let client = Client::new(format!("http://{}", cache.http));
    let folder = format!("/hls/{STREAM}/-/video");
    let list_path = format!("{folder}/index.m3u8");
    let newest = async || playlist(&client, &list_path).await.expect("a playlist").next_part().0;
    let seq = newest().await + 1;
    until("a segment is complete that nobody has fetched", || async { newest().await > seq })
        .await
        .expect("no timeout");
    let before = served(relays).await;
    let replay = async |viewer: usize| {
        let name = if viewer.is_multiple_of(2) {
            format!("{seq}")
        } else {
            format!("{seq}.{}", viewer % 3)
        };
        media(&client, &format!("/hls/{STREAM}/replay.m3u8")).await?;
        media(&client, &format!("{folder}/{name}.m4s")).await
    };
    let replays =
        futures_util::stream::iter(0..REPLAYS).map(replay).buffer_unordered(REPLAYS_AT_ONCE);
    replays.try_collect::<Vec<_>>().await.unwrap_or_else(|why| panic!("{why}\n{}", cache.log()));
    let after = served(relays).await;
    let fetched = ["segment", "part"].map(|route| after[route] - before.get(route).unwrap_or(&0));
    assert_eq!(fetched, [1, 3], "each is fetched once");
}

/// Percentiles of how long after the first viewer the others received each part.
fn lags(all: &[Watched]) -> String {
    let mut first: BTreeMap<&String, Instant> = BTreeMap::new();
    for (name, at) in all.iter().flat_map(|one| &one.names) {
        let earliest = first.entry(name).or_insert(*at);
        *earliest = (*earliest).min(*at);
    }
    let parts = all.iter().flat_map(|one| &one.names).filter(|(name, _)| name.ends_with(".m4s"));
    let lags: Vec<Duration> = parts.map(|(name, at)| *at - first[name]).collect();
    format!("p50 {:?}, p99 {:?}", percentile(&lags, 50), percentile(&lags, 99))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn behind_nginx_relays_serve_each_part_once() {
    check_coalescing(Kind::Nginx).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn behind_varnish_relays_serve_each_part_once() {
    check_coalescing(Kind::Varnish).await;
}
