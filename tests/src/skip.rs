//! Skipping of tests that need privileges, such as root.

/// Reports that a test is skipped, and why.
///
/// # Panics
/// Unless `TESTS_MAY_SKIP=1` is set, so that a skipped test is not mistaken for a passed one.
pub fn or_fail(why: &str) {
    let may = std::env::var("TESTS_MAY_SKIP").is_ok_and(|value| value == "1");
    assert!(may, "{why}; set TESTS_MAY_SKIP=1 to skip this test");
    eprintln!("SKIPPED: {why}");
}
