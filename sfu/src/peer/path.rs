//! Selects the network path for a viewer's media or a publisher's RTCP, and follows address
//! changes.

use std::time::Duration;

use str0m::Input;

use super::{Out, Outgoing, Peer, Role, State};
use crate::consent::{Credentials, Remote};
use crate::egress::Path;
use crate::now::Now;

/// Time without RTCP after which a viewer's path is taken from ICE again. Audio-only reports arrive
/// every 2.5 to 7.5 s.
const RTCP_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without media after which a publisher's path is taken from ICE again.
const MEDIA_TIMEOUT: Duration = Duration::from_secs(1);

impl Peer {
    /// Switches to this path. A connected viewer on UDP must first answer a consent check there.
    pub(super) fn use_path(&mut self, remote: Remote, now: Now, out: &mut Out<'_>) {
        if self.is_half_open() {
            self.consent.record_handshake(remote);
        } else if !remote.0 && self.is_viewer() && self.path != Some(remote) {
            return self.send_consent_check(remote, now, out);
        }
        self.path = Some(remote);
    }

    /// Sends a consent check.
    fn send_consent_check(&mut self, remote: Remote, now: Now, out: &mut Out<'_>) {
        let (tcp, destination) = remote;
        let (theirs, password) = self.offer.credentials();
        let credentials = Credentials { ours: &self.etag, theirs, password };
        if let Some(request) = self.consent.check(remote, &credentials, &self.crypto, now.instant) {
            out.engine.push(Outgoing { tcp, destination, contents: request.into() });
        }
    }

    /// Follows the peer to the source of an authenticated packet, whatever ICE has selected.
    pub(super) fn follow(&mut self, remote: Remote, now: Now, out: &mut Out<'_>) {
        if self.is_viewer() || remote.0 || self.path == Some(remote) {
            self.use_path(remote, now, out);
        } else {
            self.send_consent_check(remote, now, out);
        }
        if self.path == Some(remote) {
            self.confirmed_at = Some(now.instant);
        }
    }

    /// Whether authenticated packets have confirmed the path, which overrides ICE's selection.
    pub(super) fn is_path_confirmed(&self, now: Now) -> bool {
        self.confirmed_at.is_some_and(|at| self.is_viewer() || now.instant < at + MEDIA_TIMEOUT)
    }

    /// While a viewer has no verified path, sends consent checks to the most likely one.
    pub(super) fn retry_consent(&mut self, now: Now, out: &mut Out<'_>) {
        if self.needs_path()
            && let Some(remote) = self.consent.candidate()
        {
            self.use_path(remote, now, out);
        }
    }

    pub(super) fn needs_path(&self) -> bool {
        self.path.is_none() && self.state == State::Connected && self.is_viewer()
    }

    /// Whether the path was confirmed within [`RTCP_TIMEOUT`].
    pub(super) fn is_path_fresh(&self, now: Now) -> bool {
        self.confirmed_at.is_some_and(|at| now.instant < at + RTCP_TIMEOUT)
    }

    /// Finds out whether ICE has selected a new path, after a check from another address.
    pub(super) fn probe_ice_path(&mut self, now: Now, out: &mut Out<'_>) {
        if let Role::Viewer(viewer) = &mut self.role
            && viewer.probe_path(&mut self.rtc, now)
        {
            self.confirmed_at = None;
            self.input(Input::Timeout(now.instant), now, out);
        }
    }

    pub(crate) fn path(&self) -> Option<Remote> {
        self.path
    }

    /// The path for media, while connected.
    pub(super) fn media_path(&self, out: &Out<'_>) -> Option<Path> {
        let (tcp, destination) = self.path.filter(|_| self.state == State::Connected)?;
        Some(Path { tcp, destination, from: (out.from)(tcp, destination) })
    }
}
