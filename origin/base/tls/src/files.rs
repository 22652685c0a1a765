//! Reads a certificate from files, and again whenever they change.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;

use crate::certificates::{Certificate, Certificates};

/// Files are compared by content, which also works for replaced symbolic links and network disks.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A certificate chain and its key, in PEM.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
}

type Contents = Result<(Vec<u8>, Vec<u8>), String>;

impl CertificateFiles {
    /// Without `key`, the certificate's file contains the key too.
    #[must_use]
    pub fn new(certificate: &Path, key: Option<&Path>) -> Self {
        Self { certificate: certificate.to_owned(), key: key.unwrap_or(certificate).to_owned() }
    }

    /// Checks that the files can be used.
    ///
    /// # Errors
    /// The message names the file and the cause.
    pub fn check(&self) -> anyhow::Result<()> {
        self.parse(&self.read()).map(drop)
    }

    /// Puts the certificate into `certificates`, and returns the task that follows the files. If
    /// they break, the old certificate stays in use.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn follow(
        self,
        certificates: Arc<Certificates>,
    ) -> anyhow::Result<impl Future<Output = ()>> {
        let mut handled = self.read();
        certificates.replace(self.parse(&handled)?);
        Ok(async move {
            let mut previous = handled.clone();
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let files = self.clone();
                let Ok(contents) = tokio::task::spawn_blocking(move || files.read()).await else {
                    return;
                };
                let is_settled = std::mem::replace(&mut previous, contents.clone()) == contents;
                if contents == handled {
                    continue;
                }
                match self.parse(&contents) {
                    Ok(certificate) => {
                        certificates.replace(certificate);
                        certificates.set_failure(None);
                    }
                    // The second file may be about to change.
                    Err(_) if !is_settled => continue,
                    Err(error) => {
                        let (section, error) = (certificates.section, format!("{error:#}"));
                        tracing::error!(
                            section,
                            error,
                            "cannot reload the certificate; the old one stays in use"
                        );
                        metrics::counter!("headwater_tls_reload_failures_total").increment(1);
                        certificates.set_failure(Some(error));
                    }
                }
                handled = contents;
            }
        })
    }

    fn read(&self) -> Contents {
        let read = |file: &Path| {
            let shown = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
            std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", shown.display()))
        };
        Ok((read(&self.certificate)?, read(&self.key)?))
    }

    fn parse(&self, contents: &Contents) -> anyhow::Result<Certificate> {
        let (chain, key) = contents.as_ref().map_err(|error| anyhow::anyhow!("{error}"))?;
        let names =
            || format!("{} with the key in {}", self.certificate.display(), self.key.display());
        Certificate::from_pem(chain, key).with_context(names)
    }
}
