//! Workbooks that a spreadsheet has saved, and those same ones with a part replaced.

use std::io::{Cursor, Write as _};

use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use super::*;

const XLSX: &[u8] = include_bytes!("saved/sale.xlsx");
const ODS: &[u8] = include_bytes!("saved/sale.ods");
const XLSX_LOTS: &str = "xl/worksheets/sheet2.xml";

fn sheet(workbook: &[u8], name: &str) -> Result<Catalogue, Vec<Mistake>> {
    read_lots(workbook, &Reading { sheet: Some(name), ..in_pounds() }).contents
}

fn with_part(workbook: &[u8], name: &str, part: &[u8]) -> Vec<u8> {
    let mut archive = ZipArchive::new(Cursor::new(workbook)).unwrap();
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for index in 0..archive.len() {
        let file = archive.by_index_raw(index).unwrap();
        if file.name_raw() != name.as_bytes() {
            writer.raw_copy_file(file).unwrap();
        }
    }
    writer.start_file(name, SimpleFileOptions::default().compression_level(Some(1))).unwrap();
    writer.write_all(part).unwrap();
    writer.finish().unwrap().into_inner()
}

/// An XLSX sheet with a header and one lot. `rest` goes on in the lot's row, below `reserve`.
fn xlsx_with(rest: &str) -> Result<Catalogue, Vec<Mistake>> {
    let cells = |texts: &[&str]| -> String {
        texts.iter().map(|text| format!("<c t='inlineStr'><is><t>{text}</t></is></c>")).collect()
    };
    let (header, lot) = (cells(&["lot", "title", "reserve"]), cells(&["1", "Vase"]));
    let rows = format!("<row>{header}</row><row>{lot}{rest}</row>");
    let part = format!("<worksheet><sheetData>{rows}</sheetData></worksheet>");
    sheet(&with_part(XLSX, XLSX_LOTS, part.as_bytes()), "Lots")
}

/// The same in ODS. `rows` follow the lot's.
fn ods_with(rest: &str, rows: &str) -> Result<Catalogue, Vec<Mistake>> {
    let cells = |texts: &[&str]| -> String {
        texts
            .iter()
            .map(|text| format!("<table:table-cell office:string-value='{text}'/>"))
            .collect()
    };
    let (header, lot) = (cells(&["lot", "title", "reserve"]), cells(&["1", "Vase"]));
    let part = format!(
        "<table:table table:name='Lots'><table:table-row>{header}</table:table-row>\
         <table:table-row>{lot}{rest}</table:table-row>{rows}</table:table>"
    );
    sheet(&with_part(ODS, "content.xml", part.as_bytes()), "Lots")
}

#[test]
fn a_workbook_gives_the_lots_that_were_typed() {
    let typed = "lot,title,low,high,start,reserve,qty,unit,closes,images\n\
        12,Oak table,200,300,1200.50,0.30,,,2027-03-27 14:00Z,\
        https://photos.example/1.jpg|https://photos.example/2.jpg\n\
        12A,Café chair & stool,80,,1.20,120,,,2027-03-28 13:01Z\n\
        15.10,Ewes,,,80,,12,head,2027-03-29 23:00Z\n\
        1200,1812,,,5\n\
        7,Rug,,,1200";
    for workbook in [XLSX, ODS] {
        // The bytes count, whatever type the file was sent as.
        let import = read_lots(workbook, &Reading { is_json: true, ..in_pounds() });
        assert_eq!(import.outline.sheet.as_deref(), Some("Lots"));
        assert_eq!(import.outline.sheets, ["Notes", "Lots", "Bidders", "Bids", "Faults", "Old"]);
        assert_warning(&import.contents, "only the sheet \"Lots\" was read");
        assert_warning(&import.contents, "\"Old\" (hidden)");
        assert_warning(&import.contents, "row 4 \"Furniture\"");
        assert_eq!(import.contents.as_ref().unwrap().rows[0].0, 5);
        assert_eq!(listings(import.contents), listings(read_in("GBP", typed)));
    }
}

#[test]
fn bidders_and_commission_bids_find_their_sheets_and_keep_their_zeros() {
    for workbook in [XLSX, ODS] {
        let bidders =
            read_bidders(b"paddle,name,limit\n007,Ann Example,5000\n012,Bob Sample", &in_pounds());
        assert_eq!(
            listings(read_bidders(workbook, &in_pounds()).contents),
            listings(bidders.contents)
        );
        let bids = read_maximums(b"paddle,lot,max\n007,15.10,250\n12,12A,99.50", &in_pounds());
        assert_eq!(
            listings(read_maximums(workbook, &in_pounds()).contents),
            listings(bids.contents)
        );
    }
}

