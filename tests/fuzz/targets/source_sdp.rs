//! A camera's description, and a WHEP server's answer.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::SDP;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(SDP.samples)()), |data: &[u8]| {
    (SDP.read)(data);
});
