//! H.264 access units, Annex B and length-prefixed, and the configuration record.
#![no_main]

use bytes::Bytes;
use headwater_media::Codec;
use headwater_media::captions::Decoder;
use headwater_media::codec::{Assembler, sei, time_code};
use headwater_media::codec::h264::{AccessUnits, H264Config, ParameterSets};
use headwater_media::codec::slice_headers::SliceHeaders;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let mut units = AccessUnits::new();
    drop(units.annex_b(data));
    drop(units.length_prefixed(&Bytes::copy_from_slice(data), 4));
    let mut assembler = Assembler::<ParameterSets>::default();
    data.chunks(97).for_each(|piece| assembler.push_bytes(piece, None));
    assembler.push_annex_b(data, None);
    assembler.finish();
    while assembler.poll().is_some() {}
    if let Ok((config, _)) = H264Config::from_avcc(data) {
        let (codec, frame) = (Codec::H264(config.clone()), &data[data.len() / 2..]);
        let length = SliceHeaders::of(&codec).and_then(|headers| headers.length(frame).ok());
        assert!(length <= Some(frame.len()));
        std::hint::black_box(time_code::read(&codec, frame, 40_000));
        drop(Decoder::default().push((0, 0), sei::caption_data(&codec, frame)));
        assert_eq!(H264Config::from_avcc(&config.to_avcc()), Ok((config, 4)));
    }
});
