//! Child processes, such as encoders and decoders, that are killed when the test ends.

use std::ffi::OsStr;
use std::fs::File;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::process::{Child, Command};

/// The folder with the programs that were built with this test, such as `target/debug`.
pub(crate) fn profile_folder() -> anyhow::Result<PathBuf> {
    let test = std::env::current_exe()?;
    let folder = test.ancestors().find(|folder| folder.join(".cargo-lock").exists());
    Ok(folder.context("the test binary is not below target/PROFILE")?.to_owned())
}

/// Path of the static ffmpeg that `tests/run` installs. Unlike Debian's, it supports Enhanced RTMP,
/// WHIP, and VP9 and AV1 over RTP.
///
/// # Errors
/// It is not installed.
pub fn static_ffmpeg() -> anyhow::Result<String> {
    let ffmpeg = profile_folder()?.with_file_name("tools").join("ffmpeg");
    if !ffmpeg.exists() {
        bail!("{} is missing: `tests/run unit` installs it", ffmpeg.display());
    }
    Ok(ffmpeg.to_string_lossy().into_owned())
}

/// A running program; dropping it kills it with SIGKILL.
#[derive(Debug)]
pub struct Program {
    name: String,
    child: Child,
}

/// Exit status and output of a finished process.
#[derive(Debug)]
pub struct Output {
    /// Exit status.
    pub status: ExitStatus,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Program {
    /// Starts a program without input, capturing its output for [`Self::finish`].
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start<A: AsRef<OsStr>>(
        name: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> anyhow::Result<Self> {
        Self::start_with(name, arguments, Stdio::piped())
    }

    /// Starts a program that inherits the test's standard error.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_with_stderr<A: AsRef<OsStr>>(
        name: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> anyhow::Result<Self> {
        Self::start_with(name, arguments, Stdio::inherit())
    }

    /// Starts a program whose standard error goes to a file.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_logging<A: AsRef<OsStr>>(
        name: &str,
        arguments: impl IntoIterator<Item = A>,
        log: File,
    ) -> anyhow::Result<Self> {
        Self::start_with(name, arguments, Stdio::from(log))
    }

    fn start_with<A: AsRef<OsStr>>(
        name: &str,
        arguments: impl IntoIterator<Item = A>,
        err: Stdio,
    ) -> anyhow::Result<Self> {
        let child = Command::new(name)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(err)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("{name} cannot be started; tests/run installs it"))?;
        Ok(Self { name: name.to_owned(), child })
    }

    /// Its process id.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// Whether it is still running.
    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// Waits for it to exit.
    ///
    /// # Errors
    /// Waiting fails.
    pub async fn ended(&mut self) -> anyhow::Result<ExitStatus> {
        Ok(self.child.wait().await?)
    }

    /// Sends SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// The signal cannot be sent, or waiting fails.
    pub async fn kill(mut self) -> anyhow::Result<()> {
        Ok(self.child.kill().await?)
    }

    /// Waits for it to exit and collects its output.
    ///
    /// # Errors
    /// It does not exit in time.
    pub async fn finish(self, timeout: Duration) -> anyhow::Result<Output> {
        let output = self.finish_binary(timeout).await?;
        Ok(Output {
            status: output.status,
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Like [`Self::finish`], for output that is not text.
    ///
    /// # Errors
    /// It does not exit in time.
    pub async fn finish_binary(self, timeout: Duration) -> anyhow::Result<std::process::Output> {
        let ended = tokio::time::timeout(timeout, self.child.wait_with_output()).await;
        let Ok(output) = ended else { bail!("{} did not exit within {timeout:?}", self.name) };
        Ok(output?)
    }
}
