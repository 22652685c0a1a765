//! Runs a test in its own network namespace.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

use std::process::Command;

use crate::skip;

/// Set in the process that runs inside the namespace.
const INSIDE: &str = "TEST_INSIDE_NAMESPACE";

/// Whether this process may create network namespaces. If not, skips or fails the calling test.
#[must_use]
pub fn is_available() -> bool {
    let probe = Command::new("unshare").args(["-n", "ip", "link"]).output();
    let available = probe.is_ok_and(|output| output.status.success());
    if !available {
        skip::or_fail("cannot create a network namespace: needs root, unshare and ip");
    }
    available
}

/// Re-executes the calling test in a new network namespace, where this function runs `test`.
///
/// # Panics
/// `test` fails, or the caller is not on the thread of a `#[test]` function.
pub fn run_isolated(test: impl Future<Output = ()>) {
    if std::env::var_os(INSIDE).is_some() {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        return runtime.expect("a runtime").block_on(Box::pin(test));
    }
    if !is_available() {
        return;
    }
    // The test harness names each test's thread after the test. With a wrong name, the child would
    // run nothing and succeed.
    let thread = std::thread::current();
    let name = thread.name().filter(|name| name.contains("::")).expect("a test in a module");
    let status = Command::new("unshare")
        .args(["-n", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"])
        .arg(std::env::current_exe().expect("the test binary's path"))
        .args(["--exact", name, "--include-ignored", "--nocapture"])
        .env(INSIDE, "1")
        .status();
    assert!(status.expect("unshare starts").success(), "the test failed in its namespace");
}
