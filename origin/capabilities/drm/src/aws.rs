//! Signs requests to a key server behind AWS API Gateway (Signature Version 4).

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Request};
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequestBody;
use tokio::sync::OnceCell;

/// Half of the time for a key, so that the message names the right cause.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(2);
const NO_CREDENTIALS: &str = "the origin has no AWS credentials that it can use, and its log says why: set \
    AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give it a role";

/// Has the credentials that recordings use too: from the environment, or of the pod's, task's or machine's role.
#[derive(Default)]
pub(crate) struct Signer(OnceCell<AwsCredentialProvider>);

impl Signer {
    pub(crate) async fn sign(
        &self,
        request: Request<Bytes>,
        region: &str,
    ) -> Result<Request<Bytes>, &'static str> {
        let signed =
            tokio::time::timeout(CREDENTIALS_TIMEOUT, self.try_sign(request, region)).await;
        // The cause may name roles and addresses, which viewers must not see.
        signed.unwrap_or_else(|elapsed| Err(elapsed.into())).map_err(|error| {
            tracing::warn!(%error, "cannot sign a request to the key server");
            NO_CREDENTIALS
        })
    }

    async fn try_sign(
        &self,
        request: Request<Bytes>,
        region: &str,
    ) -> anyhow::Result<Request<Bytes>> {
        let provider = self.0.get_or_try_init(|| provider(region)).await?;
        let credential = provider.get_credential().await?;
        // The authorizer panics on what fits no URL or header.
        url::Url::parse(&request.uri().to_string())?;
        for text in credential.token.iter().chain([&credential.key_id]) {
            let is_plain = HeaderValue::from_str(text).is_ok();
            anyhow::ensure!(is_plain, "the key's id or the session token has a line break in it");
        }
        let body = request.body().clone();
        let mut request = request.map(HttpRequestBody::from);
        AwsAuthorizer::new(&credential, "execute-api", region).try_authorize(&mut request, None)?;
        Ok(request.map(|_| body))
    }
}

/// Only a client for a bucket gives out its provider. The bucket is never asked.
async fn provider(region: &str) -> anyhow::Result<AwsCredentialProvider> {
    let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
    let builder =
        AmazonS3Builder::from_env().with_bucket_name("none").with_region(region).with_retry(retry);
    let store = tokio::task::spawn_blocking(|| builder.build()).await??;
    Ok(store.credentials().clone())
}
