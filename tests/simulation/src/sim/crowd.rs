//! Large clusters in virtual time: hundreds of relays run the real feed, admission, leases and rooms.
//!
//! Calls, bytes and steps are counted, and work takes no time. Raft is a delay, and nothing is lost but
//! an origin: the other simulations have the faults. Each viewer is admitted and votes for itself, and
//! one listener at each relay stands for all that listen there.
//!
//! The gate runs small ones. `tests/run long crowd` runs them at full size.

mod counts;
mod final_match;
mod node;
mod platform;
mod world;

use std::time::Duration;

use headwater_access::RoomRights;
use headwater_media::StreamName;
use headwater_room::hub::{Client, Hub};
use serde_json::Value;
use tokio::time::sleep;

/// A size of the run, which a long run sets.
fn size(variable: &str, in_the_gate: u64) -> u64 {
    std::env::var(variable).map_or(in_the_gate, |value| value.parse().unwrap())
}

fn name(stream: &str) -> StreamName {
    StreamName::parse(stream).unwrap()
}

/// Sends a message, again while its outcome is unknown, as the library does.
async fn send(hub: &Hub, (room, subject): (&StreamName, String), message: &Value) -> Value {
    let rights = RoomRights::PARTICIPANT;
    let client = Client { room: room.clone(), subject: Some(subject), rights, address: None };
    loop {
        let answer = hub.handle(&client, &message.to_string(), None).await;
        if answer["reason"] != "unavailable" {
            return answer;
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// The value that `share` of them do not exceed.
fn quantile<T: Copy + PartialOrd>(values: &mut [T], share: f64) -> T {
    values.sort_by(|a, b| a.partial_cmp(b).unwrap());
    values[((values.len() - 1) as f64 * share).ceil() as usize]
}

/// Prints the figures, and writes them to the file that `CROWD_FIGURES` names.
fn report(figures: &Value) {
    println!("{figures:#}");
    if let Ok(file) = std::env::var("CROWD_FIGURES") {
        std::fs::write(file, format!("{figures:#}\n")).unwrap();
    }
}
