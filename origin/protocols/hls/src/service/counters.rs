//! Response metrics for `/hls/`. Each counter is looked up in the recorder once, on first use.

use std::sync::OnceLock;

use http::StatusCode;
use metrics::Counter;

use super::path::Route;

/// The status codes that this service returns.
const STATUSES: [u16; 12] = [200, 204, 206, 304, 400, 401, 403, 404, 405, 416, 429, 503];

/// The counters of all routes.
#[derive(Default)]
pub(super) struct Counters([RouteCounters; Route::COUNT]);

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
        let Some(counters) = self.0.get(route as usize) else { return };
        let known = STATUSES.iter().position(|known| *known == status.as_u16());
        match known.and_then(|at| counters.responses.get(at)) {
            Some(counter) => counter.get_or_init(|| responses(route, status)).increment(clients),
            None => responses(route, status).increment(clients),
        }
        self.count_bytes(route, bytes.saturating_mul(clients));
    }

    /// Counts bytes of a body whose response is already counted.
    pub(super) fn count_bytes(&self, route: Route, bytes: u64) {
        let Some(counters) = self.0.get(route as usize) else { return };
        let sent = || metrics::counter!("headwater_hls_sent_bytes_total", "route" => route.name());
        counters.bytes.get_or_init(sent).increment(bytes);
    }
}

fn responses(route: Route, status: StatusCode) -> Counter {
    let status = status.as_u16().to_string();
    metrics::counter!("headwater_hls_requests_total", "route" => route.name(), "status" => status)
}
