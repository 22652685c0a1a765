//! Brings a `[[drm]]` into force that has appeared while its stream was live, as by a rolling restart.
//!
//! A broadcast is packaged as it began, and its addresses must keep their bytes. So a node that
//! packages a protected stream in the clear has the owner end the broadcast; the next is encrypted.

use headwater_context::Context;
use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_live::sessions::Role;
use headwater_live::streams::Streams;
use headwater_media::{BroadcastState, Epoch, StreamName, tick};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::ContentKeys;
use crate::rules::Protection;

const INTERVAL: Duration = Duration::from_secs(1);

/// How this node packages its broadcasts.
#[derive(Default)]
pub(crate) struct Packaged {
    broadcasts: Mutex<HashMap<StreamName, Began>>,
    streams: OnceLock<Streams>,
}

struct Began {
    protection: Protection,
    /// Whether the owner has agreed to end it. A node interrupts a broadcast only once.
    is_ending: bool,
}

impl Packaged {
    pub(crate) fn begin(&self, stream: &StreamName, protection: Protection) {
        self.broadcasts.lock().insert(stream.clone(), Began { protection, is_ending: false });
    }
}

/// Asks a stream's owner to end its broadcast, if that is still in this epoch.
#[derive(Serialize, Deserialize)]
pub(crate) struct EndRequest {
    end: StreamName,
    epoch: u64,
}

/// What differs between the protection with which a broadcast `began` and the rules `now`.
fn difference(began: &Protection, now: &Protection) -> Option<&'static str> {
    use Protection::{Clear, Encrypted, Unknown};
    Some(match (began, now) {
        (Clear, Encrypted(_)) => {
            "this node serves and records the stream in the clear, since the broadcast began before \
             its [[drm]]: if the owner does not end it, stop the publisher until the stream has ended"
        }
        (Clear, Unknown(_)) => {
            "this node serves and records the stream in the clear, although a [[drm]] that it cannot \
             read may protect it: its next broadcast is refused"
        }
        (Unknown(_), Clear | Encrypted(_)) => {
            "this node refuses the stream until its next broadcast, since it could not read a [[drm]] \
             when this one began"
        }
        (Encrypted(_), Clear | Encrypted(_)) if began != now => {
            "the stream's [[drm]] has changed: this node encrypts as before until the next broadcast"
        }
        _ => return None,
    })
}

