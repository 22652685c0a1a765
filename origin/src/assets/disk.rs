//! Reads the pages from `origin/web` as they are requested, so that an edit needs no build.

use std::collections::BTreeMap;
use std::fs;
use std::io::Error;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::{Asset, files};

const WEB: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/web");

static FOLDER: Mutex<Folder> = Mutex::new(Folder::new());

/// The present version of a file that is served.
pub(super) fn load(name: &str) -> Option<&'static Asset> {
    let loaded = FOLDER.lock().load(Path::new(WEB), name);
    loaded.inspect_err(|error| tracing::error!("cannot read {name} from {WEB}: {error}")).ok()?
}

/// What has been read so far. An [`Asset`] lives for ever, so each edit leaks one file's bytes.
struct Folder {
    paths: BTreeMap<String, PathBuf>,
    assets: BTreeMap<String, &'static Asset>,
}

impl Folder {
    const fn new() -> Self {
        Self { paths: BTreeMap::new(), assets: BTreeMap::new() }
    }

    fn load(&mut self, web: &Path, name: &str) -> Result<Option<&'static Asset>, Error> {
        if !self.paths.contains_key(name) {
            self.paths = files::list(web)?.into_iter().collect();
        }
        let Some(path) = self.paths.get(name) else { return Ok(None) };
        let bytes = fs::read(path)?;
        if let Some(known) = self.assets.get(name).filter(|known| known.bytes == bytes) {
            return Ok(Some(known));
        }
        let asset = Box::leak(Box::new(Asset {
            path: name.to_owned().leak(),
            content_type: files::content_type(name),
            etag: files::etag(&bytes).leak(),
            gzip: files::gzip(&bytes)?.map(|gzip| &*gzip.leak()),
            bytes: bytes.leak(),
        }));
        self.assets.insert(name.to_owned(), asset);
        Ok(Some(asset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scratch(name: &str) -> PathBuf {
        let web = std::env::temp_dir().join(format!("headwater-web-{name}-{}", std::process::id()));
        fs::create_dir_all(web.join("css")).unwrap();
        web
    }

    #[test]
    fn a_new_or_edited_file_is_served_at_once() {
        let web = scratch("edited");
        let mut folder = Folder::new();
        assert!(folder.load(&web, "css/new.css").unwrap().is_none());

        fs::write(web.join("css/new.css"), "a {}").unwrap();
        let first = folder.load(&web, "css/new.css").unwrap().unwrap();
        let unchanged = folder.load(&web, "css/new.css").unwrap().unwrap();
        assert!(std::ptr::eq(first, unchanged));

        fs::write(web.join("css/new.css"), "b {}").unwrap();
        let edited = folder.load(&web, "css/new.css").unwrap().unwrap();
        assert_eq!(edited.bytes, b"b {}");
        assert_ne!(edited.etag, first.etag);

        fs::remove_dir_all(&web).unwrap();
        assert!(folder.load(&web, "css/new.css").is_err());
    }

    #[test]
    fn each_file_is_served_as_it_is_embedded() {
        for embedded in crate::assets::ASSETS {
            let read = load(embedded.path).unwrap();
            assert_eq!(read.content_type, embedded.content_type, "{}", embedded.path);
            assert_eq!(read.etag, embedded.etag, "{}", embedded.path);
            assert_eq!(read.gzip, embedded.gzip, "{}", embedded.path);
        }
    }

    #[test]
    fn no_other_file_is_served() {
        for name in ["package.json", "../Cargo.toml", "css/../../build.rs", "css", ""] {
            assert!(load(name).is_none(), "{name}");
        }
    }
}
