//! Sections as the API takes and shows them.

use serde_json::{Value, json};

use super::*;
use crate::json::{masked, read, whole};
use crate::{AuthRule, AuthUser, Header, HttpUrl, Renditions, Section, section};

section! {
    /// A section with each kind of secret.
    Service ["service"] {
        /// Its address.
        url: Option<HttpUrl> = None;
        /// Its headers.
        headers: Vec<Header> = Vec::new();
        /// Its weight.
        weight: u32 = 1, in (0, 9);
    }
}

fn from_json<T: Section + Default>(values: &Value) -> Result<T, String> {
    let mut section = T::default();
    read(&mut section, values.as_object().unwrap())?;
    Ok(section)
}

#[test]
fn json_gives_the_same_section_as_the_file() {
    let values = json!({ "streams": "a/*", "ladder": ["720p", "240p@300k"], "when": "always" });
    let file = "[[renditions]];streams = 'a/*';ladder = ['720p', '240p@300k'];when = 'always'";
    assert_eq!(from_json::<Renditions>(&values).unwrap(), accepted(file).renditions[0]);
}

#[test]
fn a_password_survives_being_stored_whatever_its_characters() {
    for password in ["say \"friend\"", "it's", "back\\slash", "two\nlines", "\u{7f}é🔑", "1234"]
    {
        let user: AuthUser = from_json(&json!({ "name": "ann", "password": password })).unwrap();
        assert_eq!(whole(&user)["password"], password);
    }
}

#[test]
fn the_api_reads_no_variable_and_no_file_of_the_node() {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    for reference in [json!({ "env": "PATH" }), json!({ "file": manifest })] {
        for values in [
            json!({ "url": reference }),
            json!({ "headers": reference }),
            json!({ "headers": [reference] }),
            json!({ "headers": { "api-key": reference } }),
        ] {
            let error = from_json::<Service>(&values).unwrap_err();
            assert!(error.contains("expected the value itself"), "{values}: {error}");
        }
    }
    let text = format!("{{ file = '{manifest}' }}");
    let user: AuthUser = from_json(&json!({ "password": text })).unwrap();
    assert_eq!(user.password.unwrap().0, text);
}

#[test]
fn what_the_api_shows_has_no_secret_but_tells_whether_there_is_one() {
    let values = json!({
        "url": "https://ann:hush@hooks.example/hush?key=hush",
        "headers": { "api-key": "hush" },
    });
    let service: Service = from_json(&values).unwrap();
    assert_eq!(
        json!(masked(&service)),
        json!({ "url": "https://hooks.example/<hidden>", "headers": ["api-key: <hidden>"], "weight": 1 })
    );
    assert!(!format!("{service:?}").contains("hush"));
    assert_eq!(from_json(&json!(whole(&service))), Ok(service));

    let user: AuthUser = from_json(&json!({ "password": "hush" })).unwrap();
    assert_eq!(masked(&user)["password"], "<hidden>");
    assert_eq!(masked(&AuthUser::default())["password"], Value::Null);
}

#[test]
fn every_wrong_key_is_named_at_once_and_no_secret_is_quoted() {
    let values = json!({ "url": "ftp://hush", "headers": ["hush"], "weight": 10, "wieght": 1 });
    let error = from_json::<Service>(&values).unwrap_err();
    for words in ["url: the value", "headers: the value", "between 0 and 9", "did you mean weight?"]
    {
        assert!(error.contains(words), "{error}");
    }
    assert!(!error.contains("hush"), "{error}");
}

#[test]
fn a_value_of_the_wrong_type_is_refused_and_never_taken_for_none() {
    for value in [json!(null), json!(""), json!([null]), json!([[]]), json!(false), json!(0)] {
        assert!(from_json::<AuthRule>(&json!({ "networks": value })).is_err(), "{value}");
    }
    for value in [json!(-1), json!(1.5), json!(u64::MAX), json!("1")] {
        assert!(from_json::<Service>(&json!({ "weight": value })).is_err(), "{value}");
    }
}

#[test]
fn a_header_cannot_carry_a_second_one() {
    let values = json!({ "headers": { "api-key": "a\r\nhost: other" } });
    assert!(from_json::<Service>(&values).is_err());
}

#[test]
fn a_pasted_placeholder_gets_the_files_warning() {
    let values = json!({ "password": "${PASSWORD}" });
    let warnings = read(&mut AuthUser::default(), values.as_object().unwrap()).unwrap();
    assert!(warnings[0].starts_with("password: looks like a variable"), "{warnings:?}");
}
