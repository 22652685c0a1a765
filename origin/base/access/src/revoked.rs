//! The revoked tokens that a node knows of.

use std::collections::HashSet;

use crate::question::TokenId;
use crate::refusal::{Reason, Refusal};

type TokenFilter = Box<dyn Fn(TokenId) -> bool + Send + Sync>;

#[derive(Default)]
pub(crate) struct Revoked {
    pub(crate) tokens: HashSet<TokenId>,
    /// The tokens whose revocation would be in a list that cannot be read.
    pub(crate) is_unknown: Option<TokenFilter>,
}

impl Revoked {
    /// Refuses a token that is revoked, or may be.
    pub(crate) fn check(&self, token: TokenId) -> Result<(), Refusal> {
        if self.tokens.contains(&token) {
            return Err(Reason::TokenRevoked.because("the token was revoked"));
        }
        if self.is_unknown.as_ref().is_some_and(|is_unknown| is_unknown(token)) {
            return Err(Reason::Unavailable.because(
                "this node cannot read whether the token was revoked, and its log says why: \
                 use a token with another jti",
            ));
        }
        Ok(())
    }
}
