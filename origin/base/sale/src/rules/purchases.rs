//! The lots that bidders have won in a room's last sales, which they see after the next has begun.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::cost::Cost;
use super::{Sale, SaleLot};
use crate::catalogue::decimals;

const SALES_MAX: usize = 3;
/// For one account. They go to a relay in one answer.
const PURCHASES_MAX: usize = 500;
const TITLE_CHARS_MAX: usize = 100;

/// A lot that a bidder has won in a sale that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Purchase {
    sale: u32,
    sale_title: Option<String>,
    lot: String,
    title: String,
    paddle: String,
    currency: String,
    decimals: u32,
    quantity: Option<u32>,
    unit: Option<String>,
    /// For one unit, if `unit` is set.
    price: u64,
    #[serde(flatten)]
    cost: Cost,
}

/// Whose token had the paddle. Another bidder may have that paddle in the next sale.
fn account_of<'a>(paddle: &'a str, subject: Option<&'a str>) -> &'a str {
    subject.unwrap_or(paddle)
}

/// For each sale, newest first, the purchases by account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Purchases(VecDeque<BTreeMap<String, Vec<Purchase>>>);

fn shortened(title: &str) -> String {
    title.chars().take(TITLE_CHARS_MAX).collect()
}

impl Sale {
    /// What the holder of a token has won in the last sales before this one, newest sale first.
    pub fn purchases_of(&self, paddle: &str, subject: Option<&str>) -> Vec<Purchase> {
        let account = account_of(paddle, subject);
        let all = self.purchases.0.iter().filter_map(|sale| sale.get(account)).flatten();
        all.take(PURCHASES_MAX).cloned().collect()
    }

    /// The purchases that the next sale keeps: this one's, and some before.
    pub(super) fn purchases_at_end(&self) -> Purchases {
        let mut by_account = BTreeMap::<_, Vec<_>>::new();
        let lots = self.lots_after(None).into_iter().flatten();
        for purchase in lots.filter_map(|lot| self.purchase_of(lot)) {
            let Some(token) = self.token_of(&purchase.paddle) else { continue };
            let account = account_of(&purchase.paddle, token.subject.as_deref());
            by_account.entry(account.to_owned()).or_default().push(purchase);
        }
        let earlier = self.purchases.0.iter().take(SALES_MAX - 1).cloned();
        Purchases(std::iter::once(by_account).chain(earlier).collect())
    }

    fn purchase_of(&self, lot: &SaleLot) -> Option<Purchase> {
        let cost = lot.cost()?;
        let bid = lot.winning_bid()?;
        Some(Purchase {
            sale: self.number(),
            sale_title: self.terms.title.as_deref().map(shortened),
            lot: lot.listing.lot.clone(),
            title: shortened(&lot.listing.title),
            paddle: bid.paddle.clone(),
            currency: self.terms.currency.clone(),
            decimals: decimals(&self.terms.currency),
            quantity: lot.listing.quantity,
            unit: lot.listing.unit.clone(),
            price: bid.amount,
            cost,
        })
    }
}
