//! Parses the file, then flags, then `HEADWATER_*` variables, each overriding the previous source.
//! Collects all errors instead of stopping at the first.

use std::fmt;

use toml::de::{DeTable, DeValue};

use crate::key::{self, KeyError};
use crate::secrets::Secrets;
use crate::tables::ListInput;
use crate::{Findings, Input, Schema, Section, Tree, check, confusables};

/// Where a key's value was set.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Origin {
    /// A line of the file, counted from 1.
    Line(usize),
    /// A command-line flag.
    Flag(&'static str),
    /// An environment variable.
    Variable(String),
    /// Not set: the default applies.
    Default,
}

/// One configuration error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigError {
    /// Where the value was set.
    pub origin: Origin,
    /// The full key, such as `http.listen`; empty if a syntax error hides it.
    pub key: String,
    /// What is wrong and what is allowed.
    pub message: String,
}

/// All errors of a configuration, in file order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfigErrors {
    /// Name of the file, for messages.
    pub file: String,
    /// The errors, at least one.
    pub errors: Vec<ConfigError>,
}

impl ConfigErrors {
    /// See [`Self::is_usage_error`].
    #[must_use]
    #[deprecated(note = "use `is_usage_error`")]
    pub fn are_of_flags(&self) -> bool {
        self.is_usage_error()
    }

    /// Whether all errors are in command-line flags.
    #[must_use]
    pub fn is_usage_error(&self) -> bool {
        self.errors.iter().all(|error| matches!(error.origin, Origin::Flag(_)))
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.errors.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            match &error.origin {
                Origin::Line(line) => write!(f, "{}:{line}: ", self.file)?,
                Origin::Flag(flag) => write!(f, "{flag}: ")?,
                Origin::Variable(name) => write!(f, "{name}: ")?,
                Origin::Default => {}
            }
            if !error.key.is_empty() {
                write!(f, "{}: ", error.key)?;
            }
            f.write_str(&error.message)?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}

/// A value given by a flag.
#[derive(Clone, Debug)]
pub struct FlagValue {
    /// The flag, such as `--data`.
    pub flag: &'static str,
    /// The section, empty for none.
    pub section: &'static str,
    /// The key in it.
    pub key: &'static str,
    /// The value's text.
    pub value: String,
}

/// A configuration being parsed, not yet validated across keys.
#[derive(Debug)]
pub struct Reader {
    pub tree: Tree,
    notes: Notes,
    /// Whether `[rtmp.tls]` or one of its keys was given.
    has_rtmp_tls: bool,
}

/// What a reader keeps besides the values.
#[derive(Debug, Default)]
pub struct Notes {
    pub(crate) findings: Findings,
    pub(crate) secrets: Secrets,
    /// Whether a secret that cannot be read leaves its key unset, without an error.
    needs_no_secrets: bool,
}

/// Where a configuration comes from. Each source overrides the one before.
#[derive(Default)]
pub struct Sources<'a> {
    /// Its name for messages, and its text.
    pub file: Option<(&'a str, &'a str)>,
    pub flags: &'a [FlagValue],
    /// `{ env = "NAME" }` is looked up here too.
    pub variables: Vec<(String, String)>,
    /// Checks single values only, and leaves secrets that cannot be read unset.
    pub is_partial: bool,
}

impl Tree {
    /// Reads and validates the configuration of a node with these capabilities.
    ///
    /// # Errors
    /// Returns all errors at once.
    pub fn read(schemas: &[Schema], sources: Sources<'_>) -> Result<Self, ConfigErrors> {
        let Sources { file, flags, variables, is_partial } = sources;
        let mut reader = Reader::new(Self::new(schemas));
        reader.notes.secrets = Secrets::new(&variables);
        reader.notes.needs_no_secrets = is_partial;
        let (name, text) = file.unwrap_or_default();
        reader.file(text);
        reader.flags(flags);
        reader.variables(variables);
        let Reader { mut tree, notes: Notes { mut findings, .. }, has_rtmp_tls } = reader;
        tree.given = findings.origins.keys().cloned().collect();
        tree.rtmp_tls.enabled |= has_rtmp_tls && !tree.is_given("rtmp.tls.enabled");
        check::bind(&mut tree, &mut findings);
        if !is_partial {
            check::check(&tree, schemas, &mut findings);
        }
        tree.conclude(name, findings)
    }