#[test]
fn cells_that_are_not_what_they_seem_are_mistakes() {
    let expected = [
        "row 2, lot: \"2027-10-15\" is a date",
        "row 3, start: \"#DIV/0!\" is a formula's error",
        "row 4, start: \"$5.00\" is not in the sale's currency",
        "row 5, start: \"£33.33\" has more decimals than GBP",
        "is shown for the number 15.15",
        "row 8, reserve: is merged",
        "row 9, closes_at: \"2027-03-01\" is no date with a time of day",
        "row 10, start: \"50%\" is no amount",
    ];
    for workbook in [XLSX, ODS] {
        let mistakes = sheet(workbook, "faults").unwrap_err();
        assert_eq!(mistakes.len(), expected.len(), "{mistakes:?}");
        for (mistake, expected) in mistakes.iter().zip(expected) {
            assert!(mistake.to_string().contains(expected), "no {expected:?} in {mistake}");
        }
    }
}

#[test]
fn a_hidden_sheet_is_read_by_name_and_a_lot_that_may_have_lost_a_zero_gets_a_warning() {
    for workbook in [XLSX, ODS] {
        assert_warning(&sheet(workbook, "Old"), "(15.10 becomes 15.1)");
        assert_mistake(sheet(workbook, "Day 2"), "no sheet \"Day 2\"; choose one with ?sheet=: ");
    }
}

#[test]
fn dates_may_count_from_1904() {
    let lots = listings(sheet(include_bytes!("saved/1904.xlsx"), "Lots"));
    assert_eq!(lots[0].closes_at, Some(MARCH_FIRST));
}

#[test]
fn a_formula_without_a_result_is_not_taken_for_an_empty_cell() {
    let expected = "row 2, reserve: is a formula without a saved result";
    assert_mistake(xlsx_with("<c><f>A1*2</f><v/></c>"), expected);
    assert_mistake(ods_with("<table:table-cell table:formula='of:=1'/>", ""), expected);
}

#[test]
fn a_number_has_no_doubt_about_its_decimal_mark_but_may_be_no_amount() {
    let reserve = |number: &str| xlsx_with(&format!("<c><v>{number}</v></c>"));
    assert_eq!(listings(reserve("0.30000000000000004"))[0].reserve, Some(30));
    assert_mistake(reserve("1.205"), "more decimals");
    assert_mistake(reserve("-5"), "is no amount");
    assert_mistake(reserve("NaN"), "is no amount");
    assert_mistake(reserve("1E+300"), "too large");
    let long_lot = "</row><row><c><v>1234567890123456789</v></c><c><v>1</v></c>";
    assert_mistake(xlsx_with(long_lot), "may have lost digits");
}

#[test]
fn a_file_that_cannot_be_read_gets_its_cause() {
    let cases: [(&[u8], &str); 6] = [
        (include_bytes!("saved/old.xls"), "old Excel workbook (.xls)"),
        (include_bytes!("saved/password.xlsx"), "password"),
        (include_bytes!("saved/password.ods"), "password"),
        (&XLSX[..XLSX.len() / 2], "damaged"),
        (&with_part(XLSX, XLSX_LOTS, b"<worksheet><sheetData><row><c"), "damaged"),
        (&with_part(ODS, "mimetype", b"application/vnd.oasis.opendocument.text"), "no .xlsx or"),
    ];
    for (file, expected) in cases {
        assert_mistake(sheet(file, "Lots"), expected);
    }
}

#[test]
fn what_is_unpacked_has_a_limit() {
    let zeros = with_part(XLSX, "xl/sharedStrings.xml", &vec![0; 65 << 20]);
    assert_mistake(sheet(&zeros, "Lots"), "too large when unpacked");
    let code = "0".repeat(1 << 20);
    let styles = format!("<numFmt formatCode='{code}'/>{}", "<xf/>".repeat(100));
    let copies = with_part(XLSX, "xl/styles.xml", styles.as_bytes());
    assert_mistake(sheet(&copies, "Lots"), "too large when unpacked");
}

#[test]
fn an_xlsx_sheets_area_has_a_limit() {
    let far = |row: usize| format!("</row><row><c r='XFD{row}'><v>1</v></c>");
    let stray = xlsx_with(&far(1_048_576));
    assert_warning(&stray, "row 1048576 \"1\"");
    assert_eq!(listings(stray).len(), 1);
    let many: String = (3..100).map(far).collect();
    assert_mistake(xlsx_with(&many), "the sheet \"Lots\" is too large by row 66, column 16384");
}

#[test]
fn the_repeats_of_an_ods_sheet_have_a_limit() {
    let repeated = |rows: usize, columns: usize, value: &str| {
        format!(
            "<table:table-row table:number-rows-repeated='{rows}'><table:table-cell \
             table:number-columns-repeated='{columns}' {value}/></table:table-row>"
        )
    };
    let (empty, filled) = (repeated(1_048_570, 16_384, ""), "office:value='1'");
    assert_eq!(listings(ods_with("", &empty)).len(), 1);
    assert_mistake(ods_with("", &repeated(2, 2, filled)), "row 3, lot: \"1\" is also in row 2");
    let long_text = format!("office:string-value='{}'", "a".repeat(10_000));
    let too_large = [
        repeated(1_048_570, 16_384, filled),
        repeated(100_000, 1, &long_text),
        empty + &repeated(1, 1, filled),
    ];
    for rows in too_large {
        assert_mistake(ods_with("", &rows), "the sheet \"Lots\" is too large");
    }
    assert_mistake(ods_with("<table:table/>", ""), "a table within a table");
}
