//! The results as a spreadsheet reads them.

use super::*;

fn written(row: ResultRow, currency: &str, dialect: Dialect) -> String {
    String::from_utf8(write_results(&[row], currency, dialect).unwrap()).unwrap()
}

#[test]
fn each_dialect_has_its_separator_and_decimal_mark() {
    let row = ResultRow {
        lot: "1".into(),
        title: "Café, oak".into(),
        outcome: "sold",
        subject: "12".into(),
        name: "Ann".into(),
        source: "floor",
        hammer: Some(120_000),
        premium: Some(5),
        closed_at: Some(MARCH_FIRST + 999),
        clip: "/clip".into(),
        channel: "internet",
        customer: "ann".into(),
        quantity: Some(2),
        tax: Some(301),
        fee: Some(1_500),
        total: Some(121_806),
        underbidder: "007".into(),
        underbid: Some(110_000),
    };
    assert_eq!(
        written(row.clone(), "EUR", Dialect::Comma),
        "\u{FEFF}lot,title,outcome,subject,name,source,hammer,premium,currency,closed_at,clip,\
         channel,customer,quantity,tax,fee,total,underbidder,underbid\r\n\
         1,\"Café, oak\",sold,12,Ann,floor,1200.00,0.05,EUR,2027-03-01T13:00:00Z,/clip,\
         internet,ann,2,3.01,15.00,1218.06,007,1100.00\r\n"
    );
    assert!(written(row.clone(), "KWD", Dialect::Semicolon).contains(";120,000;0,005;KWD;"));
    assert!(written(row, "JPY", Dialect::Comma).contains(",120000,5,JPY,"));
}

#[test]
fn formulas_stay_text() {
    for text in ["=1+1", "+1", "-1", "@A1", "\t1", "\r1", " =1"] {
        let row = ResultRow { title: text.into(), name: text.into(), ..ResultRow::default() };
        let file = written(row, "EUR", Dialect::Comma);
        assert_eq!(file.matches(&format!("'{text}")).count(), 2, "{file}");
    }
}

#[test]
fn a_workbook_has_names_as_texts_and_amounts_as_numbers() {
    use calamine::{Data, Reader as _, Xlsx};

    let row = ResultRow {
        lot: "15.10".into(),
        title: "=1+1".into(),
        subject: "007".into(),
        hammer: Some(120_050),
        closed_at: Some(MARCH_FIRST),
        quantity: Some(12),
        ..ResultRow::default()
    };
    for (currency, hammer) in [("GBP", 1200.5), ("JPY", 120_050.0), ("KWD", 120.05)] {
        let file = write_results_xlsx(std::slice::from_ref(&row), currency).unwrap();
        let mut workbook = Xlsx::new(std::io::Cursor::new(file)).unwrap();
        assert!(workbook.worksheet_formula("Results").unwrap().is_empty());
        let sheet = workbook.worksheet_range("Results").unwrap();
        let csv = String::from_utf8(write_results(&[], currency, Dialect::Comma).unwrap()).unwrap();
        assert_eq!(format!("\u{FEFF}{}\r\n", sheet.headers().unwrap().join(",")), csv);
        let cells = &sheet[1];
        assert_eq!([&cells[0], &cells[1], &cells[3]], ["15.10", "=1+1", "007"]);
        assert_eq!(cells[6..8], [Data::Float(hammer), Data::Empty]);
        let Data::DateTime(closed_at) = cells[9] else { panic!("no time: {:?}", cells[9]) };
        assert_eq!(closed_at.to_ymd_hms_milli(), (2027, 3, 1, 13, 0, 0, 0));
        assert_eq!(cells[13], Data::Float(12.0));
    }
}
