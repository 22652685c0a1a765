//! Tests of [`Access`] as a whole. Those with running nodes are in `tests/tests/nodes/access`.

mod crowds;
mod fairness;
mod pairs;
mod permits;
mod recordings;
mod redirects;
mod renewal;
mod rights;
mod services;
mod unreadable;

use std::net::IpAddr;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use headwater_media::StreamName;
use serde_json::{Value, json};

use super::*;
use crate::identify::unix_now;
use crate::request::HttpRequest;

const SECRET: &str = "a secret of more than thirty-two bytes";
const CLIENT: [u8; 4] = [198, 51, 100, 7];

fn access(change: impl FnOnce(&mut Settings)) -> Access {
    let mut settings =
        Settings { keys: vec![Key::Secret(Secret(SECRET.into()))], ..Settings::default() };
    change(&mut settings);
    let access = Access::new(false);
    access.configure(settings);
    access
}

fn signed(key: &str, mut claims: Value) -> String {
    claims.as_object_mut().unwrap().entry("exp").or_insert(json!(unix_now() + 3_600));
    signing::sign(key, &claims).unwrap()
}

fn token(claims: Value) -> String {
    format!("token={}", signed(SECRET, claims))
}

fn name(stream: &str) -> StreamName {
    StreamName::parse(stream).unwrap()
}

fn request(action: Action, stream: &str, query: &str) -> AccessRequest {
    AccessRequest::new(action, Some(&name(stream)), Protocol::Hls, CLIENT.into())
        .with(Credentials::from_query(query))
}

/// A request to play `cam` from 203.0.113.`host`.
fn from_host(host: u8, query: &str) -> AccessRequest {
    AccessRequest { address: [203, 0, 113, host].into(), ..request(Action::Play, "cam", query) }
}

fn reason<T>(result: Result<T, Refusal>) -> Option<Reason> {
    result.err().map(|refusal| refusal.reason())
}

async fn refusal(access: &Access, action: Action, stream: &str, query: &str) -> Option<Reason> {
    access.authorize(&request(action, stream, query)).await.err().map(|it| it.reason())
}

fn pem(label: &str, der: &[u8]) -> String {
    format!(
        "-----BEGIN {label} KEY-----\n{}\n-----END {label} KEY-----\n",
        BASE64_STANDARD.encode(der)
    )
}

#[tokio::test]
async fn each_algorithm_verifies_and_a_public_key_is_never_a_secret() {
    let ec = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let rsa = aws_lc_rs::rsa::KeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
    for (private, public) in [
        signing::new_key_pair().unwrap(),
        (
            pem("PRIVATE", ec.to_pkcs8v1().unwrap().as_ref()),
            pem("PUBLIC", ec.public_key().as_der().unwrap().as_ref()),
        ),
        (
            pem("PRIVATE", rsa.as_der().unwrap().as_ref()),
            pem("PUBLIC", rsa.public_key().as_der().unwrap().as_ref()),
        ),
    ] {
        let access = access(|settings| settings.keys = vec![Key::Public(public.clone())]);
        let claims = json!({ "play": ["cam"], "exp": unix_now() + 60 });
        let right = format!("token={}", signed(&private, claims.clone()));
        assert_eq!(refusal(&access, Action::Play, "cam", &right).await, None);
        let as_secret = jsonwebtoken::EncodingKey::from_secret(public.as_bytes()).unwrap();
        let header = jsonwebtoken::Header::new(jsonwebtoken::Algorithm::HS256);
        let confused =
            format!("token={}", jsonwebtoken::encode(&header, &claims, &as_secret).unwrap());
        assert_eq!(
            refusal(&access, Action::Play, "cam", &confused).await,
            Some(Reason::TokenWrongKey)
        );
    }
}

