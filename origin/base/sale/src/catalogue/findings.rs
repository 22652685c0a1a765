//! Collects a file's mistakes and warnings.

use std::collections::HashMap;
use std::hash::Hash;

use super::form::Form;
use super::{Contents, Mistake, ROWS_MAX};

const MISTAKES_MAX: usize = 100;
/// Maximum number of names in one warning.
const NAMES_MAX: usize = 10;

#[derive(Default)]
pub(super) struct Findings {
    mistakes: Vec<Mistake>,
    warnings: Vec<String>,
}

impl Findings {
    pub(super) fn mistake(&mut self, mistake: Mistake) {
        if self.mistakes.len() < MISTAKES_MAX {
            self.mistakes.push(mistake);
        }
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Warns about the named things, if there are any.
    pub(super) fn warn_about(&mut self, what: &str, names: &[String]) {
        self.warnings.extend(warning_about(what, names));
    }

    pub(super) fn warn_about_many(&mut self, what: &str, names: &[String], names_max: usize) {
        self.warnings.extend(listed(what, names, names_max));
    }

    pub(super) fn finish<T>(
        mut self,
        rows: Vec<(usize, T)>,
        form: &Form,
    ) -> Result<Contents<T>, Vec<Mistake>> {
        if rows.is_empty() && self.mistakes.is_empty() {
            self.mistake(Mistake::in_file(format!(
                "the file has no {}: add at least one",
                form.rows
            )));
        }
        if !self.mistakes.is_empty() {
            return Err(self.mistakes);
        }
        Ok(Contents { rows, warnings: self.warnings })
    }
}

/// A warning with the first ten names, if there are any.
#[must_use]
pub fn warning_about(what: &str, names: &[String]) -> Option<String> {
    listed(what, names, NAMES_MAX)
}

fn listed(what: &str, names: &[String], names_max: usize) -> Option<String> {
    let (shown, others) = names.split_at(names.len().min(names_max));
    let more = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!shown.is_empty()).then(|| format!("{what}: {}{more}", shown.join(", ")))
}

pub(super) fn too_many_rows(form: &Form) -> Mistake {
    Mistake::in_file(format!("more than {ROWS_MAX} {}: {}", form.rows, form.remedy_for_size))
}

/// The row in which a file first has each key.
#[derive(Default)]
pub(super) struct FirstRows<K>(HashMap<K, usize>);

impl<K: Eq + Hash> FirstRows<K> {
    /// Notes a row's key, and returns an earlier row with the same.
    pub(super) fn earlier(&mut self, key: K, row: usize) -> Option<usize> {
        Some(*self.0.entry(key).or_insert(row)).filter(|&first| first != row)
    }
}