    /// Reads the text of a file alone.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn parse(schemas: &[Schema], text: &str) -> Result<Self, ConfigErrors> {
        Self::read(schemas, Sources { file: Some(("config", text)), ..Sources::default() })
    }

    /// Validates values built in code. A value that differs from its default counts as given.
    ///
    /// # Errors
    /// Values conflict with each other.
    pub fn validate(mut self, schemas: &[Schema]) -> Result<Self, ConfigErrors> {
        let mut findings = Findings::default();
        self.given = self.differences(&Self::new(schemas));
        check::bind(&mut self, &mut findings);
        check::check(&self, schemas, &mut findings);
        self.conclude("", findings)
    }

    fn conclude(self, file: &str, findings: Findings) -> Result<Self, ConfigErrors> {
        let Findings { mut errors, warnings, .. } = findings;
        if errors.is_empty() {
            let mut tree = self;
            tree.warnings = warnings;
            return Ok(tree);
        }
        errors.sort_by_key(|error| match error.origin {
            Origin::Line(line) => line,
            Origin::Flag(_) | Origin::Variable(_) | Origin::Default => usize::MAX,
        });
        Err(ConfigErrors { file: file.to_owned(), errors })
    }
}

const VARIABLE_PREFIX: &str = "HEADWATER_";

/// The only key in a section that also has a short variable, `HEADWATER_JOIN_TOKEN`.
const JOIN_TOKEN: &str = "join_token";

impl Reader {
    pub fn new(tree: Tree) -> Self {
        Self { tree, notes: Notes::default(), has_rtmp_tls: false }
    }

    pub fn findings(&self) -> &Findings {
        &self.notes.findings
    }

    pub fn findings_mut(&mut self) -> &mut Findings {
        &mut self.notes.findings
    }

    /// Applies the text of a file.
    pub fn file(&mut self, text: &str) {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let confusable =
            |line: usize| confusables::describe_first(text.lines().nth(line.saturating_sub(1))?);
        let (table, errors) = DeTable::parse_recoverable(text);
        let error_offsets: Vec<_> =
            errors.iter().filter_map(|error| Some(error.span()?.start)).collect();
        for error in errors {
            let line = error.span().map_or(1, |span| line_of(text, span.start));
            let message = confusable(line).unwrap_or_else(|| error.message().to_owned());
            self.error(Origin::Line(line), &key_at(text, line), message);
        }
        let mut broken: Vec<_> =
            self.notes.findings.errors.iter().map(|error| error.origin.clone()).collect();
        let syntax_errors = broken.len();
        let broken_keys = keys_of_broken_values(table.get_ref(), &error_offsets);
        broken.extend(broken_keys.into_iter().map(|offset| Origin::Line(line_of(text, offset))));
        self.section("", table.get_ref(), text);
        // On a line with a syntax error, drop the follow-on errors.
        let mut later = self.notes.findings.errors.split_off(syntax_errors);
        later.retain(|error| !broken.contains(&error.origin));
        for error in &mut later {
            let Origin::Line(line) = error.origin else { continue };
            error.message.extend(confusable(line).map(|named| format!("; {named}")));
        }
        self.notes.findings.errors.append(&mut later);
    }

    /// Applies flags.
    pub fn flags(&mut self, flags: &[FlagValue]) {
        for flag in flags {
            let origin = Origin::Flag(flag.flag);
            self.set(origin, flag.section, flag.key, Input::Text(&flag.value));
        }
    }

    /// Applies the environment variables that start with `HEADWATER_`.
    pub fn variables(&mut self, variables: impl IntoIterator<Item = (String, String)>) {
        let mut ours: Vec<_> = variables.into_iter().collect();
        ours.sort();
        let mut unknown = Vec::new();
        for (name, value) in ours {
            let Some(path) = name.strip_prefix(VARIABLE_PREFIX).map(str::to_ascii_lowercase) else {
                continue;
            };
            let origin = Origin::Variable(name.clone());
            let path = path.replace("__", ".");
            match path.rsplit_once('.') {
                _ if self.list_names().contains(&path.as_str()) => {
                    match DeValue::parse(value.trim()) {
                        Ok(list) => {
                            let locate = &|_| origin.clone();
                            self.list(
                                &path,
                                ListInput { value: list.get_ref(), origin: origin.clone(), locate },
                            );
                        }
                        Err(_) => {
                            let message =
                                "expected a TOML list of tables such as [{ key = \"value\" }]";
                            self.error(origin, &path, message.into());
                        }
                    }
                }
                Some((section, key)) if self.is_section(section) => {
                    self.set(origin, section, key, Input::Text(&value));
                }
                None if path == JOIN_TOKEN => {
                    self.set(origin, "cluster", JOIN_TOKEN, Input::Text(&value));
                }
                None if self.has_key("", &path) => self.set(origin, "", &path, Input::Text(&value)),
                _ => unknown.push((name, path)),
            }
        }
        unknown.retain(|(name, _)| !self.notes.secrets.uses(name));
        for (name, path) in unknown {
            match path.rsplit_once('.') {
                Some((section, _)) => self.unknown_section(Origin::Variable(name), section),
                None => {
                    let meant = self.variable_meant(&path);
                    let hint = meant.map(|it| format!(", did you mean {it}?")).unwrap_or_default();
                    let warning = format!("ignoring the unknown variable {name}{hint}");
                    self.notes.findings.warnings.push(warning);
                }
            }
        }
    }

