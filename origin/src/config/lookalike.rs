//! Detects confusable and invisible characters, as pasted from web pages and word processors.

/// Describes the first such character of a line and how to fix it.
pub(super) fn first_of(line: &str) -> Option<String> {
    line.chars().find_map(|character| {
        let (name, instead) = match character {
            '\u{a0}' | '\u{202f}' => ("a no-break space", "write an ordinary space"),
            '\u{1680}' | '\u{2000}'..='\u{200a}' | '\u{205f}' | '\u{3000}' => {
                ("a special space", "write an ordinary space")
            }
            '\u{ad}'
            | '\u{200b}'..='\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{2064}'
            | '\u{feff}' => ("an invisible character", "remove it"),
            '\u{2018}'..='\u{201f}' | '\u{ab}' | '\u{bb}' => {
                ("a typographic quote", "write a straight one (\")")
            }
            _ => return None,
        };
        Some(format!("here is {name} (U+{:04X}): {instead}", u32::from(character)))
    })
}

#[cfg(test)]
mod tests {
    use super::first_of;

    #[test]
    fn only_what_cannot_be_told_by_eye_is_named() {
        for (line, named) in [
            ("a =\u{a0}1", Some("no-break space (U+00A0)")),
            ("a\u{200b} = 1", Some("invisible character (U+200B)")),
            ("a = \u{201c}b\u{201d}", Some("quote (U+201C)")),
            ("a = \"f\u{fc}r \u{2014} \u{e9}\"", None),
        ] {
            let found = first_of(line);
            assert_eq!(found.is_some(), named.is_some(), "{line:?} gives {found:?}");
            assert!(found.unwrap_or_default().contains(named.unwrap_or_default()), "{line:?}");
        }
    }
}
