//! The options of `tests/run`, which it passes in one variable: `long seconds=60 strict`.

const VARIABLE: &str = "TEST_OPTIONS";

/// The value of the option `name` in `options`; empty for a flag.
fn find<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    options.split_whitespace().find_map(|option| {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        (key == name).then_some(value)
    })
}

fn given(name: &str) -> Option<String> {
    let options = std::env::var(VARIABLE).ok()?;
    find(&options, name).map(str::to_owned)
}

fn number_or(name: &str, default: u32) -> u32 {
    let Some(text) = given(name) else { return default };
    text.parse().unwrap_or_else(|_| panic!("--{name} {text} is not a number of 32 bits"))
}

/// `--seconds`: how long the test runs.
#[must_use]
pub fn seconds_or(default: u32) -> u32 {
    number_or("seconds", default)
}

/// `--count`: how often the test repeats its fault.
#[must_use]
pub fn count_or(default: u32) -> u32 {
    number_or("count", default)
}

/// `--seed`: the seed of the test's random choices.
#[must_use]
pub fn seed_or(default: u32) -> u32 {
    number_or("seed", default)
}

/// Whether this is a run of `tests/run long`.
#[must_use]
pub fn is_long() -> bool {
    given("long").is_some()
}

/// `--strict`: time limits have no slack, which needs an idle machine.
#[must_use]
pub fn is_strict() -> bool {
    given("strict").is_some()
}

/// `--keep`: a failed test leaves its nodes' folders and logs.
#[must_use]
pub fn keeps_files() -> bool {
    given("keep").is_some()
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn an_option_is_found_by_its_whole_name() {
        let options = "long seconds=60 strict";
        assert_eq!(find(options, "seconds"), Some("60"));
        assert_eq!(find(options, "strict"), Some(""));
        assert_eq!(find(options, "second"), None);
        assert_eq!(find("", "long"), None);
    }
}
