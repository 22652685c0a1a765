//! What holds for any catalogue and any bytes.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::*;

/// Parts of cells, so that random files get past the header and into the parsers.
const FRAGMENTS: &[&str] = &[
    "1",
    "0",
    "200",
    "2027",
    ".",
    ",",
    "-",
    "/",
    ":",
    " ",
    "'",
    "\"",
    ";",
    "\n",
    "€",
    "é",
    "T",
    "+",
    "pm",
    "mar",
    "E+",
    "\u{A0}",
    "1.3.27 9:00",
    "(",
    "reserve",
];

/// `minor_units` with separators between thousands and before two decimals.
fn formatted(minor_units: u64, grouping: &str, decimal_mark: &str) -> String {
    let mut whole = (minor_units / 100).to_string();
    for at in (1..whole.len()).rev().skip(2).step_by(3) {
        whole.insert_str(at, grouping);
    }
    format!("{whole}{decimal_mark}{:02}", minor_units % 100)
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_bytes_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        prop_assert!(read(&bytes).is_err());
        prop_assert!(read_json(&bytes).is_err());
    }

    #[test]
    fn no_cell_causes_a_panic(fragments in prop::collection::vec(select(FRAGMENTS), 0..8)) {
        let cell = fragments.concat();
        let _ = cell.parse::<UtcOffset>();
        let _ = read(format!("lot;title;{cell}\n{cell}"));
        let _ = read(format!("lot|title|estimate|start|closes\n1|A|{cell}|{cell}|{cell}"));
        let _ = read(format!("lot\tdescription\n{cell}\t{cell}\n{cell}"));
        let _ = read(format!("lot\ttitle\timages\tqty\tunit\n1\tA\t/{cell}\t{cell}\t{cell}"));
    }

    #[test]
    fn what_a_csv_writer_saves_is_read_again(
        lots in prop::collection::vec(("[aé\",;|][aé\",;| \n]{0,9}z", 0..10_u64.pow(11)), 1..5),
        separator in select(&b",;\t|"[..]),
        (grouping, mark) in select(vec![("", "."), (",", "."), (".", ","), (" ", ","), ("'", ".")]),
    ) {
        let mut writer = csv::WriterBuilder::new().delimiter(separator).from_writer(Vec::new());
        writer.write_record(["lot", "title", "description", "reserve"]).unwrap();
        for (lot, (description, reserve)) in lots.iter().enumerate() {
            let reserve = formatted(*reserve, grouping, mark);
            writer.write_record([&lot.to_string(), "A", description, &reserve]).unwrap();
        }
        let listings = listings(read(writer.into_inner().unwrap()));
        prop_assert_eq!(listings.len(), lots.len());
        for (listing, (description, reserve)) in listings.into_iter().zip(lots) {
            prop_assert_eq!(listing.description, Some(description));
            prop_assert_eq!(listing.reserve, Some(reserve));
        }
    }

    #[test]
    fn described_changes_are_read_again(
        title in "[a \n\t]{0,5}é[a \r]{0,5}",
        description in prop::option::of("[a \r\n]{0,9}"),
        reserve in prop::option::of(0..1_u64 << 53),
        closes_at in prop::option::of(MARCH_FIRST..2 * MARCH_FIRST),
        images in prop::option::of(prop::collection::vec("/[ab][ ,|]{0,2}/?[ab]?", 0..4)),
        quantity in prop::option::of(1..1_000_u32),
        unit in prop::option::of("(per |the |Whole  ){0,3}(head|lot|per| )"),
        group in prop::option::of("[a1 ]{0,3}"),
    ) {
        let object = json!({
            "title": title, "description": description, "reserve": reserve, "closes_at": closes_at,
            "images": images, "condition": description, "quantity": quantity, "unit": unit,
            "extend_group": group,
        });
        let changes = Changes::read(&object).unwrap();
        prop_assert_eq!(Changes::read(&Value::Object(changes.describe())), Ok(changes));
    }
}
