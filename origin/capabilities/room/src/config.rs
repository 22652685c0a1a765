//! `[rooms]`.

use headwater_access::StreamGlob;
use headwater_config::{ByteSize, Findings, HttpUrl, Schema, Tree, section};

section! {
    /// Bids, chat, polls and reactions.
    Rooms ["rooms"] {
        /// Listeners on this node, in all rooms.
        listeners: u32 = 20_000, in (0, 10_000_000);
        /// Of those, with one subject. Never more than a quarter of `listeners`.
        subject_listeners: u32 = 1_000, in (1, 10_000_000);
        /// The percentage of `listeners` that one client address may hold. This machine may hold all.
        address_share: u32 = 25, in (1, 100);
        /// Log entries that may wait in memory while an origin cannot write its rooms' files. Then
        /// bids are answered with `unavailable`.
        unwritten: u32 = 50_000, in (1, 1_000_000);
        /// Rooms that have listeners or recent messages on this node. Set it alike on all nodes.
        open_rooms: u32 = 100_000, in (1, 10_000_000);
        /// Memory for the recent messages of all rooms. Beyond it the longest histories are shortened.
        history: ByteSize = ByteSize::mib(256);
        /// Size of the catalogues of all sales, each lot counting as its texts and 700 bytes. Beyond it no
        /// catalogue is taken. An origin needs four times as much memory. Set it alike on all origins.
        catalogues: ByteSize = ByteSize::mib(2_048);
        /// Messages per second and subject, each for bids and votes, for chat, for reactions, and for reads
        /// of a sale's catalogue and log; ten seconds' worth may come at once. 0: no limit.
        subject_rate: u32 = 10;
        /// Messages per second and client address. 0: no limit.
        address_rate: u32 = 200;
        /// Chat messages and questions per second in one room, in the whole cluster. The excess is refused
        /// with a time to wait. Origins apply it. 0: no limit.
        chat_rate: u32 = 50;
        /// URL of your word filter, which is asked about each chat message and question.
        filter: Option<HttpUrl> = None;
        /// Patterns of the streams in whose rooms clients without credentials may chat and bid under any
        /// name. For trying things out.
        guests: Vec<StreamGlob> = Vec::new();
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &["rooms."] };

fn add(config: &mut Tree) {
    config.add_section(Rooms::default());
}

fn check(config: &Tree, findings: &mut Findings) {
    let rooms = config.section::<Rooms>();
    findings.warn_if(
        config.takes_credentials() && !rooms.guests.is_empty(),
        "rooms.guests",
        "lets clients without credentials chat and bid under any name: remove it after trying things \
         out",
    );
    findings.plain_http("rooms.filter", rooms.filter.as_ref(), "can read the chat");
    findings.warn_if(
        rooms.listeners != Rooms::default().listeners
            && rooms.listeners > config.limits.http_connections,
        "rooms.listeners",
        "cannot be reached, since each listener also counts against limits.http_connections",
    );
    findings.patterns("rooms.guests", &rooms.guests);
}
