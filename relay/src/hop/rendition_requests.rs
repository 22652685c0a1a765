//! Carries the viewers' demand for transcoded renditions up the tree, to the stream's owner.

use std::time::Duration;

use headwater_media::{Broadcast, RenditionRequest};

use super::control::ControlWriter;
use super::now;
use crate::wire::{WantedRendition, encode_rendition_request};

/// How often requests are renewed at the parent.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// No subscription has this id. A request for it says that the child asks for transcoded audio too.
pub(super) const ASKS_FOR_AUDIO: u64 = 0;

/// The child's end: sends the requests for `broadcast`, which is subscription `id`, until the hop ends.
pub(super) async fn forward(broadcast: Broadcast, id: u64, control: ControlWriter) {
    let mut requests = broadcast.watch_rendition_requests();
    loop {
        let now = now();
        let wanted = broadcast.rendition_requests(now).into_iter().map(|request| {
            let RenditionRequest { name, at, backlog } = request;
            WantedRendition { name, age: now.saturating_duration_since(at), backlog }
        });
        let wanted: Vec<_> = wanted.collect();
        if wanted.is_empty() {
            requests.changed().await;
        } else if control.send_encoded(encode_rendition_request(id, &wanted)).is_ok() {
            // Either way the requests are sent again.
            let _ = tokio::time::timeout(RENEWAL_INTERVAL, requests.changed()).await;
        } else {
            return;
        }
    }
}

/// The parent's end. Requests keep their age, so that they expire on all nodes at once.
pub(super) fn record(broadcast: &Broadcast, wanted: Vec<WantedRendition>) {
    for WantedRendition { name, age, backlog } in wanted {
        if let Some(at) = now().checked_sub(age) {
            broadcast.request_rendition(RenditionRequest { name, at, backlog });
        }
    }
}
