//! Holds a corrected catalogue against the sale's lots, so that nothing is lost unnoticed.

use std::collections::HashMap;

use crate::SaleLotView;
use crate::catalogue::{Catalogue, Listing};

/// Lots that one warning names.
const NAMED_MAX: usize = 10;

/// Leaves out the lots that no longer wait, and keeps the columns for which the file has no value.
pub fn reconcile(Catalogue { rows, warnings }: &mut Catalogue, known: &[SaleLotView]) {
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
    keep_if_empty(&mut pairs, |listing| &mut listing.image);
    keep_if_empty(&mut pairs, |listing| &mut listing.estimate_low);
    keep_if_empty(&mut pairs, |listing| &mut listing.estimate_high);
    keep_if_empty(&mut pairs, |listing| &mut listing.start);
    keep_if_empty(&mut pairs, |listing| &mut listing.reserve);
    keep_if_empty(&mut pairs, |listing| &mut listing.opens_at);
    keep_if_empty(&mut pairs, |listing| &mut listing.closes_at);

    let changed = |is_changed: &dyn Fn(&Listing, &Listing) -> bool| {
        let pairs =
            pairs.iter().filter(|(new, old)| old.as_ref().is_some_and(|old| is_changed(new, old)));
        pairs.map(|(new, _)| new.lot.as_str()).collect()
    };
    warn(
        changed(&|new, old| new.reserve.is_none() && old.reserve.is_some()),
        "these lots lose their reserve",
    );
    let has_maximums = |name: &str| known.get(name).is_some_and(|lot| lot.has_maximums());
    warn(
        changed(&|new, old| new.title != old.title && has_maximums(&new.lot)),
        "these lots get another title and keep their maximums; retract those if it is another object",
    );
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
