//! Input from another node on a relay hop: control messages and group streams.
#![no_main]

use bytes::{Bytes, BytesMut};
use headwater_relay::wire::{GroupDecoder, decode_message, put_uint};
use libfuzzer_sys::fuzz_target;

const FRAME_BYTES_MAX: usize = 64 << 10;

/// One more than the highest message type.
const TYPES: u64 = 15;

fuzz_target!(|data: &[u8]| {
    // Try the input as the body of every message type, so the fuzzer need not guess the header.
    for kind in 1..TYPES {
        let mut message = BytesMut::new();
        put_uint(&mut message, kind);
        put_uint(&mut message, data.len() as u64);
        message.extend_from_slice(data);
        let _ = decode_message(&message);
    }
    let mut rest = data;
    while let Ok((_, taken)) = decode_message(rest) {
        match rest.get(taken..) {
            Some(next) if taken > 0 => rest = next,
            _ => break,
        }
    }
    let mut decoder = GroupDecoder::new(FRAME_BYTES_MAX);
    for chunk in data.chunks(1_200) {
        decoder.feed(Bytes::copy_from_slice(chunk));
        loop {
            match decoder.poll() {
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(_) => return,
            }
        }
    }
});
