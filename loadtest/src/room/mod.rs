//! Load on a room: bidders and chatters who send by POST, and listeners on WebSockets.

mod clients;
mod report;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::clients::{Sender, Tally};
pub(crate) use self::report::Report;
use crate::http::Http;
use crate::{clock, units};

const CONNECTING_MAX: usize = 64;
/// How long listeners wait for the last messages.
const LINGER: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Base URL of a node; the clients are spread over all that are given
    #[arg(
        long,
        value_name = "URL",
        default_value = "http://127.0.0.1:8080",
        value_delimiter = ','
    )]
    server: Vec<String>,
    /// The room's stream, which need not be live
    #[arg(long, default_value = "load/room")]
    stream: String,
    /// An admin token, to open the lots
    #[arg(long)]
    token: Option<String>,
    /// Bidders
    #[arg(long, default_value_t = 0)]
    bidders: usize,
    /// Bids per second and bidder; 0 bids again at each receipt
    #[arg(long, default_value_t = 1)]
    bid_rate: u32,
    /// Lots that the bidders are spread over
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    lots: u16,
    /// Makes the room a sale. Each bidder then has two names, since a leader cannot bid again
    #[arg(long)]
    sale: bool,
    /// Chatters
    #[arg(long, default_value_t = 0)]
    chatters: usize,
    /// Messages per second and chatter; 0 writes again at each receipt
    #[arg(long, default_value_t = 1)]
    chat_rate: u32,
    /// Listeners
    #[arg(long, default_value_t = 0)]
    listeners: usize,
    /// How long bidders and chatters send
    #[arg(long, default_value = "10s", value_parser = units::duration)]
    hold: Duration,
}

impl Options {
    /// The URL of `path` and the stream, at the node of the client with this index.
    fn url(&self, client: usize, path: &str) -> String {
        let server = self.server.get(client % self.server.len().max(1)).map_or("", String::as_str);
        format!("{}/{path}/{}", server.trim_end_matches('/'), self.stream)
    }
}

async fn open_lots(options: &Options, admin: &Http, lots: &[&str]) -> anyhow::Result<()> {
    let url = |resource: &str| format!("{}/-/{resource}", options.url(0, "api/v1/rooms"));
    if options.sale && !lots.is_empty() {
        let terms = json!({ "currency": "EUR", "increments": [{ "from": 0, "step": 1 }] });
        let catalogue = lots.iter().map(|lot| json!({ "lot": lot, "title": lot })).collect();
        admin.json(Method::PUT, &url("sale"), Some(&terms)).await?;
        admin.json(Method::POST, &url("lots"), Some(&catalogue)).await?;
    }
    for lot in lots {
        let (method, end) = if options.sale { (Method::POST, "/open") } else { (Method::PUT, "") };
        admin.json(method, &url(&format!("lots/{lot}{end}")), Some(&json!({}))).await?;
    }
    Ok(())
}

pub(crate) async fn run(
    options: &Options,
    stop: impl Future<Output = ()>,
) -> anyhow::Result<Report> {
    anyhow::ensure!(options.bidders + options.chatters > 0, "give --bidders or --chatters");
    let (run, admin) = (clock::now_us(), Http::new(options.token.clone()));
    let lots: Vec<_> = (0..usize::from(options.lots).min(options.bidders))
        .map(|number| (format!("load-{run}-{number}"), Arc::new(AtomicU64::new(1))))
        .collect();
    let lot_url = |lot: &str| format!("{}/-/lots/{lot}", options.url(0, "api/v1/rooms"));
    let names: Vec<_> = lots.iter().map(|(lot, _)| lot.as_str()).collect();
    open_lots(options, &admin, &names).await.context("cannot open a lot")?;
    let (sending, listening) = (watch::Sender::new(()), watch::Sender::new(()));
    let mut listeners = JoinSet::new();
    let mut sockets = stream::iter(0..options.listeners)
        .map(|index| clients::connect(options.url(index, "rooms")))
        .buffer_unordered(CONNECTING_MAX);
    while let Some(socket) =
        sockets.try_next().await.with_context(|| format!("listener {}", listeners.len() + 1))?
    {
        listeners.spawn(clients::listen(socket, listening.subscribe()));
    }
    #[allow(clippy::print_stderr, reason = "progress")]
    {
        eprintln!("{} listeners are connected; sending for {:?}", listeners.len(), options.hold);
    }
    let sender = |role: &str, index: usize, count: usize, rate| Sender {
        url: format!("{}?name={role}-{index}", options.url(index, "rooms")),
        rate,
        phase: index as f64 / count as f64,
        stop: sending.subscribe(),
    };
    let (mut bidders, mut chatters) = (JoinSet::new(), JoinSet::new());
    for (index, (lot, next)) in lots.iter().cloned().cycle().take(options.bidders).enumerate() {
        bidders.spawn(sender("bidder", index, options.bidders, options.bid_rate).bid(
            lot,
            next,
            options.sale,
        ));
    }
    for index in 0..options.chatters {
        chatters.spawn(sender("chatter", index, options.chatters, options.chat_rate).chat());
    }
    let began_us = clock::now_us();
    let _ = tokio::time::timeout(options.hold, stop).await;
    let seconds = clock::now_us().saturating_sub(began_us) as f64 / 1e6;
    drop(sending);
    let (bids, chat) =
        (Tally::sum(bidders.join_all().await), Tally::sum(chatters.join_all().await));
    if options.listeners > 0 {
        tokio::time::sleep(LINGER).await;
    }
    drop(listening);
    let deliveries = Tally::sum(listeners.join_all().await);
    for (lot, _) in &lots {
        let end = if options.sale { "pass" } else { "close" };
        admin
            .json(Method::POST, &format!("{}/{end}", lot_url(lot)), None)
            .await
            .context("cannot close a lot")?;
    }
    Ok(Report::new(seconds, options.listeners, [bids, chat, deliveries]))
}
