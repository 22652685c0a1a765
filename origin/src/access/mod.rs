//! Makes access control hold for the whole cluster.

pub(crate) mod revocations;
mod sharing;
#[cfg(test)]
mod tests;

pub(crate) use sharing::SharedAccess;
