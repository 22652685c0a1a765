//! FLV that a source sends by HTTP or by RTMP, through to the stream.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::FLV;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(FLV.samples)()), |data: &[u8]| {
    (FLV.read)(data);
});
