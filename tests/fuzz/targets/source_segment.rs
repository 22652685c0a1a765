//! An HLS source's segments: MPEG-TS, fragmented MP4 and packed audio.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::SEGMENT;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(SEGMENT.samples)()), |data: &[u8]| {
    (SEGMENT.read)(data);
});
