//! Creates, configures and deletes network namespaces with `ip`.

use std::io::Write as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

/// An `ip` command that also works when PATH lacks /usr/sbin.
fn ip() -> Command {
    let mut command = Command::new("ip");
    if let Some(path) = std::env::var_os("PATH") {
        let mut path = path;
        path.push(":/usr/sbin:/sbin");
        command.env("PATH", path);
    }
    command
}

/// Runs `ip -batch` commands in a namespace, or in the current one.
///
/// # Errors
/// A command fails; the error contains its output.
pub(super) fn batch(namespace: Option<&str>, lines: &[String]) -> anyhow::Result<()> {
    let mut command = ip();
    if let Some(namespace) = namespace {
        command.args(["-n", namespace]);
    }
    command.args(["-batch", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("`ip` (Debian's iproute2) cannot be run")?;
    let text = lines.join("\n") + "\n";
    child.stdin.take().context("no stdin pipe")?.write_all(text.as_bytes())?;
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "ip: {} (in {namespace:?}: {text})", stderr.trim());
    Ok(())
}

/// A named namespace, deleted on drop.
#[derive(Debug)]
pub(super) struct Namespace {
    pub(super) name: String,
}

impl Namespace {
    /// Creates the namespace.
    ///
    /// # Errors
    /// It already exists, or permission is denied.
    pub(super) fn create(name: String) -> anyhow::Result<Self> {
        batch(None, &[format!("netns add {name}")])?;
        let namespace = Self { name };
        batch(Some(&namespace.name), &["link set lo up".to_owned()])?;
        Ok(namespace)
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // Processes still inside keep their network; only the name is released.
        if let Err(error) = batch(None, &[format!("netns delete {}", self.name)]) {
            eprintln!("{error:#}");
        }
    }
}
