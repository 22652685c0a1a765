//! `?columns=`: what a clerk says that a file's headings mean.

use super::Mistake;
use super::column::Column;
use super::form::Form;
use super::text::quoted;

/// Stands for a column's name where a heading is to be left out.
const IGNORE: &str = "ignore";
/// Of a heading, this much is compared, and shown in an answer.
pub(super) const HEADING_CHARS_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Mapping(Vec<Choice>);

struct Choice {
    heading: String,
    /// The heading as it is compared.
    key: String,
    /// `None` leaves the heading out.
    column: Option<Column>,
}

impl Mapping {
    /// Reads `title=Lead,reserve=Total, net`. A comma ends a heading only before a column's name.
    pub(super) fn parse(text: &str, form: &Form) -> Result<Self, Mistake> {
        let mut pairs: Vec<(Option<Column>, String)> = Vec::new();
        for part in text.split(',').filter(|_| !text.trim().is_empty()) {
            match (pair(part, form), pairs.last_mut()) {
                (Some((column, heading)), _) => pairs.push((column, heading.to_owned())),
                (None, Some((_, heading))) => heading.extend([",", part]),
                (None, None) => return Err(unknown_column(part, form)),
            }
        }
        let mut mapping = Self::default();
        for (column, heading) in pairs {
            if mapping.choice(&heading).is_some_and(|earlier| earlier != column) {
                let heading = quoted(&heading);
                let detail = format!("?columns= gives {heading} two meanings: remove one");
                return Err(Mistake::in_file(detail));
            }
            mapping.0.push(Choice { key: key(&heading), heading, column });
        }
        Ok(mapping)
    }

    /// What the clerk has chosen for a heading, if anything.
    pub(super) fn choice(&self, heading: &str) -> Option<Option<Column>> {
        if self.0.is_empty() || heading.is_empty() {
            return None;
        }
        let key = key(heading);
        self.0.iter().find(|choice| choice.key == key).map(|choice| choice.column)
    }

    /// The headings that are mapped to a column, but are not among `cells`.
    pub(super) fn missing(&self, cells: &[String]) -> Vec<&str> {
        let keys: Vec<_> = cells.iter().map(|cell| key(cell)).collect();
        let mapped = self.0.iter().filter(|choice| choice.column.is_some());
        let missing = mapped.filter(|choice| !keys.contains(&choice.key));
        missing.map(|choice| choice.heading.as_str()).collect()
    }
}

fn pair<'a>(part: &'a str, form: &Form) -> Option<(Option<Column>, &'a str)> {
    let (name, heading) = part.split_once('=')?;
    let name = name.trim();
    if name == IGNORE {
        return Some((None, heading));
    }
    let column = form.columns.iter().find(|column| column.name() == name)?;
    Some((Some(*column), heading))
}

fn unknown_column(part: &str, form: &Form) -> Mistake {
    let names: Vec<_> = form.columns.iter().map(|column| column.name()).collect();
    Mistake::in_file(format!(
        "?columns= begins with {}: write COLUMN=HEADING, where COLUMN is {} or {IGNORE}",
        quoted(part),
        names.join(", ")
    ))
}

/// Letter case, line breaks and the number of spaces do not matter.
fn key(heading: &str) -> String {
    let start: String = heading.trim().chars().take(HEADING_CHARS_MAX).collect();
    let words: Vec<_> = start.split_whitespace().collect();
    words.join(" ").to_lowercase()
}
