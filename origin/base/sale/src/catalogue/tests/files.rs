//! Catalogues as spreadsheets save them.

use super::*;

const CLEAN: &str = "lot,title,estimate_low,estimate_high,reserve\n\
    1,Café,1200,1500,1100.50\n\
    10A,Vase,100,150,\n";

#[test]
fn other_layouts_give_the_same_lots() {
    let files = [
        CLEAN.replace(',', ";").replace('.', ","),
        CLEAN.replace(',', "\t"),
        CLEAN.replace(',', " | "),
        CLEAN.replace('\n', "\r"),
        CLEAN.replace('\n', ",,\r\n,,,\r\n"),
        CLEAN.replace("Vase", " \"Vase\" "),
        CLEAN.replace("10A", "=\"10A\""),
        format!("\u{FEFF}sep=;\n{}", CLEAN.replace(',', ";")),
        format!("\"Spring\" sale; day 1\nNo.,Name\n\n{CLEAN}"),
        format!("{CLEAN}lot,title,estimate_low,estimate_high,reserve\n\u{1A}"),
        "Lot No.;TITLE;Estimate (€);Reserve price in EUR\n1;Café;1.200 – 1.500;1.100,50\n\
         10A;Vase;100-150"
            .to_owned(),
        ",Lot #,Description,Est. (low),High-Estimate,Réserve,Currency\n\
         0,1,Café,1200,1500,1100.5,EUR,\n1,10A,Vase,100,150,no reserve,€,"
            .to_owned(),
    ];
    for file in files {
        assert_eq!(listings(read(&file)), listings(read(CLEAN)), "{file}");
    }
}

#[test]
fn other_encodings_give_the_same_lots() {
    let mut files = vec![encoding_rs::WINDOWS_1252.encode(CLEAN).0.into_owned()];
    for text in [CLEAN.to_owned(), format!("\u{FEFF}{CLEAN}")] {
        files.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
        files.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
    }
    for file in files {
        assert_eq!(listings(read(file)), listings(read(CLEAN)));
    }
}

#[test]
fn rows_have_the_numbers_that_the_spreadsheet_shows() {
    let file = "sep=,\r\nSale\r\n\r\nlot,title,description\r\n1,A,\"x\r\n\"\"y\"\"\"\r\n\r\n\
        2,\"Venus\" in marble,12\" high";
    let [(4, first), (6, second)] = &read(file).unwrap().rows[..] else { panic!("other rows") };
    assert_eq!(first.description.as_deref(), Some("x\n\"y\""));
    assert_eq!(second.title, "\"Venus\" in marble");
}

#[test]
fn lot_numbers_lose_their_point_only_if_all_have_one() {
    assert_eq!(listings(read("lot,title\n1.0,A\n2.0,B"))[0].lot, "1");
    assert_eq!(listings(read("lot,title\n1.0,A\n1.1,B"))[0].lot, "1.0");
}

#[test]
fn mistakes_name_row_and_cause() {
    let cases: &[(&[u8], &str)] = &[
        (b"", "empty"),
        (b"lot,title\n", "no lots"),
        (b"1,Vase\n2,Chair", "no header"),
        (b"[{\"lot\": 1}]", "looks like JSON"),
        (b"PK\x03\x04", "damaged"),
        (b"\xD0\xCF\x11\xE0", ".xls"),
        (b"lot,title\n1,\0A", "not text"),
        (b"lot,title\n1,\xC3\xA9\n2,\xE9", "line 3 is not valid UTF-8"),
        (b"lot,start\n1,5", "row 1: no column `title`"),
        (b"lot,title,Reserve,Reserve price\n1,A", "`reserve` again, after \"Reserve\""),
        (b"lot,title,estimate,low\n1,A", "again"),
        (b"lot,title,Reserve (GBP)\n1,A", "not in the sale's currency"),
        (b"lot,title,currency\n1,A,USD", "row 2, currency: \"USD\" is not in the sale's"),
        (b"lot,title,Start (000s)\n1,A", "note"),
        (b"lot,title,Closes (CET)\n1,A", "?utc_offset="),
        (b"lot,title,start\n1,A,1,200", "row 2: more cells"),
        (b"lot,title,start,,\n1,A,1,200,", "row 2: more cells"),
        (b"lot,title,start,reserve\n1,A,1,200,", "row 2: more cells"),
        (b"lot,title,start,reserve\n1,A,5,6\n2,B,1,200,", "row 3: more cells"),
        (b"lot,title\n1,\"Vase\n2,B", "row 2: the quote before \"Vase\" is not closed"),
        (b"lot,title\n1,\"Vase\n2,\"B\"", "row 2: the quote"),
        (b"lot,title\n1,A\n\n1,B", "row 4, lot: \"1\" is also in row 2"),
        (b"lot,title\n1/2,A", "without `/`"),
        (b"lot,title\n..,A", "part of an address"),
        (b"lot,title\n1.2E+03,A", "exponent"),
        (b"lot,title\n1,", "row 2, title: is empty"),
        (b"lot,title\n1,A\x1B", "U+001B"),
        (b"lot,title,estimate\n1,A,150-100", "row 2, estimate_low: is above"),
        (b"lot,title,estimate\n1,A,Oct-20", "is no estimate"),
        (b"lot,title,opens,closes\n1,A,1.3.2027 9:00,1.3.2027 9:00", "not after opens_at"),
    ];
    for (file, expected) in cases {
        assert_mistake(read(file), expected);
    }
}

#[test]
fn a_misspelt_reserve_is_not_ignored() {
    for heading in ["resreve", "Reserv", "Rserve price", "reverse", "Res.", "Seller's reserve"] {
        assert_mistake(read(format!("lot,title,{heading}\n1,A,5")), "resembles `reserve`");
    }
    assert!(read("lot,title,Obverse,Reverse,Preservation,Reference,Hi-res\n1,A").is_ok());
}

#[test]
fn warnings_show_no_reserve() {
    let file = "lot,title,low,reserve,closes,Consignor\n1,\"A\nB\",100,777,1.3.2027 14:00,Ann";
    let expected = [
        "columns that are ignored: \"Consignor\"",
        "titles whose line breaks became spaces, in rows: 2",
        "lots with closes_at but no opens_at wait until the clerk opens them: 1",
        "1 lot has a reserve above its low estimate",
    ];
    assert_eq!(read(file).unwrap().warnings, expected);
    assert!(read(CLEAN).unwrap().warnings.is_empty());
}

#[test]
fn lots_and_mistakes_have_limits() {
    let file = |count: usize, title: &str| {
        let rows: Vec<_> = (0..count).map(|lot| format!("{lot},{title}\n")).collect();
        format!("lot,title\n{}", rows.concat())
    };
    assert_eq!(listings(read(file(LOTS_MAX, "A"))).len(), LOTS_MAX);
    assert_mistake(read(file(LOTS_MAX + 1, "A")), "more than 5000 lots");
    assert_eq!(read(file(200, "")).unwrap_err().len(), 100);
    assert_mistake(read(file(1, &",".repeat(20_000))), "row 2: more than 16384 cells");
}
