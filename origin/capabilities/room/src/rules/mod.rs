//! The replicated state of all rooms: a pure function of the committed batches.
//!
//! Postcard encodes variants and fields by position, and old logs are replayed. So add variants only
//! at the end, and never change what an existing operation does. Rules that have changed apply from
//! a cluster's first batch with notes, which it commits once all its origins know them.

mod applying;
mod batch;
mod catalogue_sizes;
mod clock;
mod counted;
mod effects;
mod engine;
mod extension;
mod limits;
mod operation;
mod plain_lot;
mod poll;
mod receipts;
mod receivers;
mod room;
mod room_entry;
mod room_view;
mod rooms;
mod sale_action;
mod sale_room;
mod schedule;
mod set_back;
#[cfg(test)]
mod tests;
pub(crate) mod timing;
mod uploads;

pub use headwater_sale::{INTEGER_MAX, Refusal, SaleRefusal};

pub(crate) use self::batch::{Batch, EncodeError, Note, UnknownFormat};
pub(crate) use self::counted::{CountedPolls, Counting};
pub(crate) use self::effects::Effects;
pub use self::effects::{Applied, Line};
pub(crate) use self::extension::Extension;
pub(crate) use self::limits::Limit;
pub use self::operation::{Action, Choice, Operation, Product};
pub use self::plain_lot::{Lot, LotTerms};
pub use self::poll::Poll;
pub(crate) use self::poll::PollView;
pub use self::receipts::{Outcome, Receipt};
pub(crate) use self::receivers::{Receivers, Unreported};
pub use self::room::Room;
pub(crate) use self::room_entry::RoomEntry;
pub(crate) use self::room_view::RoomView;
pub use self::rooms::Rooms;
pub(crate) use self::rooms::Sales;
#[doc(hidden)]
pub use self::sale_action::SaleAction;
pub(crate) use self::sale_action::SaleRequest;
pub(crate) use self::sale_room::{EndedSale, SaleRoom};
pub(crate) use self::set_back::SetBack;
