//! The answers that the release itself gave, with its tokens, receipts and checksums.

use std::sync::LazyLock;

use serde_json::{Map, Value};

use crate::cluster::released::data::read_fixture;

pub(super) static EXPECTED: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_slice(&read_fixture("cluster-data-3.expected.json")).expect("JSON")
});

/// Checks that `actual` equals `expected`, except that its objects may have more members.
#[track_caller]
pub(super) fn assert_includes(actual: &Value, expected: &Value) {
    if let Some(difference) = first_difference(actual, expected) {
        panic!("{difference}\nin {actual}");
    }
}

fn first_difference(actual: &Value, expected: &Value) -> Option<String> {
    match (actual, expected) {
        (Value::Object(actual), Value::Object(expected)) => {
            expected.iter().find_map(|(name, expected)| {
                let Some(actual) = actual.get(name) else {
                    return Some(format!(".{name} is missing"));
                };
                Some(format!(".{name}{}", first_difference(actual, expected)?))
            })
        }
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            actual.iter().zip(expected).enumerate().find_map(|(index, (actual, expected))| {
                Some(format!("[{index}]{}", first_difference(actual, expected)?))
            })
        }
        _ if actual == expected => None,
        _ => Some(format!(" is {actual}, not {expected}")),
    }
}

#[track_caller]
pub(super) fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[track_caller]
pub(super) fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

#[track_caller]
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().expect("a list")
}

#[track_caller]
pub(super) fn members_of(value: &Value) -> &Map<String, Value> {
    value.as_object().expect("an object")
}

#[test]
fn only_further_members_are_no_difference() {
    use serde_json::json;
    let expected = json!({ "lots": [{ "leader": null }] });
    let difference = |actual| first_difference(&actual, &expected);
    assert_eq!(difference(json!({ "lots": [{ "leader": null, "new": 1 }], "new": 1 })), None);
    assert_eq!(difference(json!({ "lots": [{}] })).as_deref(), Some(".lots[0].leader is missing"));
    assert!(difference(json!({ "lots": [{ "leader": "12" }] })).is_some());
    assert!(difference(json!({ "lots": [{ "leader": null }, { "leader": null }] })).is_some());
}
