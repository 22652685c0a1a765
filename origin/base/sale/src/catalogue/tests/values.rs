//! Amounts, times and names as people write them.

use super::*;

fn with_start(currency: &str, cell: &str) -> Result<Catalogue, Vec<Mistake>> {
    read_in(currency, format!("lot\ttitle\tstart\n1\tA\t{cell}"))
}

fn with_closing(cell: &str) -> Result<Catalogue, Vec<Mistake>> {
    read(format!("lot;title;closes_at\n1;A;{cell}"))
}

#[test]
fn amounts_are_read_as_people_write_them() {
    let cases = [
        ("EUR", "1.200,00", 120_000),
        ("EUR", "1\u{202F}200,5\u{A0}€", 120_050),
        ("EUR", "EUR 1200", 120_000),
        ("EUR", "1.200,-", 120_000),
        ("EUR", "1.200", 120_000),
        ("EUR", "0", 0),
        ("GBP", "£1,205", 120_500),
        ("CHF", "Fr. 1'200.-", 120_000),
        ("USD", "$1,234,567.89 USD", 123_456_789),
        ("INR", "Rs.12,34,567/-", 123_456_700),
        ("JPY", "¥1,200", 1_200),
        ("JPY", "1200.00", 1_200),
        ("KWD", "1,200.125", 1_200_125),
        ("KWD", "0.500", 500),
        ("KWD", "1.2", 1_200),
        ("JPY", "9007199254740991", (1 << 53) - 1),
    ];
    for (currency, cell, expected) in cases {
        assert_eq!(listings(with_start(currency, cell))[0].start, Some(expected), "{cell}");
    }
    for cell in ["", "-", "N/A", "€ -"] {
        assert_eq!(listings(with_start("EUR", cell))[0].start, None, "{cell}");
    }
}

#[test]
fn doubtful_amounts_are_mistakes() {
    for cell in ["-5", "(5)", "5k", "€.50", "1,20,0", "1.200.00", "12 34", "050", "5-10", "#N/A"]
    {
        assert_mistake(with_start("EUR", cell), "is no amount");
    }
    assert_mistake(with_start("EUR", "£5"), "row 2, start: \"£5\" is not in the sale's currency");
    assert_mistake(with_start("CAD", "US$5"), "not in the sale's currency");
    assert_mistake(with_start("EUR", "12.375"), "thousands separator or three decimals");
    assert_mistake(with_start("KWD", "1,200"), "thousands separator or three decimals");
    assert_mistake(with_start("JPY", "12.5"), "more decimals than JPY");
    assert_mistake(with_start("EUR", "1.2E+06"), "exponent");
    assert_mistake(with_start("JPY", "9007199254740992"), "too large");
}

#[test]
fn clear_amounts_explain_the_others() {
    let file = |other: &str| format!("lot;title;start\n1;A;1.205\n2;B;{other}");
    assert_eq!(listings(read_in("KWD", file("0.5")))[0].start, Some(1_205));
    assert_eq!(listings(read_in("KWD", file("0,5")))[0].start, Some(1_205_000));
    assert_mistake(read(file("0.5")), "row 2, start: \"1.205\" may have");
}

#[test]
fn times_are_read_as_people_write_them() {
    let cells = [
        "2027-03-01T13:00:00.000Z",
        "2027-03-01 07:30:00 -0530",
        "2027/3/1 14:00",
        "01.03.27 14:00",
        "1-Mar-2027 2:00 PM",
        "Monday, March 1st, 2027 at 1:00pm UTC",
        "1803906000000",
        "01/03/2027 14:00\n2;B;13/03/2027 14:00",
        "3/1/27 14:00\n2;B;3/13/27 14:00",
    ];
    for cell in cells {
        assert_eq!(listings(with_closing(cell))[0].closes_at, Some(MARCH_FIRST), "{cell}");
    }
}

#[test]
fn doubtful_times_are_mistakes() {
    for cell in ["2027-03-01", "14:00", "2027-02-30 14:00", "2027-03-01 14:00 CST", "46449.375"] {
        assert_mistake(with_closing(cell), "is no date with a time of day");
    }
    assert_mistake(with_closing("01/03/2027 14:00"), "day or the month first");
    assert_mistake(with_closing("1803906000"), "milliseconds");
    let reading = Reading { currency: "EUR", ..Reading::default() };
    let file = b"lot,title,closes\n1,A,2027-03-01 14:00";
    assert_mistake(read_lots(file, &reading).contents, "?utc_offset=+01:00");
}

#[test]
fn offsets_have_several_forms() {
    let offset = |text: &str| text.parse::<UtcOffset>().ok();
    for (text, same) in [(" 01:00", "+01:00"), ("-0530", "-05:30"), ("Z", "+00:00")] {
        assert_eq!(offset(text).unwrap(), offset(same).unwrap());
    }
    for text in ["", "01:00", "+25:00", "+01:60", "+-1", "CET"] {
        assert_eq!(offset(text), None, "{text}");
    }
}

