//! A relay's side of owning streams: it has its origin claim them, and borrows their settings.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::cluster::{ClaimError, ProposeError};
use headwater_cluster::command::Grant;
use headwater_cluster::view::View;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_context::meeting::{Borrower, Loan};
use headwater_context::relay_owners::{SOURCE_RELAYS, offering};
use headwater_media::StreamName;
use tokio::sync::Mutex;

use super::relay_owners::{Answer, Call, Claim, Failure};

/// The least time between two renewals of the loans, however often the cluster changes.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// The longest, since no relay hears that an origin has reloaded its file.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct AtRelay {
    context: Arc<Context>,
    borrower: Arc<dyn Borrower>,
    /// Those in force.
    loans: Mutex<Vec<Loan>>,
    /// Streams that were granted since the last renewal began. They may have no publisher yet.
    granted: parking_lot::Mutex<BTreeSet<StreamName>>,
}

impl AtRelay {
    pub(super) fn new(context: &Arc<Context>, borrower: Arc<dyn Borrower>) -> Arc<Self> {
        let (loans, granted) = Default::default();
        Arc::new(Self { context: Arc::clone(context), borrower, loans, granted })
    }

    /// The stream's settings are in force when it returns a grant.
    pub(super) async fn claim(&self, request: ClaimRequest) -> Result<Grant, ClaimError> {
        let ClaimRequest { stream, session, takeover, first_group, .. } = request;
        let claim = Claim {
            stream: stream.clone(),
            session,
            takeover,
            first_group,
            permit: self.context.access.permit_of(session),
            testimony: self.context.cluster.testify(&stream).await,
        };
        // The lent sections apply in their order, so the answer has those of the other streams too.
        let Answer { grant, loans } =
            self.ask(Some(claim)).await.map_err(|failure| match failure {
                Failure::Refused(refusal) => ClaimError::Refused(refusal),
                Failure::NotAllowed(why) => ProposeError::Stopped(why).into(),
                Failure::NoQuorum => ProposeError::NoQuorum.into(),
            })?;
        self.granted.lock().insert(stream);
        self.borrow(|known| merged(loans, known)).await;
        grant.ok_or(ProposeError::NoQuorum.into())
    }

    /// Makes this relay's offer, and follows changes of the settings. Ends with the cluster.
    pub(super) async fn keep_loans_current(&self) {
        let cluster = &self.context.cluster;
        let mut views = cluster.changes();
        loop {
            let view = views.borrow_and_update().clone();
            let has_to_offer =
                view.is_trusted(cluster.node()) && !offering(&view).contains(&cluster.node());
            let has_loans = !self.loans.lock().await.is_empty();
            if has_to_offer || has_loans || !self.streams(&view).is_empty() {
                self.renew().await;
            }
            tokio::time::sleep(RENEWAL_PAUSE).await;
            let changed = views.wait_for(|new| new.config().version != view.config().version);
            let has_ended = async { changed.await.is_err() };
            if tokio::time::timeout(RENEWAL_INTERVAL, has_ended).await == Ok(true) {
                return;
            }
        }
    }

    /// Without an answer the loans stay, so that streams go on as they are.
    async fn renew(&self) {
        let asked_for = self.granted.lock().clone();
        let loans = match self.ask(None).await {
            Ok(answer) => answer.loans,
            Err(failure) => return tracing::debug!(?failure, "cannot renew the streams' settings"),
        };
        let choose = |known: &[Loan]| {
            let mut granted = self.granted.lock();
            granted.retain(|stream| !asked_for.contains(stream));
            if granted.is_empty() { loans } else { merged(loans, known) }
        };
        self.borrow(choose).await;
    }

    /// Those that it owns, or is to pull.
    fn streams(&self, view: &View) -> BTreeSet<StreamName> {
        let this = self.context.cluster.node();
        let mut streams = self.granted.lock().clone();
        streams.extend(self.context.streams.names().0);
        let sources = SOURCE_RELAYS.readable(view).into_iter();
        streams.extend(sources.filter(|(_, relays)| relays.contains(&this)).map(|(name, _)| name));
        streams
    }

    async fn ask(&self, claim: Option<Claim>) -> Result<Answer, Failure> {
        let cluster = &self.context.cluster;
        let view = cluster.view().borrow().clone();
        let streams = self.streams(&view).into_iter().collect();
        let call = Call { incarnation: cluster.incarnation(), streams, claim };
        // Texts, numbers and lists always serialize.
        let call = CallKind::RelayOwner.with_body(&serde_json::to_vec(&call).unwrap_or_default());
        // A claim that is repeated gets the same grant.
        let answer = cluster.call_any_origin(call).await.map_err(|_| Failure::NoQuorum)?;
        serde_json::from_slice(&answer).map_err(|_| Failure::NoQuorum)?
    }

    async fn borrow(&self, choose: impl FnOnce(&[Loan]) -> Vec<Loan>) {
        let mut known = self.loans.lock().await;
        let loans = choose(&known);
        if loans == *known {
            return;
        }
        known.clone_from(&loans);
        let borrower = Arc::clone(&self.borrower);
        if let Err(error) = tokio::task::spawn_blocking(move || borrower.borrow_only(loans)).await {
            tracing::error!(%error, "cannot apply the settings of this relay's streams");
        }
    }
}

/// `new`, and those of `known` that it lacks: they may be for a stream that was claimed meanwhile.
fn merged(mut new: Vec<Loan>, known: &[Loan]) -> Vec<Loan> {
    let key = |loan: &Loan| (loan.section.clone(), loan.id.clone());
    let renewed: BTreeSet<_> = new.iter().map(key).collect();
    new.extend(known.iter().filter(|loan| !renewed.contains(&key(loan))).cloned());
    new
}
