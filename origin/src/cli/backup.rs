//! `headwater cluster backup` and `restore`.
#![allow(clippy::disallowed_methods, reason = "driver: a new cluster's certificates begin now")]

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use bytes::{Buf as _, Bytes};
use headwater_cluster::identity::Folder;
use headwater_live::clock::Clock;
use headwater_live::ingest::first_group_for_unknown;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::runtime::Runtime;

use super::{FindArgs, client, print, print_error};
use crate::backup::{self, Contents, Decrypting, ENCRYPTED, Encrypting};

/// A node that sends nothing for this long has failed.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// Below the data folder, where a restore works until it is complete.
const DRAFT: &str = "restoring";
const ROOMS: &str = "rooms";

fn runtime() -> anyhow::Result<Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")
}

/// The file's content, without what editors add around it.
fn passphrase_in(file: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii_end();
    ensure!(!text.is_empty(), "{} is empty: put the passphrase into it", file.display());
    Ok(text.to_vec())
}

fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(if folder.as_os_str().is_empty() { Path::new(".") } else { folder })?.sync_all()
}

/// Downloads a backup and checks it. An earlier `file` is replaced only by a complete one.
pub(super) fn save(find: &FindArgs, file: &Path, passphrase: Option<&Path>) -> anyhow::Result<()> {
    let passphrase = passphrase.map(passphrase_in).transpose()?;
    let file = &target(file)?;
    let download = Download::start(&client::find(find)?)?;
    let draft = with_suffix(file, &format!(".part-{}", std::process::id()));
    let out = File::options().write(true).create_new(true).mode(0o600).open(&draft);
    let out = out.with_context(|| format!("cannot write beside {}", file.display()))?;
    let contents = copy(download, &out, passphrase.as_deref()).or_else(|error| {
        fs::remove_file(&draft)?;
        Err(error.context(format!("{} was not written", file.display())))
    })?;
    let is_complete = contents.incomplete.is_empty();
    let file = if is_complete { file.to_owned() } else { with_suffix(file, ".incomplete") };
    let placed =
        fs::rename(&draft, &file).and_then(|()| sync_folder(file.parent().unwrap_or(&file)));
    placed.with_context(|| format!("cannot write {}", file.display()))?;
    if passphrase.is_none() {
        print_error(&format!(
            "WARNING: {} holds secrets, among them the keys of recordings and of the cluster's \
             certificate authority. Keep it safe, or encrypt it with --passphrase-file",
            file.display()
        ));
    }
    ensure!(
        is_complete,
        "no origin has the whole log of these rooms: {}. The rest is saved as {}; see `headwater \
         cluster status`",
        contents.incomplete.join(", "),
        file.display()
    );
    print(&format!("{} has {}\n", file.display(), describe(&contents)))
}

/// Where the backup goes: through a link, and over nothing but an earlier backup.
fn target(file: &Path) -> anyhow::Result<PathBuf> {
    let linked = fs::read_link(file).map(|to| file.parent().unwrap_or(file).join(to));
    let file = fs::canonicalize(file).or(linked).unwrap_or_else(|_| file.to_owned());
    let is_special =
        file == Path::new("-") || fs::metadata(&file).is_ok_and(|found| !found.is_file());
    ensure!(!is_special, "{} is no ordinary file: name the file to write", file.display());
    if file.exists() {
        let mut start = Vec::new();
        let read = File::open(&file)
            .and_then(|file| file.take(ENCRYPTED.len() as u64).read_to_end(&mut start));
        read.with_context(|| format!("cannot read {}", file.display()))?;
        let is_replaceable = start.is_empty() || backup::begins(&start);
        ensure!(is_replaceable, "{} exists and is no backup: name another file", file.display());
    }
    Ok(file)
}

/// Writes the archive, and reads it on the way as a restore would.
fn copy(download: Download, mut out: &File, passphrase: Option<&[u8]>) -> anyhow::Result<Contents> {
    let check = |out: &mut dyn Write| {
        let mut copying = Copying { input: download, out };
        let contents = backup::read(&mut copying, None)?;
        io::copy(&mut copying, &mut io::sink())?;
        anyhow::Ok(contents)
    };
    let contents = match passphrase {
        Some(passphrase) => {
            let mut encrypting = Encrypting::new(out, passphrase)?;
            let contents = check(&mut encrypting)?;
            encrypting.finish()?;
            contents
        }
        None => check(&mut out)?,
    };
    out.sync_all()?;
    Ok(contents)
}

fn describe(Contents { about, rooms, .. }: &Contents) -> String {
    let heads = rooms.heads();
    let entries: u64 = heads.iter().map(|(_, head)| head.seq).sum();
    format!(
        "the cluster {} as of {}, with its settings and keys; rooms: {}, log entries: {entries}",
        about.cluster,
        about.time,
        heads.len()
    )
}

/// Writes whatever is read from it.
struct Copying<'a> {
    input: Download,
    out: &'a mut dyn Write,
}

impl Read for Copying<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let size = self.input.read(buffer)?;
        self.out.write_all(&buffer[..size])?;
        Ok(size)
    }
}

/// The body of the node's answer.
struct Download {
    runtime: Runtime,
    body: Incoming,
    chunk: Bytes,
}

