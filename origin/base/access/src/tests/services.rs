//! Stand-ins for what a node asks: a key set, the webhook, an origin and the leader.

use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;

use super::*;

/// Answers a question to the webhook with a status and a body, or never.
pub(super) type Webhook = fn(&Value) -> Option<(u16, &'static str)>;

#[derive(Default)]
pub(super) struct Services {
    pub(super) key_set: Value,
    pub(super) webhook: Option<Webhook>,
    /// Also the leader. Without one, the answers of both are unreadable.
    pub(super) origin: Option<Access>,
    /// The actions that the webhook was asked about.
    pub(super) asked: Mutex<Vec<String>>,
}

impl Services {
    pub(super) fn serve(self, access: &Access) -> Arc<Self> {
        let services = Arc::new(self);
        access.connect(services.clone());
        services
    }
}

/// Access that only `webhook` decides.
pub(super) fn with_webhook(webhook: Webhook) -> (Access, Arc<Services>) {
    let access = access(|settings| settings.webhook = Some(Secret("hook".into())));
    let services = Services { webhook: Some(webhook), ..Services::default() }.serve(&access);
    (access, services)
}

#[async_trait]
impl Backend for Services {
    async fn fetch(&self, _: &str, json: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        let Some(json) = json else { return Ok((200, self.key_set.to_string().into())) };
        let question: Value = serde_json::from_slice(&json).unwrap();
        self.asked.lock().push(question["action"].as_str().unwrap().into());
        match self.webhook.unwrap()(&question) {
            Some((status, body)) => Ok((status, body.into())),
            None => std::future::pending().await,
        }
    }

    async fn ask_origin(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let Some(origin) = &self.origin else { return Ok(Vec::new()) };
        Ok(origin.answer(1, &call).await)
    }

    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        self.ask_origin(call).await
    }

    fn is_serving(&self, _: u64) -> bool {
        true
    }

    fn origin_takes_batches(&self) -> bool {
        true
    }
}
