//! The node's own sections, without any capability. Those of the whole node are tested with the node.

mod access;
mod conflicts;
mod json;
mod lists;
mod networks;
mod reading;
mod stored;

use headwater_media::StreamName;

use crate::{ConfigErrors, Sources, Tree};

/// Long enough for any key. No message may contain `hidden`.
const SECRET: &str = "hidden-0123456789abcdef0123456789abcdef";

/// Reads a file, in which `;` ends a line, and these variables.
fn read_with(text: &str, variables: &[(&str, &str)]) -> Result<Tree, ConfigErrors> {
    let text = text.replace(';', "\n");
    let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let sources =
        Sources { file: Some(("f", &text)), variables: variables.collect(), ..Sources::default() };
    Tree::read(&[], sources)
}

#[track_caller]
fn accepted(text: &str) -> Tree {
    read_with(text, &[]).unwrap_or_else(|errors| panic!("{text}\n{errors}"))
}

/// The text has one error, which is about `key` and contains `words`.
#[track_caller]
fn assert_refused(text: &str, key: &str, words: &str) {
    let Err(errors) = read_with(text, &[]) else { panic!("{text} is accepted") };
    let [error] = &errors.errors[..] else { panic!("{text}\n{errors}") };
    assert!(error.key == key && error.message.contains(words), "{text}\n{errors}");
    assert!(!error.message.contains("hidden"), "{errors}");
}

fn stream(name: &str) -> StreamName {
    name.parse().unwrap()
}
