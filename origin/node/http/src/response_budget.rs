//! Limits the memory of large API responses, which a slow client pins until it has read them. Media
//! and playlists are shared by all players and not counted.

use headwater_access::Access;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use dashmap::{DashMap, Entry};
use headwater_access::request::nearness;
use headwater_live::slots::network;
use http_body::Body as _;

use crate::body_guard::{Guard, guarded};
use crate::service::Peer;
use crate::{errors, params};

/// Responses up to this size are not counted: they cost no more than their requests.
const SMALL_BYTES: usize = 2 << 10;
/// A client network may use a third of the free bytes, or one larger response. A lone network thus
/// gets a quarter of the budget.
const FAIR_SHARE: usize = 3;
const RETRY_SECONDS: u32 = 5;

/// Middleware state for [`enforce`].
#[derive(Clone)]
pub struct ResponseLimit {
    access: Access,
    budget: Arc<Budget>,
}

impl ResponseLimit {
    /// `bytes` is `[limits] api_answers`.
    pub fn new(access: Access, bytes: usize) -> Self {
        Self { access, budget: Arc::new(Budget::new(bytes)) }
    }
}

/// Replaces the response with 503 if it exceeds the budget. The node's own machine is exempt.
pub async fn enforce(State(limit): State<ResponseLimit>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let client = parts.extensions.get::<Peer>().and_then(|Peer(peer)| {
        let access = &limit.access;
        let is_operator =
            access.is_operator(peer.ip(), nearness(&parts.headers, &parts.uri, access));
        (!is_operator).then(|| network(params::client(*peer, &parts.headers, access)))
    });
    let response = next.run(Request::from_parts(parts, body)).await;
    match client {
        Some(client) => admit(&limit.budget, client, response),
        None => response,
    }
}

fn admit(budget: &Arc<Budget>, client: IpAddr, response: Response) -> Response {
    let size = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    if size <= SMALL_BYTES {
        return response;
    }
    let Some(reservation) = budget.reserve(client, size) else {
        metrics::counter!("headwater_http_answers_refused_total").increment(1);
        let detail = "too many large responses are in flight ([limits] api_answers): read pending responses, \
                      then retry later or request less";
        return errors::limit_reached(detail, RETRY_SECONDS).into_response();
    };
    response.map(|body| guarded(body, reservation))
}

/// Bytes reserved, in total and by client network.
#[derive(Debug)]
struct Budget {
    limit: usize,
    total: AtomicUsize,
    by_network: DashMap<IpAddr, usize>,
}

impl Budget {
    fn new(limit: usize) -> Self {
        Self { limit, total: AtomicUsize::new(0), by_network: DashMap::new() }
    }

    fn reserve(self: &Arc<Self>, network: IpAddr, size: usize) -> Option<Reservation> {
        // The entry stays locked, so that one network's requests cannot overtake each other.
        let entry = self.by_network.entry(network);
        let own = match &entry {
            Entry::Occupied(own) => *own.get(),
            Entry::Vacant(_) => 0,
        };
        let add = |total: usize| {
            let free = self.limit.saturating_sub(total);
            let is_fair = own == 0 || own.saturating_add(size) <= free / FAIR_SHARE;
            (size <= free && is_fair).then(|| total + size)
        };
        self.total.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        entry.insert(own + size);
        Some(Reservation { budget: Arc::clone(self), network, size })
    }
}

/// Returns its bytes to the budget on drop.
#[derive(Debug)]
struct Reservation {
    budget: Arc<Budget>,
    network: IpAddr,
    size: usize,
}

impl Guard for Reservation {}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Entry::Occupied(mut own) = self.budget.by_network.entry(self.network) {
            *own.get_mut() -= self.size;
            if *own.get() == 0 {
                own.remove();
            }
        }
        self.budget.total.fetch_sub(self.size, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    const NEAR: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);
    const FAR: IpAddr = IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);

    fn response(kib: usize) -> Response {
        vec![7_u8; kib << 10].into_response()
    }

    #[tokio::test]
    async fn unread_responses_share_one_budget() {
        let budget = Arc::new(Budget::new(100 << 10));
        let unread = admit(&budget, NEAR, response(60));
        assert_eq!(unread.status(), StatusCode::OK);
        assert_eq!(admit(&budget, FAR, response(60)).status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(
            admit(&budget, FAR, response(2)).status(),
            StatusCode::OK,
            "small responses are exempt"
        );
        let read = axum::body::to_bytes(unread.into_body(), usize::MAX).await.unwrap();
        assert_eq!(read, vec![7; 60 << 10], "the body is unchanged");
        assert_eq!(
            admit(&budget, FAR, response(60)).status(),
            StatusCode::OK,
            "the budget is released"
        );
        assert_eq!((budget.total.load(Ordering::Relaxed), budget.by_network.len()), (0, 0));
    }

    #[test]
    fn a_network_gets_one_large_response_or_its_fair_share() {
        let budget = Arc::new(Budget::new(100 << 10));
        let large = admit(&budget, NEAR, response(60));
        assert_eq!(admit(&budget, NEAR, response(5)).status(), StatusCode::SERVICE_UNAVAILABLE);
        let others = [6, 4].map(|kib| admit(&budget, FAR, response(kib)));
        assert!(others.iter().all(|other| other.status() == StatusCode::OK));
        assert_eq!(admit(&budget, FAR, response(4)).status(), StatusCode::SERVICE_UNAVAILABLE);
        drop(large);
        assert_eq!(admit(&budget, NEAR, response(5)).status(), StatusCode::OK);
    }
}
