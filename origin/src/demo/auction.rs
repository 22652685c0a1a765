//! The demo's auction: one lot after another, with scripted bidders who also chat, vote and react.

use std::sync::Arc;
use std::time::Duration;

use headwater_access::RoomRights;
use headwater_media::StreamName;
use headwater_room::hub::{Client, Hub};
use headwater_room::message::Refused;
use headwater_room::rules::{Action, LotTerms};
use serde_json::{Value, json};

/// Title, start and increment in cents.
const LOTS: [(&str, u64, u64); 4] = [
    ("Brass ship’s clock, about 1920", 12_000, 1_000),
    ("Walnut writing desk", 35_000, 2_500),
    ("Rangefinder camera with a 50 mm lens", 20_000, 1_000),
    ("Hand-coloured map of a river’s source", 8_000, 500),
];
const BIDDERS: [&str; 4] = ["Demo bidder 12", "Demo bidder 27", "Demo bidder 41", "Demo bidder 63"];
const REMARKS: [&str; 5] = [
    "Good evening from the back row",
    "That one is in fine condition",
    "Too rich for me",
    "One more from me",
    "Going once…",
];
const REACTIONS: [&str; 4] = ["❤️", "😂", "😮", "⚡"];
const LOT_MS: u64 = 45_000;
const EXTEND_BY_MS: u64 = 8_000;
/// The bidders give up after this many increments, so that a visitor can win.
const INCREMENTS_MAX: u64 = 14;
const STEP: Duration = Duration::from_millis(900);
const BETWEEN_LOTS: Duration = Duration::from_secs(6);

pub(crate) async fn run(hub: Arc<Hub>, room: StreamName) {
    for lot in LOTS.iter().cycle() {
        if let Err(error) = sell(&hub, &room, lot).await {
            tracing::warn!(%error, "the demo's auction skips a lot");
        }
        tokio::time::sleep(BETWEEN_LOTS).await;
    }
}

async fn sell(
    hub: &Hub,
    room: &StreamName,
    (title, start, increment): &(&str, u64, u64),
) -> Result<(), Refused> {
    let describe =
        async || hub.describe(room).await.map(|(state, _)| state).map_err(Refused::invalid);
    let lots_in = |state: &Value| state["lots"].as_array().cloned().unwrap_or_default();
    let earlier = lots_in(&describe().await?);
    // The previous run may have left one open.
    for lot in earlier
        .iter()
        .filter(|lot| lot["state"] == "open" && LOTS.iter().any(|own| lot["title"] == own.0))
    {
        hub.perform(
            room,
            "",
            Action::CloseLot { lot: lot["lot"].as_str().unwrap_or_default().to_owned() },
        )
        .await?;
    }
    let numbers = earlier.iter().filter_map(|lot| lot["lot"].as_str()?.parse::<u32>().ok());
    let lot = (u64::from(numbers.max().unwrap_or(0)) + 1).to_string();
    let terms = LotTerms {
        opens_at: None,
        closes_at: Some(hub.now() + LOT_MS),
        start: *start,
        increment: *increment,
        extend_by_ms: EXTEND_BY_MS,
        title: Some((*title).to_owned()),
        currency: Some("EUR".to_owned()),
    };
    hub.perform(room, "", Action::PutLot { lot: lot.clone(), terms }).await?;
    let choices = ["Clocks", "Furniture", "Cameras"].map(str::to_owned).into();
    hub.perform(
        room,
        "",
        Action::PutPoll {
            poll: lot.clone(),
            question: "What should the next sale have more of?".into(),
            choices,
        },
    )
    .await?;
    loop {
        tokio::time::sleep(STEP).await;
        let state = lots_in(&describe().await?)
            .into_iter()
            .find(|state| state["lot"] == lot)
            .unwrap_or_default();
        if state["state"] != "open" {
            return Ok(());
        }
        let (id, minimum) = (hub.now(), state["minimum"].as_u64().unwrap_or(u64::MAX));
        let mut dice = [0_u8; 3];
        aws_lc_rs::rand::fill(&mut dice).map_err(|_| Refused::invalid("no random numbers"))?;
        let [who, what, which] = dice.map(usize::from);
        let bidder = BIDDERS[who % BIDDERS.len()];
        let message = match what % 10 {
            0..=3 if minimum <= start + INCREMENTS_MAX * increment && state["leader"] != bidder => {
                json!({ "kind": "bid", "id": id, "lot": lot, "amount": minimum })
            }
            4 => json!({ "kind": "chat", "id": id, "text": REMARKS[which % REMARKS.len()] }),
            5 => json!({ "kind": "vote", "id": id, "poll": lot, "choice": which % 3 }),
            _ => json!({ "kind": "reaction", "name": REACTIONS[which % REACTIONS.len()] }),
        };
        let client = Client {
            room: room.clone(),
            subject: Some(bidder.to_owned()),
            rights: RoomRights::PARTICIPANT,
            address: None,
        };
        // Being outbid, or voting twice, is part of the show.
        hub.handle(&client, &message.to_string(), None).await;
    }
}
