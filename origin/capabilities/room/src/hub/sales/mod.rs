//! Reads sales, and does what clerks ask.

mod clerk;
mod earlier;
mod queries;
mod query;
mod shared_reads;

pub(crate) use self::clerk::Clerk;
pub(crate) use self::queries::Queries;
pub(super) use self::query::Confided;
pub(crate) use self::query::{PAGE_LOTS_MAX, Query};
