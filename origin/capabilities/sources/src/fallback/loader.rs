//! Reads a fallback's file from its path or URL. The data folder keeps a copy of each download, so that
//! a node restarts while the server is down.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use headwater_config::Tree;
use headwater_transcode::video::clip::{ClipError, MediaFile};
use tokio::io::AsyncReadExt as _;

use super::config::{FallbackLimits, Location};
use crate::remote_url::RemoteUrl;
use crate::remotes::download;

/// For a whole download. A server that is silent fails far sooner.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Why there is no file. No message has its location or content.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("the file cannot be read: {0}")]
    Unreadable(String),
    #[error("the file cannot be downloaded: {0}")]
    Download(String),
    #[error("the file has more than {} MiB: use a smaller one, or raise `[limits] fallback_memory`", .0 >> 20)]
    TooLarge(usize),
    #[error("the files of all fallbacks do not fit `[limits] fallback_memory`: raise that")]
    NoMemory,
    #[error("the file cannot be used: {0}")]
    Unusable(#[from] ClipError),
}

impl From<io::Error> for LoadError {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

#[derive(Clone)]
pub(super) struct LoadedFile {
    pub(super) media: Arc<MediaFile>,
    /// Equal files share their encodings.
    pub(super) digest: Arc<str>,
}

pub(super) struct Loader {
    ffmpeg: PathBuf,
    bytes_max: usize,
    /// The folder of the copies, if there is to be one.
    copies: Option<PathBuf>,
}

fn digest_of(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, bytes))
}

impl Loader {
    pub(super) fn new(config: &Tree) -> Self {
        Self { copies: Some(config.general.data.join("fallback")), ..Self::without_copies(config) }
    }

    pub(super) fn without_copies(config: &Tree) -> Self {
        let bytes_max = config.section::<FallbackLimits>().fallback_memory.bytes() / 2;
        Self { ffmpeg: config.transcode.ffmpeg.clone(), bytes_max, copies: None }
    }

    pub(super) async fn load(&self, location: &Location) -> Result<LoadedFile, LoadError> {
        match location {
            Location::Path(path) => self.open(self.read(path).await?).await,
            Location::Url(url) => self.load_url(url).await,
        }
    }

    async fn load_url(&self, url: &RemoteUrl) -> Result<LoadedFile, LoadError> {
        let copy = self.copies.as_ref().map(|folder| folder.join(copy_name(url)));
        let fresh = async {
            let bytes = self.download(url).await?;
            Ok((self.open(bytes.clone()).await?, bytes))
        };
        match (fresh.await, copy) {
            (Ok((file, bytes)), Some(copy)) => {
                if let Err(error) = write_whole(&copy, &bytes).await {
                    tracing::warn!(%url, %error, "cannot keep a copy of a fallback's file");
                }
                Ok(file)
            }
            (Err(error @ LoadError::Download(_)), Some(copy)) if copy.exists() => {
                tracing::warn!(%url, %error, "using the last copy of a fallback's file");
                self.open(self.read(&copy).await?).await
            }
            (fresh, _) => fresh.map(|(file, _)| file),
        }
    }

    async fn download(&self, url: &RemoteUrl) -> Result<Bytes, LoadError> {
        let downloaded =
            tokio::time::timeout(DOWNLOAD_TIMEOUT, download(url, self.bytes_max)).await;
        let too_slow = |_| format!("it takes over {} s", DOWNLOAD_TIMEOUT.as_secs());
        let bytes = downloaded.map_err(too_slow).flatten().map_err(LoadError::Download)?;
        bytes.ok_or(LoadError::TooLarge(self.bytes_max))
    }

    async fn read(&self, path: &Path) -> Result<Bytes, LoadError> {
        // Opening a pipe would wait for its writer.
        let metadata = tokio::fs::metadata(path).await?;
        if !metadata.is_file() {
            return Err(LoadError::Unreadable("it is a folder or a device".into()));
        }
        if metadata.len() > self.bytes_max as u64 {
            return Err(LoadError::TooLarge(self.bytes_max));
        }
        let mut bytes = Vec::with_capacity(metadata.len() as usize);
        tokio::fs::File::open(path).await?.take(metadata.len()).read_to_end(&mut bytes).await?;
        Ok(bytes.into())
    }

    async fn open(&self, bytes: Bytes) -> Result<LoadedFile, LoadError> {
        let media = Arc::new(MediaFile::open(bytes.clone(), self.ffmpeg.clone()).await?);
        let digest = tokio::task::spawn_blocking(move || digest_of(&bytes)).await;
        Ok(LoadedFile { media, digest: digest.map_err(io::Error::other)?.into() })
    }

    /// Deletes the copies of all other files.
    pub(super) async fn keep_copies_of(&self, locations: &[Location]) -> io::Result<()> {
        let Some(folder) = self.copies.as_ref().filter(|folder| folder.exists()) else {
            return Ok(());
        };
        let name_of = |location: &Location| match location {
            Location::Url(url) => Some(copy_name(url)),
            Location::Path(_) => None,
        };
        let kept: HashSet<_> = locations.iter().filter_map(name_of).collect();
        let mut entries = tokio::fs::read_dir(folder).await?;
        while let Some(entry) = entries.next_entry().await? {
            let path = entry.path();
            if !kept.contains(&*path.file_stem().unwrap_or_default().to_string_lossy()) {
                tokio::fs::remove_file(path).await?;
            }
        }
        Ok(())
    }
}

fn copy_name(url: &RemoteUrl) -> String {
    digest_of(url.as_str().as_bytes())
}

/// Replaces a file in one step.
async fn write_whole(path: &Path, bytes: &Bytes) -> io::Result<()> {
    let (path, bytes) = (path.to_owned(), bytes.clone());
    let write = move || {
        std::fs::create_dir_all(path.parent().unwrap_or(&path))?;
        let draft = path.with_extension("draft");
        std::fs::write(&draft, bytes)?;
        std::fs::File::open(&draft)?.sync_all()?;
        std::fs::rename(draft, path)
    };
    tokio::task::spawn_blocking(write).await?
}
