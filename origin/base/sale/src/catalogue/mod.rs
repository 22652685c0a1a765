//! A sale's files: catalogues, bidders and commission bids as spreadsheets and programs write
//! them, and the results.

mod advice;
mod amount;
mod bidders;
mod cell;
mod changes;
mod column;
mod currency;
mod encoding;
mod findings;
mod form;
mod header;
mod import;
mod json;
mod lots;
mod mapping;
mod maximums;
mod photos;
mod results;
mod rows;
mod spreadsheet;
mod table;
#[cfg(test)]
mod tests;
mod text;
mod times;
mod workbook;

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::advice::{Opening, money};
pub use self::changes::Changes;
pub use self::currency::decimals;
pub use self::findings::warning_about;
pub use self::import::{
    BidderRow, Contents, FileHeading, Import, MaximumRow, Outline, Reading, read_bidders,
    read_lots, read_maximums,
};
pub use self::results::{Dialect, ResultRow, write_results, write_results_xlsx};
pub use self::text::{is_address, is_printable, without_lot_word};
pub use self::times::{UtcOffset, is_time_zone};
pub use self::workbook::is_workbook;
use crate::stored::by_name;

/// Maximum number of lots in a catalogue.
pub const LOTS_MAX: usize = 5_000;
/// Maximum number of lots, bidders or commission bids in a file.
const ROWS_MAX: usize = LOTS_MAX;

/// A lot as the catalogue describes it.
// Stored by position: see `stored` to add a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Listing {
    /// The lot's name in the sale, such as `10A`: up to 64 characters, without `/`.
    pub lot: String,
    /// Up to 500 characters.
    pub title: String,
    /// Up to 4,000 characters, with line breaks.
    pub description: Option<String>,
    /// The photo: an HTTP(S) URL, or a path that begins with `/`.
    pub image: Option<String>,
    /// Low estimate, in minor units of the sale's currency.
    pub estimate_low: Option<u64>,
    /// High estimate, in minor units.
    pub estimate_high: Option<u64>,
    /// Lowest first bid, in minor units.
    pub start: Option<u64>,
    /// Lowest price at which the lot sells, in minor units. Only clerks see it.
    pub reserve: Option<u64>,
    /// When the lot opens by itself, in milliseconds since 1970.
    pub opens_at: Option<u64>,
    /// When the lot closes by itself, in milliseconds since 1970.
    pub closes_at: Option<u64>,
    /// All photos of a lot that has several. The first is `image`.
    #[serde(default, with = "by_name")]
    #[schemars(with = "Vec<String>")]
    pub images: Vec<String>,
    /// The condition report: up to 4,000 characters, with line breaks.
    #[serde(default, with = "by_name")]
    #[schemars(with = "Option<String>")]
    pub condition: Option<String>,
    /// The number of items. Without `unit` it only describes the lot.
    #[serde(default, with = "by_name")]
    #[schemars(with = "Option<u32>")]
    pub quantity: Option<u32>,
    /// What the lot has `quantity` of, such as `head`. Its amounts are then for one of these.
    #[serde(default, with = "by_name")]
    #[schemars(with = "Option<String>")]
    pub unit: Option<String>,
    /// A late bid on a timed lot extends all lots with the same name here.
    #[serde(default, with = "by_name")]
    #[schemars(with = "Option<String>")]
    pub extend_group: Option<String>,
}

impl Listing {
    /// All its photos.
    #[must_use]
    pub fn photos(&self) -> Vec<String> {
        if self.images.is_empty() {
            self.image.iter().cloned().collect()
        } else {
            self.images.clone()
        }
    }

    /// Sets `image`, and `images` if there are several.
    pub fn set_photos(&mut self, photos: Vec<String>) {
        self.image = photos.first().cloned();
        self.images = if photos.len() > 1 { photos } else { Vec::new() };
    }

    /// The number by which its amounts are multiplied.
    #[must_use]
    pub fn units(&self) -> u64 {
        self.unit.as_ref().and(self.quantity).map_or(1, u64::from)
    }

    /// Checks that its members fit together.
    pub fn check(&self) -> Result<(), Mistake> {
        if self.unit.is_some() && self.quantity.is_none() {
            let detail = "needs a `quantity` that is a whole number from 1: give one, or leave \
                          `unit` empty for bids on the whole lot";
            return Err(Mistake::in_column("unit", detail));
        }
        self.check_order()
    }

    /// Checks that the estimates and the times are in order.
    fn check_order(&self) -> Result<(), Mistake> {
        if self.estimate_low.zip(self.estimate_high).is_some_and(|(low, high)| low > high) {
            let detail = "is above estimate_high: correct one of them";
            return Err(Mistake::in_column("estimate_low", detail));
        }
        if self.opens_at.zip(self.closes_at).is_some_and(|(opens, closes)| opens >= closes) {
            let detail = "is not after opens_at: correct one of them";
            return Err(Mistake::in_column("closes_at", detail));
        }
        Ok(())
    }
}

/// The lots of a file without mistakes.
pub type Catalogue = Contents<Listing>;

/// What is wrong in a file or a change, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    pub row: Option<usize>,
    pub column: Option<String>,
    /// The cause and the remedy. It may quote a reserve, so it is for the clerk, not for a log.
    pub detail: String,
}

impl Mistake {
    fn in_file(detail: impl Into<String>) -> Self {
        Self { row: None, column: None, detail: detail.into() }
    }

    fn in_row(row: usize, detail: impl Into<String>) -> Self {
        Self::in_file(detail).at(row)
    }

    fn in_column(column: &str, detail: impl Into<String>) -> Self {
        Self { column: Some(column.to_owned()), ..Self::in_file(detail) }
    }

    /// `problem` goes on from the value, as in "is too long: …".
    fn in_cell(column: &str, value: &str, problem: &dyn fmt::Display) -> Self {
        match value.trim() {
            "" => Self::in_column(column, problem.to_string()),
            value => Self::in_column(column, format!("{} {problem}", text::quoted(value))),
        }
    }

    fn at(self, row: usize) -> Self {
        Self { row: Some(row), ..self }
    }
}

impl fmt::Display for Mistake {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.row, &self.column) {
            (Some(row), Some(column)) => write!(formatter, "row {row}, {column}: ")?,
            (Some(row), None) => write!(formatter, "row {row}: ")?,
            (None, Some(column)) => write!(formatter, "{column}: ")?,
            (None, None) => {}
        }
        formatter.write_str(&self.detail)
    }
}

impl std::error::Error for Mistake {}
