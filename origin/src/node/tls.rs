//! Binds the listeners for HTTPS, HTTP/3 and RTMPS, and keeps their certificates current.

use headwater_http::guest::TURN_PROTOCOL;
use headwater_http::http3::Http3Server;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_config::Tree;
use headwater_live::listen::available;
use headwater_rtmp::RtmpServer;
use headwater_tls::{
    ACME_PROTOCOL, Acme, AcmeOptions, CertificateFiles, Certificates, HttpsClient, Store,
};
use tokio::sync::watch;

use super::{bind_rtmp, cannot_listen, options};
use crate::app::App;
use crate::http::server::{HttpOptions, HttpServer};

/// The node's TLS listeners.
#[derive(Default)]
pub(super) struct TlsListeners {
    pub(super) https: Option<HttpServer>,
    pub(super) http3: Option<Http3Server>,
    pub(super) rtmps: Option<RtmpServer>,
    /// That of `[http.tls]` first. Without HTTPS it is empty, and only answers ACME's challenges.
    pub(super) certificates: Vec<Arc<Certificates>>,
    /// Tasks that replace the certificates.
    pub(super) renewals: Vec<BoxFuture<'static, ()>>,
}

impl TlsListeners {
    pub(super) async fn bind(
        app: &App,
        store: Arc<dyn Store>,
        client: HttpsClient,
        reloads: watch::Receiver<Arc<Tree>>,
    ) -> anyhow::Result<Self> {
        let (config, mut tls) = (app.config.tree(), Self::default());
        let certificates = match config.https_files() {
            Some(files) => tls.follow("http.tls", files)?,
            None => Arc::clone(tls.certificates.push_mut(Certificates::new("http.tls"))),
        };
        certificates.answer_challenges_in(Arc::clone(&store));
        if config.https_files().is_none() && config.has_https() {
            let presented = Arc::clone(&certificates);
            let start = move |options| {
                Acme::new(options, Arc::clone(&store), client.clone(), Arc::clone(&presented))
            };
            tls.renewals.push(follow_acme(reloads, start).boxed());
        }
        if config.has_https() {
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
                None if config.has_https() => certificates,
                None => anyhow::bail!("RTMPS has no certificate"),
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
        self.certificates.push(Arc::clone(&certificates));
        Ok(certificates)
    }
}

/// Runs ACME, and begins anew when a reload changes its section. Never returns.
fn follow_acme(
    mut reloads: watch::Receiver<Arc<Tree>>,
    start: impl Fn(AcmeOptions) -> Acme,
) -> impl Future<Output = ()> {
    let mut section = reloads.borrow().acme.clone();
    // At once, so that the first client gets the stored certificate.
    let mut acme = start(section.options());
    async move {
        loop {
            // To turn ACME off needs a restart.
            let is_changed = |new: &Arc<Tree>| new.acme != section && !new.acme.domains.is_empty();
            let changed = async { Some(reloads.wait_for(is_changed).await.ok()?.acme.clone()) };
            section = tokio::select! {
                Some(new) = changed => new,
                () = acme.run() => return,
            };
            acme = start(section.options());
        }
    }
}
