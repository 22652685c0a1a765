//! One node's disk takes longer to sync than an election timeout. Whether or not it leads, the
//! majority decides without it and no stream stalls.

use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::member::{PATIENCE, until};
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio, claims};
use headwater_tests::skip;
use headwater_tests::timing::{percentile, with_slack};

use crate::blackout::granted;
use crate::{judge, report};

const STREAM: &str = "live/cam";
/// Command prefix that delays every sync by [`SYNC`]. Other system calls run at full speed.
const SLOWLY: [&str; 12] = [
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
const FLOWS: Duration = Duration::from_millis(700);
const CLAIMS: usize = 10;
/// Maximum attempts to form a cluster with the intended leader.
const FORMED_MAX: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_is_slow_holds_up_no_claim_of_others_and_no_stream() {
    let Some(trio) = with_a_slow_disk("slow-follower", 2).await else { return };
    let live = Live::start(&trio, 2).await;
    for member in &trio.members[..2] {
        claim(&trio, member).await;
    }
    live.goes_on(&trio).await;
    let times = claims_at(&trio.members[2], 2).await;
    report("claims at the node with the slow disk", &times);
    live.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_is_slow_holds_up_nothing_and_what_it_granted_outlives_it() {
    let Some(mut trio) = with_a_slow_disk("slow-leader", 0).await else { return };
    let live = Live::start(&trio, 1).await;
    for member in &trio.members[1..] {
        claim(&trio, member).await;
    }
    live.goes_on(&trio).await;
    // Anything it has not synced yet is lost.
    trio.members[0].kill().await.expect("it ran");
    for place in [1, 2] {
        claims_at(&trio.members[3 - place], place).await;
    }
    // Panics if an epoch was granted twice.
    let granted = granted(&trio.members);
    let again = granted.values().filter(|epochs| epochs.len() == 2).count();
    assert!(again >= CLAIMS, "{again} names were claimed again: {granted:?}");
    trio.members[0].restart().await.expect("it starts again");
    trio.whole().await.expect("it votes");
    live.end().await;
}

/// Three origins, one with a slow disk; `None` if strace is unavailable.
async fn with_a_slow_disk(name: &str, slow: usize) -> Option<Trio> {
    let [program, words @ ..] = SLOWLY;
    let ran = Command::new(program).args(words).arg("true").stderr(Stdio::null()).status();
    if !ran.is_ok_and(|status| status.success()) {
        skip::or_fail("there is no strace, or it may not trace here");
        return None;
    }
    for attempt in 0..FORMED_MAX {
        let name = format!("{name}-{attempt}");
        let made = Trio::start_after(&name, &[], |trio| trio.members[slow].run_by(&SLOWLY)).await;
        let trio = made.expect("three origins");
        // The first node leads, unless it stalled briefly.
        if (trio.leader().await.expect("a leader") == slow) == (slow == 0) {
            // Check only this node: on a busy machine the others may warn too.
            assert!(!trio.members[slow].logged(WARNING).is_empty(), "it does not notice");
            return Some(trio);
        }
    }
    panic!("the first one never leads");
}

/// The median sync time of the real disk.
fn own_sync(folder: &Path) -> Duration {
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
        times.push(claims::until_granted(&client, &name, PATIENCE).await.expect("a claim"));
    }
    times
}

/// Asserts that claims at `member` do not wait for the slow disk.
async fn claim(trio: &Trio, member: &Member) {
    let times = claims_at(member, member.place).await;
    report(&format!("claims at node {}", member.place + 1), &times);
    // Two nodes sync each claim, in sequence if they share a disk.
    let most = SYNC.max(3 * own_sync(trio.folder()));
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
        let clip = Arc::new(Clip::make().await.expect("a clip"));
        let publisher = Publisher::start(&clip, vec![trio.members[owner].rtmp_url(STREAM)], 0);
        trio.owner(STREAM).await.expect("it is published");
        let recorder = Recorder::start(&trio.members, STREAM);
        recorder.advance_all(0..3, 10).await.expect("every node serves it");
        Self { publisher, recorder, began: Instant::now(), term: term(trio).await }
    }

    async fn goes_on(&self, trio: &Trio) {
        for node in 0..3 {
            self.recorder.advance(node, 5).await.expect("the live stream goes on");
            let silence = self.recorder.silence(node, self.began, Instant::now());
            println!("node {}: no new part for {silence:?} at most", node + 1);
            assert!(silence < with_slack(FLOWS), "the live stream stood still for {silence:?}");
        }
        let elections = term(trio).await - self.term;
        let most = ELECTIONS_MAX + self.began.elapsed().as_secs() / 2;
        assert!(elections <= most, "{elections} elections of {most}");
    }

    async fn end(self) {
        assert_eq!(self.publisher.starts().len(), 1, "its publisher was left alone");
        judge(&self.recorder).await;
        self.publisher.stop().await;
    }
}

async fn term(trio: &Trio) -> u64 {
    let term = || async { trio.members[1].status().await["term"].as_u64() };
    until("it tells the term", || async { term().await.is_some() }).await.expect("it does");
    term().await.expect("a term")
}
