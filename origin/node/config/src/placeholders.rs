//! Finds what was meant to be replaced before the node reads it: variables, templates and examples.

use crate::value::Input;

const VARIABLE: &str = "looks like a variable, but is taken literally: a secret can be \
                        { env = \"NAME\" } or { file = \"PATH\" }, and any key can be set by \
                        HEADWATER_SECTION__KEY";
const TEMPLATE: &str = "looks like a template that was not filled in, and is taken literally";
const EXAMPLE: &str = "looks like a placeholder, and is taken literally: put your own value there";
const PATH: &str = "looks like the path of a file, but is itself taken as the secret: write \
                    { file = \"PATH\" }";
const HOME: &str = "`~` is taken literally, not as the home folder: write the whole path";

/// What the manual and others write in capitals for the reader to replace.
const CAPITALS: [&str; 12] = [
    "BUCKET",
    "CREDENTIAL",
    "HOST",
    "KEY",
    "NAME",
    "PASSWORD",
    "PREFIX",
    "SECRET",
    "TODO",
    "TOKEN",
    "URL",
    "USER",
];
/// Parts of stand-in values, in lower case and with `-` between words.
const PHRASES: [&str; 12] = [
    "at-least-ten-characters",
    "change-me",
    "change-this",
    "changeme",
    "placeholder",
    "replace-me",
    "your-bucket",
    "your-key",
    "your-password",
    "your-secret",
    "your-token",
    "xxxxxx",
];

/// Describes the first placeholder in the value of `key`, without quoting it.
pub(crate) fn describe(key: &str, input: Input<'_>) -> Option<&'static str> {
    let texts = match input.text() {
        Some(text) => vec![text],
        None => input.items()?,
    };
    texts.into_iter().find_map(|text| match key {
        "push.to" => in_text(&text.replace("{stream}", "a")),
        "record.to" if text.contains("%path") => Some(TEMPLATE),
        _ if is_secret(key) && is_path(text) => Some(PATH),
        _ => in_text(text),
    })
}

fn is_secret(key: &str) -> bool {
    ["secret", "password", "passphrase", "token"].iter().any(|word| key.ends_with(word))
}

/// Base64 may begin with a slash too, but then soon has a capital.
fn is_path(text: &str) -> bool {
    let folder =
        text.strip_prefix('/').and_then(|rest| rest.split_once('/')).map(|(first, _)| first);
    folder.is_some_and(|name| name.len() > 2 && name.bytes().all(|byte| byte.is_ascii_lowercase()))
        || ["file:", "./", "../", "@/"].iter().any(|start| text.starts_with(start))
}

fn in_text(text: &str) -> Option<&'static str> {
    if has_variable(text) {
        Some(VARIABLE)
    } else if encloses(text, "{{", "}}") || encloses(text, "<%", "%>") || has_name(text, '{', '}') {
        Some(TEMPLATE)
    } else if is_example(text) {
        Some(EXAMPLE)
    } else {
        (text == "~" || text.starts_with("~/")).then_some(HOME)
    }
}

/// `${NAME}`, `$(NAME)`, `$NAME`, `%NAME%` and `env:NAME`.
fn has_variable(text: &str) -> bool {
    let windows = text.strip_prefix('%').and_then(|rest| rest.strip_suffix('%'));
    let whole = windows.or(text.strip_prefix('$')).or(text.strip_prefix("env:"));
    // Within a text, only capitals: hashes and passwords contain `$` too.
    let within = text.split(['/', ':', '=', '@', '?', '&', '.', ' ']).any(|word| {
        let name = word.strip_prefix('$').unwrap_or_default();
        is_name(name) && !name.contains(char::is_lowercase)
    });
    encloses(text, "${", "}") || encloses(text, "$(", ")") || whole.is_some_and(is_name) || within
}

fn is_example(text: &str) -> bool {
    let in_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '=');
    // What precedes `=` names a value.
    let mut values = text.split(|c| !in_word(c)).filter_map(|word| word.rsplit('=').next());
    let words = text.to_lowercase().replace([' ', '_'], "-");
    values.any(|value| CAPITALS.contains(&value))
        || PHRASES.iter().any(|phrase| words.contains(phrase))
        || has_name(text, '<', '>')
        || text.contains('…')
        || text.ends_with("...")
}

fn is_name(text: &str) -> bool {
    let starts_well = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    starts_well && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn encloses(text: &str, open: &str, close: &str) -> bool {
    text.split_once(open).is_some_and(|(_, rest)| rest.contains(close))
}

/// Whether one or more words stand between `open` and `close`.
fn has_name(text: &str, open: char, close: char) -> bool {
    let mut enclosed = text.split(open).skip(1).filter_map(|rest| rest.split_once(close));
    enclosed.any(|(inner, _)| is_name(&inner.replace([' ', '-'], "_")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_templates_and_examples_are_found() {
        for (expected, texts) in [
            (VARIABLE, &["${A}", "x${a:-b}y", "$SECRET", "$secret", "s3://$B/x", "$(cat f)"][..]),
            (VARIABLE, &["%SECRET%", "env:SECRET", "api-key: $API_KEY", "rtsp://u:$PW@cam"]),
            (TEMPLATE, &["{{ var }}", "a{{.Values.b}}", "<%= @a %>", "recordings/{stream}"]),
            (EXAMPLE, &["<your key>", "CHANGE_ME", "changeme123", "your-secret-here", "a=…"]),
            (EXAMPLE, &["s3://BUCKET/PREFIX", "x-api-key: KEY", "endpoint=URL", "argon2:..."]),
            (HOME, &["~/recordings"]),
        ] {
            for text in texts {
                assert_eq!(in_text(text), Some(expected), "{text}");
            }
        }
    }

    #[test]
    fn hashes_keys_and_urls_are_no_placeholders() {
        for text in [
            "",
            "$argon2id$v=19$m=19456,t=2,p=1$U0FMVA$SEFTSA",
            "pa$$WORD and $5",
            "-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----",
            "https://ads.example.org/vast?content=[STREAM]&TOKEN=a%20b%C3%A4",
            "srt://a:1?streamid=#!::r=a,m=publish",
            "service_account_key={\"type\": \"service_account\"}",
            "a<1>b",
        ] {
            assert_eq!(in_text(text), None, "{text}");
        }
    }

    #[test]
    fn a_path_in_the_place_of_a_secret_is_found() {
        let secret = |text| describe("auth.keys.secret", Input::Text(text));
        for path in ["/run/secrets/key", "file:/run/secrets/key", "./key.txt"] {
            assert_eq!(secret(path), Some(PATH), "{path}");
        }
        assert_eq!(secret("/9kQ/z8+AbCd"), None);
        assert_eq!(describe("record.to", Input::Text("/srv/recordings")), None);
    }

    #[test]
    fn only_a_target_has_a_field_for_the_stream() {
        let push = |text| describe("push.to", Input::Text(text));
        assert_eq!(push("rtmp://a/b/{stream}"), None);
        for wrong in ["rtmp://a/b/{name}", "rtmp://a/b/{{stream}}"] {
            assert_eq!(push(wrong), Some(TEMPLATE), "{wrong}");
        }
        assert_eq!(describe("record.to", Input::Text("recordings/%path")), Some(TEMPLATE));
    }
}
