//! AudioSpecificConfig, ADTS, LATM, OpusHead, Opus packets, headers of MPEG audio and AC-3.
#![no_main]

use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::aac::adts::AdtsFrames;
use headwater_media::codec::aac::latm::LatmStream;
use headwater_media::codec::ac3::Ac3Header;
use headwater_media::codec::mpeg_audio::MpegAudioHeader;
use headwater_media::codec::opus::{OpusConfig, packet_duration_samples};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    if let Ok(config) = AacConfig::from_asc(data) {
        drop(config.codecs_string());
    }
    if let Ok(blocks) = LatmStream::default().take(data) {
        assert!(blocks.iter().map(|block| block.len()).sum::<usize>() <= data.len());
    }
    assert!(Ac3Header::parse(data).is_err() || data.starts_with(&[0x0b, 0x77]));
    assert!(MpegAudioHeader::parse(data).is_err() || data.starts_with(&[0xff]));
    let frames = AdtsFrames::new(data).filter(Result::is_ok).count();
    assert!(frames <= data.len());
    if let Ok(config) = OpusConfig::from_opus_head(data) {
        drop(config.to_opus_head());
    }
    if let Ok(samples) = packet_duration_samples(data) {
        assert!(samples <= 5_760, "at most 120 ms");
    }
});
