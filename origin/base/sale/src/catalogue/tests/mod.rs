//! Catalogues as people save them, through the module's interface.

mod bidders;
mod columns;
mod files;
mod json;
mod properties;
mod results;
mod values;
mod workbooks;

use super::json::read_json;
use super::*;

/// 2027-03-01T13:00:00Z.
const MARCH_FIRST: u64 = 1_803_906_000_000;

fn read_in(currency: &str, file: impl AsRef<[u8]>) -> Result<Catalogue, Vec<Mistake>> {
    let reading = Reading { currency, utc_offset: "+01:00".parse().ok(), ..Reading::default() };
    read_lots(file.as_ref(), &reading).contents
}

fn read(file: impl AsRef<[u8]>) -> Result<Catalogue, Vec<Mistake>> {
    read_in("EUR", file)
}

fn in_pounds<'a>() -> Reading<'a> {
    Reading { currency: "GBP", time_zone: Some("Europe/London"), ..Reading::default() }
}

fn listings<T>(contents: Result<Contents<T>, Vec<Mistake>>) -> Vec<T> {
    contents.unwrap().rows.into_iter().map(|(_, row)| row).collect()
}

#[track_caller]
fn assert_warning<T>(contents: &Result<Contents<T>, Vec<Mistake>>, expected: &str) {
    let warnings = &contents.as_ref().unwrap().warnings;
    let is_there = warnings.iter().any(|warning| warning.contains(expected));
    assert!(is_there, "no {expected:?} in {warnings:?}");
}

#[track_caller]
fn assert_mistake<T: fmt::Debug>(contents: Result<Contents<T>, Vec<Mistake>>, expected: &str) {
    let mistakes = contents.expect_err(expected);
    assert!(mistakes[0].to_string().contains(expected), "no {expected:?} in {mistakes:?}");
}
