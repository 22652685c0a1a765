//! Fresh tokens for open sessions.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::Instant;

use crate::gate::Access;
use crate::limits::Rate;
use crate::question::{AccessRequest, Grant};
use crate::refusal::{Reason, Refusal};

impl Access {
    /// Gives the open session `request.session` the expiry, the token id and the `max_sessions` of the
    /// request's credentials. `fits` may refuse their grant for a reason of the caller's.
    ///
    /// # Errors
    /// As [`Self::authorize`], or they name another subject, or the session has ended. It then goes on
    /// as it was.
    #[doc(hidden)]
    pub async fn renew(
        &self,
        request: &AccessRequest,
        fits: impl FnOnce(&Grant) -> bool,
    ) -> Result<Grant, Refusal> {
        let policy = self.policy.load_full();
        let renewed = Box::pin(async {
            let limits = &policy.settings.limits;
            self.clients().take(limits, Rate::Handshakes, request.address, Instant::now())?;
            let grant = self.decide(&policy, request).await?;
            self.tickets.prolong(request, &grant, fits(&grant)).await?;
            Ok(grant)
        });
        let renewed = renewed.await.map_err(|refusal| self.refuse(request, refusal));
        renewed.map_err(|refusal| match refusal.reason {
            // The token may be good, so the client should send it again.
            Reason::WebhookFailed => Refusal { reason: Reason::Unavailable, ..refusal },
            _ => refusal,
        })
    }
}
