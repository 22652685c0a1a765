//! Response metrics for `/hls/`. Each counter is looked up in the recorder once, on first use.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use http::StatusCode;
use metrics::Counter;

use super::path::Route;

/// The status codes that this service returns.
const STATUSES: [u16; 13] = [200, 204, 206, 304, 307, 400, 401, 403, 404, 405, 416, 429, 503];

/// The counters of all routes.
#[derive(Default)]
pub(super) struct Counters {
    routes: [RouteCounters; Route::COUNT],
    /// The sum of all routes, which the node can read.
    pub(super) sent_bytes: Arc<AtomicU64>,
}

#[derive(Default)]
struct RouteCounters {
    /// In the order of [`STATUSES`].
    responses: [OnceLock<Counter>; STATUSES.len()],
    bytes: OnceLock<Counter>,
}

impl Counters {
    /// Counts a response with a body of `bytes`.
    pub(super) fn count(&self, route: Route, status: StatusCode, bytes: u64) {
        self.count_many(route, status, bytes, 1);
    }

    /// Counts a response that was sent to `clients` clients.
    pub(super) fn count_many(&self, route: Route, status: StatusCode, bytes: u64, clients: u64) {
        let Some(counters) = self.routes.get(route as usize) else { return };
        let known = STATUSES.iter().position(|known| *known == status.as_u16());
        match known.and_then(|at| counters.responses.get(at)) {
            Some(counter) => counter.get_or_init(|| responses(route, status)).increment(clients),
            None => responses(route, status).increment(clients),
        }
        self.count_bytes(route, bytes.saturating_mul(clients));
    }

    /// Counts bytes of a body whose response is already counted.
    pub(super) fn count_bytes(&self, route: Route, bytes: u64) {
        let Some(counters) = self.routes.get(route as usize) else { return };
        let sent = || metrics::counter!("headwater_hls_sent_bytes_total", "route" => route.name());
        counters.bytes.get_or_init(sent).increment(bytes);
        self.sent_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

fn responses(route: Route, status: StatusCode) -> Counter {
    let status = status.as_u16().to_string();
    metrics::counter!("headwater_hls_requests_total", "route" => route.name(), "status" => status)
}
