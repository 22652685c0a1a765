//! Protection and recordings when values cannot be read, disks fill and nodes die.

mod disk;
mod drm;
mod finished;
pub(crate) mod support;
mod unreadable;
