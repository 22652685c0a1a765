//! Embeds the files under `web/` in a table that `src/assets.rs` includes, with gzipped copies of
//! the larger ones.

use std::collections::hash_map::DefaultHasher;
use std::fmt::Write as _;
use std::fs;
use std::hash::{Hash as _, Hasher as _};
use std::io::{Error, Write as _};
use std::path::{Path, PathBuf};

use flate2::{Compression, write::GzEncoder};

/// Below this a compressed copy saves less than a packet.
const COMPRESS_FROM_BYTES: usize = 1400;

/// Files that are served if npm has fetched them. No built-in page needs them.
const FETCHED: [(&str, &str); 2] = [
    ("vendor/hls.js", "node_modules/hls.js/dist/hls.min.js"),
    ("vendor/hls.js.LICENSE.txt", "node_modules/hls.js/LICENSE"),
];

/// The library's bundles and types. They are committed, so that a build needs no npm.
const LIBRARY: [(&str, &str); 5] = [
    ("headwater.js", "dist"),
    ("sports.js", "dist"),
    ("vendors.js", "dist"),
    ("publisher.js", "dist"),
    ("headwater.d.ts", "sdk/declarations"),
];

fn main() -> Result<(), Error> {
    let web = PathBuf::from(variable("CARGO_MANIFEST_DIR")?).join("web");
    let out = PathBuf::from(variable("OUT_DIR")?);
    println!("cargo::rerun-if-changed={}", web.display());

    let mut sources = Vec::new();
    for folder in ["", "css", "js", "js/console", "img", "sdk"] {
        collect(&web, folder, &mut sources)?;
    }
    let fetched = FETCHED.map(|(name, path)| (name.to_owned(), web.join(path)));
    sources.extend(fetched.into_iter().filter(|(_, path)| path.is_file()));
    sources.extend(LIBRARY.map(|(name, folder)| (name.to_owned(), web.join(folder).join(name))));
    sources.sort();

    let mut table = String::from("&[\n");
    for (index, (name, path)) in sources.iter().enumerate() {
        let bytes = fs::read(path)?;
        let compressed = compressed(&bytes, &out, index)?;
        let mut hasher = DefaultHasher::new();
        bytes.hash(&mut hasher);
        writeln!(
            table,
            "Asset {{ path: {name:?}, content_type: {:?}, etag: \"\\\"{:016x}\\\"\", \
             bytes: include_bytes!({:?}), gzip: {compressed} }},",
            content_type(name),
            hasher.finish(),
            path.display().to_string(),
        )
        .map_err(Error::other)?;
    }
    table.push(']');
    fs::write(out.join("assets.rs"), table)
}

fn variable(name: &str) -> Result<String, Error> {
    std::env::var(name).map_err(|error| Error::other(format!("{name}: {error}")))
}

/// Adds the files of one folder of `web/`, without recursing.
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

/// Writes a compressed copy if the file is large enough; returns the expression that includes it.
fn compressed(bytes: &[u8], out: &Path, index: usize) -> Result<String, Error> {
    if bytes.len() < COMPRESS_FROM_BYTES {
        return Ok("None".to_owned());
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(bytes)?;
    let path = out.join(format!("asset-{index}.gz"));
    fs::write(&path, encoder.finish()?)?;
    Ok(format!("Some(include_bytes!({:?}))", path.display().to_string()))
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("ts") => "application/typescript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
