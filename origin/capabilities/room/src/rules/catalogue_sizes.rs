//! About how much memory the catalogues of all sales take.

use std::collections::BTreeMap;

use super::SaleRoom;

/// A lot without its texts.
const LOT_BYTES: usize = 700;

/// An index of the replicated state, and no part of it.
#[derive(Clone, Debug, Default)]
pub(super) struct CatalogueSizes {
    /// By room: the entry that last changed the catalogue, and its size.
    by_room: BTreeMap<String, (u64, usize)>,
    pub(super) total: usize,
}

impl PartialEq for CatalogueSizes {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for CatalogueSizes {}

impl CatalogueSizes {
    /// Visits the lots only if the catalogue has changed.
    pub(super) fn update(&mut self, name: &str, room: Option<&SaleRoom>) {
        let (known, sale) = (self.by_room.get(name), room.map(|room| &room.sale));
        if known.map(|(seq, _)| *seq) == sale.map(|sale| sale.catalogue_revision()) {
            return;
        }
        self.total -= self.by_room.remove(name).map_or(0, |(_, bytes)| bytes);
        if let Some(sale) = sale {
            let bytes = sale.lots().map(|(_, lot)| LOT_BYTES + lot.text_bytes()).sum();
            self.by_room.insert(name.to_owned(), (sale.catalogue_revision(), bytes));
            self.total += bytes;
        }
    }
}
