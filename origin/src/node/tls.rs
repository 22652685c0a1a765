//! Binds the listeners for HTTPS, HTTP/3 and RTMPS, and keeps their certificates current.

use headwater_http::guest::TURN_PROTOCOL;
use headwater_http::http3::Http3Server;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_live::listen::available;
use headwater_rtmp::RtmpServer;
use headwater_tls::{
    ACME_PROTOCOL, Acme, AcmeOptions, CertificateFiles, Certificates, ChallengeKind, HttpsClient,
    Store,
};

use super::{bind_rtmp, cannot_listen, options};
use crate::app::App;
use crate::config::{self, AcmeChallenge};
use crate::http::server::{HttpOptions, HttpServer};

/// The node's TLS listeners.
#[derive(Default)]
pub(super) struct TlsListeners {
    pub(super) https: Option<HttpServer>,
    pub(super) http3: Option<Http3Server>,
    pub(super) rtmps: Option<RtmpServer>,
    /// The certificate of `[http.tls]`.
    pub(super) certificates: Option<Arc<Certificates>>,
    /// Tasks that replace the certificates.
    pub(super) renewals: Vec<BoxFuture<'static, ()>>,
}

impl TlsListeners {
    pub(super) async fn bind(
        app: &App,
        store: Arc<dyn Store>,
        client: HttpsClient,
    ) -> anyhow::Result<Self> {
        let (config, mut tls) = (app.config.tree(), Self::default());
        if let Some(files) = config.https_files() {
            tls.certificates = Some(tls.follow("http.tls", files)?);
        } else if config.has_https() {
            let certificates = Certificates::new("http.tls");
            let acme =
                Acme::new(acme_options(&config.acme), store, client, Arc::clone(&certificates));
            tls.renewals.push(acme.run().boxed());
            tls.certificates = Some(certificates);
        }
        if let Some(certificates) = &tls.certificates {
            let listen = available(config.http_tls.listen);
            let options = HttpOptions { listen, ..options::http(config) };
            let https =
                HttpServer::bind(options).with_context(|| cannot_listen("http.tls", listen))?;
            let https = https.with_limits(options::http_limits(app));
            if config.http_tls.http3 {
                let options = HttpOptions { listen: https.address()?, ..options };
                let http3 = Http3Server::bind(
                    options,
                    certificates.server_config(&[b"h3"])?,
                    app.access.clone(),
                    app.sessions.client_share(&app.access),
                );
                tls.http3 = Some(http3.with_context(|| cannot_listen("http.tls", listen))?);
            }
            let protocols: [&[u8]; 5] =
                [b"h2", b"http/1.1", b"http/1.0", ACME_PROTOCOL, TURN_PROTOCOL];
            tls.https =
                Some(https.with_tls(certificates.server_config(&protocols)?, app.access.clone()));
        }
        if config.rtmp_tls.enabled {
            let certificates = match config.rtmps_files() {
                Some(files) => tls.follow("rtmp.tls", files)?,
                None => tls.certificates.clone().context("RTMPS has no certificate")?,
            };
            let rtmps = bind_rtmp(app, "rtmp.tls", config.rtmp_tls.listen).await?;
            tls.rtmps = Some(rtmps.with_tls(certificates.server_config(&[])?));
        }
        Ok(tls)
    }

    fn follow(
        &mut self,
        section: &'static str,
        files: CertificateFiles,
    ) -> anyhow::Result<Arc<Certificates>> {
        let certificates = Certificates::new(section);
        self.renewals.push(files.follow(Arc::clone(&certificates)).context(section)?.boxed());
        Ok(certificates)
    }
}

fn acme_options(acme: &config::Acme) -> AcmeOptions {
    let domains: Vec<_> = acme.domains.iter().map(ToString::to_string).collect();
    let mut options = AcmeOptions::new(&domains, acme.directory.as_str().to_owned());
    options.email.clone_from(&acme.email);
    match acme.challenge {
        AcmeChallenge::Any => {}
        AcmeChallenge::TlsAlpn01 => options.challenges = vec![ChallengeKind::TlsAlpn01],
        AcmeChallenge::Http01 => options.challenges = vec![ChallengeKind::Http01],
    }
    options
}
