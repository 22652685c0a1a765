//! Why a node turns a request down by itself. What the rules turn down is a
//! [`Refusal`](crate::rules::Refusal).

use super::{Declined, Reason, Refused, Wait};

#[derive(Debug, thiserror::Error)]
pub(crate) enum Denial {
    #[error("this needs a token with \"{0}\" in its room claim")]
    LacksRight(&'static str),
    #[error("a subject has at most {0} bytes")]
    SubjectTooLong(usize),
    #[error("a subject or paddle must be printable")]
    SubjectUnprintable,
    #[error("bids and votes need a token with a subject (sub)")]
    NoSubject,
    #[error("this subject is banned from the room")]
    Banned,
    #[error(
        "a relay gets a sale's secrets only for a token with the right `clerk` or `admin`: send one, \
         or ask an origin"
    )]
    NoClerkAtRelay,
    #[error("a bid must be above 0")]
    BidOfZero,
    #[error("the operator's filter has refused this text")]
    Filtered,
    #[error("too many messages from this address ([rooms] address_rate): slow down")]
    AddressRate,
    #[error("too many messages from this subject ([rooms] subject_rate): slow down")]
    SubjectRate,
    #[error("slow mode is on: wait {} s", wait_ms.div_ceil(1_000))]
    SlowMode { wait_ms: u64 },
    #[error("slow mode holds {0} writers in a room at most: try again later")]
    SlowModeFull(usize),
    #[error("too many people are writing ([rooms] chat_rate): wait {} s", wait_ms.div_ceil(1_000))]
    ChatRate { wait_ms: u64 },
    #[error("a room's questions have {0} upvotes at most: delete some questions")]
    UpvotesFull(usize),
    #[error("the catalogues of all sales have reached {} MiB ([rooms] catalogues): delete the rooms of ended sales", .0 >> 20)]
    CataloguesFull(usize),
    #[error("a node has listeners in {0} rooms ([rooms] open_rooms)")]
    OpenRooms(usize),
    #[error("this node has reached [rooms] listeners: use another")]
    Listeners,
    #[error("this subject has too many room connections ([rooms] subject_listeners): close some")]
    SubjectListeners,
    #[error(
        "this address has too many room connections ([rooms] address_share). If it is a proxy, list \
         it in [auth] proxies"
    )]
    AddressListeners,
    #[error("there is no such message: it is old, or was deleted")]
    NoSuchMessage,
    #[error("there is no such room")]
    NoSuchRoom,
    #[error("the room has no sale {0}: see GET sale/earlier")]
    NoSuchSale(u32),
    #[error("a sale needs every origin up and running this version")]
    TooOldForSale,
    #[error("this is new in this version: it works once every origin is up and upgraded")]
    TooOldForRequest,
    #[error("rooms can be deleted once every origin is up and runs this version")]
    TooOldForDeletion,
    #[error("the lot {0} is open: close it first")]
    LotOpen(String),
    #[error(
        "a webhook has not received a lot.closed of this room yet: wait for it, or add ?force=1 to \
         go without"
    )]
    ClosingUnreported,
    #[error("the room has changed meanwhile, so it stays")]
    RoomChanged,
}

impl Denial {
    fn reason(&self) -> Reason {
        match self {
            Self::LacksRight(_)
            | Self::SubjectTooLong(_)
            | Self::SubjectUnprintable
            | Self::NoSubject
            | Self::Banned
            | Self::NoClerkAtRelay => Reason::NotAllowed,
            Self::BidOfZero => Reason::TooLow,
            Self::Filtered => Reason::Filtered,
            Self::AddressRate
            | Self::SubjectRate
            | Self::SlowMode { .. }
            | Self::SlowModeFull(_)
            | Self::ChatRate { .. }
            | Self::UpvotesFull(_)
            | Self::CataloguesFull(_)
            | Self::OpenRooms(_)
            | Self::Listeners
            | Self::SubjectListeners
            | Self::AddressListeners => Reason::TooMany,
            Self::NoSuchMessage | Self::NoSuchRoom | Self::NoSuchSale(_) => Reason::NotFound,
            Self::TooOldForSale | Self::TooOldForRequest | Self::TooOldForDeletion => {
                Reason::TooOld
            }
            Self::LotOpen(_) | Self::ClosingUnreported | Self::RoomChanged => Reason::InUse,
        }
    }
}

impl From<Denial> for Refused {
    fn from(denial: Denial) -> Self {
        Self::because(denial.reason(), denial.to_string())
    }
}

impl From<Denial> for Declined {
    fn from(denial: Denial) -> Self {
        let wait = match denial {
            Denial::SlowMode { wait_ms } => Some(Wait::SlowMode(wait_ms)),
            Denial::ChatRate { wait_ms } => Some(Wait::ChatRate(wait_ms)),
            _ => None,
        };
        Self { refused: denial.into(), wait }
    }
}
