//! A room's clients, each with a tally of what it got.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::StreamExt as _;
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async_with_config};

use crate::clock;
use crate::histogram::Histogram;
use crate::http::Http;

/// Precedes the time at which a chat message was sent, in microseconds.
const SENT_AT: &str = "sent at ";
const READ_BUFFER_BYTES: usize = 4 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

#[derive(Default)]
pub(super) struct Tally {
    /// From sending to the receipt, or to the listener.
    pub(super) latency: Histogram,
    pub(super) accepted: u64,
    pub(super) failures: u64,
    pub(super) first_failure: Option<String>,
}

impl Tally {
    pub(super) fn sum(all: Vec<Self>) -> Self {
        all.into_iter().fold(Self::default(), |mut sum, one| {
            sum.latency.merge(&one.latency);
            sum.accepted += one.accepted;
            sum.failures += one.failures;
            sum.first_failure = sum.first_failure.or(one.first_failure);
            sum
        })
    }

    fn fail(&mut self, cause: String) {
        self.failures += 1;
        self.first_failure.get_or_insert(cause);
    }
}

pub(super) struct Sender {
    pub(super) url: String,
    /// Messages per second; 0 for no pause.
    pub(super) rate: u32,
    /// From 0 to 1: where in the interval it sends.
    pub(super) phase: f64,
    /// It stops once the channel is closed.
    pub(super) stop: watch::Receiver<()>,
}

impl Sender {
    /// Each bid is above all that were sent before, so only one that is overtaken is too low.
    pub(super) async fn bid(self, lot: String, next: Arc<AtomicU64>, has_two_names: bool) -> Tally {
        let second = has_two_names.then(|| format!("{}-b", self.url));
        self.send(second, |now| json!({ "kind": "bid", "id": now, "lot": lot, "amount": next.fetch_add(1, Ordering::Relaxed) })).await
    }

    pub(super) async fn chat(self) -> Tally {
        self.send(None, |now| json!({ "kind": "chat", "id": now, "text": format!("A line of ordinary length, {SENT_AT}{now}") })).await
    }

    /// It takes turns with `second_url`, if there is one.
    async fn send(self, second_url: Option<String>, message: impl Fn(u64) -> Value) -> Tally {
        let (http, mut tally) = (Http::new(None), Tally::default());
        let mut ticks = Duration::from_secs(1)
            .checked_div(self.rate)
            .filter(|it| !it.is_zero())
            .map(|period| {
                let mut ticks = tokio::time::interval(period);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                ticks.reset_after(period.mul_f64(self.phase));
                ticks
            });
        loop {
            if let Some(ticks) = &mut ticks {
                ticks.tick().await;
            }
            if self.stop.has_changed().is_err() {
                return tally;
            }
            let sent_us = clock::now_us();
            let url = second_url.as_ref().filter(|_| tally.accepted % 2 == 1).unwrap_or(&self.url);
            match http.json(Method::POST, url, Some(&message(sent_us))).await {
                Ok(receipt) => {
                    tally.latency.record(clock::now_us().saturating_sub(sent_us));
                    tally.accepted +=
                        u64::from(receipt.get("accepted") == Some(&Value::Bool(true)));
                }
                Err(error) => {
                    tally.fail(format!("{error:#}"));
                    tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                }
            }
        }
    }
}

/// Connects, and reads past the room's history.
pub(super) async fn connect(url: String) -> anyhow::Result<Socket> {
    let config = WebSocketConfig::default().read_buffer_size(READ_BUFFER_BYTES);
    let connected = async {
        let (mut socket, _) =
            connect_async_with_config(url.replacen("http", "ws", 1), Some(config), true).await?;
        while !socket
            .next()
            .await
            .context("the node has closed the socket")??
            .to_text()?
            .contains(r#""kind":"synced""#)
        {}
        anyhow::Ok(socket)
    };
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, connected).await;
    connected.context("no answer").flatten().with_context(|| format!("cannot listen at {url}"))
}

/// Measures chat messages until `stop` is closed.
pub(super) async fn listen(mut socket: Socket, mut stop: watch::Receiver<()>) -> Tally {
    let mut tally = Tally::default();
    let cause = async {
        loop {
            match socket.next().await {
                Some(Ok(Message::Text(text))) => {
                    let sent = text
                        .split_once(SENT_AT)
                        .and_then(|(_, rest)| rest.split_once('"')?.0.parse().ok());
                    sent.into_iter().for_each(|sent_us| {
                        tally.latency.record(clock::now_us().saturating_sub(sent_us))
                    });
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => return error.to_string(),
                None => return "the node has closed the socket".to_owned(),
            }
        }
    };
    tokio::select! {
        cause = cause => tally.fail(cause),
        _ = stop.changed() => {}
    }
    tally
}
