//! Receives the rest of a small request body by HTTP/2 that its handler has not read. The stream would
//! otherwise be reset, and curl before 8 then reports that instead of the response.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Version};
use http_body::{Body, Frame, SizeHint};
use http_body_util::{BodyExt as _, Limited};

/// A body that is larger or takes longer is reset.
const REST_BYTES_MAX: usize = 64 << 10;
const REST_TIMEOUT: Duration = Duration::from_secs(1);

/// A request body that is discarded in the background if it is dropped early.
pub(super) struct Discarding<B: RequestBody> {
    /// `None` only while it is dropped.
    body: Option<B>,
    is_http2: bool,
}

pub(super) trait RequestBody:
    Body<Data = Bytes, Error: Into<axum::BoxError> + Send> + Unpin + Send + 'static
{
}

impl<B> RequestBody for B where
    B: Body<Data = Bytes, Error: Into<axum::BoxError> + Send> + Unpin + Send + 'static
{
}

pub(super) fn discarding<B: RequestBody>(request: Request<B>) -> Request<Discarding<B>> {
    let is_http2 = request.version() == Version::HTTP_2;
    request.map(|body| Discarding { body: Some(body), is_http2 })
}

impl<B: RequestBody> Body for Discarding<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl<B: RequestBody> Drop for Discarding<B> {
    fn drop(&mut self) {
        // The stream stays open meanwhile, so the limit on streams bounds these tasks.
        if let Some(rest) = self.body.take_if(|body| self.is_http2 && !body.is_end_stream())
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(tokio::time::timeout(REST_TIMEOUT, async {
                let mut rest = Limited::new(rest, REST_BYTES_MAX);
                while let Some(Ok(_)) = rest.frame().await {}
            }));
        }
    }
}

#[cfg(test)]
mod tests {

    use http_body_util::StreamBody;
    use tokio::sync::mpsc;
    use tokio::time::sleep;

    use super::*;

    /// Drops a request unread. Returns whether its body is still open after `bytes` and `wait`.
    async fn stays_open(version: Version, bytes: usize, wait: Duration) -> bool {
        let (client, mut frames) = mpsc::channel::<Result<_, !>>(1);
        client.send(Ok(Frame::data(Bytes::from(vec![0; bytes])))).await.unwrap();
        let frames = futures_util::stream::poll_fn(move |context| frames.poll_recv(context));
        let request = Request::post("/").version(version).body(StreamBody::new(frames));
        drop(discarding(request.unwrap()));
        sleep(wait).await;
        !client.is_closed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_small_and_prompt_rest_by_http2_is_received() {
        assert!(stays_open(Version::HTTP_2, REST_BYTES_MAX, REST_TIMEOUT / 2).await);
        assert!(!stays_open(Version::HTTP_2, REST_BYTES_MAX + 1, REST_TIMEOUT / 2).await);
        assert!(!stays_open(Version::HTTP_2, 1, REST_TIMEOUT * 2).await);
        assert!(!stays_open(Version::HTTP_11, 1, REST_TIMEOUT / 2).await);
    }
}