impl ContentKeys {
    /// The stream's rules that cannot be read, or are not in force on this node.
    pub(crate) fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let (mut warnings, now) = (self.rules.warnings(stream), self.rules.protection_of(stream));
        let broadcasts = self.packaged.broadcasts.lock();
        let began = broadcasts.get(stream);
        warnings
            .extend(began.and_then(|began| difference(&began.protection, &now)).map(Into::into));
        warnings
    }

    /// Runs until it is dropped.
    pub(crate) async fn enforce(&self, context: &Context) {
        self.packaged.streams.get_or_init(|| context.streams.clone());
        let (mut changes, mut logged) = (context.streams.watch(), HashMap::new());
        loop {
            changes.mark_unchanged();
            if context.streams.is_empty() && logged.is_empty() && changes.changed().await.is_err() {
                return;
            }
            tick::next(INTERVAL).await;
            self.packaged
                .broadcasts
                .lock()
                .retain(|stream, _| context.packager.get(stream).is_some());
            let before: HashMap<_, Vec<String>> = std::mem::take(&mut logged);
            let mut requests = Vec::new();
            for broadcast in context.streams.list() {
                let (stream, warnings) = (broadcast.name(), self.warnings(broadcast.name()));
                let known = before.get(stream).map_or(&[][..], Vec::as_slice);
                for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
                    tracing::error!(%stream, "{warning}");
                }
                logged.insert(stream.clone(), warnings);
                if let Protection::Encrypted(terms) = self.rules.protection_of(stream) {
                    requests.extend(self.end_request(context, stream));
                    if !terms.clear_webrtc {
                        end_clear_sessions(context, stream);
                    }
                }
            }
            join_all(requests.iter().map(|request| self.ask_owner(request))).await;
        }
    }

    /// For a protected stream that this node does not encrypt.
    fn end_request(&self, context: &Context, stream: &StreamName) -> Option<EndRequest> {
        // In this order, `began` is that of `renditions`: they have none before it is noted, and
        // their broadcast ends before it is replaced.
        let renditions = context.packager.get(stream).filter(|found| !found.list().is_empty())?;
        let is_wrong = self.packaged.broadcasts.lock().get(stream).is_some_and(|began| {
            !began.is_ending && !matches!(began.protection, Protection::Encrypted(_))
        });
        let broadcast = renditions.broadcast();
        if !is_wrong || broadcast.state() == BroadcastState::Ended {
            return None;
        }
        let tracks = broadcast.tracks();
        let epochs = tracks.iter().filter_map(|track| Some(track.newest()?.header().epoch));
        Some(EndRequest { end: stream.clone(), epoch: epochs.max()?.0 })
    }

    async fn ask_owner(&self, request: &EndRequest) {
        let (stream, view) = (&request.end, self.cluster.view().borrow().clone());
        let Some(owner) = view.stream(stream).and_then(|record| record.owner()) else { return };
        let ended = match owner.node == self.cluster.node() {
            true => self.end_broadcast(request),
            false => self.call(owner.node, request).await,
        };
        if let Err(why) = ended {
            return tracing::debug!(%stream, why, "the owner has not ended a clear broadcast yet");
        }
        if let Some(began) = self.packaged.broadcasts.lock().get_mut(stream) {
            began.is_ending = true;
        }
    }

    /// A relay's own `[[drm]]` ends nothing: the owner must know the rule.
    pub(crate) fn end_broadcast(&self, request: &EndRequest) -> Result<(), String> {
        let (stream, epoch) = (&request.end, Epoch(request.epoch));
        if !matches!(self.rules.protection_of(stream), Protection::Encrypted(_)) {
            return Err("the owner knows no [[drm]] for this stream".to_owned());
        }
        if !self.packaged.streams.get().is_some_and(|streams| streams.end(stream, epoch)) {
            return Err("the node does not own this epoch of the stream".to_owned());
        }
        tracing::warn!(%stream, "ended a broadcast that began before its [[drm]]: it is encrypted once its publisher reconnects");
        Ok(())
    }
}

/// Ends the WebRTC and SRT sessions that began before the stream was protected.
fn end_clear_sessions(context: &Context, stream: &StreamName) {
    if context.sessions.viewers(stream) == 0 {
        return;
    }
    for session in context.sessions.of(stream) {
        if session.info.role == Role::Viewer && context.sessions.kick(session.id) {
            tracing::info!(%stream, session = %session.id, "ended a session without DRM");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::Terms;
    use headwater_context::shared_map::Unreadable;

    #[test]
    fn every_broadcast_that_is_not_packaged_by_the_rules_has_a_warning() {
        let unknown = Protection::Unknown(Unreadable::logged("a rule".into(), "it is new"));
        let first = Protection::Encrypted(Terms::closed());
        let second = Protection::Encrypted(Terms { clear_webrtc: true, ..Terms::closed() });
        let all = [Protection::Clear, first, second, unknown.clone()];
        for (began, now) in all.iter().flat_map(|began| all.iter().map(move |now| (began, now))) {
            let stays_encrypted = matches!(began, Protection::Encrypted(_)) && *now == unknown;
            let warning = difference(began, now);
            assert_eq!(warning.is_none(), began == now || stays_encrypted, "{began:?}, {now:?}");
            let is_clear = *began == Protection::Clear && began != now;
            assert_eq!(warning.is_some_and(|text| text.contains("in the clear")), is_clear);
        }
    }
}