#[tokio::test]
async fn a_bad_token_is_refused_with_its_cause() {
    let access = access(|_| {});
    let right = signed(SECRET, json!({ "play": ["cam"] }));
    let [header, claims, signature] = right.split('.').collect::<Vec<_>>()[..] else { panic!() };
    let encoded = |value: Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let more = encoded(json!({ "play": ["**"], "exp": unix_now() + 60 }));
    for (query, reason) in [
        (String::new(), Reason::NoCredentials),
        ("token=x".into(), Reason::TokenMalformed),
        (format!("token={}.{claims}.", encoded(json!({ "alg": "none" }))), Reason::TokenMalformed),
        (format!("token={header}.{more}.{signature}"), Reason::TokenWrongKey),
        (format!("token={header}.{claims}."), Reason::TokenWrongKey),
        (format!("token={right}&jwt=other"), Reason::TokenMalformed),
        (token(json!({ "play": ["cam"], "sub": "x".repeat(9_000) })), Reason::TokenMalformed),
        (token(json!({ "play": ["cam"], "exp": null })), Reason::TokenMalformed),
        (token(json!({ "play": ["cam"], "exp": unix_now() })), Reason::TokenExpired),
        (token(json!({ "play": ["cam"], "nbf": unix_now() + 600 })), Reason::TokenNotYetValid),
        (token(json!({ "play": ["cam/*", "ca"], "publish": ["cam"] })), Reason::NoRight),
        (token(json!({ "play": ["cam"], "networks": ["10.0.0.0/8"] })), Reason::Location),
        (token(json!({ "play": ["cam"], "countries": ["DE"] })), Reason::Location),
        (token(json!({ "play": ["cam"], "max_sessions": 0 })), Reason::MaxSessions),
    ] {
        assert_eq!(
            refusal(&access, Action::Play, "cam", &query).await,
            Some(reason),
            "{query:.200}"
        );
    }
}

#[tokio::test]
async fn a_token_without_the_right_is_told_which_claim_gives_it() {
    let (access, query) = (access(|_| {}), token(json!({ "play": ["other"] })));
    for (action, claim) in [
        (Action::Play, "`play`"),
        (Action::Publish, "`publish`"),
        (Action::Look, "`api`"),
        (Action::Admin, "`admin`"),
    ] {
        let refusal = access.authorize(&request(action, "cam", &query)).await.unwrap_err();
        assert!(refusal.to_string().contains(claim), "{refusal}");
    }
}

#[tokio::test]
async fn tokens_of_mediamtx_and_livekit_are_understood() {
    let access = access(|_| {});
    let mediamtx =
        |action, path| json!({ "mediamtx_permissions": [{ "action": action, "path": path }] });
    for (claims, may_play, may_publish) in [
        (mediamtx("read", ""), true, false),
        (mediamtx("publish", "cam"), false, true),
        (mediamtx("read", "~^c.m$"), true, false),
        (mediamtx("read", "other"), false, false),
        (json!({ "video": { "room": "cam", "roomJoin": true } }), true, true),
        (json!({ "video": { "room": "cam", "roomJoin": true, "canPublish": false } }), true, false),
        (json!({ "video": { "room": "other", "roomJoin": true } }), false, false),
        (json!({ "video": { "room": "cam" } }), false, false),
    ] {
        for (action, may) in
            [(Action::Play, may_play), (Action::Publish, may_publish), (Action::Admin, false)]
        {
            assert_eq!(
                refusal(&access, action, "cam", &token(claims.clone())).await.is_none(),
                may,
                "{action:?} {claims}"
            );
        }
    }
}

/// A database in which [`CLIENT`] is in Germany.
fn geo() -> Geo {
    let mut database = maxminddb_writer::Database::default();
    let germany = database.insert_value(json!({ "country": { "iso_code": "DE" } })).unwrap();
    database.metadata.binary_format_major_version = 2;
    database.insert_node(
        "198.51.100.0/24".parse::<maxminddb_writer::paths::IpAddrWithMask>().unwrap(),
        germany,
    );
    let file = std::env::temp_dir().join(format!("headwater-geo-{}.mmdb", std::process::id()));
    std::fs::write(&file, "no database").unwrap();
    assert!(Geo::open(&file).unwrap_err().contains("is no MaxMind DB file"));
    std::fs::write(&file, database.write_to(Vec::new()).unwrap()).unwrap();
    let geo = Geo::open(&file).unwrap();
    std::fs::remove_file(file).unwrap();
    geo
}

