//! `headwater token`: keys, tokens and password hashes.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::io::{IsTerminal as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Error};
use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand, ValueEnum};
use headwater_access::{CLERK, RoomRights, StreamGlob, parse_network, password, signing};
use headwater_media::WallTime;
use http::Method;
use serde_json::{Value, json};

use super::{FindArgs, client, print, print_error, print_json};
use crate::config::{Input, Value as _};

#[derive(Subcommand, Debug)]
pub(super) enum TokenCommand {
    /// Make a key that signs tokens, and its lines for the configuration file
    NewKey {
        /// The algorithm; whoever can verify HS256 can also sign
        #[arg(long, value_enum, default_value_t = Algorithm::Eddsa)]
        algorithm: Algorithm,
        /// Write the key to this new file, and print the lines; otherwise print the key
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Sign a token
    Sign(Box<SignArgs>),
    /// Show a token's claims, without verifying it
    Show {
        /// The token; read from standard input if it is missing
        token: Option<String>,
    },
    /// Revoke a token in the whole cluster, and end its sessions
    Revoke {
        /// The token or its jti; read from standard input if it is missing
        token: Option<String>,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Hash a password from standard input, for [[auth.users]]
    HashPassword,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
pub(super) enum Algorithm {
    Eddsa,
    Hs256,
}

#[derive(Args, Debug)]
#[command(group = clap::ArgGroup::new("rights").required(true).multiple(true))]
pub(super) struct SignArgs {
    /// File with the private key in PEM, or with the HS256 secret
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Streams that it may play, such as 'auction/*'
    #[arg(long, value_name = "GLOB", group = "rights", value_parser = pattern)]
    play: Vec<String>,
    /// Streams that it may publish
    #[arg(long, value_name = "GLOB", group = "rights", value_parser = pattern)]
    publish: Vec<String>,
    /// What it may do in the rooms of the streams that it may play; bids also need --subject
    #[arg(long, value_name = "RIGHTS", value_delimiter = ',', requires = "play", value_parser = room_rights())]
    room: Vec<String>,
    /// What rooms show in place of the subject
    #[arg(long, value_name = "NUMBER", requires = "room")]
    paddle: Option<String>,
    /// The bidder's name, for a sale's clerks and results alone
    #[arg(long, value_name = "TEXT", requires = "room")]
    name: Option<String>,
    /// The most that its won lots, leading bids and maximums may add up to in a sale, in minor units such as cents
    #[arg(long, value_name = "AMOUNT", requires = "room", value_parser = clap::value_parser!(u64).range(..1 << 53))]
    bid_limit: Option<u64>,
    /// It may read the API
    #[arg(long, group = "rights")]
    api: bool,
    /// It may read the API and change the cluster
    #[arg(long, group = "rights")]
    admin: bool,
    /// Its lifetime, such as 90s, 30m, 1h or 7d; its sessions end with it
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = lifetime)]
    expires: Duration,
    /// Whose token it is (sub)
    #[arg(long, visible_alias = "sub", value_name = "NAME")]
    subject: Option<String>,
    /// Its id for revocation (jti); random by default
    #[arg(long, visible_alias = "jti", value_name = "ID")]
    id: Option<String>,
    /// Sessions at a time, in the whole cluster
    #[arg(long, value_name = "COUNT")]
    max_sessions: Option<u32>,
    /// It ends on time over HLS too
    #[arg(long)]
    preview: bool,
    /// Networks from which it works
    #[arg(long, value_name = "CIDR", value_parser = network)]
    network: Vec<String>,
    /// Countries in which it works
    #[arg(long, value_name = "CODE")]
    country: Vec<String>,
    /// Its iss, for nodes with [auth] issuer
    #[arg(long, value_name = "TEXT")]
    issuer: Option<String>,
    /// Its aud, for nodes with [auth] audience
    #[arg(long, value_name = "TEXT")]
    audience: Option<String>,
}

fn room_rights() -> PossibleValuesParser {
    PossibleValuesParser::new(RoomRights::NAMES.into_iter().chain([CLERK]))
}

fn pattern(text: &str) -> Result<String, &'static str> {
    StreamGlob::parse(text)
        .map(|_| text.to_owned())
        .ok_or("expected a pattern such as 'auction/*' or '**'")
}

fn network(text: &str) -> Result<String, &'static str> {
    parse_network(text)
        .map(|network| network.to_string())
        .ok_or("expected a network such as 198.51.100.0/24")
}

fn lifetime(text: &str) -> Result<Duration, &'static str> {
    Duration::read(Input::Text(text))
        .ok_or("expected a time with a unit such as 90s, 30m, 1h or 7d")
}

