//! [`Reading`]: the released way to apply a configuration's sources one by one.

use std::mem::take;

use headwater_config::{ConfigError, FlagValue, Origin, Reader, Tree, View};

use super::{RawConfig, SCHEMAS};

/// A configuration being parsed, not yet validated across keys.
#[derive(Debug)]
pub struct Reading {
    /// The values.
    pub raw: RawConfig,
    /// The errors so far.
    pub errors: Vec<ConfigError>,
    /// The warnings so far.
    pub warnings: Vec<String>,
    pub(super) reader: Reader,
}

impl Default for Reading {
    fn default() -> Self {
        let reader = Reader::new(Tree::new(SCHEMAS));
        Self { raw: RawConfig::default(), errors: Vec::new(), warnings: Vec::new(), reader }
    }
}

impl Reading {
    /// Where `key`, such as `http.listen`, was set.
    #[must_use]
    pub fn origin(&self, key: &str) -> Origin {
        self.reader.findings().origin(key)
    }

    /// Applies the text of a file.
    pub fn file(&mut self, text: &str) {
        self.apply(|reader| reader.file(text));
    }

    /// Applies flags.
    pub fn flags(&mut self, flags: &[FlagValue]) {
        self.apply(|reader| reader.flags(flags));
    }

    /// Applies the environment variables that start with `HEADWATER_`.
    pub fn variables(&mut self, variables: impl IntoIterator<Item = (String, String)>) {
        self.apply(|reader| reader.variables(variables));
    }

    /// The caller may have changed the public fields.
    fn apply(&mut self, source: impl FnOnce(&mut Reader)) {
        self.raw.clone().apply(&mut self.reader.tree);
        let findings = self.reader.findings_mut();
        (findings.errors, findings.warnings) = (take(&mut self.errors), take(&mut self.warnings));
        source(&mut self.reader);
        let findings = self.reader.findings_mut();
        (self.errors, self.warnings) = (take(&mut findings.errors), take(&mut findings.warnings));
        self.raw = RawConfig::of(&self.reader.tree);
    }
}