    /// The variable that differs from `path` only in its double underscores.
    fn variable_meant(&self, path: &str) -> Option<String> {
        let sections = self.tree.sections().into_iter();
        let keys = sections
            .flat_map(|part| part.keys().into_iter().map(|key| full_key(part.name(), key.name)));
        let mut known = keys.chain(self.list_names().into_iter().map(str::to_owned));
        known.find(|key| key.replace('.', "_") == path).map(|key| variable_of(&key))
    }

    fn is_section(&self, name: &str) -> bool {
        self.section_names().contains(&name)
    }

    fn section_names(&self) -> Vec<&'static str> {
        let mut names = Vec::new();
        for name in self.tree.sections().into_iter().map(Section::name) {
            if !name.is_empty() && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    fn list_names(&self) -> Vec<&'static str> {
        self.tree.lists().into_iter().map(|list| list.example().name()).collect()
    }

    /// Replaces the repeated sections called `name`.
    fn list(&mut self, name: &str, input: ListInput<'_>) {
        let mut lists = self.tree.lists_mut().into_iter();
        if let Some(list) = lists.find(|list| list.example().name() == name) {
            list.replace(input, &mut self.notes);
        }
    }

    fn has_key(&self, section: &str, name: &str) -> bool {
        let all = self.tree.sections().into_iter();
        let mut keys = all.filter(|part| part.name() == section).flat_map(Section::keys);
        keys.any(|key| key.name == name)
    }

    fn section(&mut self, section: &str, table: &DeTable<'_>, text: &str) {
        self.has_rtmp_tls |= section == "rtmp.tls";
        let locate = |offset| Origin::Line(line_of(text, offset));
        for (key, value) in table {
            let (origin, path) = (locate(key.span().start), full_key(section, key.get_ref()));
            match value.get_ref() {
                value if self.list_names().contains(&path.as_str()) => {
                    self.list(&path, ListInput { value, origin, locate: &locate });
                }
                DeValue::Table(inner) if self.is_section(&path) => self.section(&path, inner, text),
                DeValue::Table(_) if !self.has_key(section, key.get_ref()) => {
                    self.unknown_section(origin, &path)
                }
                _ if self.is_section(&path) => {
                    self.error(origin, &path, format!("this is a section, write [{path}]"));
                }
                value => self.set(origin, section, key.get_ref(), Input::Toml(value)),
            }
        }
    }

    fn set(&mut self, origin: Origin, section: &str, key: &str, input: Input<'_>) {
        self.has_rtmp_tls |= section == "rtmp.tls";
        let lists = self.list_names().into_iter();
        let lists = lists.map(|name| name.rsplit_once('.').unwrap_or(("", name)));
        let tables: Vec<_> =
            lists.filter(|(outer, _)| *outer == section).map(|(_, name)| name).collect();
        let mut parts = self.tree.sections_mut();
        parts.retain(|part| part.name() == section);
        if parts.is_empty() {
            return self.unknown_section(origin, section);
        }
        let path = full_key(section, key);
        let outcome = key::set(parts, &tables, (key, input), &mut self.notes.secrets);
        self.notes.forget_warnings(&path);
        if self.notes.note_outcome(&path, &origin, outcome) {
            self.notes.findings.origins.insert(path, origin);
        }
    }

    fn unknown_section(&mut self, origin: Origin, name: &str) {
        if matches!(origin, Origin::Variable(_)) && self.list_names().contains(&name) {
            let variable = variable_of(name);
            let message =
                format!("this is a list, set all of it: {variable}='[{{key=\"value\"}}]'");
            return self.error(origin, name, message);
        }
        let message =
            unknown("section", name, &[&self.section_names()[..], &self.list_names()].concat());
        self.error(origin, name, message);
    }

    fn error(&mut self, origin: Origin, key: &str, message: String) {
        self.notes.findings.error_at(origin, key, message);
    }
}

