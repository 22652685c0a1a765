//! Makes access control hold for the whole cluster.

pub(crate) mod revocations;
mod sharing;

pub(crate) use sharing::SharedAccess;
