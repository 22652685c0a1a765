//! A camera's RTSP connection, from DESCRIBE to PLAY.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::RTSP;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(RTSP.samples)()), |data: &[u8]| {
    (RTSP.read)(data);
});
