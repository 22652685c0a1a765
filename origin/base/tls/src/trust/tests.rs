use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, version};

use super::*;
use crate::tests::{ALWAYS, Authority, DOMAIN, Issued, client_trusting, handshake};

/// Like [`remote_config`], with `authority` in the place of the system's roots.
fn client(fingerprint: Option<Fingerprint>, authority: Option<&Authority>) -> ClientConfig {
    let roots = authority.map(|authority| {
        let roots = authority.roots().into();
        WebPkiServerVerifier::builder_with_provider(roots, provider()).build().unwrap()
    });
    let algorithms = provider().signature_verification_algorithms;
    let verifier = Arc::new(Verifier { fingerprint, roots, algorithms });
    let mut config = client_trusting(RootCertStore::empty());
    config.dangerous().set_certificate_verifier(verifier);
    config
}

fn refusal(client: ClientConfig, issued: &Issued) -> String {
    let error = handshake(client, issued.listener()).unwrap_err();
    Untrusted::within(&error).unwrap().to_string()
}

#[test]
fn a_refusal_gives_the_cause_and_the_fingerprint_that_then_lets_the_server_in() {
    let authority = Authority::new();
    let good = authority.issue(DOMAIN, ALWAYS);
    handshake(client(None, Some(&authority)), good.listener()).unwrap();
    for (issued, cause) in [
        (Authority::new().issue(DOMAIN, ALWAYS), "from an unknown issuer"),
        (authority.issue("other.example", ALWAYS), "is for another host name"),
        (authority.issue(DOMAIN, ALWAYS.start..ALWAYS.start + 1), "has expired"),
        (authority.issue(DOMAIN, ALWAYS.end - 1..ALWAYS.end), "is not valid yet"),
    ] {
        let message = refusal(client(None, Some(&authority)), &issued);
        assert!(message.contains(cause), "{message}");
        let advised = Fingerprint::parse(message.split('"').nth(1).unwrap());
        handshake(client(advised, Some(&authority)), issued.listener()).unwrap();
    }
}

#[test]
fn a_fingerprint_shuts_out_other_certificates_even_of_a_trusted_issuer() {
    let authority = Authority::new();
    let pinned = Fingerprint::of(&authority.issue(DOMAIN, ALWAYS).der);
    let other = authority.issue(DOMAIN, ALWAYS);
    let message = refusal(client(Some(pinned), Some(&authority)), &other);
    assert!(message.contains("is not the one that `fingerprint` names"), "{message}");
}

#[test]
fn a_machine_without_roots_trusts_no_server() {
    let issued = Authority::new().issue(DOMAIN, ALWAYS);
    assert!(refusal(client(None, None), &issued).contains("unknown issuer"));
}

#[test]
fn a_server_with_the_pinned_certificate_must_also_have_its_key() {
    let authority = Authority::new();
    let pinned = authority.issue(DOMAIN, ALWAYS);
    let other = authority.issue(DOMAIN, ALWAYS);
    for version in [&version::TLS12, &version::TLS13] {
        for (key, is_accepted) in [(&pinned.key, true), (&other.key, false)] {
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            let key = provider().key_provider.load_private_key(key).unwrap();
            let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![pinned.der.clone()], key));
            let server = ServerConfig::builder_with_provider(provider());
            let server = server.with_protocol_versions(&[version]).unwrap();
            let server = server.with_no_client_auth().with_cert_resolver(Arc::new(resolver));
            let client = client(Some(Fingerprint::of(&pinned.der)), None);
            assert_eq!(handshake(client, Arc::new(server)).is_ok(), is_accepted, "{version:?}");
        }
    }
}

#[test]
fn a_fingerprint_is_read_as_openssl_prints_it_and_only_whole() {
    let plain = "ab".repeat(32);
    let by_openssl = format!("{}\n", ["AB"; 32].join(":"));
    assert_eq!(Fingerprint::parse(&by_openssl).unwrap().to_string(), plain);
    for bad in ["", &plain[1..], &plain[2..], &format!("{plain}ab"), &plain.replace('b', "g")] {
        assert_eq!(Fingerprint::parse(bad), None, "{bad}");
    }
}
