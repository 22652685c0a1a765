//! Serves a room's listener, by WebSocket or by server-sent events.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use futures_util::stream::{self, FuturesOrdered};
use futures_util::{SinkExt as _, StreamExt as _};
use headwater_access::{CLERK, RoomRights, Ticket};
use tokio::time::{Instant, MissedTickBehavior};

use super::caller::Caller;
use super::pulse::{PING_INTERVAL, Pulse};
use crate::cursor::Cursor;
use crate::hub::{Listener, Visitor};
use crate::message::{Answer, Incoming, Notice, Reason, Refused, Renewal, Request, Verdict};
use crate::service::RoomService;

/// Up to here a message that is too long gets an answer. Beyond it the socket is closed.
const FRAME_BYTES_MAX: usize = 128 << 10;
/// The library's default of 128 KiB would be most of a listener's memory.
const READ_BUFFER_BYTES: usize = 2 << 10;
const WRITE_BUFFER_BYTES: usize = 16 << 10;
/// Unanswered messages per socket. Further ones stay unread until then.
const PENDING_MAX: usize = 64;
/// A client that reads nothing for this long is disconnected.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Keeps proxies from closing quiet events, and finds dead connections.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(25);

pub(super) struct Listening {
    pub(super) rooms: Arc<RoomService>,
    pub(super) listener: Listener,
    pub(super) caller: Arc<Caller>,
    pub(super) visitor: Arc<Visitor>,
    pub(super) ticket: Ticket,
}

/// The answer to a message, and who the client is from then on if that was a fresh token.
type Answered = (String, Option<Box<Visitor>>);

/// The names of a client's rights.
fn rights_of(Visitor { client, is_clerk, .. }: &Visitor) -> Vec<&'static str> {
    let RoomRights { chat, bid, moderate } = client.rights;
    let held = [true, chat, bid && client.subject.is_some(), moderate, *is_clerk];
    let names = RoomRights::NAMES.into_iter().chain([CLERK]);
    names.zip(held).filter_map(|(name, held)| held.then_some(name)).collect()
}

impl Listening {
    fn welcome(&self) -> (Cursor, String) {
        let cursor = self.listener.cursor();
        let welcome = Notice::Welcome {
            subject: self.visitor.client.subject.as_deref(),
            rights: rights_of(&self.visitor),
            guests: self.caller.may_be_guest(&self.rooms),
            cluster: self.rooms.cluster_tag(),
        };
        (cursor, welcome.at(cursor, self.rooms.hub.now()))
    }

    /// A fresh token is for this connection. All other messages are for the room.
    fn answer(&self, text: String) -> impl Future<Output = Answered> + use<> {
        let rooms = Arc::clone(&self.rooms);
        let caller = Arc::clone(&self.caller);
        let visitor = Arc::clone(&self.visitor);
        let cursor = self.listener.cursor();
        async move {
            let Some(Renewal { id, token }) = Renewal::parse(&text) else {
                let answer = rooms.hub.intake.handle(&visitor, &text, Some(cursor)).await;
                return (answer.to_text(), None);
            };
            let renewed = Box::pin(async { caller.renew(&rooms, &visitor, &token?).await }).await;
            let (verdict, fresh) = match renewed {
                Ok(fresh) => {
                    (Verdict::Renewed { rights: rights_of(&fresh) }, Some(Box::new(fresh)))
                }
                Err(refused) => (Verdict::Refused(refused.into()), None),
            };
            (Answer { id, cursor, time: rooms.hub.now(), verdict }.to_text(), fresh)
        }
    }

    /// The answer to a bid that may be too old; `None` for other messages. A client that still wants
    /// it sends it again.
    fn defer_bid(&self, text: &str) -> Option<String> {
        let Incoming { id, request: Ok(Request::Bid(_)) } = Incoming::parse(text) else {
            return None;
        };
        let detail = "this connection has stalled: send the bid again if it still holds";
        let verdict = Verdict::Refused(Refused::because(Reason::Unavailable, detail).into());
        let (cursor, time) = (self.listener.cursor(), self.rooms.hub.now());
        Some(Answer { id, cursor, time, verdict }.to_text())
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
            Ok::<_, !>(Event::default().id(cursor.to_string()).data(text))
        };
        let events = welcome.chain(messages).flat_map(stream::iter).map(event);
        // Stop reverse proxies from buffering the events.
        (
            [("x-accel-buffering", "no")],
            Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL)),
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
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        if !self.visitor.client.rights.bid {
            pings.tick().await;
        }
        let mut pulse = Pulse::new(Instant::now());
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
                    let (answer, renewed): Answered = answered;
                    if let Some(visitor) = renewed {
                        self.listener.set_visitor(&visitor);
                        self.visitor = visitor.into();
                    }
                    outgoing.push(Message::text(answer));
                }
                incoming = socket.recv(), if pending.len() < PENDING_MAX => {
                    let text = match incoming? {
                        Ok(Message::Text(text)) => text.to_string(),
                        Ok(Message::Binary(bytes)) => String::from_utf8_lossy(&bytes).into_owned(),
                        Ok(Message::Pong(payload)) => {
                            pulse.note_pong(&payload);
                            continue;
                        }
                        Ok(_) => continue,
                        Err(_) => return Some((close_code::SIZE, "the message is too large, or malformed")),
                    };
                    if pulse.is_overdue(Instant::now()) && let Some(answer) = self.defer_bid(&text) {
                        outgoing.push(Message::text(answer));
                    } else {
                        pending.push_back(self.answer(text));
                    }
                }
                _ = pings.tick() => outgoing.push(Message::Ping(pulse.ping(Instant::now()))),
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
