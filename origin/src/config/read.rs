//! Parses the file, then flags, then `HEADWATER_*` variables, each overriding the previous source.
//! Collects all errors instead of stopping at the first.

use std::collections::{BTreeSet, HashMap};
use std::fmt;

use toml::de::{DeTable, DeValue};

use super::confusables;
use super::extended::ExtendedConfig;
use super::key::{self, KeyError};
use super::schema::{RawConfig, Section};
use super::secrets::Secrets;
use super::tables::TABLES;
use super::value::Input;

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
#[derive(Debug, Default)]
pub struct Reading {
    /// The values.
    pub raw: RawConfig,
    /// The errors so far.
    pub errors: Vec<ConfigError>,
    /// The warnings so far.
    pub warnings: Vec<String>,
    pub(super) extended: ExtendedConfig,
    origins: HashMap<String, Origin>,
    /// Whether `[rtmp.tls]` or one of its keys was given.
    pub(super) has_rtmp_tls: bool,
    pub(super) secrets: Secrets,
    /// Whether a secret that cannot be read leaves its key unset, without an error.
    pub(super) needs_no_secrets: bool,
}

const VARIABLE_PREFIX: &str = "HEADWATER_";

/// The only key in a section that also has a short variable, `HEADWATER_JOIN_TOKEN`.
const JOIN_TOKEN: &str = "join_token";

impl Reading {
    /// Where `key`, such as `http.listen`, was set.
    #[must_use]
    pub fn origin(&self, key: &str) -> Origin {
        self.origins.get(key).cloned().unwrap_or(Origin::Default)
    }

    /// The full names of the keys that were set to a valid value.
    pub(super) fn given(&self) -> BTreeSet<String> {
        self.origins.keys().cloned().collect()
    }

    /// Applies the text of a file.
    pub fn file(&mut self, text: &str) {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let confusable =
            |line: usize| confusables::describe_first(text.lines().nth(line.saturating_sub(1))?);
        let (table, errors) = DeTable::parse_recoverable(text);
        for error in errors {
            let line = error.span().map_or(1, |span| line_of(text, span.start));
            let message = confusable(line).unwrap_or_else(|| error.message().to_owned());
            self.error(Origin::Line(line), &key_at(text, line), message);
        }
        let broken: Vec<_> = self.errors.iter().map(|error| error.origin.clone()).collect();
        self.section("", table.get_ref(), text);
        // On a line with a syntax error, drop the follow-on errors.
        let mut later = self.errors.split_off(broken.len());
        later.retain(|error| !broken.contains(&error.origin));
        for error in &mut later {
            let Origin::Line(line) = error.origin else { continue };
            error.message.extend(confusable(line).map(|named| format!("; {named}")));
        }
        self.errors.append(&mut later);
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
                _ if TABLES.contains(&path.as_str()) => match DeValue::parse(value.trim()) {
                    Ok(list) => {
                        self.tables(&path, list.get_ref(), origin.clone(), &|_| origin.clone())
                    }
                    Err(_) => {
                        let message =
                            "expected a TOML list of tables such as [{ key = \"value\" }]";
                        self.error(origin, &path, message.into());
                    }
                },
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
        unknown.retain(|(name, _)| !self.secrets.uses(name));
        for (name, path) in unknown {
            match path.rsplit_once('.') {
                Some((section, _)) => self.unknown_section(Origin::Variable(name), section),
                None => self.warnings.push(format!("ignoring the unknown variable {name}")),
            }
        }
    }

    fn is_section(&self, name: &str) -> bool {
        self.section_names().contains(&name)
    }

