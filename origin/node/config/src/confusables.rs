//! Detects confusable and invisible characters, as pasted from web pages and word processors.

/// Describes the first such character of a line and how to fix it.
pub(crate) fn describe_first(line: &str) -> Option<String> {
    line.chars().find_map(|character| {
        let (name, fix) = match character {
            '\u{a0}' | '\u{202f}' => ("a no-break space", "use an ordinary space"),
            '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => {
                ("a special space", "use an ordinary space")
            }
            '\u{ad}'
            | '\u{200b}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{2064}'
            | '\u{feff}' => ("an invisible character", "remove it"),
            '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => {
                ("a typographic quote", "use a straight one (\")")
            }
            _ => return None,
        };
        Some(format!("found {name} (U+{:04X}): {fix}", u32::from(character)))
    })
}

#[cfg(test)]
mod tests {
    use super::describe_first;

    #[test]
    fn only_confusable_characters_are_reported() {
        for (line, named) in [
            ("a =\u{a0}1", Some("no-break space (U+00A0)")),
            ("a\u{200b} = 1", Some("invisible character (U+200B)")),
            ("a = \u{201c}b\u{201d}", Some("quote (U+201C)")),
            ("a = \"f\u{fc}r \u{2014} \u{e9}\"", None),
        ] {
            let found = describe_first(line);
            assert_eq!(found.is_some(), named.is_some(), "{line:?} gives {found:?}");
            assert!(found.unwrap_or_default().contains(named.unwrap_or_default()), "{line:?}");
        }
    }
}