impl Download {
    fn start(url: &str) -> anyhow::Result<Self> {
        let (runtime, address) = (runtime()?, format!("{url}/api/v1/cluster/backup").parse()?);
        let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        let response = runtime
            .block_on(async { tokio::time::timeout(SILENCE_MAX, client.get(address)).await })
            .with_context(|| format!("{url} does not answer"))?
            .with_context(|| format!("cannot reach a node at {url}"))?;
        let status = response.status();
        let mut download = Self { runtime, body: response.into_body(), chunk: Bytes::new() };
        if status.is_success() {
            return Ok(download);
        }
        ensure!(
            status != http::StatusCode::NOT_FOUND,
            "{url} is too old for backups, or no Headwater node"
        );
        let problem: serde_json::Value = serde_json::from_reader(&mut download)
            .with_context(|| format!("{url} is not a Headwater node"))?;
        anyhow::bail!("{}", problem["detail"].as_str().unwrap_or(status.as_str()))
    }
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let next = async { tokio::time::timeout(SILENCE_MAX, self.body.frame()).await };
            let Some(frame) = self.runtime.block_on(next)? else { return Ok(0) };
            let frame =
                frame.map_err(|error| io::Error::other(format!("the node broke off: {error}")))?;
            self.chunk = frame.into_data().unwrap_or_default();
        }
        let size = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..size]);
        Ok(size)
    }
}

/// Makes `data` the folder of a new cluster's first node. If that fails, it stays empty.
pub(super) fn restore(
    file: &Path,
    passphrase: Option<&Path>,
    data: &Path,
    keep_relays: bool,
) -> anyhow::Result<()> {
    let is_used = Folder::exists(data) || data.join(ROOMS).exists();
    ensure!(!is_used, "{} has a node's data: restore into an empty folder", data.display());
    let archive = open(file, passphrase)?;
    let draft = data.join(DRAFT);
    let remove_draft = || if draft.exists() { fs::remove_dir_all(&draft) } else { Ok(()) };
    let prepared = remove_draft().and_then(|()| fs::create_dir_all(&draft));
    prepared.with_context(|| format!("cannot write to {}", data.display()))?;
    let restored = restore_from(archive, &draft, data, keep_relays);
    remove_draft().with_context(|| format!("cannot remove {}", draft.display()))?;
    let (contents, suspended) =
        restored.with_context(|| format!("cannot restore {}", file.display()))?;
    for room in &contents.incomplete {
        print_error(&format!("WARNING: the backup lacks a part of the log of the room {room}"));
    }
    for (room, lot) in suspended {
        print_error(&format!(
            "WARNING: the end of the lot {lot} in the room {room} has passed since the backup, so its \
             result may have been another. It stays open until you close it or give it a new end"
        ));
    }
    if let open @ 1.. = contents.rooms.open_lots() {
        print_error(&format!(
            "WARNING: lots that were open lack the bids after the backup. Open lots: {open}"
        ));
    }
    let relays = if keep_relays { ", which the old one's relays will follow" } else { "" };
    print(&format!(
        "{0} has {1}\nIt is the first origin of a new cluster{relays}. Start it with the earlier configuration: \
         headwater serve --data {0} -c FILE\n",
        data.display(),
        describe(&contents)
    ))
}

fn open(file: &Path, passphrase: Option<&Path>) -> anyhow::Result<Box<dyn Read>> {
    let unreadable = || format!("cannot read {}", file.display());
    let mut input = BufReader::new(File::open(file).with_context(unreadable)?);
    let start = input.fill_buf().with_context(unreadable)?;
    ensure!(
        backup::begins(start),
        "{} is no backup of a Headwater cluster; if it is compressed, unpack it first",
        file.display()
    );
    if !start.starts_with(ENCRYPTED) {
        return Ok(Box::new(input));
    }
    input.consume(ENCRYPTED.len());
    let passphrase = passphrase
        .with_context(|| format!("{} is encrypted: give --passphrase-file", file.display()))?;
    Ok(Box::new(Decrypting::new(input, &passphrase_in(passphrase)?).with_context(unreadable)?))
}

/// Also returns the lots that have lost their ends, each with its room.
fn restore_from(
    archive: impl Read,
    draft: &Path,
    data: &Path,
    keep_relays: bool,
) -> anyhow::Result<(Contents, Vec<(String, String)>)> {
    let contents = backup::read(archive, Some(&draft.join(ROOMS)))?;
    let now = Clock::start().now();
    let (rooms, suspended) = contents.rooms.resume(u64::try_from(now.micros() / 1_000)?);
    let first_group = first_group_for_unknown(now);
    let (heritage, now) = (&contents.heritage, SystemTime::now());
    runtime()?.block_on(Box::pin(async {
        match keep_relays {
            true => heritage.restore_with_relays(draft, &rooms, first_group, now).await,
            false => heritage.restore(draft, &rooms, first_group, now).await,
        }
    }))?;
    // The cluster's files go last: with them the folder counts as a node's.
    if draft.join(ROOMS).exists() {
        fs::rename(draft.join(ROOMS), data.join(ROOMS))?;
    }
    fs::rename(Folder::path_in(draft), Folder::path_in(data))?;
    sync_folder(data)?;
    Ok((contents, suspended))
}