pub(super) fn run(command: TokenCommand) -> anyhow::Result<()> {
    match command {
        TokenCommand::NewKey { algorithm, out } => new_key(algorithm, out.as_deref()),
        TokenCommand::Sign(args) => sign(&args),
        TokenCommand::Show { token } => show(given_or_read(token, "Token")?.trim()),
        TokenCommand::Revoke { token, find } => {
            revoke(given_or_read(token, "Token or jti")?.trim(), &find)
        }
        TokenCommand::HashPassword => {
            let hash = password::hash(&given_or_read(None, "Password")?).map_err(Error::msg)?;
            print(&format!("{hash}\n"))
        }
    }
}

/// Standard input keeps a secret out of the process list and the shell's history.
fn given_or_read(given: Option<String>, what: &str) -> anyhow::Result<String> {
    if let Some(text) = given.filter(|text| text != "-") {
        return Ok(text);
    }
    if std::io::stdin().is_terminal() {
        print_error(&format!("{what}:"));
    }
    let line = std::io::stdin().lines().next().transpose()?;
    line.filter(|line| !line.is_empty()).context("standard input is empty")
}

fn unix_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn rfc3339(seconds: i64) -> String {
    WallTime(seconds.saturating_mul(1_000_000)).to_rfc3339_millis()
}

fn new_key(algorithm: Algorithm, out: Option<&Path>) -> anyhow::Result<()> {
    let (key, line) = match algorithm {
        Algorithm::Eddsa => {
            let (private, public) = signing::new_key_pair().map_err(Error::msg)?;
            (private + &public, format!("public = \"\"\"\n{public}\"\"\""))
        }
        Algorithm::Hs256 => {
            let secret = signing::random_text(32).map_err(Error::msg)?;
            (format!("{secret}\n"), format!("secret = \"{secret}\""))
        }
    };
    let now = rfc3339(unix_now().try_into()?);
    let lines =
        format!("\n[[auth.keys]]\nid = \"{}\"\n{line}\n", now.get(..10).unwrap_or_default());
    let Some(out) = out else {
        print_error(&format!(
            "Keep the key secret, and add this to the configuration file:\n{lines}"
        ));
        return print(&key);
    };
    let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(out);
    let written = file.and_then(|mut file| file.write_all(key.as_bytes()));
    written.with_context(|| format!("cannot create {}", out.display()))?;
    print(&lines)
}

fn sign(args: &SignArgs) -> anyhow::Result<()> {
    let file = args.key.display();
    let key = std::fs::read_to_string(&args.key).with_context(|| format!("cannot read {file}"))?;
    let id = match &args.id {
        Some(id) => id.clone(),
        // A leading dash would look like a flag.
        None => signing::random_text(12).map_err(Error::msg)?.replace('-', "x"),
    };
    let now = unix_now();
    let mut claims = json!({
        "play": args.play, "publish": args.publish, "api": args.api, "admin": args.admin,
        "iat": now, "exp": now + args.expires.as_secs(), "sub": args.subject, "jti": id,
        "max_sessions": args.max_sessions, "preview": args.preview, "networks": args.network,
        "countries": args.country, "iss": args.issuer, "aud": args.audience, "room": args.room,
        "paddle": args.paddle, "name": args.name, "bid_limit": args.bid_limit,
    });
    if let Value::Object(claims) = &mut claims {
        claims.retain(|_, value| ![Value::Null, json!(false), json!([])].contains(value));
    }
    let token =
        signing::sign(&key, &claims).map_err(Error::msg).with_context(|| file.to_string())?;
    print(&format!("{token}\n"))
}

fn expiry(claims: &Value) -> Option<i64> {
    claims.get("exp").and_then(Value::as_f64).map(|at| at.ceil() as i64)
}

fn show(token: &str) -> anyhow::Result<()> {
    let (header, claims) = signing::inspect(signing::find_token(token).unwrap_or(token))
        .map_err(Error::msg)
        .context("this is no token")?;
    let now = i64::try_from(unix_now())?;
    let (expires, expired) = (expiry(&claims).map(rfc3339), expiry(&claims).map(|at| at <= now));
    print_json(
        &json!({ "header": header, "claims": claims, "expires": expires, "expired": expired }),
    )
}

fn revoke(given: &str, find: &FindArgs) -> anyhow::Result<()> {
    let (mut jti, mut query) = (given.to_owned(), String::new());
    let token = signing::find_token(given);
    if let Some(token) = token {
        let (_, claims) =
            signing::inspect(token).map_err(Error::msg).context("this token is damaged")?;
        let id = claims.get("jti").context("this token has no jti: withdraw its key instead")?;
        jti = id.as_str().map_or_else(|| id.to_string(), str::to_owned);
        query.extend(expiry(&claims).map(|at| format!("?expires={}", at.max(0))));
    }
    let escaped: String = jti.bytes().map(|byte| format!("%{byte:02X}")).collect();
    client::call(find, Method::DELETE, &format!("/api/v1/tokens/{escaped}{query}"))?;
    if token.is_none() {
        print_error(
            "note: this affects only tokens with that jti; a subject (sub) cannot be revoked",
        );
    }
    print(&format!("revoked the jti {jti}\n"))
}
