//! Columns and rows as auction houses lay them out, and headings that a clerk maps.

use super::*;

fn mapped(file: &str, columns: &str) -> Import<Listing> {
    read_lots(file.as_bytes(), &Reading { columns: Some(columns), ..in_pounds() })
}

fn meanings(outline: &Outline) -> Vec<(&str, Option<&str>)> {
    outline.headings.iter().map(|known| (known.heading.as_str(), known.column)).collect()
}

fn names(catalogue: Result<Catalogue, Vec<Mistake>>) -> Vec<String> {
    listings(catalogue).into_iter().map(|listing| listing.lot).collect()
}

#[test]
fn a_mapped_heading_overrules_the_usual_ones() {
    let file = "Sale 12\nRef;Lead;Title;\"Total,\nnet\";Reserve;Reserve type\n1;Vase;Mr;50;40;firm";
    let import = mapped(file, "lot=Ref,title=lead,reserve=Total, net,ignore=Reserve type");
    let expected = [
        ("Ref", Some("lot")),
        ("Lead", Some("title")),
        ("Title", None),
        ("Total,\nnet", Some("reserve")),
        ("Reserve", None),
        ("Reserve type", None),
    ];
    assert_eq!(meanings(&import.outline), expected);
    let catalogue = import.contents.unwrap();
    assert_eq!(catalogue.warnings, ["columns that are ignored: \"Title\", \"Reserve\""]);
    let lot = &catalogue.rows[0].1;
    assert_eq!((lot.title.as_str(), lot.reserve), ("Vase", Some(5_000)));
}

#[test]
fn a_refused_file_tells_its_headings() {
    let without_title = mapped("Lot,Lead\n1,Vase", "");
    assert_eq!(meanings(&without_title.outline), [("Lot", Some("lot")), ("Lead", None)]);
    assert!(without_title.outline.columns.contains(&"title"));
    assert_mistake(without_title.contents, "?columns=title=HEADING");

    let all_unknown = mapped("Spring sale\nRef;Lead\n1;Vase, blue", "");
    assert_eq!(meanings(&all_unknown.outline), [("Ref", None), ("Lead", None)]);
    assert_mistake(all_unknown.contents, "no header");
}

#[test]
fn a_wrong_mapping_is_a_mistake() {
    let cases = [
        ("titel=Lead", "where COLUMN is lot, "),
        ("title=Leed", "no heading \"Leed\""),
        ("title=Lead,description=Lead", "two meanings"),
        ("title=Lead,title=Lot", "no column `lot`"),
        ("title=Lead,reserve=Net (USD)", "not in the sale's currency"),
    ];
    for (columns, expected) in cases {
        assert_mistake(mapped("Lot,Lead,Net (USD)\n1,Vase,5", columns).contents, expected);
    }
}

#[test]
fn a_long_description_without_a_title_is_kept_whole() {
    let paragraph = "An oak dresser with three drawers, ".repeat(20) + "worn";
    let catalogue = read(format!("Lot;Description\n1;A pine box\n2;{paragraph}"));
    assert_warning(&catalogue, "the beginning of the description, in rows: 3");
    let lots = listings(catalogue);
    assert_eq!((lots[0].title.as_str(), &lots[0].description), ("A pine box", &None));
    assert!(lots[1].title.ends_with("An oak dresser with three…"), "{}", lots[1].title);
    assert_eq!(lots[1].description, Some(paragraph.clone()));

    assert_eq!(listings(read("Lot,Title,Description\n1,,A rug"))[0].title, "A rug");
    let text = |cell| mapped(&format!("Lot,Text\n1,{cell}"), "description=Text").contents;
    assert_eq!(listings(text("A rug"))[0].title, "A rug");
    assert_mistake(text(""), "row 2, description: is empty");
    assert_mistake(read(format!("Lot;Title\n1;{paragraph}")), "shorten it to 500");
}

#[test]
fn a_lot_has_its_letter_and_not_the_word_lot() {
    let file = "Lot,Lot Ext,Title\n12,,A\n12,A,B\n12B,B,C\nLot 13A,,D\nLOT No. 14,,E\nLotus 1,,F";
    assert_eq!(names(read(file)), ["12", "12A", "12B", "13A", "14", "Lotus 1"]);
    assert_mistake(read("Lot,Lot Ext,Title\n12,A,A\n12,1,B"), "row 3, lot_suffix: \"1\"");
    let prices = read("Lot,Title,Ext\n12,A,120");
    assert_warning(&prices, "\"Ext\" is not read as lot_suffix");
    assert_eq!(names(prices), ["12"]);
}

