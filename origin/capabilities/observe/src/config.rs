//! `[telemetry]`, `[steering]` and `[[webhooks]]`.

use std::fmt;
use std::time::Duration;

use headwater_access::{Secret, StreamGlob};
use headwater_config::{
    Findings, Header, HttpUrl, Item, List, PageOrigin, Schema, Selection, Traits, Tree, nth, secs,
    section,
};
use headwater_hls::service::SteeringOffer;
use http::Uri;

section! {
    /// OpenTelemetry.
    Telemetry ["telemetry"] {
        /// Base URL of a receiver of OTLP over HTTP, such as "http://127.0.0.1:4318". Empty: off.
        otlp: Option<HttpUrl> = None;
        /// Headers for it, such as "api-key: KEY".
        headers: Vec<Header> = Vec::new();
        /// How often metrics are sent.
        interval: Duration = secs(15), in (secs(1), secs(3_600));
        /// WebRTC starts that are traced per second, at most.
        traces_per_second: u32 = 10, in (0, 1_000);
    }
}

section! {
    /// Content steering: spreads HLS and DASH players over [[steering.pathways]].
    Steering ["steering"] {
        /// Where players reach /steering.json of a node, such as
        /// "https://live.example.org/steering.json". Empty: off.
        url: Option<HttpUrl> = None;
        /// How often players ask.
        interval: Duration = secs(30), in (secs(1), secs(3_600));
    }
}

section! {
    /// A CDN, or a group of relays; repeat the section for more.
    Pathway ["steering.pathways"] {
        /// Letters, digits, `-` and `_`.
        name: Option<String> = None;
        /// Such as "https://cdn.example.org". HLS players take only its host.
        url: Option<PageOrigin> = None;
        /// Its share of the players, against the others' weights. 0: none.
        weight: u32 = 1, in (0, 1_000_000);
    }
}

section! {
    /// A service that is told of events; repeat the section for more.
    Webhook ["webhooks"] {
        /// Where events are posted.
        url: Option<HttpUrl> = None;
        /// Any of "stream.started", "stream.ended", "session.started", "session.ended",
        /// "lot.closed", "lot.reopened", "bidder.outbid", "publisher.unhealthy",
        /// "recording.finished". Empty: all.
        events: Vec<EventName> = Vec::new();
        /// Patterns of the streams whose events are sent. Empty: all.
        streams: Vec<StreamGlob> = Vec::new();
        /// Signs each event in the Headwater-Signature header. Empty: no signature.
        secret: Option<Secret> = None;
    }
}

impl List for Pathway {
    const TRAITS: Traits = Traits::FEW;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        let name = self.name.as_ref().ok_or("`name` is missing")?;
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err("a name has only letters, digits, `-` and `_`".into());
        }
        if name == SteeringOffer::OWN {
            return Err(format!("the name {name:?} is taken"));
        }
        self.url.as_ref().map(drop).ok_or_else(|| "`url` is missing".into())
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let name = self.name.as_ref().filter(|_| self.name == other.name)?;
        Some(format!("the name {name:?} is taken"))
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }
}

impl List for Webhook {
    const TRAITS: Traits = Traits::FEW;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        self.url.as_ref().map(drop).ok_or_else(|| "`url` is missing".into())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        let events: Vec<_> =
            self.events.iter().filter(|event| event.is_for_relays()).cloned().collect();
        // An empty list would mean all events.
        let has_lost_all = events.is_empty() && !self.events.is_empty();
        (!has_lost_all).then(|| Self { url: None, secret: None, events, ..self.clone() })
    }
}

/// The name of an event for `[[webhooks]]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EventName(String);

impl EventName {
    const SENT: [&str; 9] = [
        "publisher.unhealthy",
        "stream.started",
        "stream.ended",
        "session.started",
        "session.ended",
        "lot.closed",
        "lot.reopened",
        "bidder.outbid",
        "recording.finished",
    ];

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Only origins report `bidder.outbid`, and an older relay refuses a webhook that names it.
    fn is_for_relays(&self) -> bool {
        self.0 != "bidder.outbid"
    }
}

impl fmt::Display for EventName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Item for EventName {
    fn allowed() -> String {
        format!("a list of events out of {}", Self::SENT.join(", "))
    }
    fn read(text: &str) -> Option<Self> {
        Self::SENT.contains(&text).then(|| Self(text.to_owned()))
    }
    fn text(&self) -> String {
        self.0.clone()
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &["steering.", "telemetry."] };

fn add(config: &mut Tree) {
    config.add_section(Telemetry::default());
    config.add_section(Steering::default());
    config.add_list(Vec::<Webhook>::new());
    config.add_list(Vec::<Pathway>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    webhooks(config.list(), findings);
    telemetry(&config.section(), findings);
    steering(&config.section(), config.list(), findings);
}

const WEBHOOK_SECRET_BYTES_MIN: usize = 16;

fn webhooks(webhooks: &[Webhook], findings: &mut Findings) {
    findings.every_match("webhooks.streams", webhooks, |webhook| &webhook.streams);
    for (index, webhook) in webhooks.iter().enumerate() {
        findings.plain_http(nth("webhooks.url", index), webhook.url.as_ref(), "can read events");
        findings.warn_if(
            webhook.secret.as_ref().is_some_and(|secret| secret.0.len() < WEBHOOK_SECRET_BYTES_MIN),
            nth("webhooks.secret", index),
            "can be guessed from a signature: `openssl rand -hex 24` makes a good one",
        );
        findings.warn_if(
            webhooks[..index].contains(webhook),
            nth("webhooks", index),
            "repeats an earlier section: remove it",
        );
    }
}

const OTLP_GRPC_PORT: u16 = 4_317;

fn telemetry(telemetry: &Telemetry, findings: &mut Findings) {
    let has_headers = !telemetry.headers.is_empty();
    let Some(url) = &telemetry.otlp else {
        return findings.warn_if(has_headers, "telemetry.headers", "need telemetry.otlp");
    };
    findings.plain_http("telemetry.otlp", has_headers.then_some(url), "can read its headers");
    let Ok(uri) = url.as_str().parse::<Uri>() else { return };
    findings.warn_if(
        uri.port_u16() == Some(OTLP_GRPC_PORT),
        "telemetry.otlp",
        "has the port of OTLP over gRPC, but the node sends HTTP, usually to port 4318",
    );
}

fn steering(steering: &Steering, pathways: &[Pathway], findings: &mut Findings) {
    let url = steering.url.as_ref().map(HttpUrl::as_str);
    findings.warn_if(
        url.is_some() && pathways.is_empty(),
        "steering.url",
        "needs [[steering.pathways]], here or among the stored settings",
    );
    findings.error_if(
        url.is_none() && !pathways.is_empty(),
        "steering.pathways",
        "need steering.url",
    );
    findings.error_if(
        url.is_some_and(|url| url.contains(['?', '&', '"', '<', '@'])),
        "steering.url",
        "must have neither a query nor a user",
    );
    findings.warn_if(
        !pathways.is_empty() && pathways.iter().all(|pathway| pathway.weight == 0),
        "steering.pathways",
        "all have the weight 0, so none gets a player",
    );
}
