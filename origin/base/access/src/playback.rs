//! A grant's limits where there is no live session: recordings, downloads, licences, thumbnails.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::IpAddr;

use headwater_media::{SessionId, StreamName};

use crate::gate::{Access, RECORDINGS};
use crate::identify::random;
use crate::leases::Lease;
use crate::question::{AccessRequest, Grant};
use crate::refusal::{Reason, Refusal};
use crate::shares::ClientId;
use crate::tickets::{Ticket, Tickets};

/// A client that may get a stream's recordings.
pub struct Viewer {
    request: AccessRequest,
    grant: Grant,
    /// The session that its pass stands for, if that is counted.
    lease: Option<Lease>,
    has_pass: bool,
}

impl Viewer {
    /// Whose share of the node's limits it uses; `address` is the client's.
    #[must_use]
    pub fn client(&self, address: IpAddr) -> ClientId {
        self.grant.client(address)
    }

    /// Whether anybody at any address may get the same.
    #[doc(hidden)]
    #[must_use]
    pub fn is_public(&self) -> bool {
        self.grant.public
    }

    /// Whether a pass would take one of its token's `max_sessions`.
    #[doc(hidden)]
    #[must_use]
    pub fn has_counted_sessions(&self) -> bool {
        self.grant.limits_sessions()
    }
}

#[doc(hidden)]
impl Access {
    /// Decides a request for recordings, by its pass if it has one.
    ///
    /// # Errors
    /// The refusal, which has been counted.
    pub async fn authorize_recordings(
        &self,
        request: AccessRequest,
        pass: Option<&str>,
    ) -> Result<Viewer, Refusal> {
        let request = request.for_recordings();
        let Some((stream, pass)) = request.stream.as_ref().zip(pass) else {
            let grant = self.authorize(&request).await?;
            return Ok(Viewer { request, grant, lease: None, has_pass: false });
        };
        let read = self.read_recording_pass(stream, pass).await;
        let (grant, lease) = read.inspect_err(|refusal| self.count_pass_refusal(refusal))?;
        Ok(Viewer { request, grant, lease, has_pass: true })
    }

    /// What a pass keeps of its grant, and its counted session.
    async fn read_recording_pass(
        &self,
        stream: &StreamName,
        pass: &str,
    ) -> Result<(Grant, Option<Lease>), Refusal> {
        let pass = self.check_pass_for(&format!("{stream}{RECORDINGS}"), stream, pass)?;
        let lease = pass.personal.map(|personal| personal.lease).filter(|lease| lease.max > 0);
        if let Some(lease) = lease {
            // Minutes of a recording could be fetched before the next renewal ends a surplus.
            self.tickets.confirm_player(lease).await?;
        }
        let grant = Grant {
            expires: Some(pass.expires),
            token: pass.personal.and_then(|personal| personal.token),
            max_sessions: lease.map(|lease| (lease.holder, lease.max)),
            ..Grant::default()
        };
        Ok((grant, lease))
    }

    /// The pass for a viewer's first playlist; `None` if the stream needs none.
    ///
    /// # Errors
    /// The token's `max_sessions` is reached.
    pub async fn start_playback(&self, viewer: &Viewer) -> Result<Option<String>, Refusal> {
        self.issue_recording_pass(&viewer.request, &viewer.grant).await
    }

    /// Like [`Self::start_playback`]; see [`Self::issue_pass_beside`].
    ///
    /// # Errors
    /// As there.
    pub async fn start_playback_beside(&self, viewer: &Viewer) -> Result<Option<String>, Refusal> {
        Self::check_recordings(&viewer.grant)?;
        self.issue_pass_for((RECORDINGS, true), &viewer.request, &viewer.grant).await
    }

    /// Checks a request for what lies below a first playlist.
    ///
    /// # Errors
    /// The viewer's sessions are counted, and it has no pass that stands for one.
    pub fn continue_playback(&self, viewer: &Viewer) -> Result<(), Refusal> {
        if viewer.has_pass || !viewer.grant.limits_sessions() {
            return Ok(());
        }
        let why = "a token with max_sessions must start at the recording's first playlist";
        Err(self.refuse(&viewer.request, Reason::NoRight.because(why)))
    }

    /// Opens the session of a download, which ends with the viewer's token or pass.
    ///
    /// # Errors
    /// A limit on sessions is reached.
    pub async fn start_download(&self, viewer: &Viewer) -> Result<Ticket, Refusal> {
        let Viewer { request, grant, lease, .. } = viewer;
        let opened = async {
            let id = SessionId::from_random(random()?);
            match lease {
                Some(lease) => {
                    Ok(self.tickets.issue(id, grant.clone(), Some(*lease), request, None))
                }
                None => self.open_session(id, grant.clone(), request, None).await,
            }
        };
        opened.await.map_err(|refusal| self.refuse(request, refusal))
    }

    /// Decides a request that shows media but is no session. With `max_sessions`, the client's
    /// address must have one of the token's sessions, or one must be free.
    ///
    /// # Errors
    /// The refusal, which has been counted.
    pub async fn authorize_beside_session(&self, request: &AccessRequest) -> Result<(), Refusal> {
        let grant = self.authorize(request).await?;
        let checked = self.check_session_slot(request, &grant).await;
        checked.map_err(|refusal| self.refuse(request, refusal))
    }

    /// Like [`Self::authorize_beside_session`], for a content key. Recordings may need any key, and
    /// the live stream only one that `is_live`.
    ///
    /// # Errors
    /// As there.
    pub async fn authorize_licence(
        &self,
        request: &AccessRequest,
        is_live: bool,
    ) -> Result<(), Refusal> {
        let for_recordings = request.clone().for_recordings();
        if !is_live {
            return self.authorize_beside_session(&for_recordings).await;
        }
        let policy = self.policy.load_full();
        let decided = Box::pin(async {
            let grant = match self.decide(&policy, request).await {
                Err(refusal) if matches!(refusal.reason, Reason::NoRight | Reason::Webhook) => {
                    // The first refusal has the paywall's offer.
                    self.decide(&policy, &for_recordings).await.or(Err(refusal))?
                }
                verdict => verdict?,
            };
            self.check_session_slot(request, &grant).await
        });
        decided.await.map_err(|refusal| self.refuse(request, refusal))
    }

    async fn check_session_slot(
        &self,
        request: &AccessRequest,
        grant: &Grant,
    ) -> Result<(), Refusal> {
        if !grant.limits_sessions() {
            return Ok(());
        }
        self.tickets.probe(Tickets::new_lease(grant, request.address, true)?).await
    }
}
