//! Asks the operator's word filter about each chat message and question.

use std::sync::Arc;
use std::time::Duration;

use headwater_sale::to_json;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::Client;
use crate::hub::failure::within;
use crate::hub::{Failure, Node};
use crate::message::{self, Denial, Reason, Refused, TEXT_MAX};

const TIMEOUT: Duration = Duration::from_secs(2);
/// Requests in flight.
const REQUESTS_MAX: usize = 128;

/// The body of a request.
#[derive(Serialize)]
struct Question<'a> {
    room: &'a str,
    subject: Option<&'a str>,
    kind: &'static str,
    text: &'a str,
}

#[derive(Debug, thiserror::Error)]
enum FilterError {
    #[error(transparent)]
    Unanswered(Failure),
    #[error("status {0}")]
    Status(u16),
    #[error(transparent)]
    Replacement(Refused),
}

impl From<FilterError> for Refused {
    fn from(cause: FilterError) -> Self {
        let detail = format!("the operator's filter has failed ({cause}): try again");
        Self::because(Reason::FilterFailed, detail)
    }
}

pub(super) struct WordFilter {
    node: Arc<dyn Node>,
    requests: Semaphore,
}

impl WordFilter {
    pub(super) fn new(node: &Arc<dyn Node>) -> Self {
        Self { node: Arc::clone(node), requests: Semaphore::new(REQUESTS_MAX) }
    }

    /// The text as the filter wants it.
    pub(super) async fn apply(
        &self,
        client: &Client,
        text: String,
        is_question: bool,
    ) -> Result<String, Refused> {
        let Some(url) = self.node.settings().filter else { return Ok(text) };
        let question = Question {
            room: client.room.as_str(),
            subject: client.subject.as_deref(),
            kind: if is_question { "question" } else { "chat" },
            text: &text,
        };
        let question = to_json(&question).to_string().into_bytes();
        let asking = async {
            let _slot = self.requests.acquire().await;
            self.node.post(&url, question).await.map_err(Failure::Node)
        };
        match within(TIMEOUT, asking).await.map_err(FilterError::Unanswered)? {
            (200..=299, body) => Ok(replacement_in(&body)?.unwrap_or(text)),
            (400..=499, _) => Err(Denial::Filtered.into()),
            (status, _) => Err(FilterError::Status(status).into()),
        }
    }
}

/// A filter that agrees may answer with any body.
fn replacement_in(body: &[u8]) -> Result<Option<String>, FilterError> {
    let Ok(answer) = serde_json::from_slice::<Value>(body) else { return Ok(None) };
    let Some(text) = answer.get("text") else { return Ok(None) };
    message::text(text, "text", TEXT_MAX).map(Some).map_err(FilterError::Replacement)
}
