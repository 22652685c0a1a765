//! Secrets that the configuration only refers to: `{ env = "NAME" }` and `{ file = "PATH" }`.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::Read as _;

use headwater_access::Secret;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::value::Input;

/// Well above a key in PEM or a service account's JSON; a larger file is the wrong one.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Lists of `NAME=VALUE`, which may also be tables, so that a value alone can be a reference.
const NAMED_LISTS: [&str; 2] = ["headers", "options"];

/// Where a secret is kept.
#[derive(Clone, Copy)]
pub(super) enum Reference<'a> {
    Variable(&'a str),
    File(&'a str),
}

impl<'a> Reference<'a> {
    pub(super) fn of(value: &'a DeValue<'a>) -> Option<Self> {
        let table = value.as_table().filter(|table| table.len() == 1)?;
        let (kind, name) = table.iter().next()?;
        let name = name.get_ref().as_str()?;
        match kind.get_ref().as_ref() {
            "env" => Some(Self::Variable(name)),
            "file" => Some(Self::File(name)),
            _ => None,
        }
    }
}

/// Why a secret has no value. No message contains a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretError {
    #[error("expected a text in quotes, {{ env = \"NAME\" }} or {{ file = \"PATH\" }}")]
    Malformed,
    #[error("the environment variable {0} is not set, or is not UTF-8")]
    NoVariable(String),
    #[error("cannot read {path}: {cause}")]
    Unreadable { path: String, cause: std::io::Error },
    #[error("{0} is larger than {FILE_BYTES_MAX} bytes: name a file that holds only the secret")]
    TooLarge(String),
    /// An empty value would turn off what the secret protects.
    #[error("{0} is empty: put the secret there, or remove this key")]
    Empty(String),
}

/// Reads the secrets of one configuration.
#[derive(Debug, Default)]
pub(super) struct Secrets {
    environment: HashMap<String, Secret>,
    used_variables: HashSet<String>,
    /// The values that were read.
    values: Vec<Secret>,
}

impl Secrets {
    pub(super) fn new(environment: &[(String, String)]) -> Self {
        let hidden = environment.iter().map(|(name, value)| (name.clone(), Secret(value.clone())));
        Self { environment: hidden.collect(), ..Self::default() }
    }

    /// Whether a reference has named this variable.
    pub(super) fn uses(&self, variable: &str) -> bool {
        self.used_variables.contains(variable)
    }

    /// The value of `key` with its references replaced; `None` if it has none.
    pub(super) fn resolve(
        &mut self,
        key: &str,
        input: Input<'_>,
    ) -> Result<Option<DeValue<'static>>, SecretError> {
        match input {
            Input::Toml(value) => self.resolve_toml(key, value),
            Input::Text(text) => match DeValue::parse(text.trim()) {
                Ok(value) if Reference::of(value.get_ref()).is_some() => {
                    self.resolve_toml(key, value.get_ref())
                }
                _ => Ok(None),
            },
        }
    }

    fn resolve_toml(
        &mut self,
        key: &str,
        value: &DeValue<'_>,
    ) -> Result<Option<DeValue<'static>>, SecretError> {
        let string = |text: String| DeValue::String(text.into());
        let items = match value {
            DeValue::Table(table)
                if Reference::of(value).is_none() && NAMED_LISTS.contains(&key) =>
            {
                self.pairs(table)?
            }
            DeValue::Table(_) => return Ok(Some(string(self.text(value)?))),
            DeValue::Array(items) if items.iter().any(|item| item.get_ref().is_table()) => {
                items.iter().map(|item| self.text(item.get_ref())).collect::<Result<_, _>>()?
            }
            _ => return Ok(None),
        };
        let items = items.into_iter().map(|item| Spanned::new(0..0, string(item)));
        Ok(Some(DeValue::Array(items.collect())))
    }

    fn pairs(&mut self, table: &DeTable<'_>) -> Result<Vec<String>, SecretError> {
        let mut pairs = Vec::new();
        for (name, value) in table {
            let text = match value.get_ref() {
                DeValue::Boolean(flag) => flag.to_string(),
                other => self.text(other)?,
            };
            pairs.push(format!("{}={text}", name.get_ref()));
        }
        Ok(pairs)
    }

    /// A text as it is written, or as its reference gives it.
    fn text(&mut self, value: &DeValue<'_>) -> Result<String, SecretError> {
        if let Some(text) = value.as_str() {
            return Ok(text.to_owned());
        }
        let (source, text) = match Reference::of(value).ok_or(SecretError::Malformed)? {
            Reference::Variable(name) => {
                self.used_variables.insert(name.to_owned());
                let found = self.environment.get(name);
                let Secret(text) = found.ok_or_else(|| SecretError::NoVariable(name.into()))?;
                (format!("the environment variable {name}"), text.clone())
            }
            Reference::File(path) => (path.to_owned(), read_file(path)?),
        };
        let text = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        if text.trim().is_empty() {
            return Err(SecretError::Empty(source));
        }
        self.values.push(Secret(text.to_owned()));
        Ok(text.to_owned())
    }

    /// `message` without the quotations that are part of a secret.
    pub(super) fn redact(&self, message: &str) -> String {
        let is_secret = |part: &str| {
            let part = part.to_lowercase();
            self.values.iter().any(|Secret(value)| value.to_lowercase().contains(&part))
        };
        let mut parts: Vec<_> = message.split('"').collect();
        for quoted in parts.iter_mut().skip(1).step_by(2).filter(|quoted| is_secret(quoted)) {
            *quoted = "…";
        }
        parts.join("\"")
    }
}

