//! Selects the network path for a viewer's media or a publisher's RTCP, and follows address
//! changes.

use std::time::Duration;

use str0m::Input;

use super::{Now, Out, Outgoing, Peer, Role, State};
use crate::consent::{Names, Way};
use crate::egress::Path;

/// Time without RTCP after which a viewer's path is taken from ICE again. Audio-only reports arrive
/// every 2.5 to 7.5 s.
const REPORTS_AWAITED: Duration = Duration::from_secs(10);
/// Time without media after which a publisher's path is taken from ICE again.
const MEDIA_AWAITED: Duration = Duration::from_secs(1);

impl Peer {
    /// Switches to this path. A connected viewer on UDP must first answer a consent check there.
    pub(super) fn go(&mut self, way: Way, now: Now, out: &mut Out<'_>) {
        if self.is_half_open() {
            self.consent.shake(way);
        } else if !way.0 && self.is_viewer() && self.path != Some(way) {
            return self.ask(way, now, out);
        }
        self.path = Some(way);
    }

    /// Sends a consent check.
    fn ask(&mut self, way: Way, now: Now, out: &mut Out<'_>) {
        let (tcp, destination) = way;
        let (theirs, password) = self.offer.credentials();
        let names = Names { ours: &self.etag, theirs, password };
        if let Some(asked) = self.consent.ask(way, &names, &self.crypto, now.instant) {
            out.engine.push(Outgoing { tcp, destination, contents: asked.into() });
        }
    }

    /// Follows the peer to the source of an authenticated packet, whatever ICE has selected.
    pub(super) fn follow(&mut self, way: Way, now: Now, out: &mut Out<'_>) {
        if self.is_viewer() || way.0 || self.path == Some(way) {
            self.go(way, now, out);
        } else {
            self.ask(way, now, out);
        }
        if self.path == Some(way) {
            self.reported = Some(now.instant);
        }
    }

    /// Whether authenticated packets have confirmed the path, which overrides ICE's selection.
    pub(super) fn is_found(&self, now: Now) -> bool {
        self.reported.is_some_and(|at| self.is_viewer() || now.instant < at + MEDIA_AWAITED)
    }

    /// While a viewer has no verified path, sends consent checks to the most likely one.
    pub(super) fn seek(&mut self, now: Now, out: &mut Out<'_>) {
        if self.is_lost()
            && let Some(way) = self.consent.sought()
        {
            self.go(way, now, out);
        }
    }

    pub(super) fn is_lost(&self) -> bool {
        self.path.is_none() && self.state == State::Connected && self.is_viewer()
    }

    /// Whether the path was confirmed within [`REPORTS_AWAITED`].
    pub(super) fn is_followed(&self, now: Now) -> bool {
        self.reported.is_some_and(|at| now.instant < at + REPORTS_AWAITED)
    }

    /// Finds out whether ICE has selected a new path, after a check from another address.
    pub(super) fn look_for_path(&mut self, now: Now, out: &mut Out<'_>) {
        if let Role::Viewer(viewer) = &mut self.role
            && viewer.probe_path(&mut self.rtc, now)
        {
            self.reported = None;
            self.input(Input::Timeout(now.instant), now, out);
        }
    }

    pub(crate) fn path(&self) -> Option<Way> {
        self.path
    }

    /// The path for media, while connected.
    pub(super) fn media_path(&self, out: &Out<'_>) -> Option<Path> {
        let (tcp, destination) = self.path.filter(|_| self.state == State::Connected)?;
        Some(Path { tcp, destination, from: (out.from)(tcp, destination) })
    }
}
