//! Limits the memory of large API responses, which a slow client pins until it has read them. Media
//! and playlists are shared by all players and not counted.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use headwater_access::Action;
use headwater_live::slots::network;
use http::StatusCode;
use http_body::Body as _;
use parking_lot::Mutex;

use super::guarded::{Guard, guarded};
use super::server::Peer;
use super::{App, Problem, names};

/// Responses up to this size are not counted: they cost no more than their requests.
const SMALL_BYTES: usize = 2 << 10;
/// A client network may use a third of the free bytes, or one larger response. A lone network thus
/// gets a quarter of the budget.
const FAIR_SHARE: usize = 3;
const RETRY_SECONDS: u32 = 5;

/// Middleware state for [`bounded`].
#[derive(Clone)]
pub(super) struct Room {
    app: Arc<App>,
    taken: Arc<Taken>,
}

impl Room {
    /// Sized by `[limits] api_answers`.
    pub(super) fn new(app: &Arc<App>) -> Self {
        let most = app.config.values().limits.api_answers.bytes();
        Self { app: Arc::clone(app), taken: Arc::new(Taken::new(most)) }
    }
}

/// Replaces the response with 503 if it exceeds the budget. Operators are exempt.
pub(super) async fn bounded(State(room): State<Room>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let stranger = parts.extensions.get::<Peer>().and_then(|Peer(peer)| {
        let is_operator = room.app.allow(*peer, &parts, Action::Admin, None).is_ok();
        (!is_operator).then(|| network(names::client(*peer, &parts.headers, &room.app.access)))
    });
    let answer = next.run(Request::from_parts(parts, body)).await;
    match stranger {
        Some(stranger) => hold(&room.taken, stranger, answer),
        None => answer,
    }
}

fn hold(taken: &Arc<Taken>, asker: IpAddr, answer: Response) -> Response {
    let size = usize::try_from(answer.body().size_hint().lower()).unwrap_or(usize::MAX);
    if size <= SMALL_BYTES {
        return answer;
    }
    let Some(place) = taken.take(asker, size) else {
        metrics::counter!("headwater_http_answers_refused_total").increment(1);
        let detail = "too many large answers are on their way ([limits] api_answers): take those that you have \
                      asked for, and ask again later or for less";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        return Problem::new(status, "limit-reached", "Limit reached", detail)
            .retry_after(RETRY_SECONDS)
            .into_response();
    };
    answer.map(|body| guarded(body, place))
}

/// Bytes reserved, in total and by client network. One lock, since both change together.
#[derive(Debug)]
struct Taken {
    most: usize,
    now: Mutex<(usize, HashMap<IpAddr, usize>)>,
}

impl Taken {
    fn new(most: usize) -> Self {
        Self { most, now: Mutex::default() }
    }

    fn take(self: &Arc<Self>, asker: IpAddr, size: usize) -> Option<Place> {
        let mut now = self.now.lock();
        let (all, networks) = &mut *now;
        let own = networks.get(&asker).copied().unwrap_or_default();
        let free = self.most.saturating_sub(*all);
        if size > free || own > 0 && own.saturating_add(size) > free / FAIR_SHARE {
            return None;
        }
        *all += size;
        networks.insert(asker, own + size);
        Some(Place { of: Arc::clone(self), asker, size })
    }
}

/// Returns its bytes to the budget on drop.
#[derive(Debug)]
struct Place {
    of: Arc<Taken>,
    asker: IpAddr,
    size: usize,
}

impl Guard for Place {}

impl Drop for Place {
    fn drop(&mut self) {
        let mut now = self.of.now.lock();
        let (all, networks) = &mut *now;
        *all -= self.size;
        if let Some(own) = networks.get_mut(&self.asker) {
            *own -= self.size;
            if *own == 0 {
                networks.remove(&self.asker);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const FAR: IpAddr = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);

    fn answer(kib: usize) -> Response {
        vec![7_u8; kib << 10].into_response()
    }

    #[tokio::test]
    async fn answers_that_nobody_takes_have_room_together_for_so_many_bytes() {
        let taken = Arc::new(Taken::new(100 << 10));
        let unread = hold(&taken, NEAR, answer(60));
        assert_eq!(unread.status(), StatusCode::OK);
        assert_eq!(hold(&taken, FAR, answer(60)).status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(hold(&taken, FAR, answer(2)).status(), StatusCode::OK, "a small one");
        let read = axum::body::to_bytes(unread.into_body(), usize::MAX).await.unwrap();
        assert_eq!(read, vec![7; 60 << 10], "whole");
        assert_eq!(hold(&taken, FAR, answer(60)).status(), StatusCode::OK, "there is room again");
        assert_eq!(*taken.now.lock(), Default::default());
    }

    #[test]
    fn one_network_gets_one_large_answer_and_else_no_more_than_its_share() {
        let taken = Arc::new(Taken::new(100 << 10));
        let large = hold(&taken, NEAR, answer(60));
        assert_eq!(hold(&taken, NEAR, answer(5)).status(), StatusCode::SERVICE_UNAVAILABLE);
        let others = [6, 4].map(|kib| hold(&taken, FAR, answer(kib)));
        assert!(others.iter().all(|other| other.status() == StatusCode::OK));
        assert_eq!(hold(&taken, FAR, answer(4)).status(), StatusCode::SERVICE_UNAVAILABLE);
        drop(large);
        assert_eq!(hold(&taken, NEAR, answer(5)).status(), StatusCode::OK);
    }
}
