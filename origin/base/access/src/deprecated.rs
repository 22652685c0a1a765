//! Old names of public items.

use headwater_media::StreamName;

use crate::identify::check_token;
use crate::{Access, AccessRequest, Action, Caller, Credentials, Denied, Protocol, Reason};

impl Access {
    /// Whether `caller` may take `action` on `stream`. It cannot wait, so it neither checks
    /// passwords nor asks the webhook.
    ///
    /// # Errors
    /// The reason for the denial, with its remedy.
    #[deprecated(note = "use `authorize`, or `admit` for a session")]
    pub fn check(
        &self,
        caller: Caller<'_>,
        action: Action,
        stream: Option<&StreamName>,
    ) -> Result<(), Denied> {
        let policy = self.policy.load();
        if !policy.is_protected {
            return self.machine.check(policy.settings.open, caller, action);
        }
        let mut request = AccessRequest::new(action, stream, Protocol::Api, caller.peer)
            .with(Credentials::new(caller.token, None, None));
        request.nearness = caller.nearness;
        let verdict = self.without_credentials(&policy, &request).and_then(|anonymous| {
            anonymous.map_or_else(
                || {
                    let token = caller
                        .token
                        .ok_or_else(|| Reason::NoCredentials.because("a token is required"))?;
                    self.within_limits(&policy, &request, check_token(&policy, token, &request)??)
                },
                Ok,
            )
        });
        verdict.map(drop).map_err(|refusal| Denied::Refused(refusal.to_string()))
    }
}
