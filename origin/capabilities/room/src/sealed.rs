//! Messages in a room's feed that only one bidder, or only the clerks, can read.
//!
//! They pass every node of the tree. A node gets a key from an origin only for a client of its own.

use headwater_sale::to_json;
use serde::Deserialize;
use serde_json::Value;

use crate::cursor::Position;
use crate::feed::{Effect, Message};
use crate::message::Notice;
use crate::secret::Secret;

/// Precedes an envelope's last member. No other message has it, so listeners need not parse any.
const ADDRESS: &str = ",\"to\":\"";
const ADDRESS_BYTES: usize = ADDRESS.len() + crate::secret::TAG_DIGITS + "\"}".len();

fn number_of(Position { run, number }: Position) -> u128 {
    (u128::from(run) << 48) ^ u128::from(number)
}

/// The message at `position` that carries `notice` to the holders of `key`.
pub(crate) fn envelope(key: Secret, position: Position, notice: &Notice) -> Notice<'static> {
    let encrypted = key.encrypt(number_of(position), to_json(notice).to_string());
    Notice::Sealed { encrypted, to: key.tag() }
}

/// The tag of the key that opens a message, if it is an envelope.
pub(crate) fn addressee(message: &Message) -> Option<&str> {
    let text = (message.effect == Effect::Passing).then_some(&message.text)?;
    let end = text.get(text.len().checked_sub(ADDRESS_BYTES)?..)?;
    end.strip_prefix(ADDRESS)?.strip_suffix("\"}")
}

/// What an envelope carries, and its `time`.
pub(crate) fn open(key: Secret, message: &Message) -> Option<(Value, u64)> {
    #[derive(Deserialize)]
    struct Envelope {
        encrypted: String,
        time: u64,
    }
    let envelope: Envelope = serde_json::from_str(&message.text).ok()?;
    let carried = key.decrypt(number_of(message.cursor.position), &envelope.encrypted)?;
    Some((carried, envelope.time))
}
