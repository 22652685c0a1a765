//! Catalogues as people save them, through the module's interface.

mod files;
mod json;
mod properties;
mod results;
mod values;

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

fn listings(catalogue: Result<Catalogue, Vec<Mistake>>) -> Vec<Listing> {
    catalogue.unwrap().rows.into_iter().map(|(_, listing)| listing).collect()
}

#[track_caller]
fn assert_mistake(catalogue: Result<Catalogue, Vec<Mistake>>, expected: &str) {
    let mistakes = catalogue.expect_err(expected);
    assert!(mistakes[0].to_string().contains(expected), "no {expected:?} in {mistakes:?}");
}
