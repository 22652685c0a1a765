//! Example values and random commands, for the tests of this crate and of the rooms.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

pub mod steps;

use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestCaseResult, TestRunner};
use serde_json::Value;

use crate::catalogue::Listing;
use crate::{Band, Bid, Identity, Increments, Source, Terms};

pub const BEGIN: u64 = 1_800_000_000_000;

/// Steps of 10, and of 50 from 500.
pub fn terms() -> Terms {
    let increments = Increments(vec![Band { from: 0, step: 10 }, Band { from: 500, step: 50 }]);
    Terms { currency: "EUR".into(), increments, ..Terms::default() }
}

/// It starts at 100.
pub fn listing(lot: &str) -> Listing {
    Listing { lot: lot.into(), title: format!("Lot {lot}"), start: Some(100), ..Listing::default() }
}

pub fn bid(lot: &str, paddle: &str, source: Source, amount: u64) -> Bid {
    let (id, lot, paddle) = ("1".to_owned(), lot.to_owned(), paddle.to_owned());
    let identity = (source == Source::Online).then(Identity::default);
    Bid { id, lot, paddle, amount: Some(amount), source, shown: None, currency: None, identity }
}

/// The named members of a JSON object, as an array.
pub fn members(view: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| view[name].clone()).collect()
}

/// Searches the table, unlike the rules.
pub fn is_step(terms: &Terms, amount: u64) -> bool {
    let band = terms.increments.0.iter().rfind(|band| band.from <= amount).unwrap();
    (amount - band.from).is_multiple_of(band.step)
}

pub fn step_above(terms: &Terms, amount: u64) -> u64 {
    (amount + 1..u64::MAX).find(|higher| is_step(terms, *higher)).unwrap()
}

/// Tries the same cases in every run. `SALE_CASES` multiplies them, and `SALE_SEED` varies them.
pub fn check<S: Strategy>(cases: u32, strategy: S, property: impl Fn(S::Value) -> TestCaseResult) {
    let setting = |name| std::env::var(name).ok().map(|text| text.parse::<u32>().unwrap());
    let config = Config {
        cases: cases * setting("SALE_CASES").unwrap_or(1),
        rng_seed: RngSeed::Fixed(setting("SALE_SEED").unwrap_or(48).into()),
        failure_persistence: None,
        max_shrink_iters: 1_000,
        ..Config::default()
    };
    if let Err(failure) = TestRunner::new(config).run(&strategy, property) {
        // The minimal case is printed with a line for each value.
        let report = failure.to_string();
        let words: Vec<_> = report.split_whitespace().collect();
        panic!("{}", words.join(" "));
    }
}
