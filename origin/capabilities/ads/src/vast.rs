//! Asks an ad server for linear ads, follows its wrappers, and tells it what has failed.

mod document;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use headwater_context::xml;
use headwater_media::WallTime;
use headwater_media::ad_break::Ad;
use headwater_tls::HttpsClient;
use http::Request;
use http::header::LOCATION;
use http_body_util::{BodyExt as _, Limited};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use url::Url;

pub use self::document::fuzz_target;
use self::document::{ADS_MAX, Content, ERROR, Offer};

/// For a whole decision. Cues come about four seconds ahead.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Wrappers in a row, as VAST recommends, and redirects of each request.
const DEPTH_MAX: u32 = 5;
/// The wrappers that one decision follows, and the errors that it reports.
const REQUESTS_MAX: usize = 64;
const DOCUMENT_BYTES_MAX: usize = 2 << 20;
/// An ad may be this much longer than what is left of its break.
const OVERRUN_MS: u64 = 500;

/// Why an ad server's answer gives no ad. No message has a URL, which may hold a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VastError {
    #[error("the answer is not XML")]
    NotXml,
    #[error("the answer is not VAST")]
    NotVast,
    #[error("the answer is VAST 1: ask for VAST 2 to 4")]
    Version,
    #[error("the ad has no valid {0}")]
    Lacks(&'static str),
    #[error("the ad is not linear")]
    NotLinear,
    #[error("the ad is longer than what is left of the break")]
    TooLong,
    #[error("{0}")]
    Unavailable(String),
    #[error("there are too many wrappers")]
    Wrappers,
    #[error("the answer has no ad")]
    NoAd,
    #[error("the ad has no HLS or MP4 video")]
    NoFile,
}

impl VastError {
    /// VAST 4.2, §2.3.6.3.
    fn code(&self) -> u16 {
        match self {
            Self::NotXml => 100,
            Self::NotVast | Self::Lacks(_) => 101,
            Self::Version => 102,
            Self::NotLinear => 201,
            Self::TooLong => 202,
            Self::Unavailable(_) => 301,
            Self::Wrappers => 302,
            Self::NoAd => 303,
            Self::NoFile => 403,
        }
    }
}

fn unavailable(cause: impl std::fmt::Display) -> VastError {
    VastError::Unavailable(format!("{cause:#}"))
}

/// The requests for one break.
struct Decision<'a> {
    client: &'a HttpsClient,
    now: WallTime,
    length_ms: u64,
    deadline: Instant,
    wrappers: Mutex<usize>,
    /// The URLs that report errors.
    reports: Mutex<Vec<String>>,
}

/// The ads at `url` that fit into a break, in the order in which they play.
pub(crate) async fn fetch(
    client: &HttpsClient,
    url: &str,
    now: WallTime,
    length_ms: u64,
) -> Result<Vec<Ad>, VastError> {
    let (deadline, (wrappers, reports)) = (Instant::now() + TIMEOUT, Default::default());
    let decision = Decision { client, now, length_ms, deadline, wrappers, reports };
    let ads = decision.follow(url, 0).await.and_then(|ads| decision.fit(ads));
    for url in decision.reports.into_inner() {
        let client = client.clone();
        tokio::spawn(async move {
            if let Err(error) = get(&client, &url, Instant::now() + TIMEOUT).await {
                tracing::debug!(%error, "cannot report an error to an ad server");
            }
        });
    }
    ads
}

