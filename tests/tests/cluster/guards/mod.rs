//! Protection and recordings when values cannot be read, disks fill and nodes die.
