//! Who sends a message.

use std::net::IpAddr;

use headwater_access::{RoomRights, client_network};
use headwater_media::StreamName;
use headwater_sale::catalogue::is_printable;

use crate::host::Author;
use crate::message::Denial;
use crate::rules::{Action, Operation};

/// A subject is in every one of its entries.
const SUBJECT_BYTES_MAX: usize = 256;

/// Who sends a message.
#[derive(Clone, Debug)]
pub struct Client {
    /// The room that it is in.
    pub room: StreamName,
    /// The token's `sub`, or the user's or guest's name.
    pub subject: Option<String>,
    /// What it may do.
    pub rights: RoomRights,
    /// Its address; `None` for the node's own machine, which has no limit per address.
    pub address: Option<IpAddr>,
}

impl Client {
    /// Whose messages count together.
    pub(super) fn key(&self) -> String {
        match (&self.subject, self.address) {
            (Some(subject), _) => format!("subject {subject}"),
            (None, address) => format!("address {:?}", address.map(client_network)),
        }
    }

    pub(super) fn author(&self) -> Author {
        Author {
            subject: self.subject.clone(),
            key: self.key(),
            is_moderator: self.rights.moderate,
        }
    }

    pub(super) fn check_subject(&self) -> Result<(), Denial> {
        let subject = self.subject.as_deref().unwrap_or_default();
        if subject.len() > SUBJECT_BYTES_MAX {
            return Err(Denial::SubjectTooLong(SUBJECT_BYTES_MAX));
        }
        if !subject.is_empty() && !is_printable(subject) {
            return Err(Denial::SubjectUnprintable);
        }
        Ok(())
    }

    pub(super) fn operation(&self, id: String, action: Action) -> Result<Operation, Denial> {
        let subject = self.subject.clone().filter(|subject| !subject.is_empty());
        let subject = subject.ok_or(Denial::NoSubject)?;
        Ok(Operation { room: self.room.to_string(), subject, id, action })
    }
}
