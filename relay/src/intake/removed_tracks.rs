//! Removes tracks from a stream, after a grace period when a new owner lacks them.

use headwater_media::{Epoch, GroupHeader, WallTime};

use super::Intake;
use super::track::LocalTrack;

/// How long to keep a track that only the previous owner had: a publisher announces its tracks one
/// by one, and audio in a further codec is transcoded only on demand. An owner waits as long for
/// its publisher's tracks.
const GRACE_MICROS: i64 = 5_000_000;

/// How long the newest owner has been publishing, by the wall times of its groups.
#[derive(Default)]
pub(super) struct OwnerAge {
    epoch: Epoch,
    micros: i64,
    began: WallTime,
}

impl OwnerAge {
    fn note(&mut self, header: &GroupHeader) {
        if header.epoch > self.epoch {
            *self = Self { epoch: header.epoch, micros: 0, began: header.wall };
        }
        self.micros = self.micros.max(header.wall.micros_since(self.began));
    }

    fn is_new(&self, epoch: Epoch) -> bool {
        epoch > self.epoch || self.micros < GRACE_MICROS
    }
}

impl Intake {
    /// Whether the owner of `epoch` may still add a track that it lacks: its viewers must not lose
    /// it.
    pub(super) fn may_return(&self, local: &LocalTrack, epoch: Epoch) -> bool {
        self.owner_age.is_new(epoch) && local.is_older_than(epoch)
    }

    /// Takes the parent's planned renditions. The previous owner's stay while one of their tracks does.
    pub(super) fn update_renditions(&self) {
        let Some(sub) = &self.subscription else { return };
        let broadcast = self.broadcast.borrow();
        let is_kept = |local: &LocalTrack| {
            self.may_return(local, sub.epoch) && broadcast.rendition(local.name.as_str()).is_some()
        };
        if !sub.renditions.is_empty() || !self.local_tracks.iter().any(is_kept) {
            broadcast.plan_renditions(sub.renditions.clone());
        }
    }

    /// Notes a new group, and removes tracks whose grace period is over.
    pub(super) fn note_group(&mut self, header: &GroupHeader) {
        self.owner_age.note(header);
        let Some(sub) = &self.subscription else { return };
        let is_listed =
            |local: &LocalTrack| sub.tracks.iter().any(|track| track.name == local.name);
        let is_expired = |local: &&LocalTrack| {
            local.is_older_than(sub.epoch)
                && !is_listed(local)
                && !self.may_return(local, sub.epoch)
        };
        let gone: Vec<_> =
            self.local_tracks.iter().filter(is_expired).map(|local| local.name.clone()).collect();
        if !gone.is_empty() {
            self.retain_tracks(|local| !gone.contains(&local.name));
            self.update_renditions();
        }
    }

    /// Removes all tracks except those that `keep` accepts.
    pub(super) fn retain_tracks(&mut self, keep: impl Fn(&LocalTrack) -> bool) {
        let broadcast = self.broadcast.borrow().clone();
        for mut local in self.local_tracks.extract_if(.., |local| !keep(local)) {
            if let Some(last) = local.last() {
                self.removed.retain(|(name, _)| *name != local.name);
                if self.removed.len() >= self.limits.tracks {
                    self.removed.remove(0);
                }
                self.removed.push((local.name.clone(), last));
            }
            local.finish();
            broadcast.remove_track(&local.name);
        }
    }
}
