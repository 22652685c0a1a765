//! A source's redirects and cookies.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::HTTP;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(HTTP.samples)()), |data: &[u8]| {
    (HTTP.read)(data);
});
