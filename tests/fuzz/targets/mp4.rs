//! An HLS source's fragmented MP4, as its own init section, a whole file, and a recording's sample table.
#![no_main]

use bytes::Bytes;
use headwater_media::fmp4::{Demuxer, SampleTable, emsg, read_file};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    drop(Demuxer::new(data).map(|mut demuxer| demuxer.segment(&Bytes::copy_from_slice(data))));
    drop(read_file(&Bytes::copy_from_slice(data)));
    drop(emsg::read(data, 0));
    drop(SampleTable::decode(data));
});