#[tokio::test]
async fn the_first_matching_rule_applies() {
    let only_in = |country: &str, rule| Rule { countries: vec![country.into()], ..rule };
    let access = access(|settings| {
        settings.geo = Some(geo());
        settings.rules = vec![
            rule("public/closed", Audience::Nobody),
            rule("public/**", Audience::Anyone),
            only_in("DE", rule("de", Audience::Anyone)),
            only_in("FR", rule("fr", Audience::Token)),
        ];
    });
    let all = token(json!({ "play": ["**"] }));
    for (stream, query, expected) in [
        ("public/a/b", "", None),
        ("public/closed", &all, Some(Reason::NoRight)),
        ("de", "", None),
        ("fr", &all, Some(Reason::Location)),
        ("other", "", Some(Reason::NoCredentials)),
    ] {
        assert_eq!(refusal(&access, Action::Play, stream, query).await, expected, "{stream}");
    }
    assert_eq!(
        refusal(&access, Action::Publish, "public/a", "").await,
        Some(Reason::NoCredentials)
    );
    let is_public = |stream| access.is_public(&name(stream), CLIENT.into(), || Nearness::Direct);
    assert!(
        is_public("public/a") && !is_public("de"),
        "a cache must not share what depends on the country"
    );
}

#[tokio::test]
async fn a_shared_pass_is_for_one_stream_and_a_personal_one_ends_with_its_token() {
    let access = access(|_| {});
    let pass = async |claims| {
        let request = request(Action::Play, "cam", &token(claims));
        access
            .issue_pass(&request, &access.authorize(&request).await.unwrap())
            .await
            .unwrap()
            .unwrap()
    };
    let shared = pass(json!({ "play": "cam", "jti": "a" })).await;
    let short = pass(json!({ "play": "cam", "jti": "a", "exp": unix_now() + 60 })).await;
    assert_ne!(shared, short);
    for pass in [&shared, &short] {
        assert!(access.check_pass(&name("cam"), pass).is_ok());
        assert!(access.check_pass(&name("other"), pass).is_err());
        assert!(access.check_pass(&name("cam"), &pass[1..]).is_err());
    }
    access.set_revoked([TokenId::of("a")].into());
    assert_eq!(access.check_pass(&name("cam"), &short).unwrap_err().reason(), Reason::TokenRevoked);
    access.configure(Settings { strict: true, ..access.policy.load().settings.clone() });
    assert_eq!(access.check_pass(&name("cam"), &shared).unwrap_err().reason(), Reason::Pass);
}

fn with_operator(settings: &mut Settings) {
    let password = Secret("right".into());
    settings.users = vec![User { name: "ops".into(), password, admin: true, ..User::default() }];
}

#[tokio::test]
async fn guessing_passwords_blocks_only_the_guessers_address() {
    let access = access(|settings| {
        with_operator(settings);
        settings.limits.failed_logins = 2;
    });
    for (password, expected) in
        [("a", Reason::WrongPassword), ("b", Reason::WrongPassword), ("right", Reason::Limit)]
    {
        let query = format!("user=ops&pass={password}");
        assert_eq!(refusal(&access, Action::Admin, "cam", &query).await, Some(expected));
    }
    let mut other = request(Action::Admin, "cam", "user=ops&pass=right");
    other.address = [203, 0, 113, 1].into();
    assert!(access.authorize(&other).await.is_ok());
}

#[tokio::test]
async fn sessions_are_limited_per_address_and_per_subject() {
    let access = access(|settings| settings.limits.sessions = 2);
    let admit = async |claims| {
        access.admit(request(Action::Play, "cam", &token(claims))).await.map_err(|it| it.reason())
    };
    let one = |jti| json!({ "play": "cam", "sub": "customer", "jti": jti, "max_sessions": 1 });
    let _first = admit(one("a")).await.unwrap();
    assert_eq!(admit(one("b")).await.err(), Some(Reason::MaxSessions));
    let second = admit(json!({ "play": "cam" })).await.unwrap();
    assert_eq!(admit(json!({ "play": "cam" })).await.err(), Some(Reason::Limit));
    drop(second);
    assert!(admit(json!({ "play": "cam" })).await.is_ok());
}

