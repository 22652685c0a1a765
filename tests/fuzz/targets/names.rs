//! Stream names, SRT stream ids, HTTP request heads, HLS paths and queries, tokens, the configuration.
#![no_main]

use headwater::config::Config;
use headwater_media::StreamName;
use headwater_srt::StreamId;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    drop(StreamId::parse(data));
    headwater::fuzz::http_head(data);
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(name) = StreamName::parse(text) {
        assert_eq!(name.as_str(), text);
    }
    headwater::fuzz::hls_request(text);
    headwater::fuzz::credentials(text);
    drop(Config::read(Some(("fuzz.toml", text)), &[], []));
});
