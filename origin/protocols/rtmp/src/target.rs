//! Extracts the stream name and the token from `app`, `tcUrl` and the stream key.

use headwater_access::request::percent_decoded;
use headwater_media::StreamName;
use headwater_media::id::StreamNameError;

/// Maximum length of `app`, `tcUrl` and the key in bytes: twice a 4 KiB token.
pub const TEXT_BYTES_MAX: usize = 8 * 1024;

/// The stream name `{app}/{key}`. Either part may be empty or contain slashes. Some cameras send
/// their whole URL as the key; then its path is the name.
///
/// # Errors
/// If the result is not a valid stream name.
pub fn stream_name(app: &str, key: &str) -> Result<StreamName, StreamNameError> {
    if let Some((_, address)) = key.split_once("://") {
        return StreamName::parse(path(address.split_once('/').map_or("", |(_, path)| path)));
    }
    let (app, key) = (path(app), path(key));
    match (app.is_empty(), key.is_empty()) {
        (false, false) => StreamName::parse(&format!("{app}/{key}")),
        (true, _) => StreamName::parse(key),
        (false, true) => StreamName::parse(app),
    }
}

/// Checks that `app` is a valid prefix of a stream name.
///
/// # Errors
/// If it is not.
pub fn check_app(app: &str) -> Result<(), StreamNameError> {
    match path(app) {
        "" => Ok(()),
        app => StreamName::parse(app).map(drop),
    }
}

/// The first `token` in the queries of the key, the app and the URL, in this order.
#[must_use]
pub fn token(key: &str, app: &str, tc_url: &str) -> Option<String> {
    [key, app, tc_url].into_iter().find_map(token_of)
}

/// The queries of the key, the app and the URL, joined. A repeated one is left out.
pub(crate) fn query(key: &str, app: &str, tc_url: &str) -> String {
    let queries = [key, app, tc_url].into_iter().filter_map(|text| text.split_once('?'));
    // ffmpeg splits the URL at any slash, even in the query. Encoders append a second `?`.
    let mut queries: Vec<_> =
        queries.map(|(_, it)| it.trim_end_matches('/').replace('?', "&")).collect();
    queries.dedup();
    queries.join("&")
}

fn path(text: &str) -> &str {
    text.split_once('?').map_or(text, |(path, _)| path).trim_matches('/')
}

fn token_of(text: &str) -> Option<String> {
    let (_, query) = text.split_once('?')?;
    let value = query.split(['&', '?']).find_map(|pair| pair.strip_prefix("token="))?;
    // ffmpeg splits the URL at any slash, even in the query. Tokens contain no unescaped slash.
    let value = value.trim_end_matches('/');
    (!value.is_empty()).then(|| percent_decoded(value).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_app_and_key_joined() {
        for (app, key, name) in [
            ("live", "cam", "live/cam"),
            ("live/", "/cam", "live/cam"),
            ("a/b", "c/d", "a/b/c/d"),
            ("", "cam", "cam"),
            ("live", "", "live"),
            ("live?token=x", "cam?token=y/z", "live/cam"),
            ("live", "rtmp://127.0.0.1:1935/live/cam?token=y", "live/cam"),
        ] {
            assert_eq!(stream_name(app, key).unwrap().as_str(), name, "{app} {key}");
        }
    }

    #[test]
    fn names_outside_the_rules_are_refused() {
        for (app, key) in [
            ("", ""),
            ("live", "a b"),
            ("..", "x"),
            ("live", "-"),
            ("a//b", "c"),
            ("live", "rtmp://h"),
        ] {
            assert!(stream_name(app, key).is_err(), "{app} {key}");
        }
        assert!(stream_name("live", &"x".repeat(65)).is_err());
        assert!(check_app("").is_ok() && check_app("live/x?token=%").is_ok());
        assert!(check_app("li ve").is_err());
    }

    #[test]
    fn a_token_is_found_on_key_app_or_url_and_unescaped() {
        for (key, app, url, expected) in [
            ("k?token=a", "x?token=b", "rtmp://h/x?token=c", Some("a")),
            ("k", "x?user=1&token=b", "", Some("b")),
            ("k?other=1", "x", "rtmp://h/x?token=c%2B%zz/", Some("c+%zz")),
            ("k?token=", "x", "", None),
            ("k?tokens=1", "x", "", None),
            ("token=1", "", "", None),
        ] {
            assert_eq!(token(key, app, url).as_deref(), expected, "{key} {app} {url}");
        }
    }
}
