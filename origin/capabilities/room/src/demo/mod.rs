//! The demo's sale: a catalogue, a clerk and bidders of its own, who also chat, vote and react.

mod lots;

use std::sync::Arc;
use std::time::Duration;

use headwater_access::RoomRights;
use headwater_media::StreamName;
use headwater_sale::{
    Bid, Command, FLOOR, Identity, Increments, LotCommand, PremiumBand, SaleLotView, SaleView,
    Source, Terms, to_json,
};
use serde::Serialize;
use serde_json::Value;

use crate::hub::{Clerk, Client, Hub, Query, Visitor};
use crate::message::{Reason, Refused};
use crate::rules::{Action, Refusal, SaleRefusal};
use crate::signature::Signed;

/// Paddle and name.
const BIDDERS: [(&str, &str); 4] = [
    ("12", "Demo bidder A"),
    ("27", "Demo bidder B"),
    ("41", "Demo bidder C"),
    ("63", "Demo bidder D"),
];
const REMARKS: [&str; 5] = [
    "Good evening from the back row",
    "That one is in fine condition",
    "Too rich for me",
    "One more from me",
    "Going once…",
];
const REACTIONS: [&str; 4] = ["❤️", "😂", "😮", "⚡"];
const STEP: Duration = Duration::from_millis(900);
/// Steps without a change of the lot until fair warning, the hammer or the next lot.
const PATIENCE: u32 = 7;
/// The same while another clerk runs the sale.
const REST: u32 = 100;
const CLERK: &str = "Demo clerk";

