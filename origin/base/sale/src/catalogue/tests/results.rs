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
