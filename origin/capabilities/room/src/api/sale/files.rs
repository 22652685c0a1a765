//! What the imports of lots, bidders and commission bids share: reading a file, and refusing it.

use headwater_http::api::{Call, Operation, Parameter};
use headwater_http::problem::RowError;
use headwater_http::{Problem, errors};
use headwater_sale::Band;
use headwater_sale::catalogue::{
    Contents, Import, Mistake, Outline, Reading, UtcOffset, is_workbook,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::hub::{Clerk, Query};
use crate::message::{Reason, Refused};

pub(super) const DRY_RUN: Parameter<bool> = Parameter::new("dry_run", "Only checks the file");
pub(super) const UTC_OFFSET: Parameter<String> = Parameter::new(
    "utc_offset",
    "Of a spreadsheet's times that name no zone, such as `+01:00`. By default the sale's `time_zone`",
);
const COLUMNS: Parameter<String> = Parameter::new(
    "columns",
    "What a spreadsheet's headings mean, such as `title=Lead,reserve=Total Reserve,ignore=Notes`",
);
const SHEET: Parameter<String> = Parameter::new(
    "sheet",
    "The name of a workbook's sheet. By default the first visible one with the required columns",
);

pub(super) const XLSX: &str = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet";
const ODS: &str = "application/vnd.oasis.opendocument.spreadsheet";
const CSV: &str = "text/csv";
const JSON: &str = "application/json";
/// Browsers on Windows give a CSV file Excel's type.
const OTHER_TYPES: [&str; 4] = [
    "text/tab-separated-values",
    "text/plain",
    "application/vnd.ms-excel",
    "application/octet-stream",
];
const FILE_BYTES_MAX: usize = 16 << 20;
/// Bidders and commission bids go in one operation, which must leave room for the bids in its batch.
const ROWS_BYTES_MAX: usize = 384 << 10;
/// Mistakes in a problem's `detail`, and in its `errors`.
const MISTAKES_MAX: (usize, usize) = (3, 100);

/// Describes an operation that imports a file.
pub(super) fn takes_file(operation: &mut Operation) -> &mut Operation {
    operation.also_takes(CSV).also_takes(XLSX).also_takes(ODS);
    operation.parameter(&DRY_RUN).parameter(&COLUMNS).parameter(&SHEET)
}

/// Those of a sale's terms that concern a file.
#[derive(Clone, Deserialize)]
pub(super) struct FileTerms {
    pub(super) currency: String,
    pub(super) increments: Vec<Band>,
    pub(super) start_percent: Option<Value>,
    time_zone: Option<String>,
}

/// A file without mistakes.
pub(super) struct File<T> {
    pub(super) contents: Contents<T>,
    pub(super) outline: Outline,
    pub(super) terms: FileTerms,
}

/// Reads the request's body with `reader`.
pub(super) async fn read<B, T: Send + 'static>(
    clerk: &Clerk,
    call: &Call<B>,
    reader: fn(&[u8], &Reading) -> Import<T>,
) -> Result<File<T>, Problem> {
    let utc_offset = call.query(&UTC_OFFSET)?.map(|given| given.parse::<UtcOffset>()).transpose();
    let utc_offset = utc_offset.map_err(|_| Refused::invalid("utc_offset must be like +01:00"))?;
    let (columns, sheet) = (call.query(&COLUMNS)?, call.query(&SHEET)?);
    let media_type = call.media_type();
    let bytes = call.bytes(FILE_BYTES_MAX).await?;
    let mut known_types = [JSON, CSV, XLSX, ODS].into_iter().chain(OTHER_TYPES);
    if !known_types.any(|known| known == media_type) && !is_workbook(&bytes) {
        let remedy = "send a text/csv or application/json body, or an XLSX or ODS file";
        return Err(errors::unsupported_media_type(remedy));
    }
    let terms: FileTerms = clerk.query(&Query::Terms).await?;
    let FileTerms { currency, time_zone, .. } = terms.clone();
    let import = tokio::task::spawn_blocking(move || {
        let reading = Reading {
            currency: &currency,
            is_json: media_type == JSON,
            utc_offset,
            time_zone: time_zone.as_deref(),
            columns: columns.as_deref(),
            sheet: sheet.as_deref(),
        };
        reader(&bytes, &reading)
    });
    let Import { outline, contents } = import.await.map_err(Refused::unavailable)?;
    match contents {
        Ok(contents) => Ok(File { contents, outline, terms }),
        Err(mistakes) => Err(refusal(Reason::Invalid.code(), mistakes, &outline)),
    }
}

/// Refuses rows that do not fit into one operation.
pub(super) fn check_size(rows: &impl Serialize) -> Result<(), Refused> {
    let bytes = postcard::to_vec(rows).map_err(Refused::unavailable)?;
    if bytes.len() <= ROWS_BYTES_MAX {
        return Ok(());
    }
    Err(Refused::because(Reason::TooLarge, "the file's texts are too long: import it in two parts"))
}

pub(super) fn mistake(row: usize, column: &str, detail: String) -> Mistake {
    Mistake { row: Some(row), column: Some(column.to_owned()), detail }
}

/// Refuses a file. With its outline, a console can offer to map its headings.
pub(super) fn refusal(reason: &str, mistakes: Vec<Mistake>, outline: &Outline) -> Problem {
    let (in_detail, in_errors) = MISTAKES_MAX;
    let mut texts: Vec<_> = mistakes.iter().take(in_detail).map(Mistake::to_string).collect();
    texts.extend((mistakes.len() > in_detail).then(|| "`errors` has more".to_owned()));
    let error = |Mistake { row, column, detail }| RowError { row, column, detail };
    let errors = mistakes.into_iter().take(in_errors).map(error).collect();
    let problem = Problem::from(Refused::new(reason, texts.join("; ")));
    problem.with_errors(errors).with_members(headwater_sale::to_json(outline))
}
