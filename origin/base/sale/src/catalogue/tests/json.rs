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

#[test]
fn image_stays_the_first_of_images() {
    let cases = [
        (json!({"title": "A"}), vec!["/a", "/b", "/c"]),
        (json!({"image": "/x"}), vec!["/x", "/b", "/c"]),
        (json!({"image": "/c"}), vec!["/c", "/a", "/b"]),
        (json!({"image": null}), vec![]),
        (json!({"images": null}), vec![]),
        (json!({"images": ["/x"]}), vec!["/x"]),
        (json!({"images": "/x | /y"}), vec!["/x", "/y"]),
        (json!({"image": "/x", "images": []}), vec!["/x"]),
        (json!({"image": null, "images": ["/x", "/y"]}), vec!["/x", "/y"]),
    ];
    for (object, expected) in cases {
        let mut listing = Listing::default();
        listing.set_photos(["/a", "/b", "/c"].map(String::from).into());
        Changes::read(&object).unwrap().apply_to(&mut listing);
        assert_eq!(listing.photos(), expected, "{object}");
        assert_eq!(listing.image.as_deref(), expected.first().copied(), "{object}");
        assert_eq!(listing.images.is_empty(), expected.len() < 2, "{object}");
    }
}

#[test]
fn photos_quantities_and_units_have_their_checks() {
    let cases = [
        (r#""image": "/a", "images": ["/b"]"#, "is not the first of `images`"),
        (r#""image": "/a.jpg|/b.jpg""#, "give them as `images`"),
        (r#""images": [5]"#, "is no list of photos"),
        (r#""quantity": 0"#, "is no quantity"),
        (r#""quantity": 2.5"#, "is no quantity"),
        (r#""unit": "head""#, "row 1, unit: needs a `quantity`"),
        (r#""quantity": 2, "unit": "12.50""#, "is no unit"),
    ];
    for (members, expected) in cases {
        let file = format!(r#"[{{"lot": 1, "title": "A", {members}}}]"#);
        assert_mistake(read_json(file.as_bytes()), expected);
    }
    // The lot may have its quantity already.
    assert!(Changes::read(&json!({"unit": "head"})).is_ok());
}

#[test]
fn the_lots_of_an_answer_can_be_sent_again() {
    let file = "lot,title,images,condition,qty,unit,extend group\n\
        1,A,/a.jpg,,,,\n2,B,/a.jpg|/b.jpg,Worn,12,head,Pen 1";
    let lots = listings(read(file));
    assert_eq!(listings(read_json(&serde_json::to_vec(&lots).unwrap())), lots);
}

#[test]
fn a_description_gives_a_missing_title() {
    let lots = listings(read_json(br#"[{"lot": 1, "description": "A vase\nChipped"}]"#));
    assert_eq!(lots[0].title, "A vase");
}
