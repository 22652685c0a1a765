//! An MPEG-TS stream, in chunks, and an SCTE-35 section.
#![no_main]

use headwater_media::ts::{DemuxOptions, Demuxer};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let _ = headwater_media::scte35::parse(data);
    let mut demuxer = Demuxer::with_all_formats(DemuxOptions::default());
    for piece in data.chunks(1_316) {
        demuxer.push(piece);
        while demuxer.poll().is_some() {}
        assert!(demuxer.buffered() <= data.len() + 188);
    }
    demuxer.finish();
    while demuxer.poll().is_some() {}
});
