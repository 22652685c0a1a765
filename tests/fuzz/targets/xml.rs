//! The answers of key servers (CPIX) and of ad servers (VAST).
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| headwater::fuzz::xml_answers(&String::from_utf8_lossy(data)));
