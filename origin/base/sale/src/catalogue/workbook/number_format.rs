//! Shows a number as its XLSX format does, as far as names and currencies need: `000`, `0.00`,
//! `"£"#,##0`. Thousands are not separated.

use crate::catalogue::cell::plain;

/// Excel's limit.
const CODE_BYTES_MAX: usize = 255;
const GENERAL: &str = "general";

#[derive(Clone, Copy, PartialEq)]
enum Token {
    /// `0`: a digit, or else a zero.
    Zero,
    /// `#` or `?`: a digit, if there is one.
    Optional,
    Point,
    /// The number with all its digits.
    General,
    Literal(char),
}

impl Token {
    fn is_digit(self) -> bool {
        matches!(self, Self::Zero | Self::Optional)
    }
}

pub(super) fn show(value: f64, code: &str) -> String {
    let Some(tokens) = tokens(code).filter(|_| value >= 0.0) else { return plain(value) };
    let value = if tokens.contains(&Token::Literal('%')) { value * 100.0 } else { value };
    let point = tokens.iter().position(|&token| token == Token::Point).unwrap_or(tokens.len());
    let (before, after) = tokens.split_at(point);
    let decimals = after.iter().filter(|token| token.is_digit()).count();
    let rounded = format!("{value:.decimals$}");
    let (whole, fraction) = rounded.split_once('.').unwrap_or((&rounded, ""));
    let mut shown = String::new();
    show_whole(&mut shown, before, whole.trim_start_matches('0'), value);
    show_fraction(&mut shown, after, fraction.trim_end_matches('0'));
    if shown.contains(|letter: char| letter.is_ascii_digit()) { shown } else { plain(value) }
}

/// The first placeholder takes the digits for which there are no others.
fn show_whole(shown: &mut String, tokens: &[Token], mut digits: &str, value: f64) {
    let mut placeholders = tokens.iter().filter(|token| token.is_digit()).count();
    for &token in tokens {
        match token {
            Token::Literal(letter) => shown.push(letter),
            Token::General => shown.push_str(&plain(value)),
            Token::Zero | Token::Optional => {
                placeholders -= 1;
                let (own, rest) = digits.split_at(digits.len().saturating_sub(placeholders));
                shown.push_str(if own.is_empty() && token == Token::Zero { "0" } else { own });
                digits = rest;
            }
            Token::Point => {}
        }
    }
}

fn show_fraction(shown: &mut String, tokens: &[Token], digits: &str) {
    let has_decimals = !digits.is_empty() || tokens.contains(&Token::Zero);
    let mut digits = digits.chars();
    for &token in tokens {
        match token {
            Token::Literal(letter) => shown.push(letter),
            Token::Point if has_decimals => shown.push('.'),
            Token::Zero => shown.push(digits.next().unwrap_or('0')),
            Token::Optional => shown.extend(digits.next()),
            Token::Point | Token::General => {}
        }
    }
}

/// The section for positive numbers. `None` for exponents and fractions.
fn tokens(code: &str) -> Option<Vec<Token>> {
    if code.len() > CODE_BYTES_MAX {
        return None;
    }
    let mut tokens = Vec::new();
    let mut letters = code.chars();
    loop {
        let rest = letters.as_str();
        if rest.get(..GENERAL.len()).is_some_and(|word| word.eq_ignore_ascii_case(GENERAL)) {
            tokens.push(Token::General);
            letters = rest[GENERAL.len()..].chars();
        }
        match letters.next() {
            None | Some(';') => return Some(tokens),
            Some('E' | 'e' | '/') => return None,
            Some('0') => tokens.push(Token::Zero),
            Some('#' | '?') => tokens.push(Token::Optional),
            Some('.') => tokens.push(Token::Point),
            Some('@') => tokens.push(Token::General),
            Some(',') => {}
            // Padding, as wide as the next character or filled with it.
            Some('_' | '*') => _ = letters.next(),
            Some('\\') => tokens.extend(letters.next().map(Token::Literal)),
            Some('"') => {
                let text = letters.by_ref().take_while(|&letter| letter != '"');
                tokens.extend(text.map(Token::Literal));
            }
            // A colour, a condition, or a currency with its locale, as in `[$€-407]`.
            Some('[') => {
                let note: String = letters.by_ref().take_while(|&letter| letter != ']').collect();
                let symbol = note.strip_prefix('$').and_then(|rest| rest.split('-').next());
                tokens.extend(symbol.unwrap_or_default().chars().map(Token::Literal));
            }
            Some(letter) => tokens.push(Token::Literal(letter)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::show;

    #[test]
    fn a_number_is_shown_with_its_formats_zeros_and_literals() {
        let cases = [
            (15.1, "General", "15.1"),
            (0.1 + 0.2, "General", "0.3"),
            (15.1, "0.00", "15.10"),
            (15.1, "0.##", "15.1"),
            (15.0, "0.##", "15"),
            (7.0, "000", "007"),
            (1234.0, "000", "1234"),
            (1234.0, "00\\-000", "01-234"),
            (12.0, "0\"A\"", "12A"),
            (12.0, "\"Lot \"General", "Lot 12"),
            (12.0, "@", "12"),
            (0.15, "0%", "15%"),
            (1200.5, "[$£-809]#,##0.00;[Red]\\-[$£-809]#,##0.00", "£1200.50"),
            (1200.0, "_-* #,##0\\ \"€\"_-", "1200 €"),
            (1200.0, "0.00E+00", "1200"),
            (5.0, ";;;", "5"),
            (-5.0, "000", "-5"),
        ];
        for (value, code, expected) in cases {
            assert_eq!(show(value, code), expected, "{code}");
        }
    }
}
