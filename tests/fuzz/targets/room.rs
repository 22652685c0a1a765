//! A room's messages, cursors, batches, calls, exported logs and backups.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    headwater_room::fuzz_target(data);
    headwater::fuzz::backup(data);
});
