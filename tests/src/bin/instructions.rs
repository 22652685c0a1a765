//! `instructions PATH TIMES` runs one hot path repeatedly, so that `tests/run guard` can count its
//! instructions.
#![allow(clippy::disallowed_methods, reason = "an origin for virtual time")]

use std::hint::black_box;
use std::time::Instant;

use anyhow::{Context as _, bail};
use headwater_sfu::bench::Fanout;
use headwater_tests::paths::{FRAME_BYTES, Ingest, PAYLOAD_BYTES, Parts, PlaylistRequests};

/// valgrind counts only inside this function. The setup's count varies, since the cryptography
/// library gathers entropy from the CPU's timing.
#[inline(never)]
fn counted<T>(times: usize, mut path: impl FnMut() -> anyhow::Result<T>) -> anyhow::Result<()> {
    for _ in 0..times {
        black_box(path()?);
    }
    Ok(())
}

fn main() -> anyhow::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().context("usage: instructions PATH TIMES")?;
    let times: usize = arguments.next().context("usage: instructions PATH TIMES")?.parse()?;
    match path.as_str() {
        // A video frame and its audio, from a publisher to the bus.
        "ingest" => {
            let runtime = tokio::runtime::Builder::new_current_thread().build()?;
            let mut ingest = runtime.block_on(Ingest::new())?;
            counted(times, || ingest.frame())
        }
        // One frame of nine packets, sent to sixteen viewers.
        "packet" => {
            let packets = FRAME_BYTES.div_ceil(PAYLOAD_BYTES);
            let mut fanout = Fanout::new(16, packets, PAYLOAD_BYTES, Instant::now());
            counted(times, || Ok(fanout.frame()))
        }
        // A part of six frames, and the playlist that lists it.
        "part" => {
            let mut parts = Parts::new()?;
            counted(times, || parts.part())
        }
        // A non-blocking playlist request.
        "playlist" => {
            let requests = PlaylistRequests::new()?;
            counted(times, || Ok(requests.one()))
        }
        other => bail!("unknown path '{other}': use ingest, packet, part or playlist"),
    }
}
