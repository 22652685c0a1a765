//! One day in a room, held against what the last release wrote and said for it.
//!
//! `bytes.txt` has what is stored or passed between nodes, of which no byte may change. `messages.txt`
//! has what clients get, which may gain members. Neither file is ever edited: a new format gets a new day.

mod day;
mod script;

use serde_json::Value;

use self::script::Script;

/// Whether `found` has every member of `released`, with the same value.
fn keeps(found: &Value, released: &Value) -> bool {
    match (found, released) {
        (Value::Object(found), Value::Object(released)) => released
            .iter()
            .all(|(name, value)| found.get(name).is_some_and(|member| keeps(member, value))),
        (Value::Array(found), Value::Array(released)) => {
            let mut pairs = found.iter().zip(released);
            found.len() == released.len() && pairs.all(|(found, released)| keeps(found, released))
        }
        _ => found == released,
    }
}

async fn played() -> Script {
    let mut script = Script::start().await;
    day::play(&mut script).await;
    script
}

#[tokio::test(start_paused = true)]
async fn batches_entries_snapshots_and_calls_keep_their_bytes() {
    let found = played().await.bytes;
    let released: Vec<_> = include_str!("bytes.txt").lines().collect();
    for (line, (found, released)) in (1..).zip(found.iter().zip(&released)) {
        assert!(
            found == released,
            "a stored format has changed, so released data would no longer open. Leave bytes.txt as it \
             is, and see \"To add a member to a lot\" in docs/ARCHITECTURE.md.\n\
             line {line} was {released}\nand is now {found}"
        );
    }
    assert_eq!(found.len(), released.len());
}

#[tokio::test(start_paused = true)]
async fn answers_and_messages_keep_their_members() {
    let found = played().await.messages;
    let released: Vec<_> = include_str!("messages.txt").lines().collect();
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    for (found, released) in found.iter().zip(&released) {
        assert!(keeps(&parse(found), &parse(released)), "{released}\nhas become\n{found}");
    }
    assert_eq!(found.len(), released.len());
}
