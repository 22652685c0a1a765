//! Fault tests of a three-origin cluster of real processes: killed and paused nodes, lost quorum,
//! partitions, clock jumps, bad disks, relays. A recorder fetches everything that the nodes serve:
//! no URI may ever have two versions, and no sequence number may decrease.
//!
//! The default runs are short; `tests/run long` has `cluster`, `auction` and `storm`. The partition
//! and full-disk tests need root.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
#![allow(clippy::print_stdout, reason = "a silent run looks hung")]

mod blackout;
mod cache;
mod clocks;
mod cold_owner;
mod corruption;
mod failover;
mod freeze;
mod full_disk;
mod guards;
mod kept;
mod load;
mod own_changes;
mod partition;
mod quorum;
mod relay;
mod released;
mod renditions;
pub(crate) mod rooms;
mod slow_disk;
mod small_disk;
mod tree;

use std::time::Duration;

use headwater_tests::cluster::Recorder;
use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::options::is_strict;
use headwater_tests::timing::percentile;

/// Maximum stall for a viewer on another node when the owner dies, including the publisher's
/// reconnect.
const STALL_MAX: Duration = Duration::from_secs(1);

/// Maximum time until claims work again after the leader dies.
const CLAIMS_AGAIN: Duration = Duration::from_secs(1);

fn report(what: &str, times: &[Duration]) {
    println!(
        "{what}: {} times, p50 {:?}, p99 {:?}, max {:?}",
        times.len(),
        percentile(times, 50),
        percentile(times, 99),
        times.iter().max().copied().unwrap_or_default()
    );
}

/// Timeout for claims after the leader dies. Generous unless strict: a slow disk delays elections.
fn claims_within() -> Duration {
    if is_strict() { CLAIMS_AGAIN } else { TIMEOUT }
}

/// Logged by a former owner that withdraws a segment which is shorter on the other nodes.
const WITHDRAWN: &str = "a segment that was longer here than elsewhere is listed as missing";

/// Asserts that everything the recorder saw is consistent.
async fn assert_consistent(recorder: &Recorder) {
    recorder.verify(0..recorder.nodes()).await;
    println!("{:?}", recorder.ledger.lock().totals());
    let violations = recorder.check();
    assert!(violations.is_empty(), "{violations:#?}");
}
