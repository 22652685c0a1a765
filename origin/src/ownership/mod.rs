//! Stream ownership as the cluster decides it.

mod clustered;
mod holder;

use headwater_cluster::command::{Answer, Grant, Refusal};
use headwater_cluster::id::NodeId;

pub use self::clustered::{Clustered, NewsQueue};
pub use self::holder::StreamsHolder;
#[doc(hidden)]
pub use crate::deprecated::ownership::*;

/// Converts the cluster's answer to a claim into its result; `name_of` gives a node's name.
pub(crate) fn granted(
    answer: Answer,
    ask: &Ask,
    name_of: impl FnOnce(NodeId) -> String,
) -> Result<Grant, ClaimError> {
    match answer {
        Answer::Granted(grant) => Ok(grant),
        Answer::Refused(Refusal::Busy { owner }) => {
            Err(ClaimError::Busy { stream: ask.stream.clone(), node: name_of(owner) })
        }
        Answer::Refused(Refusal::TooManyStreams { max }) => Err(ClaimError::TooManyStreams(max)),
        Answer::Refused(refusal) => Err(ClaimError::NotHere(refusal.to_string())),
        _ => Err(ClaimError::NotHere("the cluster gave an answer to another question".to_owned())),
    }
}
