//! Serves a room's listener, by WebSocket or by server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use super::caller::Caller;
use crate::cursor::Cursor;
use crate::hub::{Listener, Visitor};
use crate::message::{Renewal, merge};
use crate::service::RoomService;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{SinkExt as _, StreamExt as _};
use headwater_access::{CLERK, RoomRights, Ticket};
use serde_json::{Value, json};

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
    pub(super) rooms: Arc<RoomService>,
    pub(super) listener: Listener,
    pub(super) caller: Arc<Caller>,
    pub(super) visitor: Arc<Visitor>,
    pub(super) ticket: Ticket,
}

/// The answer to a message, and who the client is from then on if that was a fresh token.
type Answer = (Value, Option<Box<Visitor>>);

/// The names of a client's rights.
fn rights_of(Visitor { client, is_clerk, .. }: &Visitor) -> Vec<&'static str> {
    let RoomRights { chat, bid, moderate } = client.rights;
    let held = [true, chat, bid && client.subject.is_some(), moderate, *is_clerk];
    let names = RoomRights::NAMES.into_iter().chain([CLERK]);
    names.zip(held).filter_map(|(name, held)| held.then_some(name)).collect()
}

impl Listening {
    fn welcome(&self) -> (Cursor, String) {
        let (rooms, cursor) = (&self.rooms, self.listener.cursor());
        let welcome = json!({
            "kind": "welcome", "cursor": cursor.to_string(), "time": rooms.hub.now(),
            "subject": self.visitor.client.subject, "rights": rights_of(&self.visitor),
            "guests": self.caller.may_be_guest(rooms), "cluster": rooms.cluster_tag(),
        });
        (cursor, welcome.to_string())
    }

    fn answer(&self, text: String) -> impl Future<Output = Answer> + use<> {
        let (rooms, cursor) = (Arc::clone(&self.rooms), self.listener.cursor());
        let (caller, visitor) = (Arc::clone(&self.caller), Arc::clone(&self.visitor));
        async move {
            let Some(Renewal { id, token }) = Renewal::parse(&text) else {
                return (rooms.hub.handle_as(&visitor, &text, Some(cursor)).await, None);
            };
            let renewed = Box::pin(async { caller.renew(&rooms, &visitor, &token?).await }).await;
            let mut answer = match &renewed {
                Ok(fresh) => {
                    json!({ "kind": "receipt", "accepted": true, "rights": rights_of(fresh) })
                }
                Err(refused) => refused.describe(),
            };
            merge(&mut answer, json!({ "cursor": cursor.to_string(), "time": rooms.hub.now() }));
            merge(&mut answer, id.map_or(Value::Null, |id| json!({ "id": id })));
            (answer, renewed.ok().map(Box::new))
        }
    }

    /// The next messages, or else the close code and why the session ends.
    async fn next(&mut self) -> Result<Vec<(Cursor, String)>, (u16, &'static str)> {
        let ended = self.ticket.ended();
        tokio::select! {
            biased;
            () = ended.cancelled() => Err((close_code::POLICY, "the token has expired or was revoked")),
            () = self.rooms.context.closing.cancelled() => Err((close_code::RESTART, "the node is shutting down")),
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
        let mut pending = FuturesOrdered::new();
        let mut pings = tokio::time::interval(PING_INTERVAL);
        pings.tick().await;
        let mut outgoing = vec![Message::text(self.welcome().1)];
        loop {
            if !outgoing.is_empty() && !write(socket, outgoing.drain(..)).await {
                return None;
            }
            tokio::select! {
                next = self.next() => match next {
                    Ok(messages) => outgoing = messages.into_iter().map(|(_, text)| Message::text(text)).collect(),
                    Err(end) => return Some(end),
                },
                Some(answered) = pending.next() => {
                    let (answer, renewed): Answer = answered;
                    if let Some(visitor) = renewed {
                        self.listener.serve(&visitor);
                        self.visitor = visitor.into();
                    }
                    outgoing.push(Message::text(answer.to_string()));
                }
                incoming = socket.recv(), if pending.len() < PENDING_MAX => {
                    let text = match incoming? {
                        Ok(Message::Text(text)) => text.to_string(),
                        Ok(Message::Binary(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
                        Ok(_) => continue,
                        Err(_) => return Some((close_code::SIZE, "the message is too large, or malformed")),
                    };
                    pending.push_back(self.answer(text));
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
