//! Which files of `origin/web` are served, and in what form. `build.rs` includes this module too.

use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{Error, Write as _};
use std::path::{Path, PathBuf};

use flate2::{Compression, write::GzEncoder};

/// Below this a compressed copy saves less than a packet.
const COMPRESS_FROM_BYTES: usize = 1400;

/// The folders whose pages, styles, scripts and images are served. Their subfolders are not.
const FOLDERS: [&str; 6] = ["", "css", "js", "js/console", "img", "sdk"];

/// Files that are served if npm has fetched them. No built-in page needs them.
const FETCHED: [(&str, &str); 2] = [
    ("vendor/hls.js", "node_modules/hls.js/dist/hls.min.js"),
    ("vendor/hls.js.LICENSE.txt", "node_modules/hls.js/LICENSE"),
];

/// The library's bundles and types. They are committed, so that a build needs no npm.
const LIBRARY: [(&str, &str); 6] = [
    ("headwater.js", "dist"),
    ("headwater.js.br", "dist"),
    ("sports.js", "dist"),
    ("vendors.js", "dist"),
    ("publisher.js", "dist"),
    ("headwater.d.ts", "sdk/declarations"),
];

/// The name and path of each file that is served, sorted by name.
pub(crate) fn list(web: &Path) -> Result<Vec<(String, PathBuf)>, Error> {
    let mut files = Vec::new();
    for folder in FOLDERS {
        collect(web, folder, &mut files)?;
    }
    let fetched = FETCHED.map(|(name, path)| (name.to_owned(), web.join(path)));
    files.extend(fetched.into_iter().filter(|(_, path)| path.is_file()));
    files.extend(LIBRARY.map(|(name, folder)| (name.to_owned(), web.join(folder).join(name))));
    files.sort();
    Ok(files)
}

fn collect(web: &Path, folder: &str, into: &mut Vec<(String, PathBuf)>) -> Result<(), Error> {
    let path = web.join(folder);
    if !path.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(&path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let served = [".html", ".css", ".js", ".svg"].iter().any(|ending| name.ends_with(ending));
        if served && entry.file_type()?.is_file() {
            let name = if folder.is_empty() { name } else { format!("{folder}/{name}") };
            into.push((name, entry.path()));
        }
    }
    Ok(())
}

/// A strong entity tag, with its quotes.
pub(crate) fn etag(bytes: &[u8]) -> String {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("\"{:016x}\"", hasher.finish())
}

/// A compressed copy, if the file is large enough to benefit.
pub(crate) fn gzip(bytes: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    if bytes.len() < COMPRESS_FROM_BYTES {
        return Ok(None);
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    encoder.finish().map(Some)
}

pub(crate) fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("ts") => "application/typescript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
