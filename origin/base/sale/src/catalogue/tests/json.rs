//! Catalogues and changes in JSON.

use serde_json::json;

use super::*;

#[test]
fn an_array_gives_lots_in_its_order() {
    let file = br#"[{"lot": 7, "title": " Vase ", "reserve": 500, "start": null},
        {"lot": "1", "title": "B", "opens_at": "2027-03-01T14:00:00+01:00"}]"#;
    let vase =
        Listing { lot: "7".into(), title: "Vase".into(), reserve: Some(500), ..Listing::default() };
    let rows = read_json(file).unwrap().rows;
    assert_eq!(rows[0], (1, vase));
    assert_eq!(rows[1].1.opens_at, Some(MARCH_FIRST));
}

#[test]
fn mistakes_name_position_and_member() {
    let cases = [
        (r#""resrve": 5"#, "row 1: unknown member \"resrve\""),
        (r#""reserve": 5, "reserve": 6"#, "twice"),
        (r#""reserve": 12.0"#, "row 1, reserve: \"12.0\" is no amount"),
        (r#""start": 9007199254740992"#, "is no amount"),
        (r#""closes_at": 1803906000"#, "milliseconds"),
        (r#""closes_at": "2027-03-01T14:00:00""#, "no time zone"),
        (r#""description": 5"#, "is no text"),
        (r#""buyer": "ann""#, "only a sold lot"),
    ];
    for (members, expected) in cases {
        let file = format!(r#"[{{"lot": 1, "title": "A", {members}}}]"#);
        assert_mistake(read_json(file.as_bytes()), expected);
    }
    assert_mistake(read_json(br#"[{"lot": 1}]"#), "row 1, title: is missing");
    assert_mistake(read_json(b"[]"), "no lots");
    assert_mistake(read_json(b"lot,title"), "text/csv");
}

#[test]
fn changes_touch_only_what_they_name() {
    let before = Listing { start: Some(1), reserve: Some(2), ..Listing::default() };
    let changes = Changes::read(&json!({"reserve": null, "description": "a\r\nb", "buyer": 12}));
    let changes = changes.unwrap();
    let mut after = before.clone();
    changes.apply_to(&mut after);
    assert_eq!(after, Listing { reserve: None, description: Some("a\nb".into()), ..before });
    let described = json!({"reserve": null, "description": "a\nb", "buyer": "12"});
    assert_eq!(json!(changes.describe()), described);
}

#[test]
fn changes_have_the_checks_of_a_catalogue() {
    let mut refused = vec![
        json!([]),
        json!({"lot": "2"}),
        json!({"title": null}),
        json!({"title": "\u{200B}"}),
        json!({"buyer": "a\u{202E}b"}),
        json!({"estimate_low": 2, "estimate_high": 1}),
    ];
    for image in ["a.jpg", "//host/a", "/\\host", "/\t/host", "data:,a", "ftp://a", "https:///a"] {
        refused.push(json!({"image": image}));
    }
    for (member, limit) in [("title", 500), ("description", 4000), ("image", 2000), ("buyer", 64)] {
        let longest = format!("/{}", "a".repeat(limit - 1));
        assert!(Changes::read(&json!({member: longest})).is_ok(), "{member}");
        refused.push(json!({member: format!("{longest}a")}));
    }
    for object in refused {
        assert!(Changes::read(&object).is_err(), "{object}");
    }
}
