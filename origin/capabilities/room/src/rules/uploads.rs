//! The catalogues that are on their way into one room, each in several batches.

use std::collections::VecDeque;

use headwater_sale::catalogue::{LOTS_MAX, Listing};
use serde::{Deserialize, Serialize};

use super::SaleRefusal;

/// Beyond it the oldest gives way.
const UPLOADS_MAX: usize = 4;
/// An unfinished one is dropped after this long.
const LIFETIME_MS: u64 = 120_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Upload {
    id: String,
    began_at: u64,
    lots: Vec<Listing>,
}

/// Newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Uploads(VecDeque<Upload>);

impl Uploads {
    pub(super) fn drop_expired(&mut self, time: u64) {
        self.0.retain(|upload| time.abs_diff(upload.began_at) < LIFETIME_MS);
    }

    /// Adds the lots that follow the first `offset`.
    pub(super) fn add(
        &mut self,
        id: &str,
        offset: usize,
        lots: &[Listing],
        time: u64,
    ) -> Result<(), SaleRefusal> {
        if offset == 0 {
            self.0.truncate(UPLOADS_MAX - 1);
            self.0.push_front(Upload { id: id.to_owned(), began_at: time, lots: Vec::new() });
        }
        let continues = |upload: &&mut Upload| upload.id == id && upload.lots.len() == offset;
        let upload = self.0.iter_mut().find(continues).ok_or(SaleRefusal::UploadLost)?;
        if offset + lots.len() > LOTS_MAX {
            return Err(SaleRefusal::UploadLost);
        }
        upload.lots.extend_from_slice(lots);
        Ok(())
    }

    /// Ends an upload, and returns its lots if it has all `count`.
    pub(super) fn take(&mut self, id: &str, count: usize) -> Result<Vec<Listing>, SaleRefusal> {
        let at = self.0.iter().position(|upload| upload.id == id);
        match at.and_then(|at| self.0.remove(at)) {
            Some(upload) if upload.lots.len() == count => Ok(upload.lots),
            _ => Err(SaleRefusal::UploadLost),
        }
    }
}
