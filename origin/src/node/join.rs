//! `[cluster] join_url`: a node with an empty data folder fetches its own join token.
#![allow(clippy::disallowed_methods, reason = "driver: waits for an origin")]

use crate::http::api::SECRET_HEADER;
use headwater_config::ClusterSection;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use headwater_cluster::cluster::{ClusterOptions, Join};
use headwater_cluster::command::Role;
use headwater_cluster::identity::Folder;
use headwater_tls::HttpsClient;
use http::header::CONTENT_TYPE;
use http::{Request, StatusCode};
use serde_json::{Value, json};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long `[cluster] first` looks for a cluster before it begins one.
const FIRST_WAIT: Duration = Duration::from_secs(3);
/// A wait is logged every this many tries.
const LOGGED_TRIES: u32 = 30;

/// Waits until an origin answers, and sets `options.join`.
///
/// # Errors
/// The origin refuses the secret, or an ephemeral relay's folder cannot be emptied.
pub(super) async fn prepare(
    keys: &ClusterSection,
    options: &mut ClusterOptions,
) -> anyhow::Result<()> {
    if keys.ephemeral {
        options.data.push("ephemeral");
        if options.data.exists() {
            std::fs::remove_dir_all(&options.data)
                .with_context(|| format!("cannot empty {}", options.data.display()))?;
        }
    }
    let Some(url) =
        keys.join_url.as_ref().filter(|_| options.join.is_none() && !Folder::exists(&options.data))
    else {
        return Ok(());
    };
    let is_relay = options.role == Role::Relay;
    let secret = keys.relay_secret.as_ref().filter(|_| is_relay).or(keys.join_secret.as_ref());
    let secret =
        secret.context("[cluster] join_url needs join_secret, or on a relay relay_secret")?;
    let mut is_first = !is_relay && keys.first.as_deref() == Some(options.name.as_str());
    let (client, began) = (HttpsClient::default(), Instant::now());
    for tries in 0.. {
        let request = Request::post(format!(
            "{}/api/v1/cluster/join-tokens",
            url.as_str().trim_end_matches('/')
        ))
        .header(CONTENT_TYPE, "application/json")
        .header(SECRET_HEADER, &secret.0)
        .body(
            json!({ "role": if is_relay { "relay" } else { "origin" }, "expires": "1m", "replaces": options.name.as_str() })
                .to_string()
                .into(),
        )?;
        let cause = match tokio::time::timeout(REQUEST_TIMEOUT, client.send(request))
            .await
            .context("no answer in time")
            .flatten()
        {
            Ok(response) => {
                let (status, answer) = (
                    response.status(),
                    serde_json::from_slice::<Value>(response.body()).unwrap_or_default(),
                );
                if let Some((address, token)) =
                    answer["address"].as_str().zip(answer["token"].as_str())
                {
                    options.join =
                        Some(Join { address: address.to_owned(), token: token.parse()? });
                    break;
                }
                let cause = format!(
                    "{status}: {}",
                    answer["detail"].as_str().unwrap_or("is this an origin's HTTP address?")
                );
                anyhow::ensure!(
                    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS,
                    "[cluster] join_url answers {cause}"
                );
                // A node has answered, so there is a cluster.
                is_first &= answer.is_null();
                cause
            }
            Err(error) => format!("{error:#}"),
        };
        if is_first && began.elapsed() >= FIRST_WAIT {
            break;
        }
        if tries % LOGGED_TRIES == 0 {
            tracing::info!(cause, "waiting for an origin at [cluster] join_url");
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}
