//! What a player asks for in the query of its offer.

use std::time::Duration;

use headwater_http::{Problem, params};
use headwater_media::Language;
use http::request::Parts;

/// `?wait=` is clamped to this.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) struct PlayOptions {
    /// Maximum wait for a stream that is not live.
    pub(super) wait: Duration,
    pub(super) target_latency: Option<Duration>,
    pub(super) language: Option<Language>,
}

impl PlayOptions {
    pub(super) fn of(request: &Parts) -> Result<Self, Problem> {
        let wait_seconds: Option<u32> =
            params::number(request, "wait", "a whole number of seconds")?;
        let target_ms: Option<u32> =
            params::number(request, "target_latency_ms", "a whole number of milliseconds")?;
        Ok(Self {
            wait: Duration::from_secs(wait_seconds.unwrap_or(0).into()).min(WAIT_MAX),
            target_latency: target_ms.map(|ms| Duration::from_millis(ms.into())),
            language: params::query(request, "language").and_then(|tag| Language::parse(&tag)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(query: &str) -> Result<PlayOptions, Problem> {
        let request = http::Request::post(format!("/whep/a?{query}")).body(()).unwrap();
        PlayOptions::of(&request.into_parts().0)
    }

    #[test]
    fn the_wait_is_clamped_and_a_wrong_number_is_refused() {
        let asked = options("wait=3600&target_latency_ms=500").unwrap();
        assert_eq!(asked.wait, WAIT_MAX);
        assert_eq!(asked.target_latency, Some(Duration::from_millis(500)));
        let plain = options("").unwrap();
        assert_eq!((plain.wait, plain.target_latency), (Duration::ZERO, None));
        for query in ["wait=soon", "target_latency_ms=-1"] {
            assert!(options(query).is_err_and(|problem| problem.status() == 400), "{query}");
        }
    }
}
