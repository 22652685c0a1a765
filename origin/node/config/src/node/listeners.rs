//! HTTP, SRT and RTMP, and their certificates.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use headwater_access::Secret;
use headwater_media::StreamName;

use crate::{AcmeChallenge, Domain, HttpUrl, Passphrase, all_interfaces, ms, secs, section};

section! {
    /// HTTP/1.1 and HTTP/2 (h2c): WHIP, WHEP, HLS, the API, the pages and metrics.
    HttpSection ["http"]
    as Http {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// TCP address and port. "[::]" is all interfaces over IPv6 and IPv4 (IPv4 only if the
        /// system has no IPv6); "0.0.0.0" is all interfaces over IPv4.
        listen: SocketAddr = all_interfaces(8080);
    }
}

section! {
    /// HTTPS with HTTP/1.1 and HTTP/2. It is on once there is a `certificate`, or `domains` in
    /// [http.tls.acme].
    HttpTls ["http.tls"] {
        /// TCP address and port; with `http3` also UDP.
        listen: SocketAddr = all_interfaces(8443);
        /// File with the certificate chain in PEM. It is read again when it changes.
        certificate: Option<PathBuf> = None;
        /// File with the private key in PEM. Empty: it is in the certificate's file.
        key: Option<PathBuf> = None;
        /// Whether HTTP/3 is served too.
        http3: bool = false;
    }
}

section! {
    /// A certificate that is obtained and renewed by ACME, which accepts the issuer's terms. Nodes
    /// with the same `domains` and `directory` share one. After a change, the old one stays in use
    /// until the new one is there.
    Acme ["http.tls.acme"] {
        /// The host names in the certificate.
        domains: Vec<Domain> = Vec::new();
        /// The account's contact address.
        email: Option<String> = None;
        /// The issuer's directory. SSL_CERT_FILE adds trusted roots for it.
        directory: HttpUrl = HttpUrl::lets_encrypt();
        /// "tls-alpn-01" needs port 443 to reach `http.tls.listen`, "http-01" needs port 80 to reach
        /// `http.listen`. "any" tries them in this order.
        challenge: AcmeChallenge = AcmeChallenge::Any;
        /// The kind of certificate, if the issuer has several, such as "shortlived". Empty: its default.
        profile: Option<String> = None;
        /// For an issuer that needs an external account binding: the key's id.
        eab_key_id: Option<String> = None;
        /// That key, in Base64.
        eab_hmac_key: Option<Secret> = None;
    }
}

section! {
    /// SRT with MPEG-TS, for publishing and playing.
    SrtSection ["srt"]
    as Srt {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// UDP address and port.
        listen: SocketAddr = all_interfaces(8890);
        /// Time allowed for a packet to arrive, including retransmissions; the caller's value
        /// applies if it is higher. Longer survives more loss and adds as much latency.
        latency: Duration = ms(120), in (ms(20), secs(8));
        /// Passphrase of 10 to 79 characters with which every caller must encrypt. Empty:
        /// encryption is not required.
        passphrase: Passphrase = Passphrase::default();
        /// Stream published by callers that send no stream id, such as encoders without a field for
        /// it. Empty: they are refused.
        default_stream: Option<StreamName> = None;
    }
}

section! {
    /// RTMP and enhanced RTMP, for publishing.
    RtmpSection ["rtmp"]
    as Rtmp {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// TCP address and port.
        listen: SocketAddr = all_interfaces(1935);
    }
}

section! {
    /// RTMPS, for publishing.
    RtmpTls ["rtmp.tls"] {
        /// Whether the listener is enabled. If this key is missing, the section alone enables it.
        enabled: bool = false;
        /// TCP address and port.
        listen: SocketAddr = all_interfaces(1936);
        /// File with the certificate chain in PEM. Empty: the certificate of [http.tls].
        certificate: Option<PathBuf> = None;
        /// File with the private key in PEM. Empty: it is in the certificate's file.
        key: Option<PathBuf> = None;
    }
}
