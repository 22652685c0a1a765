//! Files of bidders and of commission bids.

use super::*;

fn reading(file: &str) -> Reading<'static> {
    Reading { is_json: file.starts_with('['), ..in_pounds() }
}

fn bidders(file: &str) -> Result<Contents<BidderRow>, Vec<Mistake>> {
    read_bidders(file.as_bytes(), &reading(file)).contents
}

fn maximums(file: &str) -> Result<Contents<MaximumRow>, Vec<Mistake>> {
    read_maximums(file.as_bytes(), &reading(file)).contents
}

#[test]
fn bidders_have_the_headings_of_other_programs() {
    let name = Some("Ann Example".to_owned());
    let ann = BidderRow { paddle: "007".into(), name, bid_limit: Some(500_000) };
    let files = [
        "paddle,name,bid_limit\n007,Ann Example,5000",
        "Bidders\nBidder No;First name;Surname;Credit limit\n007;Ann;Example;£5,000",
        "Paddle #,Forename,Name,Limit\n=\"007\",Ann,Example,5000",
        "Paddle,Name,Surname,Limit\n007,Ann Example,Example,5000",
        "Paddle,Name,First name,Last name,Limit\n007,Ann Example,A.,E.,5000",
        "No.,Bidder,Limit\n007,Ann  Example,5000",
        "Paddle,Bidder,Limit\n007,Ann Example,5000",
        r#"[{"paddle": "007", "name": "Ann Example", "bid_limit": 500000}]"#,
    ];
    for file in files {
        assert_eq!(listings(bidders(file)), std::slice::from_ref(&ann), "{file}");
    }
    let unnamed = BidderRow { paddle: "8".into(), ..BidderRow::default() };
    assert_eq!(listings(bidders("Paddle,Name,Limit\n8,,")), [unnamed]);
    assert_warning(&bidders("Paddle,Limit\n8,0"), "allows no bid");
}

#[test]
fn commission_bids_have_the_headings_of_other_programs() {
    let bid = MaximumRow { paddle: "7".into(), lot: "12A".into(), amount: 25_000 };
    let files = [
        "paddle,lot,amount\n7,12A,250",
        "Lot No,Lot Ext,Bidder No,Name,Max bid (£),Reserve\n12,A,7,Ann,250.00,100",
        "Bidder,Lot,Bid\n7,Lot 12A,£250",
        r#"[{"paddle": 7, "lot": "12A", "amount": 25000}]"#,
    ];
    for file in files {
        assert_eq!(listings(maximums(file)), std::slice::from_ref(&bid), "{file}");
    }
}

#[test]
fn mistakes_in_bidders_name_row_and_column() {
    let too_many: String = (0..=ROWS_MAX).map(|paddle| format!("\n{paddle}")).collect();
    let cases = [
        ("Name,Limit\nAnn,5", "no column `paddle`"),
        ("Paddle,Name\n,Ann", "row 2, paddle: is empty"),
        ("Paddle\n007\n8\n7", "row 4, paddle: \"7\" is also in row 2"),
        ("Paddle,Limit\n7,$5", "row 2, bid_limit: \"$5\" is not in the sale's currency"),
        ("Paddle,Limit\n7,5,000", "row 2: more cells"),
        ("Paddle,Name\n7,A\u{202E}", "U+202E"),
        ("Paddle,Name", "no bidders"),
        (&format!("Paddle{too_many}"), "more than 5000 bidders"),
        (r#"[{"name": "Ann"}]"#, "row 1, paddle: is missing"),
        (r#"[{"paddle": 7, "limit": 5}]"#, "unknown member \"limit\""),
    ];
    for (file, expected) in cases {
        assert_mistake(bidders(file), expected);
    }
}

#[test]
fn mistakes_in_commission_bids_name_row_and_column() {
    let cases = [
        ("Paddle,Lot\n7,1", "no column `amount`"),
        ("Paddle,Lot,Max\n7,1,", "row 2, amount: is no bid"),
        ("Paddle,Lot,Max\n7,1,0", "is no bid"),
        ("Paddle,Lot,Max\n7,1,250+1", "is no amount"),
        ("Paddle,Lot,Max\n7,1,5\n8,1,5\n07,1,6", "row 4, lot: paddle \"07\" also bids on \"1\""),
        (r#"[{"paddle": 7, "lot": 1, "amount": 2.5}]"#, "minor units"),
    ];
    for (file, expected) in cases {
        assert_mistake(maximums(file), expected);
    }
}
