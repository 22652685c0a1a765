//! Refuses the settings from which the storage's client could not make a request.

use http::Uri;

/// Settings that are URLs, under the names of all providers.
const URLS: [&str; 6] = [
    "endpoint",
    "aws_endpoint_url_s3",
    "base_url",
    "metadata_endpoint",
    "msi_endpoint",
    "endpoint_url_sts",
];
/// Settings that become part of a host's name.
const NAMES: [&str; 2] = ["region", "account_name"];
/// Settings that are sent in a header.
const WORDS: [&str; 2] = ["access_key_id", "token"];

fn is_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn is_url(text: &str) -> bool {
    let is_port = |authority: &str| {
        authority
            .rsplit_once(':')
            .is_none_or(|(_, port)| port.ends_with(']') || port.parse::<u16>().is_ok())
    };
    text.is_ascii()
        && text.parse::<Uri>().is_ok_and(|url| {
            matches!(url.scheme_str(), Some("http" | "https"))
                && url.host().is_some_and(|host| !host.is_empty())
                && url.authority().is_some_and(|authority| is_port(authority.as_str()))
        })
}

/// `get` gives a setting, from `options` or the environment. The error names no value: it may be a secret.
pub(super) fn check(bucket: &str, get: impl Fn(&str) -> Option<String>) -> Result<(), String> {
    if !is_name(bucket) {
        return Err("a bucket's name has only letters, digits, dots and dashes; its host goes in `options`, as \"endpoint=URL\"".into());
    }
    let first_wrong = |names: &[&'static str], is_right: fn(&str) -> bool| {
        names.iter().copied().find(|name| get(name).is_some_and(|value| !is_right(&value)))
    };
    let (name, rule) = if let Some(name) = first_wrong(&URLS, is_url) {
        (name, "must be a URL that starts with http:// or https://")
    } else if let Some(name) = first_wrong(&NAMES, is_name) {
        (name, "must have only letters, digits and dashes")
    } else if let Some(name) =
        first_wrong(&WORDS, |value| value.bytes().all(|byte| byte.is_ascii_graphic()))
    {
        (name, "has a space, a line break or a character that is not ASCII")
    } else {
        return Ok(());
    };
    Err(format!("the storage's {name}, in `options` or in the environment, {rule}"))
}

#[cfg(test)]
mod tests {
    use crate::Archive;

    #[test]
    fn wrong_settings_get_a_message_without_their_value() {
        for (to, option, expected) in [
            ("s3://shows", "endpoint=127.0.0.1:9000", "http://"),
            ("s3://shows", "endpoint=minio", "http://"),
            ("s3://shows", "endpoint=", "http://"),
            ("s3://shows", "endpoint=http://min io", "http://"),
            ("s3://shows", "endpoint=http://minio:90000", "http://"),
            ("s3://shows", "endpoint=s3://minio", "http://"),
            ("s3://shows", "region=EU (Frankfurt)", "region"),
            ("s3://shows", "access_key_id=AKIA\nEXAMPLE", "line break"),
            ("s3://shows", "session_token=\u{201c}quoted\u{201d}", "not ASCII"),
            ("s3://minio:9000/shows", "region=auto", "bucket's name"),
            ("gs://shows", "base_url=localhost:4443", "http://"),
            ("az://shows", "endpoint=localhost:10000", "http://"),
        ] {
            let (name, value) = option.split_once('=').unwrap();
            let error =
                Archive::open(to, &[(name.into(), value.into())]).err().unwrap().to_string();
            assert!(
                error.contains(expected) && (value.is_empty() || !error.contains(value)),
                "{option}: {error}"
            );
        }
        for endpoint in
            ["http://127.0.0.1:9000", "https://[::1]/", "https://a.r2.cloudflarestorage.com"]
        {
            assert!(
                Archive::open("s3://shows/all", &[("endpoint".into(), endpoint.into())]).is_ok()
            );
        }
    }
}