impl Decision<'_> {
    /// The ads of the pod, or else of the first ad that works. Never none.
    async fn follow(&self, url: &str, depth: u32) -> Result<Vec<Ad>, VastError> {
        let (base, body) = get(self.client, &self.expand(url), self.deadline).await?;
        let answer = document::parse(&xml::decode(&body), &base)?;
        let mut results =
            join_all(answer.pod.into_iter().map(|offer| self.resolve(offer, depth))).await;
        for offer in answer.single {
            if results.iter().all(Result::is_err) {
                results.push(self.resolve(offer, depth).await);
            }
        }
        // One failed ad does not spoil the others.
        if results.iter().any(Result::is_ok) {
            return Ok(results.into_iter().flatten().flatten().take(ADS_MAX).collect());
        }
        results.into_iter().next().unwrap_or_else(|| {
            self.report(&answer.trackers, &VastError::NoAd);
            Err(VastError::NoAd)
        })
    }

    async fn resolve(&self, offer: Offer, depth: u32) -> Result<Vec<Ad>, VastError> {
        let ads = match offer.content {
            Ok(Content::Inline(ad)) => Ok(vec![ad]),
            Ok(Content::Wrapper(_)) if depth >= DEPTH_MAX || !self.take_wrapper() => {
                Err(VastError::Wrappers)
            }
            Ok(Content::Wrapper(next)) => Box::pin(self.follow(&next, depth + 1)).await,
            Err(error) => Err(error),
        };
        let mut ads = ads.inspect_err(|error| self.report(&offer.trackers, error))?;
        for ad in &mut ads {
            ad.trackers.extend_from_slice(&offer.trackers);
        }
        Ok(ads)
    }

    fn take_wrapper(&self) -> bool {
        let mut wrappers = self.wrappers.lock();
        *wrappers += 1;
        *wrappers <= REQUESTS_MAX
    }

    fn fit(&self, offered: Vec<Ad>) -> Result<Vec<Ad>, VastError> {
        let (mut ads, mut left_ms) = (Vec::new(), self.length_ms + OVERRUN_MS);
        for ad in offered {
            if ad.duration_ms > left_ms {
                self.report(&ad.trackers, &VastError::TooLong);
                continue;
            }
            left_ms -= ad.duration_ms;
            ads.push(ad);
        }
        if ads.is_empty() { Err(VastError::TooLong) } else { Ok(ads) }
    }

    fn report(&self, trackers: &[(String, String)], error: &VastError) {
        let urls = trackers.iter().filter(|(event, _)| event == ERROR);
        let urls = urls.map(|(_, url)| set_macro(&self.expand(url), "ERRORCODE", error.code()));
        let mut reports = self.reports.lock();
        let room = REQUESTS_MAX - reports.len();
        reports.extend(urls.take(room));
    }

    fn expand(&self, url: &str) -> String {
        let url = set_macro(url, "BREAKMAXDURATION", self.length_ms / 1_000);
        let url =
            set_macro(&url, "CACHEBUSTING", format!("{:08}", self.now.micros() % 100_000_000));
        set_macro(&url, "TIMESTAMP", self.now.to_rfc3339_millis().replace(':', "%3A"))
    }
}

/// Some servers escape the brackets.
fn set_macro(url: &str, name: &str, value: impl ToString) -> String {
    let value = value.to_string();
    url.replace(&format!("[{name}]"), &value).replace(&format!("%5B{name}%5D"), &value)
}

/// A document, with the URL that it has after redirects.
async fn get(
    client: &HttpsClient,
    url: &str,
    deadline: Instant,
) -> Result<(Url, Bytes), VastError> {
    let redirected = async {
        let mut url = Url::parse(url).map_err(unavailable)?;
        for _ in 0..=DEPTH_MAX {
            let request = Request::get(url.as_str()).body(Bytes::new()).map_err(unavailable)?;
            let (head, body) = client.open(request).await.map_err(unavailable)?.into_parts();
            if head.status.is_success() {
                let body = Limited::new(body, DOCUMENT_BYTES_MAX).collect().await;
                return Ok((url, body.map_err(unavailable)?.to_bytes()));
            }
            let location = head.headers.get(LOCATION).filter(|_| head.status.is_redirection());
            let location =
                location.ok_or_else(|| unavailable(format!("status {}", head.status)))?;
            url = url.join(&String::from_utf8_lossy(location.as_bytes())).map_err(unavailable)?;
        }
        Err(unavailable(format!("more than {DEPTH_MAX} redirects")))
    };
    let answer = timeout_at(deadline, redirected).await;
    answer.map_err(|_| unavailable(format!("no answer within {TIMEOUT:?}")))?
}
