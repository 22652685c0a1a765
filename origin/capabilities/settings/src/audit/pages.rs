//! How the audit log is stored: in numbered pages, of which the oldest is dropped. A page is a row of
//! sealed chunks, each after its length: one entry in JSON, or many that were compressed together.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use headwater_cluster::cluster::Cluster;
use headwater_cluster::state::POLICY_BYTES_MAX;
use headwater_cluster::view::View;
use serde::{Deserialize, Serialize};

use super::AuditEntry;
use crate::SettingsError;
use crate::catalog::Writes;
use crate::record::seal;

/// Starts a chunk of deflated lines.
const COMPRESSED: u8 = b'z';
/// A page that is larger after compression takes no more entries.
const OPEN_BYTES_MAX: usize = POLICY_BYTES_MAX - (8 << 10);

/// Each has pages of its own, so that a flood in one pushes nothing out of another.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Series {
    Settings,
    /// Changes of nodes, revocations, and the tokens of operators and publishers.
    Operations,
    /// The work on one stream or room.
    Routine,
    ViewerTokens,
}

impl Series {
    pub(super) const ALL: [Self; 4] =
        [Self::Settings, Self::Operations, Self::Routine, Self::ViewerTokens];

    /// What its pages' names start with, and how many it keeps.
    fn prefix_and_pages(self) -> (&'static str, u64) {
        match self {
            Self::Settings => ("audit/settings/", 24),
            Self::Operations => ("audit/operations/", 16),
            Self::Routine => ("audit/routine/", 16),
            Self::ViewerTokens => ("audit/viewer-tokens/", 8),
        }
    }

    fn pages(self, view: &View) -> BTreeMap<u64, &Bytes> {
        let pages = view.shared_below(self.prefix_and_pages().0);
        pages.filter_map(|(number, page)| Some((number.parse().ok()?, page))).collect()
    }
}

/// What to write to add `entries`.
pub(crate) fn append(
    cluster: &Cluster,
    view: &View,
    series: Series,
    entries: &[AuditEntry],
) -> Result<Writes, SettingsError> {
    let ((prefix, pages_max), stored) = (series.prefix_and_pages(), series.pages(view));
    let last = stored.last_key_value().map(|(number, page)| (*number, page.to_vec()));
    let (mut number, mut page) = last.unwrap_or_default();
    // A reader would not find what follows damage.
    let (mut is_damaged, mut writes) = (chunks(&page).is_none(), Writes::new());
    for entry in entries {
        let chunk = framed(&seal(cluster, entry)?);
        if std::mem::take(&mut is_damaged) || page.len() + chunk.len() > POLICY_BYTES_MAX {
            match compressed(cluster, &page)
                .filter(|smaller| smaller.len() + chunk.len() <= OPEN_BYTES_MAX)
            {
                Some(smaller) => page = smaller,
                None => {
                    writes.push((
                        format!("{prefix}{number}"),
                        Some(std::mem::take(&mut page).into()),
                    ));
                    number += 1;
                }
            }
        }
        page.extend(chunk);
    }
    writes.push((format!("{prefix}{number}"), Some(page.into())));
    let expired =
        stored.keys().next().copied().unwrap_or(0)..(number + 1).saturating_sub(pages_max);
    for old in expired.map(|old| format!("{prefix}{old}")) {
        writes.retain(|(name, _)| *name != old);
        writes.push((old, None));
    }
    Ok(writes)
}

fn framed(sealed: &[u8]) -> Vec<u8> {
    [&(sealed.len() as u32).to_be_bytes(), sealed].concat()
}

fn chunks(mut page: &[u8]) -> Option<Vec<&[u8]>> {
    let mut chunks = Vec::new();
    while !page.is_empty() {
        let (length, rest) = page.split_first_chunk()?;
        let (chunk, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        chunks.push(chunk);
        page = rest;
    }
    Some(chunks)
}

/// The page with its single entries as one chunk; `None` if it is damaged.
fn compressed(cluster: &Cluster, page: &[u8]) -> Option<Vec<u8>> {
    let (mut smaller, mut singles, mut packed) = (Vec::new(), Vec::new(), vec![COMPRESSED]);
    for chunk in chunks(page)? {
        match cluster.unseal(chunk)? {
            plain if plain.first() == Some(&COMPRESSED) => smaller.extend(framed(chunk)),
            plain => singles.push(plain),
        }
    }
    DeflateEncoder::new(&singles.join(&b'\n')[..], Compression::default())
        .read_to_end(&mut packed)
        .ok()?;
    smaller.extend(framed(&cluster.seal(&packed)?));
    Some(smaller)
}

fn lines_of(cluster: &Cluster, chunk: &[u8]) -> Option<String> {
    match cluster.unseal(chunk)?.as_slice() {
        [COMPRESSED, packed @ ..] => std::io::read_to_string(DeflateDecoder::new(packed)).ok(),
        single => String::from_utf8(single.to_vec()).ok(),
    }
}

/// Which entries a reader wants.
pub(super) trait Filter {
    /// Spares most entries the parsing.
    fn may_want(&self, json: &str) -> bool;
    fn wants(&self, entry: &AuditEntry) -> bool;
}

/// The newest `count` entries that are wanted, newest first, and the names of damaged pages.
pub(super) fn read(
    cluster: &Cluster,
    view: &View,
    count: usize,
    filter: &impl Filter,
) -> (Vec<AuditEntry>, BTreeSet<String>) {
    let (mut newest, mut damaged) = (BTreeMap::new(), BTreeSet::new());
    for series in Series::ALL {
        for (number, page) in series.pages(view).into_iter().rev() {
            let (entries, is_whole) = entries_of(cluster, page, filter);
            damaged.extend((!is_whole).then(|| format!("{}{number}", series.prefix_and_pages().0)));
            let latest = entries.iter().map(|entry| &entry.id).max();
            if newest.len() == count && latest.is_some() && latest < newest.keys().next() {
                break;
            }
            for entry in entries.into_iter().filter(|entry| filter.wants(entry)) {
                newest.insert(entry.id.clone(), entry);
                if newest.len() > count {
                    newest.pop_first();
                }
            }
        }
    }
    (newest.into_values().rev().collect(), damaged)
}

/// With whether all of the page could be read.
fn entries_of(cluster: &Cluster, page: &[u8], filter: &impl Filter) -> (Vec<AuditEntry>, bool) {
    let Some(chunks) = chunks(page) else { return (Vec::new(), false) };
    let texts: Vec<_> = chunks.iter().filter_map(|chunk| lines_of(cluster, chunk)).collect();
    let lines: Vec<_> =
        texts.iter().flat_map(|text| text.lines()).filter(|line| filter.may_want(line)).collect();
    let entries: Vec<_> = lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let is_whole = texts.len() == chunks.len() && entries.len() == lines.len();
    (entries, is_whole)
}
