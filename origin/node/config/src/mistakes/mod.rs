//! Warns of the node's values that are valid, but that an operator would probably regret.

mod access;
mod media;
mod node;
mod patterns;

use crate::{Findings, Tree};

pub(crate) fn find(config: &Tree, findings: &mut Findings) {
    access::check(config, findings);
    patterns::check(config, findings);
    media::check(config, findings);
    node::check(config, findings);
}
