//! Serves a room's listener, by WebSocket or by server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use crate::cursor::Cursor;
use crate::hub::{Hub, Listener, Visitor};
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{SinkExt as _, StreamExt as _};
use headwater_access::{CLERK, RoomRights, Ticket};
use serde_json::json;
use tokio_util::sync::CancellationToken;

/// Up to here a message that is too long gets an answer. Beyond it the socket is closed.
const FRAME_BYTES_MAX: usize = 128 << 10;
/// The library's default of 128 KiB would be most of a listener's memory.
const READ_BUFFER_BYTES: usize = 2 << 10;
const WRITE_BUFFER_BYTES: usize = 16 << 10;
/// Unanswered messages per socket. Further ones stay unread until then.
const PENDING_MAX: usize = 64;
/// A client that reads nothing for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Keeps proxies from closing a quiet connection, and finds dead ones.
const PING_INTERVAL: Duration = Duration::from_secs(25);

pub(super) struct Listening {
    pub(super) hub: Arc<Hub>,
    pub(super) listener: Listener,
    pub(super) visitor: Visitor,
    pub(super) takes_guests: bool,
    pub(super) cluster: String,
    pub(super) ticket: Ticket,
    pub(super) closing: CancellationToken,
}

impl Listening {
    fn welcome(&self) -> (Cursor, String) {
        let Visitor { client, is_clerk, .. } = &self.visitor;
        let RoomRights { chat, bid, moderate } = client.rights;
        let held = [true, chat, bid && client.subject.is_some(), moderate, *is_clerk];
        let rights: Vec<_> = RoomRights::NAMES
            .into_iter()
            .chain([CLERK])
            .zip(held)
            .filter_map(|(name, held)| held.then_some(name))
            .collect();
        let cursor = self.listener.cursor();
        let welcome = json!({
            "kind": "welcome", "cursor": cursor.to_string(), "time": self.hub.now(), "subject": client.subject,
            "rights": rights, "guests": self.takes_guests, "cluster": self.cluster,
        });
        (cursor, welcome.to_string())
    }

    /// The next messages, or else the close code and why the session ends.
    async fn next(&mut self) -> Result<Vec<(Cursor, String)>, (u16, &'static str)> {
        let ended = self.ticket.ended();
        tokio::select! {
            biased;
            () = ended.cancelled() => Err((close_code::POLICY, "the token has expired or was revoked")),
            () = self.closing.cancelled() => Err((close_code::RESTART, "the node is shutting down")),
            messages = self.listener.next() => Ok(messages),
        }
    }

    pub(super) fn into_events(self) -> Response {
        let welcome = stream::iter([vec![self.welcome()]]);
        let messages = stream::unfold(self, |mut listening| async move {
            Some((listening.next().await.ok()?, listening))
        });
        let event = |(cursor, text): (Cursor, String)| {
            Ok::<_, Infallible>(Event::default().id(cursor.to_string()).data(text))
        };
        let events = welcome.chain(messages).flat_map(stream::iter).map(event);
        // Stop reverse proxies from buffering the events.
        (
            [("x-accel-buffering", "no")],
            Sse::new(events).keep_alive(KeepAlive::new().interval(PING_INTERVAL)),
        )
            .into_response()
    }

    pub(super) fn into_socket(self, upgrade: WebSocketUpgrade) -> Response {
        upgrade
            .max_frame_size(FRAME_BYTES_MAX)
            .max_message_size(FRAME_BYTES_MAX)
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(WRITE_BUFFER_BYTES)
            .on_upgrade(async move |mut socket| {
                if let Some((code, reason)) = self.serve(&mut socket).await {
                    write(
                        &mut socket,
                        [Message::Close(Some(CloseFrame { code, reason: reason.into() }))],
                    )
                    .await;
                }
            })
    }

    /// Returns why the node closes the socket, unless the client is gone.
    async fn serve(mut self, socket: &mut WebSocket) -> Option<(u16, &'static str)> {
        let (hub, visitor) = (Arc::clone(&self.hub), self.visitor.clone());
        let (hub, visitor) = (&hub, &visitor);
        let mut pending = FuturesOrdered::new();
        let mut pings = tokio::time::interval(PING_INTERVAL);
        pings.tick().await;
        let mut outgoing = vec![Message::text(self.welcome().1)];
        loop {
            if !outgoing.is_empty() && !write(socket, outgoing.drain(..)).await {
                return None;
            }
            let cursor = self.listener.cursor();
            tokio::select! {
                next = self.next() => match next {
                    Ok(messages) => outgoing = messages.into_iter().map(|(_, text)| Message::text(text)).collect(),
                    Err(end) => return Some(end),
                },
                Some(answer) = pending.next() => outgoing.push(answer),
                incoming = socket.recv(), if pending.len() < PENDING_MAX => {
                    let text = match incoming? {
                        Ok(Message::Text(text)) => text.to_string(),
                        Ok(Message::Binary(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
                        Ok(_) => continue,
                        Err(_) => return Some((close_code::SIZE, "the message is too large, or malformed")),
                    };
                    pending.push_back(async move { Message::text(hub.handle_as(visitor, &text, Some(cursor)).await.to_string()) });
                }
                _ = pings.tick() => outgoing.push(Message::Ping(Default::default())),
            }
        }
    }
}

/// Returns whether the client took the messages in time.
async fn write(socket: &mut WebSocket, messages: impl IntoIterator<Item = Message>) -> bool {
    let written = async {
        for message in messages {
            socket.feed(message).await?;
        }
        socket.flush().await
    };
    matches!(tokio::time::timeout(WRITE_TIMEOUT, written).await, Ok(Ok(())))
}
