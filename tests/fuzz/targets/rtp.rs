//! Datagrams on the WebRTC port, and access units to be packetized.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    headwater_sfu::fuzz::datagram(data);
    headwater_sfu::fuzz::access_unit(data);
});
