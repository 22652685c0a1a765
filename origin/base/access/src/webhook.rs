//! Asks the operator's service, with the fields that MediaMTX sends.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::backend::Backend;
use crate::claims::Id;
use crate::log_limit::LogLimit;
use crate::question::{AccessRequest, Action, Grant, Offer, Protocol};
use crate::refusal::{Reason, Refusal};
use crate::room::{CLERK, RoomRights, SaleRights};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// An action that no service knows.
const UNKNOWN_ACTION: &str = "unknown";

const REASON_CHARS_MAX: usize = 300;
const URL_BYTES_MAX: usize = 2_000;

/// The optional body of a response that allows.
#[derive(Default, Deserialize)]
struct Answer {
    /// Seconds.
    expires_in: Option<f64>,
    subject: Option<Id>,
    admin: Option<bool>,
    room: Option<Value>,
    paddle: Option<Value>,
    name: Option<Value>,
    bid_limit: Option<Value>,
}

pub(crate) async fn ask(
    backend: &dyn Backend,
    url: &str,
    request: &AccessRequest,
    now: u64,
) -> Result<Grant, Refusal> {
    let post =
        async |action| backend.fetch(url, Some(question(request, action))).await.map_err(failed);
    let is_allowed = |status| (200..=299).contains(&status);
    let (mut status, mut body) = post(action(request)).await?;
    // A service that allows what it does not know may not know `playback` either.
    if request.is_for_recordings && is_allowed(status) && is_allowed(post(UNKNOWN_ACTION).await?.0)
    {
        (status, body) = post("read").await?;
    }
    let offer = offer(&body).filter(|_| request.action == Action::Play);
    match status {
        200..=299 => {}
        400..=499 => {
            let why = format!("the operator's service does not allow to {}", request.wanted());
            return Err(Refusal { offer, ..Reason::Webhook.because(why) });
        }
        _ => return Err(failed(format!("status {status}"))),
    }
    // The status alone decides, unless the body is an object, whose limits must not get lost.
    let answer: Answer = match serde_json::from_slice(&body) {
        Ok(object @ Value::Object(_)) => serde_json::from_value(object)
            .map_err(|_| failed("expires_in, subject or admin has the wrong type".into()))?,
        Err(_) if body.trim_ascii_start().starts_with(b"{") => {
            return Err(failed("its answer starts like JSON, but is incomplete or invalid".into()));
        }
        _ => Answer::default(),
    };
    let admin = answer.admin == Some(true);
    if request.action == Action::Admin && !admin {
        let why =
            "the operator's service does not allow to administer: its answer lacks \"admin\": true";
        return Err(Reason::Webhook.because(why));
    }
    let room: Vec<String> =
        answer.room.and_then(|it| serde_json::from_value(it).ok()).unwrap_or_default();
    let members = [&answer.paddle, &answer.name, &answer.bid_limit].map(Option::as_ref);
    let sale = match request.protocol {
        Protocol::Room => SaleRights::read(room.iter().any(|right| right == CLERK), members)
            .map_err(|why| failed(why.into()))?,
        _ => None,
    };
    let offer = offer.filter(|_| answer.expires_in.is_some());
    Ok(Grant {
        preview: offer.is_some(),
        offer,
        subject: answer.subject.as_ref().map(Id::text),
        expires: answer.expires_in.map(|seconds| now.saturating_add(seconds.ceil() as u64)),
        admin,
        room: RoomRights::named(&room).unwrap_or_default(),
        sale,
        ..Grant::default()
    })
}

/// An answer's `reason` and `url`. Only a web address may become a link in the player.
fn offer(body: &[u8]) -> Option<Box<Offer>> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    let is_web = |url: &&str| {
        url.len() <= URL_BYTES_MAX && (url.starts_with("https://") || url.starts_with("http://"))
    };
    let reason = answer["reason"].as_str()?.chars().take(REASON_CHARS_MAX).collect();
    Some(Box::new(Offer { reason, url: answer["url"].as_str().filter(is_web).map(str::to_owned) }))
}

/// Logs that the webhook gave no usable answer, and refuses.
pub(crate) fn failed(cause: String) -> Refusal {
    static FAILURES: LogLimit = LogLimit::new();
    if FAILURES.may_log() {
        tracing::warn!(cause, "[auth] webhook failed, so a client was refused");
    }
    Reason::WebhookFailed.because(format!("the operator's service (webhook) failed: {cause}"))
}

fn action(request: &AccessRequest) -> &'static str {
    match request.action {
        Action::Publish => "publish",
        Action::Play if request.is_for_recordings => "playback",
        Action::Play => "read",
        Action::Look | Action::Admin => "api",
    }
}

fn question(request: &AccessRequest, action: &str) -> Vec<u8> {
    let [token, user, password] = request.credentials.fields();
    let question = json!({
        "user": user,
        "password": password,
        "token": token,
        "ip": request.address,
        "action": action,
        "path": request.stream.as_ref().map_or("", |stream| stream.as_str()),
        "protocol": if request.protocol == Protocol::Api { "" } else { request.protocol.name() },
        "id": request.session.map(|id| id.to_string()),
        "query": request.credentials.query,
        "userAgent": request.user_agent,
    });
    question.to_string().into_bytes()
}
