//! Renews this node's certificate before it expires.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Inner;
use crate::control::messages::{Request, Response};
use crate::identity::{PendingKey, Request as CertificateRequest, VALIDITY};

/// Retry interval after a failed renewal, which has a month to succeed.
const RETRY_INTERVAL: Duration = Duration::from_secs(600);

/// Interval between checks whether a renewal is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum time for an origin to sign a certificate.
const SIGN_TIMEOUT: Duration = Duration::from_secs(5);

/// Renews the certificate whenever that is due, until the node stops.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut failed: Option<Instant> = None;
    loop {
        let now = cluster.wall_clock();
        metrics::gauge!("headwater_cluster_certificate_remaining_seconds")
            .set(cluster.identity.certificate().remaining(now).as_secs_f64());
        // Also due if the clock was far off at startup and has since been corrected.
        let due = cluster.identity.is_renewal_due(now);
        if due && failed.is_none_or(|at| at.elapsed() >= RETRY_INTERVAL) {
            failed = None;
            match renew_now(&cluster).await {
                Ok(()) => tracing::info!("renewed this node's certificate"),
                Err(error) => tracing::warn!(error, "cannot renew this node's certificate"),
            }
            // A new certificate is due at once if the signer's clock is months off.
            if cluster.identity.is_renewal_due(now) {
                failed = Some(Instant::now());
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// An origin signs its own certificate; a relay asks the origin that feeds it.
pub(super) async fn renew_now(cluster: &Inner) -> Result<(), String> {
    let pending = PendingKey::create().map_err(|error| error.to_string())?;
    let identity = &cluster.identity;
    if let Ok(authority) = identity.authority() {
        let request =
            CertificateRequest::read(pending.request()).map_err(|error| error.to_string())?;
        let signed = authority.sign(&request, &identity.subject(), cluster.wall_clock(), VALIDITY);
        let certificate = signed.map_err(|error| error.to_string())?;
        return identity.renew(&pending, &certificate).map_err(|error| error.to_string());
    }
    let Some(upstream) = cluster.upstream() else {
        return Err("this origin has no CA key".into());
    };
    let request = Request::Renew { request: pending.request().to_vec() };
    match upstream.request(&request, SIGN_TIMEOUT).await {
        Some(Response::Certificate(certificate)) => {
            identity.renew(&pending, &certificate).map_err(|error| error.to_string())
        }
        Some(Response::Failed(why)) => Err(why),
        _ => Err("no origin answers".into()),
    }
}
