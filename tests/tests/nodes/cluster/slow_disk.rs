//! One node's disk takes longer to sync than an election timeout. Whether or not it leads, the
//! majority decides without it and no stream stalls.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio, claims};
use headwater_tests::skip;
use headwater_tests::timing::{percentile, with_slack};

use crate::cluster::blackout::granted;
use crate::cluster::{assert_consistent, report};

const STREAM: &str = "live/cam";
/// Command prefix that delays every sync by [`SYNC`]. Other system calls run at full speed.
const SLOW_SYNC: [&str; 12] = [
    "strace",
    "-D",
    "-f",
    "-qqq",
    "-o",
    "/dev/null",
    "--seccomp-bpf",
    "-e",
    "trace=fsync,fdatasync",
    "-e",
    "inject=fsync,fdatasync:delay_enter=400000",
    "--",
];
const SYNC: Duration = Duration::from_millis(400);
/// Logged by a node with a slow disk.
const WARNING: &str = "the disk is slow to write the cluster's log";
/// A busy machine may cause a few elections, plus one now and then. A slow disk would cause one per
/// sync.
const ELECTIONS_MAX: u64 = 3;
/// Maximum interval between parts of an undisturbed stream.
const PART_INTERVAL_MAX: Duration = Duration::from_millis(700);
const CLAIMS: usize = 10;
/// Maximum attempts to form a cluster with the intended leader.
const ATTEMPTS_MAX: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_followers_slow_disk_delays_neither_other_nodes_claims_nor_streams() {
    let Some(trio) = with_a_slow_disk("slow-follower", 2).await else { return };
    let live = Live::start(&trio, 2).await;
    for member in &trio.members[..2] {
        claim(&trio, member).await;
    }
    live.assert_continues(&trio).await;
    let times = claims_at(&trio.members[2], 2).await;
    report("claims at the node with the slow disk", &times);
    live.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaders_slow_disk_delays_nothing_and_its_grants_survive_its_death() {
    let Some(mut trio) = with_a_slow_disk("slow-leader", 0).await else { return };
    let live = Live::start(&trio, 1).await;
    for member in &trio.members[1..] {
        claim(&trio, member).await;
    }
    live.assert_continues(&trio).await;
    // Anything it has not synced yet is lost.
    trio.members[0].kill().await.expect("the node was running");
    for index in [1, 2] {
        claims_at(&trio.members[3 - index], index).await;
    }
    // Panics if an epoch was granted twice.
    let granted = granted(&trio.members);
    let again = granted.values().filter(|epochs| epochs.len() == 2).count();
    assert!(again >= CLAIMS, "{again} names were claimed again: {granted:?}");
    trio.members[0].restart().await.expect("the node restarts");
    trio.wait_healthy().await.expect("the node votes");
    live.end().await;
}

/// Three origins, one with a slow disk; `None` if strace is unavailable.
async fn with_a_slow_disk(name: &str, slow: usize) -> Option<Trio> {
    let [program, words @ ..] = SLOW_SYNC;
    let ran = Command::new(program).args(words).arg("true").stderr(Stdio::null()).status();
    if !ran.is_ok_and(|status| status.success()) {
        skip::or_fail("there is no strace, or it may not trace here");
        return None;
    }
    for attempt in 0..ATTEMPTS_MAX {
        let name = format!("{name}-{attempt}");
        let started =
            Trio::start_prepared(&name, &[], |trio| trio.members[slow].wrap_command(&SLOW_SYNC))
                .await;
        let trio = started.expect("three origins");
        // The first node leads, unless it stalled briefly.
        if (trio.leader().await.expect("a leader") == slow) == (slow == 0) {
            // Check only this node: on a busy machine the others may warn too.
            assert!(
                !trio.members[slow].logged(WARNING).is_empty(),
                "the slow disk is not reported"
            );
            return Some(trio);
        }
    }
    panic!("the intended node never leads");
}

/// The median sync time of the real disk.
fn real_sync_time(folder: &Path) -> Duration {
    let mut times: Vec<Duration> = Vec::new();
    for _ in 0..9 {
        let (began, path) = (Instant::now(), folder.join("synced"));
        let written = File::create(path).and_then(|mut file| {
            file.write_all(&[0; 4_096])?;
            file.sync_all()
        });
        written.expect("the disk takes it");
        times.push(began.elapsed());
    }
    percentile(&times, 50)
}

/// Claims several names in turn; returns how long each took.
async fn claims_at(member: &Member, names: usize) -> Vec<Duration> {
    let (client, mut times) = (member.client(), Vec::new());
    for n in 0..CLAIMS {
        let name = format!("new/{names}/{n}");
        times.push(claims::until_granted(&client, &name, TIMEOUT).await.expect("a claim"));
    }
    times
}

/// Asserts that claims at `member` do not wait for the slow disk.
async fn claim(trio: &Trio, member: &Member) {
    let times = claims_at(member, member.index).await;
    report(&format!("claims at node {}", member.index + 1), &times);
    // Two nodes sync each claim, in sequence if they share a disk.
    let most = SYNC.max(3 * real_sync_time(trio.folder()));
    assert!(percentile(&times, 50) < most, "they wait for the slow disk: {times:?} of {most:?}");
}

/// A stream with viewers on all nodes.
struct Live {
    publisher: Publisher,
    recorder: Recorder,
    began: Instant,
    term: u64,
}

impl Live {
    async fn start(trio: &Trio, owner: usize) -> Self {
        let clip = Arc::new(Clip::create().await.expect("a clip"));
        let publisher = Publisher::start(&clip, vec![trio.members[owner].rtmp_url(STREAM)], 0);
        trio.owner(STREAM).await.expect("the stream is published");
        let recorder = Recorder::start(&trio.members, STREAM);
        recorder.advance_all(0..3, 10).await.expect("every node serves the stream");
        Self { publisher, recorder, began: Instant::now(), term: term(trio).await }
    }

    async fn assert_continues(&self, trio: &Trio) {
        for node in 0..3 {
            self.recorder.advance(node, 5).await.expect("the live stream continues");
            let stall = self.recorder.stall(node, self.began, Instant::now());
            println!("node {}: no new part for {stall:?} at most", node + 1);
            assert!(stall < with_slack(PART_INTERVAL_MAX), "the live stream stalled for {stall:?}");
        }
        let elections = term(trio).await - self.term;
        let most = ELECTIONS_MAX + self.began.elapsed().as_secs() / 2;
        assert!(elections <= most, "{elections} elections of {most}");
    }

    async fn end(self) {
        assert_eq!(self.publisher.starts().len(), 1, "the publisher never reconnected");
        assert_consistent(&self.recorder).await;
        self.publisher.stop().await;
    }
}

async fn term(trio: &Trio) -> u64 {
    trio.members[1].status().await.expect("a status")["term"].as_u64().expect("a term")
}
