//! Embeds the files under `web/` in a table that `src/assets.rs` includes, with gzipped copies of
//! the larger ones. Gives the program its version and commit.

#[path = "src/cli/commit.rs"]
mod commit;
#[path = "src/assets/files.rs"]
mod files;

use std::fmt::Write as _;
use std::fs;
use std::io::Error;
use std::path::{Path, PathBuf};

fn main() -> Result<(), Error> {
    let package = PathBuf::from(variable("CARGO_MANIFEST_DIR")?);
    let web = package.join("web");
    let out = PathBuf::from(variable("OUT_DIR")?);
    let table = if cfg!(feature = "web-from-disk") {
        // Without this line, cargo would watch every file of the package.
        println!("cargo::rerun-if-changed=build.rs");
        "&[]".to_owned()
    } else {
        println!("cargo::rerun-if-changed={}", web.display());
        table(&web, &out)?
    };
    fs::write(out.join("assets.rs"), table)?;
    fs::write(out.join("version.txt"), version(&package)?)
}

/// What `--version` prints after the name: `0.1.1 (8357e66b)`.
fn version(package: &Path) -> Result<String, Error> {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let found = commit::find(package, std::env::var("SOURCE_COMMIT").ok());
    for file in &found.depends_on {
        println!("cargo::rerun-if-changed={}", file.display());
    }
    let commit = found.id.as_deref().unwrap_or("unknown commit");
    Ok(format!("{} ({commit})", variable("CARGO_PKG_VERSION")?))
}

fn variable(name: &str) -> Result<String, Error> {
    std::env::var(name).map_err(|error| Error::other(format!("{name}: {error}")))
}

fn table(web: &Path, out: &Path) -> Result<String, Error> {
    let mut table = String::from("&[\n");
    for (index, (name, path)) in files::list(web)?.iter().enumerate() {
        let bytes = fs::read(path)?;
        let compressed = compressed(&bytes, out, index)?;
        writeln!(
            table,
            "Asset {{ path: {name:?}, content_type: {:?}, etag: {:?}, \
             bytes: include_bytes!({:?}), gzip: {compressed} }},",
            files::content_type(name),
            files::etag(&bytes),
            path.display().to_string(),
        )
        .map_err(Error::other)?;
    }
    table.push(']');
    Ok(table)
}

/// Writes a compressed copy if the file has one; returns the expression that includes it.
fn compressed(bytes: &[u8], out: &Path, index: usize) -> Result<String, Error> {
    let Some(gzip) = files::gzip(bytes)? else { return Ok("None".to_owned()) };
    let path = out.join(format!("asset-{index}.gz"));
    fs::write(&path, gzip)?;
    Ok(format!("Some(include_bytes!({:?}))", path.display().to_string()))
}
