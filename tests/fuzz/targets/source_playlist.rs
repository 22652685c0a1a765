//! An HLS source's playlists.
#![no_main]

use headwater_fuzz::seed_corpus;
use headwater_sources::fuzz::PLAYLIST;
use libfuzzer_sys::fuzz_target;

fuzz_target!(init: seed_corpus(&(PLAYLIST.samples)()), |data: &[u8]| {
    (PLAYLIST.read)(data);
});