#[tokio::test]
async fn only_a_trusted_proxy_names_the_client_and_other_sites_cannot_use_a_password() {
    let access = access(|settings| {
        with_operator(settings);
        settings.proxies = vec![parse_network("10.0.0.0/8").unwrap()];
    });
    let ask = |peer: [u8; 4], origin| {
        let request =
            http::Request::post("/").header("host", "live.example").header("origin", origin);
        let request = request.header("x-forwarded-for", "127.0.0.1, 203.0.113.1, 10.0.0.2");
        let login = format!("Basic {}", BASE64_STANDARD.encode("ops:right"));
        let request = request.header("authorization", login).body(()).unwrap();
        let http =
            HttpRequest { peer: peer.into(), uri: request.uri(), headers: request.headers() };
        http.question(&access, Action::Admin, None, Protocol::Api)
    };
    assert_eq!(ask([10, 0, 0, 1], "null").address, IpAddr::from([203, 0, 113, 1]));
    assert_eq!(ask(CLIENT, "null").address, IpAddr::from(CLIENT));
    assert!(access.authorize(&ask(CLIENT, "https://live.example")).await.is_ok());
    assert!(access.authorize(&ask(CLIENT, "https://other.example")).await.is_err());
}

#[test]
fn relays_and_descriptions_get_no_secret() {
    let access = access(|settings| {
        with_operator(settings);
        settings.webhook = Some(Secret("https://login:right@hook.example/right?right".into()));
    });
    let settings = &access.policy.load().settings;
    let for_relays = serde_json::to_string(&settings.for_relays()).unwrap();
    for shown in [
        for_relays,
        settings.describe().join(" ").replace("the right", ""),
        format!("{settings:?}"),
    ] {
        assert!(!shown.contains(SECRET) && !shown.contains("right"), "{shown}");
    }
}

fn rule(streams: &str, play: Audience) -> Rule {
    Rule { play: Some(play), ..Rule::new(StreamGlob::parse(streams).unwrap()) }
}

#[test]
fn a_rule_that_an_earlier_one_hides_is_pointed_out() {
    for (first, second, is_hidden) in [
        ("**", "paid/**", true),
        ("a/*", "a/b", true),
        ("a/*", "a/**", false),
        ("a/b", "a/*", false),
    ] {
        let rules = vec![rule(first, Audience::Anyone), rule(second, Audience::Token)];
        let lines = Settings { rules, ..Settings::default() }.describe();
        assert_eq!(lines[1].contains("NEVER APPLIES"), is_hidden, "{lines:?}");
    }
}

#[tokio::test]
async fn a_relays_own_rule_opens_nothing_that_an_origin_protects() {
    for is_origin_open in [false, true] {
        let rules = vec![rule("paid/**", Audience::Token)];
        let mut origin = Settings { open: is_origin_open, rules, ..Settings::default() };
        with_operator(&mut origin);
        let relay = access(|settings| {
            (settings.open, settings.rules) = (true, vec![rule("internal/**", Audience::Nobody)]);
            settings.inherit(origin.for_relays());
        });
        assert_eq!(refusal(&relay, Action::Play, "paid/a", "").await, Some(Reason::NoCredentials));
        assert_eq!(refusal(&relay, Action::Play, "other", "").await.is_none(), is_origin_open);
        assert!(relay.has_users());
    }
}

#[test]
fn a_token_is_found_in_a_link_or_a_header() {
    let token = signed(SECRET, json!({}));
    for text in [format!("https://a.example/play/b?token={token}&hls=0"), format!("Bearer {token}")]
    {
        assert_eq!(signing::find_token(&text), Some(token.as_str()));
    }
    assert_eq!(signing::find_token("eyJustAnId"), None);
}
