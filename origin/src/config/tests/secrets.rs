//! Secrets from variables and files.

use headwater_config::{Sources, Tree};
use std::path::PathBuf;

use crate::config::{Config, ConfigErrors, SCHEMAS};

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
        ("[webrtc]\nice_servers = ['turn:a.test']\nturn_secret = @", LONG),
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
    let config = Tree::read(
        SCHEMAS,
        Sources { file: Some(("f", text)), is_partial: true, ..Sources::default() },
    )
    .unwrap();
    assert_eq!(config.general.data.to_str(), Some("a"));
}