fn read_file(path: &str) -> Result<String, SecretError> {
    let mut text = String::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text));
    let length = read.map_err(|cause| SecretError::Unreadable { path: path.into(), cause })?;
    if length as u64 > FILE_BYTES_MAX {
        return Err(SecretError::TooLarge(path.into()));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crate::config::{Config, ConfigErrors};

    const LONG: &str = "hidden-0123456789abcdef0123456789abcdef";

    /// A file that is removed on drop.
    struct SecretFile(PathBuf);

    impl SecretFile {
        fn new(name: &str, content: impl AsRef<[u8]>) -> Self {
            let path = std::env::temp_dir().join(format!("secret-{}-{name}", std::process::id()));
            std::fs::write(&path, content).unwrap();
            Self(path)
        }

        fn reference(&self) -> String {
            format!("{{ file = {:?} }}", self.0)
        }
    }

    impl Drop for SecretFile {
        fn drop(&mut self) {
            std::fs::remove_file(&self.0).unwrap();
        }
    }

    fn read(text: &str, variables: &[(&str, &str)]) -> Result<Config, ConfigErrors> {
        let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        Config::read(Some(("f", text)), &[], variables)
    }

    #[test]
    fn every_secret_can_come_from_a_variable_or_a_file() {
        let cluster = headwater_cluster::identity::ClusterId::from_bytes([1; 16]);
        let token = headwater_cluster::identity::JoinToken::create(cluster, b"ca").unwrap();
        let (token, url) = (token.to_string(), "https://a.test/hidden");
        let key = format!("static:{}:{}", "01".repeat(16), "23456789abcdef01".repeat(2));
        let (_, public) = headwater_access::signing::new_key_pair().unwrap();
        let record = "[[record]]\nstreams = '**'\nto = 's3://b'\n";
        for (template, secret) in [
            ("[[auth.keys]]\nsecret = @", LONG),
            ("[[auth.keys]]\npublic = @", public.trim_end()),
            ("[[auth.users]]\nname = 'a'\npassword = @", LONG),
            ("[auth]\nwebhook = @", url),
            ("[auth]\njwks = ['https://b.test', @]", url),
            ("[[webhooks]]\nurl = @\nsecret = @", url),
            ("[cluster]\njoin_secret = @\nrelay_secret = @", LONG),
            ("[cluster]\njoin_token = @", &token),
            ("[srt]\npassphrase = @", LONG),
            ("[webrtc]\nice_servers = [@]", "turn:a.test user hidden"),
            ("[telemetry]\nheaders = [@]", "api-key: hidden"),
            ("[telemetry]\nheaders = @", "api-key: hidden\nother: hidden"),
            ("[telemetry.headers]\napi-key = @", LONG),
            ("[rooms]\nfilter = @", url),
            ("[[drm]]\nstreams = '**'\nkeys = @", &key),
            ("[[drm]]\nstreams = '**'\nheaders = { x-api-key = @ }", LONG),
            ("[[ads]]\nstreams = '**'\nvast = @", url),
            (&format!("{record}options = ['region=r', @]"), "secret_access_key=hidden"),
            (&format!("{record}options = {{ allow_http = false, secret_access_key = @ }}"), LONG),
            ("[[pull]]\nstream = 'a'\nfrom = @\ntoken = @", "rtsp://user:hidden@cam/main"),
            ("[[push]]\nstreams = 'a'\nto = @\ntoken = @", "rtmps://a.test/app/hidden"),
        ] {
            let literal = read(&template.replace('@', &format!("{secret:?}")), &[]).unwrap();
            let file = SecretFile::new("every", format!("\u{feff}{secret}\r\n"));
            for reference in ["{ env = 'NAME' }", &file.reference()] {
                let config = read(&template.replace('@', reference), &[("NAME", secret)]).unwrap();
                assert_eq!(config, literal, "{template} with {reference}");
                assert!(!format!("{config:?}").contains("hidden"), "{template}");
            }
        }
    }

    #[test]
    fn a_secret_that_cannot_be_read_is_an_error_that_names_its_source() {
        let empty = SecretFile::new("empty", "\n");
        let large = SecretFile::new("large", "a".repeat(100_000));
        let binary = SecretFile::new("binary", b"hidden\xff");
        for (reference, says) in [
            ("{ env = 'MISSING' }", "the environment variable MISSING is not set"),
            ("{ env = 'EMPTY' }", "the environment variable EMPTY is empty"),
            ("{ file = '/nowhere/secret' }", "cannot read /nowhere/secret: "),
            ("{ file = '/' }", "cannot read /: "),
            (&empty.reference(), "-empty is empty"),
            (&large.reference(), "-large is larger than"),
            (&binary.reference(), "-binary: "),
            ("{ env = 'SHORT' }", "10 to 79 characters"),
            ("{ evn = 'hidden' }", "{ env = \"NAME\" }"),
            ("{ env = 'A', file = 'b' }", "{ env = \"NAME\" }"),
            ("{ env = 7 }", "{ env = \"NAME\" }"),
        ] {
            let text = format!("[srt]\npassphrase = {reference}");
            let shown = read(&text, &[("EMPTY", ""), ("SHORT", "hidden")]).unwrap_err().to_string();
            assert!(shown.starts_with("f:2: srt.passphrase: ") && shown.contains(says), "{shown}");
            assert!(!shown.contains("hidden"), "{shown}");
        }
    }

    #[test]
    fn a_secret_that_is_taken_for_the_name_of_an_option_is_not_quoted() {
        let text = "[[record]]\nstreams = '**'\nto = 's3://b'\noptions = [{ env = 'NAME' }]";
        let shown = read(text, &[("NAME", "HIDDEN==")]).unwrap_err().to_string();
        assert!(shown.contains("has no option \"…\""), "{shown}");
    }

    #[test]
    fn variables_can_refer_to_secrets_and_may_have_any_name() {
        let file = SecretFile::new("variable", LONG);
        let variables = [
            ("HEADWATER_SRT__PASSPHRASE", &*file.reference()),
            ("HEADWATER_AUTH__KEYS", "[{ secret = { env = 'HEADWATER_A__KEY' } }]"),
            ("HEADWATER_A__KEY", LONG),
            ("HEADWATER_SECRET", LONG),
        ];
        let config = read("[cluster]\njoin_secret = { env = 'HEADWATER_SECRET' }", &variables);
        let config = config.unwrap();
        assert_eq!(config.values().srt.passphrase.get(), Some(LONG));
        assert_eq!((config.extended().keys.len(), config.warnings()), (1, &[][..]));
    }

    #[test]
    fn other_keys_take_no_reference_and_a_tls_key_stays_a_path() {
        let shown = read("[cluster]\nname = { env = 'A' }", &[("A", "a")]).unwrap_err().to_string();
        assert!(shown.contains("only a secret can come from"), "{shown}");
        let config = read("[http.tls]\ncertificate = 'a'\nkey = { file = 'b' }", &[]).unwrap();
        assert_eq!(config.extended().http_tls.key, Some("b".into()));
    }

    #[test]
    fn commands_that_only_find_a_node_need_none_of_its_secrets() {
        let text = "data = 'a'\n[srt]\npassphrase = { file = '/nowhere' }\n\
                    [[auth.keys]]\nsecret = { env = 'MISSING' }";
        let config = Config::read_with(Some(("f", text)), &[], [], false).unwrap();
        assert_eq!(config.values().general.data.to_str(), Some("a"));
    }
}
