//! An auction during the faults: no acknowledged bid may be lost, doubled or reordered.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use headwater_room::rules::{Action, Applied, Line, LotTerms, Operation, Receipt, Rooms};
use parking_lot::Mutex;
use serde_json::Value;

use super::Rng;
use super::world::World;
use headwater_cluster::application::Application;
use headwater_cluster::command::{Answer, Command};
use headwater_cluster::id::WallTime;

/// The real rules. The log is part of the state here, in place of a file.
#[derive(Default)]
pub(super) struct Auction(Mutex<(Rooms, String)>);

impl Application for Auction {
    fn apply(&self, now: WallTime, batch: &[u8]) -> Vec<u8> {
        let (rooms, log) = &mut *self.0.lock();
        let (answer, lines) = rooms.apply_encoded(now.0, batch);
        log.extend(lines.into_iter().map(|Line { text, .. }| text));
        answer
    }

    fn leader_changed(&self) {
        self.0.lock().0.leader_changed();
    }

    fn snapshot(&self) -> Vec<u8> {
        postcard::to_vec(&*self.0.lock()).unwrap()
    }

    fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        *self.0.lock() = if snapshot.is_empty() {
            Default::default()
        } else {
            postcard::from_bytes(snapshot).unwrap()
        };
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A bid that was answered: its id, when it was first sent and answered, and its receipt.
pub(super) type Answered = (String, u64, u64, Receipt);

/// Bids once, and repeats the bid at any node until it has two receipts, which must agree.
pub(super) async fn bid(world: Arc<World>, id: u64, mut rng: Rng) {
    let operation = |subject: &str, id: &str, action| Operation {
        room: "sale".into(),
        subject: subject.into(),
        id: id.into(),
        action,
    };
    let batch = [
        operation("", "open", Action::PutLot { lot: "1".into(), terms: LotTerms::default() }),
        operation(
            "bidder",
            &id.to_string(),
            Action::Bid { lot: "1".into(), amount: id, shown: None },
        ),
    ];
    let (batch, sent, mut receipts) = (postcard::to_vec(&batch[..]).unwrap(), world.ticks(), 0);
    while receipts < 2 {
        tokio::time::sleep(Duration::from_millis(rng.range(1, 40))).await;
        let running = world.running();
        let Some(process) = running.get(rng.range(0, running.len() as u64) as usize).copied()
        else {
            continue;
        };
        let command = Command::Batch { now: world.wall(process), batch: batch.clone().into() };
        if let Some((_, Answer::Applied(answer))) = world.propose(process, &command, &mut rng).await
        {
            let receipt = postcard::from_bytes::<Applied>(&answer).unwrap().receipts.remove(1);
            world.ledger.lock().bids.push((id.to_string(), sent, world.ticks(), receipt));
            receipts += 1;
        }
    }
}

/// Checks the receipts against a replica that has applied everything.
pub(super) fn check(auction: &Auction, answered: &[Answered]) -> Result<(), String> {
    let log = auction.0.lock().1.clone();
    let entries: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for (id, sent, _, receipt) in answered {
        let logged: Vec<_> = entries
            .iter()
            .filter(|entry| entry["id"] == *id)
            .map(|entry| entry["hash"].clone())
            .collect();
        let promised: Vec<_> =
            receipt.outcome.iter().map(|(_, hash)| Value::from(hash.to_string())).collect();
        if logged != promised || answered.iter().any(|other| other.0 == *id && other.3 != *receipt)
        {
            return Err(format!("bid {id} got {receipt:?}, and the log has {logged:?}"));
        }
        let seq = |receipt: &Receipt| receipt.outcome.ok().map(|(seq, _)| seq);
        let overtaken = |other: &&Answered| {
            other.2 < *sent && seq(receipt).is_some() && seq(&other.3) > seq(receipt)
        };
        if let Some(earlier) = answered.iter().find(overtaken) {
            return Err(format!(
                "bid {id} is logged before bid {}, which was answered before it was sent",
                earlier.0
            ));
        }
    }
    Ok(())
}
