//! Input on the cluster port, decoded as every message type.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| headwater_cluster::control::read_as_everything(data));