/// What a demo bidder sends, as any client would.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
enum Sent<'a> {
    Bid { id: u64, lot: &'a str, amount: u64 },
    Chat { id: u64, text: &'a str },
    Vote { id: u64, poll: &'a str, choice: usize },
    Reaction { name: &'a str },
}

struct Demo {
    clerk: Clerk,
    /// The current lot's name and revision, and for how many steps they have stood.
    seen: (String, u64, u32),
}

/// Sells one lot after another, until the future is dropped.
pub(crate) async fn run(hub: Arc<Hub>, room: StreamName) {
    let clerk = Clerk { hub, room, name: CLERK.to_owned(), key: None, proof: Vec::new() };
    let mut demo = Demo { clerk, seen: Default::default() };
    let mut last_error = None;
    loop {
        let error = demo.step().await.err();
        if let Some(error) = error.as_ref().filter(|_| error != last_error) {
            tracing::warn!(%error, "the demo's sale waits");
        }
        last_error = error;
        tokio::time::sleep(STEP).await;
    }
}

/// A visitor or another clerk may have come first, which is part of the show.
fn unless_overtaken(signed: Signed) -> Result<(), Refused> {
    match signed.receipt.outcome {
        Err(refusal @ Refusal::Full) => Err(refusal.into()),
        _ => Ok(()),
    }
}

impl Demo {
    async fn step(&mut self) -> Result<(), Refused> {
        let sale: SaleView = match self.clerk.query(&Query::Terms).await {
            Err(refused) if refused.is(Reason::NotFound) => return self.begin().await,
            sale => sale?,
        };
        let Some(name) = sale.current else { return self.open_next().await };
        let query = Query::Lot { name: name.clone(), as_clerk: false };
        let lot: SaleLotView = self.clerk.query(&query).await?;
        let is_unchanged = (&name, lot.revision) == (&self.seen.0, self.seen.1);
        self.seen = (name, lot.revision, if is_unchanged { self.seen.2 + 1 } else { 0 });
        let has_colleague = self.clerk.last_clerk().is_some_and(|name| name != CLERK);
        if self.seen.2 < if has_colleague { REST } else { PATIENCE } {
            return self.take_part(&lot, has_colleague).await;
        }
        let command = match (lot.outcome, lot.warning) {
            (Some(_), _) => return self.open_next().await,
            (None, false) => LotCommand::Warn,
            (None, true) => LotCommand::Close { seen: lot.bid, buyer: None },
        };
        unless_overtaken(self.clerk.on_lot(lot.lot, command).await?)
    }

    async fn begin(&self) -> Result<(), Refused> {
        let terms = Terms {
            title: Some("Demo sale".to_owned()),
            currency: "EUR".to_owned(),
            increments: Increments::usual(2),
            extend_by_ms: 0,
            premium: PremiumBand::new(0, 20.0).into_iter().collect(),
            ..Terms::default()
        };
        self.clerk.command(Command::Terms(terms)).await?.receipt.outcome?;
        self.open_next().await
    }

    async fn open_next(&self) -> Result<(), Refused> {
        let (hub, room) = (&self.clerk.hub, &self.clerk.room);
        let (state, _) = hub.describe(room).await.map_err(Refused::unavailable)?;
        let all = state["lots"].as_array().map_or(&[][..], Vec::as_slice);
        let waits = |lot: &&Value| lot["state"] == "waiting" && lot.get("revision").is_some();
        let mut waiting = all.iter().filter(waits).filter_map(|lot| lot["lot"].as_str());
        let next = waiting.next().map(str::to_owned);
        let numbers = all.iter().filter_map(|lot| lot["lot"].as_str()?.parse::<u32>().ok());
        let more = lots::catalogue(u64::from(numbers.max().unwrap_or(0)) + 1);
        if waiting.count() < more.len() / 2 {
            match self.clerk.list(&more, false).await?.receipt.outcome {
                Err(Refusal::Sale(SaleRefusal::TooManyLots)) => {
                    return hub.delete_room(room, true).await;
                }
                outcome => drop(outcome?),
            }
            // One lot in two has a commission bid.
            for (listing, (paddle, _)) in more.iter().step_by(2).zip(BIDDERS) {
                let amount = listing.estimate_low;
                self.take_bid(&listing.lot, (paddle, Source::Max), amount).await?;
            }
        }
        let lot = next.unwrap_or_else(|| more[0].lot.clone());
        unless_overtaken(self.clerk.on_lot(lot.clone(), LotCommand::Open).await?)?;
        let choices = ["Clocks", "Furniture", "Cameras"].map(str::to_owned).into();
        let question = "What should the next sale have more of?".to_owned();
        hub.perform(room, "", Action::PutPoll { poll: lot, question, choices }).await.map(drop)
    }

    async fn take_bid(
        &self,
        lot: &str,
        (paddle, source): (&str, Source),
        amount: Option<u64>,
    ) -> Result<(), Refused> {
        let (id, lot, paddle) = (crate::hub::random_id()?, lot.to_owned(), paddle.to_owned());
        let bid =
            Bid { id, lot, paddle, amount, source, shown: None, currency: None, identity: None };
        unless_overtaken(self.clerk.command(Command::Bid(bid)).await?)
    }

    /// One of the bidders bids, chats, votes or reacts.
    async fn take_part(&self, lot: &SaleLotView, has_colleague: bool) -> Result<(), Refused> {
        let mut dice = [0_u8; 3];
        aws_lc_rs::rand::fill(&mut dice).map_err(|_| Refused::invalid("no random numbers"))?;
        let [who, what, which] = dice.map(usize::from);
        let (paddle, name) = BIDDERS[who % BIDDERS.len()];
        let id = self.clerk.hub.now();
        // The bidders give up at the high estimate, so that a visitor can win.
        let is_wanted = lot.outcome.is_none() && Some(lot.minimum) <= lot.estimate_high;
        let message = match what % 10 {
            0 if is_wanted && !has_colleague => {
                return self.take_bid(&lot.lot, (FLOOR, Source::Floor), Some(lot.minimum)).await;
            }
            0..=3 if is_wanted => Sent::Bid { id, lot: &lot.lot, amount: lot.minimum },
            4 => Sent::Chat { id, text: REMARKS[which % REMARKS.len()] },
            5 => Sent::Vote { id, poll: &lot.lot, choice: which % 3 },
            _ => Sent::Reaction { name: REACTIONS[which % REACTIONS.len()] },
        };
        let (room, subject) = (self.clerk.room.clone(), Some(paddle.to_owned()));
        let client = Client { room, subject, rights: RoomRights::PARTICIPANT, address: None };
        let identity = Identity { name: Some(name.to_owned()), ..Identity::default() };
        // Being outbid, or voting twice, is part of the show.
        let visitor = Visitor { identity, ..client.into() };
        self.clerk.hub.intake.handle(&visitor, &to_json(&message).to_string(), None).await;
        Ok(())
    }
}
