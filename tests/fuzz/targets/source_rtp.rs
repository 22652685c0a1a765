//! A camera's RTP and RTCP in every codec, through to the stream.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::RTP;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(RTP.samples)()), |data: &[u8]| {
    (RTP.read)(data);
});