#[test]
fn names_hide_nothing() {
    let flag = "🏴\u{E0067}\u{E0062}\u{E0073}\u{E0063}\u{E0074}\u{E007F}";
    for name in ["Zoë B", "علی\u{200C}رضا", "👩\u{200D}🎨", "❤\u{FE0F}", "1\u{FE0F}\u{20E3}", flag]
    {
        assert!(is_printable(name), "{name:?}");
    }
    for hidden in "\n\0\u{202E}\u{200B}\u{200D}\u{2028}\u{3164}\u{FE0F}\u{E0067}".chars() {
        assert!(!is_printable(&format!("ann{hidden}")), "{hidden:?}");
        assert!(!is_printable(&hidden.to_string()), "{hidden:?}");
    }
    assert!(!is_printable("") && !is_printable(" \u{A0}"));
}

#[test]
fn a_shortened_low_estimate_is_written_out_with_a_warning() {
    let estimate = |cell: &str| read_in("GBP", format!("lot;title;estimate\n1;A;{cell}"));
    let cases = [
        ("£2-300", 200, 300, Some("row 2 \"£2-300\" as 200-300")),
        ("8-1,200", 800, 1_200, Some("as 800-1200")),
        ("12-1500", 1_200, 1_500, Some("as 1200-1500")),
        ("8-120", 80, 120, Some("as 80-120")),
        ("20-300", 20, 300, Some("is very wide")),
        ("1-500", 1, 500, Some("is very wide")),
        ("80-120", 80, 120, None),
        ("10-100", 10, 100, None),
    ];
    for (cell, low, high, warning) in cases {
        let catalogue = estimate(cell);
        match warning {
            Some(warning) => assert_warning(&catalogue, warning),
            None => assert!(catalogue.as_ref().unwrap().warnings.is_empty(), "{cell}"),
        }
        let lot = &listings(catalogue)[0];
        assert_eq!((lot.estimate_low, lot.estimate_high), (Some(low * 100), Some(high * 100)));
    }
}

#[test]
fn local_times_follow_the_sales_zone_into_summer_time() {
    const HOUR: u64 = 3_600_000;
    let closing = |cell: &str, reading: &Reading| {
        read_lots(format!("lot,title,closes\n1,A,{cell}").as_bytes(), reading).contents
    };
    let time = |cell, reading| listings(closing(cell, reading))[0].closes_at.unwrap();
    let london = in_pounds();
    assert_eq!(time("2027-03-01 13:00", &london), MARCH_FIRST);
    assert_eq!(time("2027-03-28 13:00", &london) - time("2027-03-27 13:00", &london), 23 * HOUR);
    assert_eq!(time("2027-10-31 01:30Z", &london) - time("2027-10-31 01:30+01", &london), HOUR);
    assert_mistake(closing("2027-03-28 01:30", &london), "does not exist in Europe/London");
    assert_mistake(closing("2027-10-31 01:30", &london), "comes twice in Europe/London");
    let with_offset = Reading { utc_offset: "+01:00".parse().ok(), ..london };
    assert_eq!(time("2027-03-01 14:00", &with_offset), MARCH_FIRST);
    assert_eq!(["Europe/London", "London", ""].map(is_time_zone), [true, false, false]);
}

#[test]
fn photos_are_told_apart_and_keep_their_own_commas() {
    let photos = |cell: &str| read(format!("lot\ttitle\timages\n1\tA\t\"{cell}\""));
    let addresses = [
        "https://cdn.example/upload/w_300,h_200/a.jpg",
        "https://iiif.example/b/full/300,/0/default.jpg",
        "/photos/lot 1.png",
        "https://cdn.example/fetch/w_1,q_2/https://origin.example/c?crop=1,2",
    ];
    for separator in ["|", " | ", ",", ", ", ";", " ", "\n"] {
        let lot = &listings(photos(&addresses.join(separator)))[0];
        assert_eq!(lot.images, addresses, "{separator:?}");
        assert_eq!(lot.image.as_deref(), Some(addresses[0]));
    }
    let one = &listings(photos("/a.jpg, /a.jpg,"))[0];
    assert_eq!((one.image.as_deref(), one.images.len()), (Some("/a.jpg"), 0));
    assert_mistake(photos("https://a.example/1.jpg|2.jpg"), "is no photo's address");
    let many = |count| (0..count).map(|number| format!("/{number}.jpg|")).collect::<String>();
    assert_eq!(listings(photos(&many(20)))[0].images.len(), 20);
    assert_mistake(photos(&many(21)), "more than 20 photos");
}
