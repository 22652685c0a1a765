//! Holds a corrected catalogue against the sale's lots, so that nothing is lost unnoticed.

use std::collections::HashMap;

use crate::SaleLotView;
use crate::catalogue::{Catalogue, Listing, without_lot_word};

/// Lots that one warning names.
const NAMED_MAX: usize = 10;

/// Gives each name the spelling of the sale's lot, if that is "Lot 12" and a file's row was read as 12.
pub fn respell<'a>(names: impl Iterator<Item = &'a mut String>, known: &[SaleLotView]) {
    let mut spellings = HashMap::new();
    spellings.extend(known.iter().map(|lot| (without_lot_word(&lot.lot), &lot.lot)));
    spellings.extend(known.iter().map(|lot| (lot.lot.as_str(), &lot.lot)));
    for name in names {
        if let Some(spelling) = spellings.get(name.as_str()) {
            name.clone_from(spelling);
        }
    }
}

/// Leaves out the lots that no longer wait, and keeps the columns for which the file has no value.
pub fn reconcile(Catalogue { rows, warnings }: &mut Catalogue, known: &[SaleLotView]) {
    respell(rows.iter_mut().map(|(_, listing)| &mut listing.lot), known);
    let known: HashMap<_, _> = known.iter().map(|lot| (lot.lot.as_str(), lot)).collect();
    let mut warn = |lots: Vec<&str>, what: &str| {
        let more = if lots.len() > NAMED_MAX { ", …" } else { "" };
        let named = lots[..lots.len().min(NAMED_MAX)].join(", ");
        warnings.extend((!lots.is_empty()).then(|| format!("{what}: {named}{more}")));
    };
    let is_fixed = |name: &str| known.get(name).is_some_and(|lot| !lot.is_waiting());
    let fixed: Vec<_> = rows.extract_if(.., |(_, listing)| is_fixed(&listing.lot)).collect();
    let fixed = fixed.iter().map(|(_, listing)| listing.lot.as_str());
    warn(fixed.collect(), "these lots are open, closed or withdrawn, and stay as they are");

    let mut pairs: Vec<_> = rows
        .iter_mut()
        .map(|(_, new)| {
            let old = known.get(new.lot.as_str()).map(|lot| lot.listing());
            (new, old)
        })
        .collect();
    keep_if_empty(&mut pairs, |listing| &mut listing.description);
    keep_photos(&mut pairs);
    keep_if_empty(&mut pairs, |listing| &mut listing.estimate_low);
    keep_if_empty(&mut pairs, |listing| &mut listing.estimate_high);
    keep_if_empty(&mut pairs, |listing| &mut listing.start);
    keep_if_empty(&mut pairs, |listing| &mut listing.reserve);
    keep_if_empty(&mut pairs, |listing| &mut listing.opens_at);
    keep_if_empty(&mut pairs, |listing| &mut listing.closes_at);
    keep_if_empty(&mut pairs, |listing| &mut listing.condition);
    keep_if_empty(&mut pairs, |listing| &mut listing.quantity);
    keep_if_empty(&mut pairs, |listing| &mut listing.unit);
    keep_if_empty(&mut pairs, |listing| &mut listing.extend_group);

    let changed = |is_changed: &dyn Fn(&Listing, &Listing) -> bool| {
        let pairs =
            pairs.iter().filter(|(new, old)| old.as_ref().is_some_and(|old| is_changed(new, old)));
        pairs.map(|(new, _)| new.lot.as_str()).collect()
    };
    warn(
        changed(&|new, old| new.reserve.is_none() && old.reserve.is_some()),
        "these lots lose their reserve",
    );
    warn(
        changed(&|new, old| new.unit.is_none() && old.unit.is_some()),
        "these lots lose their unit, so that a bid is for the whole lot",
    );
    warn(
        changed(&|new, old| new.images.is_empty() && !old.images.is_empty()),
        "these lots had several photos, and have one at most now",
    );
    let has_maximums = |name: &str| known.get(name).is_some_and(|lot| lot.has_maximums());
    warn(
        changed(&|new, old| new.title != old.title && has_maximums(&new.lot)),
        "these lots get another title and keep their maximums; retract those if it is another object",
    );
}

/// A file without photos keeps them all. One with only first photos keeps the others behind them.
fn keep_photos(pairs: &mut [(&mut Listing, Option<Listing>)]) {
    keep_if_empty(pairs, |listing| &mut listing.image);
    if pairs.iter().any(|(new, _)| !new.images.is_empty()) {
        return;
    }
    for (new, old) in pairs {
        if let Some(old) = old.as_ref().filter(|old| old.image == new.image) {
            new.images.clone_from(&old.images);
        }
    }
}

fn keep_if_empty<T: Clone>(
    pairs: &mut [(&mut Listing, Option<Listing>)],
    column: fn(&mut Listing) -> &mut Option<T>,
) {
    if pairs.iter_mut().all(|(new, _)| column(new).is_none()) {
        for (new, old) in pairs {
            *column(new) = old.as_mut().and_then(|old| column(old).clone());
        }
    }
}