    fn section_names(&self) -> Vec<&'static str> {
        let nested = self.extended.sections().map(Section::name);
        let is_new = |name: &&str| self.raw.sections().iter().all(|known| known.name() != *name);
        let nested = nested.into_iter().filter(is_new);
        let names = self.raw.sections().into_iter().map(Section::name);
        names.filter(|name| !name.is_empty()).chain(nested).collect()
    }

    fn has_key(&self, section: &str, name: &str) -> bool {
        let all = self.raw.sections().into_iter().chain(self.extended.sections());
        let mut keys = all.filter(|part| part.name() == section).flat_map(Section::keys);
        keys.any(|key| key.name == name)
    }

    fn section(&mut self, section: &str, table: &DeTable<'_>, text: &str) {
        self.has_rtmp_tls |= section == "rtmp.tls";
        let locate = |offset| Origin::Line(line_of(text, offset));
        for (key, value) in table {
            let (origin, path) = (locate(key.span().start), full_key(section, key.get_ref()));
            match value.get_ref() {
                value if TABLES.contains(&path.as_str()) => {
                    self.tables(&path, value, origin, &locate)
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
        let parts =
            self.raw.section_mut(section).into_iter().chain(self.extended.section_mut(section));
        let parts: Vec<_> = parts.collect();
        if parts.is_empty() {
            return self.unknown_section(origin, section);
        }
        let tables = TABLES.map(|name| name.rsplit_once('.').unwrap_or(("", name)));
        let tables: Vec<_> = tables.iter().filter(|it| it.0 == section).map(|it| it.1).collect();
        let path = full_key(section, key);
        let outcome = key::set(parts, &tables, (key, input), &mut self.secrets);
        self.forget_warnings(&path);
        if self.note_outcome(&path, &origin, outcome) {
            self.note_origin(&path, origin);
        }
    }

    /// Drops the warnings about a key or repeated section that a later source replaces.
    pub(super) fn forget_warnings(&mut self, path: &str) {
        let is_about = |warning: &str| {
            warning.strip_prefix(path).is_some_and(|rest| rest.starts_with([' ', '.', ':']))
        };
        self.warnings.retain(|warning| !is_about(warning));
    }

    /// Records the warning or error from setting a key. True if the key was set.
    pub(super) fn note_outcome(
        &mut self,
        path: &str,
        origin: &Origin,
        outcome: Result<Option<&str>, KeyError>,
    ) -> bool {
        let is_set = outcome.is_ok();
        match outcome {
            Ok(None) => {}
            Ok(Some(warning)) => self.warnings.push(match origin {
                Origin::Line(line) => format!("{path} (line {line}): {warning}"),
                Origin::Flag(flag) => format!("{path} ({flag}): {warning}"),
                Origin::Variable(name) => format!("{path} ({name}): {warning}"),
                Origin::Default => format!("{path}: {warning}"),
            }),
            Err(KeyError::NoSecret(_)) if self.needs_no_secrets => {}
            Err(error) => self.error(origin.clone(), path, error.to_string()),
        }
        is_set
    }

    pub(super) fn note_origin(&mut self, key: &str, origin: Origin) {
        self.origins.insert(key.to_owned(), origin);
    }

    fn unknown_section(&mut self, origin: Origin, name: &str) {
        let message = unknown("section", name, &[&self.section_names()[..], &TABLES].concat());
        self.error(origin, name, message);
    }

    pub(super) fn error(&mut self, origin: Origin, key: &str, message: String) {
        self.errors.push(ConfigError { origin, key: key.to_owned(), message });
    }
}

/// A key with its section, such as `http.listen`.
pub(super) fn full_key(section: &str, key: &str) -> String {
    if section.is_empty() { key.to_owned() } else { format!("{section}.{key}") }
}

/// The message for an unknown key or section, with a suggestion.
pub(super) fn unknown(what: &str, name: &str, known: &[&str]) -> String {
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

/// The line of the byte at `offset`, counted from 1.
fn line_of(text: &str, offset: usize) -> usize {
    let before = text.as_bytes().get(..offset).unwrap_or(text.as_bytes());
    before.iter().filter(|byte| **byte == b'\n').count() + 1
}

/// Guesses the key or section on a line with a syntax error.
fn key_at(text: &str, line: usize) -> String {
    let header = |line: &str| {
        let inner = line.trim().strip_prefix('[')?.trim_start_matches('[');
        Some(inner.split([']', '#']).next().unwrap_or_default().trim().to_owned())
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

#[cfg(test)]
mod tests {
    use super::*;

    fn errors_of(text: &str) -> Vec<(Origin, String, String)> {
        let mut reading = Reading::default();
        reading.file(text);
        reading.errors.into_iter().map(|e| (e.origin, e.key, e.message)).collect()
    }

    #[test]
    fn each_kind_of_mistake_is_named_with_its_key_its_line_and_what_is_allowed() {
        for (text, line, key, says) in [
            ("drain_timeout = 10", 1, "drain_timeout", "a duration with a unit"),
            ("\n[http]\nlisten = \"8080\"", 3, "http.listen", "an IP address with a port"),
            ("[http]\nlisten = 8080", 2, "http.listen", "8080 is not allowed"),
            ("[http]\nlisen = \"x\"", 2, "http.lisen", "did you mean listen?"),
            ("[http]\nenabled = \"yes\"", 2, "http.enabled", "true or false"),
            ("[htttp]\nlisten = \"x\"", 1, "htttp", "did you mean http?"),
            ("http = 3", 1, "http", "this is a section"),
            ("bind = \"here\"", 1, "bind", "an IP address such as"),
            ("[cluster]\nadvertise = \"a\"", 2, "cluster.advertise", "a host with a port"),
            ("[cluster]\nname = \"a b\"", 2, "cluster.name", "1 to 64 characters"),
            ("[cluster]\nregion = \"\"", 2, "cluster.region", "1 to 64 characters"),
            ("[cluster]\nrole = \"king\"", 2, "cluster.role", "one of \"origin\", \"relay\""),
            ("[cluster]\nhttp = [\"a\"]", 2, "cluster.http", "a list of up to 8 URLs"),
            ("[cluster]\nheartbeat = \"1ms\"", 2, "cluster.heartbeat", "between 10ms and 5s"),
            ("[http.tls]\ncert = \"x\"", 2, "http.tls.cert", "unknown key"),
            ("[http.tsl]", 1, "http.tsl", "did you mean http.tls?"),
            ("[http.tls.acme]\ndomains = [\"*.a.org\"]", 2, "http.tls.acme.domains", "wildcards"),
            ("[auth.keys]\nsecret = \"x\"", 1, "auth.keys", "write [[auth.keys]]"),
            ("[[auth.user]]\nname = \"a\"", 1, "auth.user", "did you mean users?"),
            ("\n[[auth.keys]]\nid = \"a\"", 2, "auth.keys", "either `public` or `secret`"),
            ("[[auth.keys]]\npublic = \"key.pem\"", 1, "auth.keys", "BEGIN PUBLIC KEY"),
            ("[[auth.users]]\nname = \"a\"", 1, "auth.users", "`password` is missing"),
            ("[[auth.users]]\npassword = 1234", 2, "auth.users.password", "the value is not"),
            ("[[auth.rules]]\nstreams = \"a\"\nplay = \"all\"", 3, "auth.rules.play", "anyone"),
            ("[[webhooks]]\nurl = \"a.org/key\"", 2, "webhooks.url", "the value is not"),
            ("[webrtc]\nworkers = -1", 2, "webrtc.workers", "a whole number"),
            ("[webrtc]\nworkers = 1000", 2, "webrtc.workers", "between 0 and 256"),
            ("[webrtc]\npublic_addresses = [\"a\"]", 2, "webrtc.public_addresses", "list of IP"),
            ("[srt]\nlatency = \"9h\"", 2, "srt.latency", "between 20ms and 8s"),
            ("[srt]\npassphrase = \"short\"", 2, "srt.passphrase", "10 to 79 characters"),
            ("[ingest]\npolicy = \"first\"", 2, "ingest.policy", "\"reject\", \"replace\""),
            ("[limits]\ntrack_bytes = \"64\"", 2, "limits.track_bytes", "KiB, MiB, GiB"),
            ("[http]\nlisten = \"${PORT}\"", 2, "http.listen", "looks like a variable"),
            ("\u{feff}x = 1\r\n[http]\r\nlisten = 1\r\n", 3, "http.listen", "1 is not allowed"),
            ("[log]\nfilter = \"a=loud\"", 2, "log.filter", "RUST_LOG"),
            ("[http]\nlisten = ", 2, "http.listen", ""),
            ("data = a", 1, "data", "quoted"),
            ("[http]\nenabled = true\nenabled = true", 3, "http.enabled", "duplicate key"),
            ("[http]\n[srt]\n[http]", 3, "http", "duplicate key"),
            ("[http]\n[srt\nlatency = \"1s\"", 2, "srt", "unclosed"),
            ("[http]\n= 3", 2, "", ""),
            ("\u{e9} = 3", 1, "", ""),
            (
                "[hls]\npart_target =\u{a0}\"100ms\"",
                2,
                "hls.part_target",
                "a no-break space (U+00A0)",
            ),
            ("[http]\nlisten = \u{201c}[::]:80\u{201d}", 2, "http.listen", "a typographic quote"),
            ("[http]\nlisten = \"[::]:80\u{200b}\"", 2, "http.listen", "invisible character"),
        ] {
            let errors = errors_of(text);
            let found = errors.iter().any(|(origin, at, message)| {
                *origin == Origin::Line(line) && at == key && message.contains(says)
            });
            assert!(found, "{text:?} gives {errors:?}");
        }
    }

    #[test]
    fn a_file_from_windows_is_read() {
        let (_, public) = headwater_access::signing::new_key_pair().unwrap();
        let text =
            format!("\u{feff}data = 'a' # b\n[[auth.keys]]\npublic = \"\"\"\n{public}\"\"\"\n");
        let mut reading = Reading::default();
        reading.file(&text.replace('\n', "\r\n"));
        assert_eq!((reading.errors, reading.warnings), (vec![], vec![]));
        assert_eq!(
            (reading.raw.general.data.to_str(), reading.extended.keys.len()),
            (Some("a"), 1)
        );
    }

    #[test]
    fn all_errors_are_reported_at_once() {
        let text = "x = 1\n[http]\nlisten = 1\nfoo = 2\n[srt]\nlatency = 3\n[nope]\n";
        assert_eq!(errors_of(text).len(), 5);
    }

    #[test]
    fn a_secret_is_never_repeated_in_an_error() {
        for text in ["[srt]\npassphrase = \"hunter2\"", "[cluster]\njoin_token = \"hunter2\""] {
            let errors = errors_of(text);
            assert!(errors.len() == 1 && !format!("{errors:?}").contains("hunter2"), "{errors:?}");
        }
    }

    #[test]
    fn variables_override_flags_and_flags_override_the_file() {
        let mut reading = Reading::default();
        reading.file("data = \"a\"\ndrain_timeout = \"1s\"\n[log]\nformat = \"json\"");
        let flag =
            |flag, key, value: &str| FlagValue { flag, section: "", key, value: value.into() };
        reading.flags(&[flag("--data", "data", "b"), flag("--x", "drain_timeout", "2s")]);
        let variable = ("HEADWATER_DRAIN_TIMEOUT".to_owned(), "3s".to_owned());
        reading.variables([variable]);
        assert_eq!(reading.errors, []);
        assert_eq!(reading.raw.general.data.to_str(), Some("b"));
        assert_eq!(reading.raw.general.drain_timeout.as_secs(), 3);
        assert_eq!(reading.raw.log.format, crate::config::LogFormat::Json);
        assert_eq!(reading.origin("data"), Origin::Flag("--data"));
        assert_eq!(reading.origin("log.format"), Origin::Line(4));
    }

    #[test]
    fn nested_variables_and_lists_are_read_and_unknown_ones_reported() {
        let mut reading = Reading::default();
        let pairs = [
            ("HEADWATER_HTTP__LISTEN", "127.0.0.1:1"),
            ("HEADWATER_WEBRTC__PUBLIC_ADDRESSES", "10.0.0.1, ::1"),
            ("HEADWATER_HTTP__LISTN", "x"),
            ("HEADWATER_HTTB__LISTEN", "x"),
            ("HEADWATER_AUTH__OPEN", "maybe"),
            ("HEADWATER_SOMETHING", "x"),
            ("HEADWATER_JOIN_TOKEN", "x"),
            ("PATH", "x"),
        ];
        reading.variables(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(reading.raw.http.listen.port(), 1);
        assert_eq!(reading.raw.webrtc.public_addresses.len(), 2);
        let keys: Vec<_> = reading.errors.iter().map(|error| error.key.as_str()).collect();
        assert_eq!(keys, ["auth.open", "http.listn", "cluster.join_token", "httb"]);
        assert_eq!(reading.warnings.len(), 1);
    }
}