impl Notes {
    /// Drops the warnings about a key or repeated section that a later source replaces.
    pub(crate) fn forget_warnings(&mut self, path: &str) {
        let is_about = |warning: &str| {
            warning.strip_prefix(path).is_some_and(|rest| rest.starts_with([' ', '.', ':']))
        };
        self.findings.warnings.retain(|warning| !is_about(warning));
    }

    /// Records the warning or error from setting a key. True if the key was set.
    pub(crate) fn note_outcome(
        &mut self,
        path: &str,
        origin: &Origin,
        outcome: Result<Option<&str>, KeyError>,
    ) -> bool {
        let is_set = outcome.is_ok();
        match outcome {
            Ok(None) => {}
            Ok(Some(warning)) => self.findings.warnings.push(match origin {
                Origin::Line(line) => format!("{path} (line {line}): {warning}"),
                Origin::Flag(flag) => format!("{path} ({flag}): {warning}"),
                Origin::Variable(name) => format!("{path} ({name}): {warning}"),
                Origin::Default => format!("{path}: {warning}"),
            }),
            Err(KeyError::NoSecret(_)) if self.needs_no_secrets => {}
            Err(error) => self.findings.error_at(origin.clone(), path, error.to_string()),
        }
        is_set
    }
}

/// A key with its section, such as `http.listen`.
pub(crate) fn full_key(section: &str, key: &str) -> String {
    if section.is_empty() { key.to_owned() } else { format!("{section}.{key}") }
}

fn variable_of(key: &str) -> String {
    format!("{VARIABLE_PREFIX}{}", key.replace('.', "__").to_uppercase())
}

/// The message for an unknown key or section, with a suggestion.
pub(crate) fn unknown(what: &str, name: &str, known: &[&str]) -> String {
    let near = known.iter().find(|candidate| edit_distance_is_small(candidate, name));
    let hint = near.map(|near| format!(", did you mean {near}?")).unwrap_or_default();
    format!("unknown {what}{hint} (allowed: {})", known.join(", "))
}

/// Whether two names differ by a typo: at most two insertions, deletions or replacements.
fn edit_distance_is_small(a: &str, b: &str) -> bool {
    /// Longer than any key.
    const COMPARED_BYTES_MAX: usize = 64;
    if b.len() > COMPARED_BYTES_MAX {
        return false;
    }
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut next = vec![i + 1];
        for (j, y) in b.bytes().enumerate() {
            let at = |row: &[usize], j: usize| row.get(j).copied().unwrap_or(usize::MAX - 1);
            let replaced = at(&row, j) + usize::from(x != y);
            next.push(replaced.min(at(&row, j + 1) + 1).min(at(&next, j) + 1));
        }
        row = next;
    }
    // With two edits, short names would match almost anything.
    let most = if a.len().min(b.len()) > 5 { 2 } else { 1 };
    row.last().is_some_and(|distance| *distance <= most)
}

/// The offsets of the keys whose values contain a syntax error. Such a value must not be quoted: an
/// unclosed list or text takes in the lines after it, with their secrets.
fn keys_of_broken_values(table: &DeTable<'_>, error_offsets: &[usize]) -> Vec<usize> {
    let mut keys = Vec::new();
    for (key, value) in table {
        let span = value.span();
        if error_offsets.iter().any(|offset| (span.start..=span.end).contains(offset)) {
            keys.push(key.span().start);
        }
        let items = value.get_ref().as_array().into_iter().flatten();
        for inner in items.chain([value]).filter_map(|inner| inner.get_ref().as_table()) {
            keys.extend(keys_of_broken_values(inner, error_offsets));
        }
    }
    keys
}

/// The line of the byte at `offset`, counted from 1.
fn line_of(text: &str, offset: usize) -> usize {
    let before = text.as_bytes().get(..offset).unwrap_or(text.as_bytes());
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}

/// Guesses the key or section on a line with a syntax error.
fn key_at(text: &str, line: usize) -> String {
    let header = |line: &str| {
        let inner = line.trim().strip_prefix('[')?.trim_start_matches('[');
        Some(inner.split([']', '#', '=']).next().unwrap_or_default().trim().to_owned())
    };
    let Some(broken) = text.lines().nth(line.saturating_sub(1)) else { return String::new() };
    if let Some(section) = header(broken) {
        return section;
    }
    let section = text.lines().take(line.saturating_sub(1)).filter_map(header).last();
    let key = broken.split(['=', '#']).next().unwrap_or_default().trim();
    let path: Vec<_> = section.iter().map(String::as_str).chain([key]).collect();
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.' | '"');
    if path.iter().all(|part| !part.is_empty() && part.chars().all(plain)) {
        path.join(".")
    } else {
        String::new()
    }
}
