//! What clients get from a listener.

use super::*;

#[test]
fn a_listener_refuses_until_it_has_a_certificate_and_then_presents_the_newest() {
    let authority = Authority::new();
    let certificates = Certificates::new("test");
    let listener = certificates.server_config(&[]).unwrap();
    assert!(handshake(authority.client(), listener.clone()).is_err());
    for _ in 0..2 {
        let issued = authority.issue(DOMAIN, ALWAYS);
        certificates.replace(issued.parsed());
        let client = handshake(authority.client(), listener.clone()).unwrap();
        assert_eq!(client.peer_certificates().unwrap(), [issued.der]);
    }
}

#[test]
fn the_listeners_preferred_protocol_wins_over_the_clients() {
    let authority = Authority::new();
    let certificates = Certificates::new("test");
    certificates.replace(authority.issue(DOMAIN, ALWAYS).parsed());
    let listener = certificates.server_config(&[b"h2", b"http/1.1"]).unwrap();
    let mut client = authority.client();
    client.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    assert_eq!(handshake(client, listener).unwrap().alpn_protocol(), Some(&b"h2"[..]));
}

#[test]
fn an_encoder_with_only_tls_1_2_connects_and_gets_the_whole_chain() {
    let authority = Authority::new();
    let mut issued = authority.issue(DOMAIN, ALWAYS);
    issued.chain += &authority.0.pem();
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS12]).unwrap();
    let client = builder.with_root_certificates(authority.roots()).with_no_client_auth();
    let client = handshake(client, issued.listener()).unwrap();
    assert_eq!(client.peer_certificates().unwrap(), [issued.der, authority.0.der().clone()]);
}
