//! Skipping of tests that need privileges, such as root.

/// Reports that a test is skipped, and why.
///
/// # Panics
/// Unless `tests/run` allows it, so that a skipped test is not mistaken for a passed one.
pub fn or_fail(why: &str) {
    let may = std::env::var("TESTS_MAY_SKIP").is_ok_and(|value| value == "1");
    assert!(may, "{why}; run as root; `tests/run unit` skips this test for other users");
    eprintln!("SKIPPED: {why}");
}
