//! A room's client on a WebSocket, which continues at the next node when its own is gone.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use headwater_tests::cluster::member::TIMEOUT;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

const RETRY_PAUSE: Duration = Duration::from_millis(150);

pub(crate) struct Socket {
    nodes: Vec<SocketAddr>,
    path: String,
    socket: Option<WebSocketStream<MaybeTlsStream<TcpStream>>>,
    /// Every broadcast message so far.
    pub(crate) received: Vec<Value>,
}

impl Socket {
    /// `path` has a query. Returns once the room's history has arrived.
    pub(crate) async fn join(nodes: Vec<SocketAddr>, path: String) -> Self {
        let mut socket = Self { nodes, path, socket: None, received: Vec::new() };
        socket.wait_for(|message| message["kind"] == "synced").await;
        socket
    }

    /// The next message. A new connection begins with a `welcome`.
    async fn next(&mut self) -> Value {
        loop {
            if self.socket.is_none() {
                let after = self.received.last().and_then(|it| it["cursor"].as_str()).unwrap_or("");
                let url = format!("ws://{}{}&after={after}", self.nodes[0], self.path);
                self.socket = connect_async(url).await.ok().map(|(socket, _)| socket);
            }
            let frame = match &mut self.socket {
                Some(socket) => socket.next().await.and_then(Result::ok),
                None => None,
            };
            match frame {
                Some(Message::Text(text)) => {
                    let message: Value = serde_json::from_str(&text).expect("JSON");
                    assert!(message["cursor"].is_string() && message["time"].is_u64(), "{message}");
                    if !matches!(
                        message["kind"].as_str(),
                        Some("welcome" | "receipt" | "error" | "pong")
                    ) {
                        self.received.push(message.clone());
                    }
                    return message;
                }
                Some(_) => {}
                None => {
                    self.socket = None;
                    self.nodes.rotate_left(1);
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// The first such broadcast message, be it an earlier one.
    pub(crate) async fn wait_for(&mut self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let mut found = self.received.iter().find(|it| is_wanted(it)).cloned();
        let wait = async {
            while found.is_none() {
                found = Some(self.next().await).filter(&is_wanted);
            }
        };
        let _ = tokio::time::timeout(TIMEOUT, wait).await;
        found.unwrap_or_else(|| {
            panic!("{}: no such message in {}", self.path, Value::from(&self.received[..]))
        })
    }

    /// The next message after `text` has been sent once.
    pub(crate) async fn ask_once(&mut self, text: impl ToString) -> Value {
        let socket = self.socket.as_mut().expect("a connection");
        socket.send(Message::text(text.to_string())).await.expect("it is open");
        tokio::time::timeout(TIMEOUT, self.next()).await.expect("an answer in time")
    }

    /// Repeats `text` until it has a receipt.
    pub(crate) async fn ask(&mut self, text: impl ToString) -> Value {
        let text = text.to_string();
        let ask = async {
            loop {
                if let Some(socket) = &mut self.socket {
                    // Reading finds the same failure.
                    let _ = socket.send(Message::text(&text)).await;
                }
                loop {
                    let message = self.next().await;
                    match message["kind"].as_str() {
                        Some("receipt" | "pong") => return message,
                        Some("error") => break tokio::time::sleep(RETRY_PAUSE).await,
                        Some("welcome") => break,
                        _ => {}
                    }
                }
            }
        };
        tokio::time::timeout(TIMEOUT, ask).await.expect("a receipt in time")
    }

    pub(crate) fn of_kind(&self, kind: &str) -> impl DoubleEndedIterator<Item = &Value> {
        self.received.iter().filter(move |message| message["kind"] == kind)
    }
}