#[test]
fn section_headings_are_left_out_and_named() {
    let catalogue = read("Lot,Title,Start,Room\nFurniture\n1,A\n,Silver\nDay 2\n,,,Hall\n2,B");
    let rows = "row 2 \"Furniture\", row 4 \"Silver\", row 5 \"Day 2\", row 6 \"Hall\"";
    assert_warning(&catalogue, rows);
    assert_eq!(names(catalogue), ["1", "2"]);
    for row in ["3", "3A", "Lot 3", "3 bis", "ABC-12", ",Vase,50", ",,50"] {
        assert_mistake(read(format!("Lot,Title,Start\n1,A\n{row}")), "is empty");
    }
}

#[test]
fn photos_and_the_condition_may_take_several_columns() {
    let file = "Lot,Title,Image 1,Image 2,Image 3,Condition,Condition report\n\
        1,A,/a.jpg,/b.jpg,/c.jpg,Good,One chip\n2,B,/a.jpg,b.jpg,,,";
    let catalogue = read(file);
    assert_warning(&catalogue, "left out: (row 3, images: \"b.jpg\" is no photo's address");
    let lots = listings(catalogue);
    assert_eq!(lots[0].images, ["/a.jpg", "/b.jpg", "/c.jpg"]);
    assert_eq!(lots[0].condition.as_deref(), Some("Good\nOne chip"));
    let plain = Listing { lot: "2".into(), title: "B".into(), ..Listing::default() };
    assert_eq!(lots[1], Listing { image: Some("/a.jpg".into()), ..plain });
    assert_warning(&read("Lot,Title,Pictures\n1,A,3"), "\"Pictures\" is not read as images");
}

#[test]
fn only_a_word_in_the_column_unit_multiplies() {
    let with = |heading: &str, cells: &str| read(format!("Lot;Title;{heading}\n1;A;{cells}"));
    let whole_lots = [
        ("Qty", "6"),
        ("Qty;Unit", "a pair;"),
        ("Qty;Unit", "6;per lot"),
        ("Qty;Unit", "6;12.50"),
        ("Qty;Unit (€)", "6;EUR 12"),
        ("Qty;Unit price", "6;12"),
        ("Qty;Units", "6;6"),
        ("Unit", "head"),
    ];
    for (heading, cells) in whole_lots {
        let lot = &listings(with(heading, cells))[0];
        assert_eq!((lot.units(), &lot.unit), (1, &None), "{heading}: {cells}");
    }
    assert_warning(&with("Qty", "a pair"), "no whole number from 1: row 2 \"a pair\"");
    assert_warning(&with("Qty;Unit", "6;12.50"), "\"Unit\" is not read as unit");
    let ewes = &listings(with("Qty;Unit", "12;per head"))[0];
    assert_eq!((ewes.units(), ewes.unit.as_deref()), (12, Some("head")));
    for quantity in ["", "a pair", "2.5", "1.000", "0"] {
        assert_mistake(with("Qty;Unit", &format!("{quantity};head")), "row 2, unit: needs a");
    }
    let prices = mapped("Lot,Title,Qty,Each\n1,A,6,12", "unit=Each");
    assert_mistake(prices.contents, "row 2, unit: \"12\" is no unit");
}

#[test]
fn low_openings_and_bids_per_unit_get_a_warning_with_their_price() {
    let warnings = |has_start_percent| {
        let file = "Lot,Title,Low,Start,Qty,Unit\n1,A,1000,,2\n2,B\n3,C,,80,12,head";
        let mut catalogue = read(file).unwrap();
        let opening = Opening { currency: "EUR", first_step: 500, has_start_percent };
        catalogue.warn_about_prices(&opening);
        catalogue.warnings
    };
    let [starts, units] = &warnings(false)[..] else { panic!("other warnings") };
    assert!(starts.contains("open at 5.00 EUR") && starts.ends_with(": 1, 2"), "{starts}");
    assert!(units.contains("80.00 EUR per head costs 12 times that, 960.00 EUR"), "{units}");
    assert!(warnings(true)[0].ends_with("a low estimate: 2"));
}
