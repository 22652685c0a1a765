//! Benchmarks of the hot paths and their baselines: `cargo bench -p headwater-tests`.
#![allow(missing_docs, reason = "divan generates undocumented items")]
#![allow(clippy::expect_used, reason = "a benchmark fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "an origin for virtual time")]

use std::time::Instant;

use divan::counter::{BytesCount, ItemsCount};
use divan::{Bencher, black_box};
use headwater_sfu::bench::{Fanout, Sealing, packetize_h264};
use headwater_tests::paths::{Bus, FRAME_BYTES, PAYLOAD_BYTES, Parts, PlaylistRequests};

const PACKETS: usize = FRAME_BYTES.div_ceil(PAYLOAD_BYTES);

fn main() {
    divan::main();
}

/// Baseline for anything that copies: one packet's payload.
#[divan::bench]
fn baseline_payload_copy(bencher: Bencher) {
    let payload = vec![1_u8; PAYLOAD_BYTES];
    let mut buffer = vec![0_u8; PAYLOAD_BYTES];
    bencher.counter(BytesCount::new(PAYLOAD_BYTES)).bench_local(|| {
        black_box(&mut buffer).copy_from_slice(black_box(&payload));
    });
}

/// Baseline for the packet path: copying and encrypting one packet.
#[divan::bench]
fn baseline_packet_encryption(bencher: Bencher) {
    let mut sealing = Sealing::new(PAYLOAD_BYTES);
    bencher.counter(ItemsCount::new(1_usize)).bench_local(|| sealing.packet());
}

/// Sends a frame to viewers; items are packets.
#[divan::bench(args = [1, 10, 100])]
fn packets_of_a_frame_to_viewers(bencher: Bencher, viewers: usize) {
    let mut fanout = Fanout::new(viewers, PACKETS, PAYLOAD_BYTES, Instant::now());
    bencher.counter(ItemsCount::new(viewers * PACKETS)).bench_local(|| fanout.frame());
}

/// Packetizes a frame, which happens once for all viewers.
#[divan::bench]
fn packetizing_of_a_frame(bencher: Bencher) {
    let mut unit = vec![0x41_u8; FRAME_BYTES];
    let length = u32::try_from(FRAME_BYTES - 4).expect("a frame's length").to_be_bytes();
    unit[..4].copy_from_slice(&length);
    bencher
        .counter(BytesCount::new(FRAME_BYTES))
        .bench_local(|| packetize_h264(black_box(&unit), PAYLOAD_BYTES));
}

/// Writes a frame to the bus and reads it with every reader; items are reads.
#[divan::bench(args = [1, 10, 1_000])]
fn frame_over_the_bus_to_readers(bencher: Bencher, readers: usize) {
    let mut bus = Bus::new(readers).expect("a bus");
    bencher.counter(ItemsCount::new(readers)).bench_local(|| bus.frame().expect("a frame"));
}

/// A part of six frames and its playlist.
#[divan::bench]
fn part_and_playlist(bencher: Bencher) {
    let mut parts = Parts::new().expect("a packager");
    bencher.bench_local(|| parts.part().expect("a part"));
}

/// A non-blocking playlist request.
#[divan::bench]
fn playlist_request(bencher: Bencher) {
    let requests = PlaylistRequests::new().expect("a service");
    bencher.counter(ItemsCount::new(1_usize)).bench_local(|| requests.one());
}
