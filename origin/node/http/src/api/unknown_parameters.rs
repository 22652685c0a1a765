//! Warns of the parameters of a query that an operation does not have, which are probably mistyped.

use http::HeaderValue;

use super::Operation;

/// Access control reads these on every route.
const CREDENTIALS: [&str; 4] = ["token", "jwt", "user", "pass"];
const NAMES_MAX: usize = 5;
const NAME_CHARACTERS_MAX: usize = 32;

impl Operation {
    /// A value for the header `Warning`.
    pub(super) fn warning_for(&self, query: Option<&str>) -> Option<HeaderValue> {
        let query = query?;
        let names = self.parameters.iter().map(|parameter| parameter.name);
        let known: Vec<_> =
            names.filter(|name| !self.path.contains(&format!("{{{name}}}"))).collect();
        warning(query, &known)
    }
}

fn warning(query: &str, known: &[&str]) -> Option<HeaderValue> {
    let names = query.split('&').filter_map(|pair| pair.split('=').next());
    let is_unknown =
        |name: &&str| !name.is_empty() && !known.contains(name) && !CREDENTIALS.contains(name);
    let unknown: Vec<_> = names.filter(is_unknown).take(NAMES_MAX).map(printable).collect();
    if unknown.is_empty() {
        return None;
    }
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    let text =
        format!("ignored the unknown query parameter {}; known here: {known}", unknown.join(", "));
    HeaderValue::from_str(&format!("299 headwater \"{text}\"")).ok()
}

fn printable(name: &str) -> String {
    let plain =
        |it: char| if it.is_ascii_alphanumeric() || "_-.%[]".contains(it) { it } else { '?' };
    name.chars().take(NAME_CHARACTERS_MAX).map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_nothing_reads_are_listed_and_no_value() {
        assert_eq!(warning("stream=a&&token=b", &["stream"]), None);
        assert_eq!(
            warning("strem=secret&limit=1&a\"b", &["stream", "limit"]).unwrap(),
            "299 headwater \"ignored the unknown query parameter strem, a?b; known here: stream, limit\""
        );
        assert!(warning(&"x=1&".repeat(1_000), &[]).unwrap().len() < 100);
    }
}
