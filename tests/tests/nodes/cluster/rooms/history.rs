//! Checks that what bidders saw is linearizable: that one auctioneer, taking each bid at some moment
//! between its sending and its receipt, would have given the same answers.
//!
//! Prices only rise, so the answers fix the order, and no search is needed.

use std::time::Instant;

use serde_json::Value;

pub(super) const START: u64 = 1_000;
pub(super) const INCREMENT: u64 = 10;

/// A bid, from its first try to its receipt.
#[derive(Clone, Debug)]
pub(super) struct Bid {
    pub(super) subject: String,
    pub(super) amount: u64,
    pub(super) sent: Instant,
    pub(super) answered: Instant,
    pub(super) receipt: Value,
}

impl Bid {
    pub(super) fn is_accepted(&self) -> bool {
        self.receipt["accepted"] == true
    }

    /// The minimum that it left behind, and whether it only read that.
    fn place(&self) -> Result<(u64, bool), String> {
        let stated = || self.receipt["detail"].as_str()?.rsplit(' ').next()?.parse().ok();
        match (self.receipt["reason"].as_str(), stated()) {
            (None, _) if self.is_accepted() => Ok((self.amount + INCREMENT, false)),
            (Some("too-low"), Some(minimum)) => Ok((minimum, true)),
            (Some("closed"), _) => Ok((u64::MAX, true)),
            _ => Err(format!("an unexpected answer: {self:?}")),
        }
    }
}

pub(super) fn check(history: &[Bid]) -> Result<(), String> {
    let mut ordered = history
        .iter()
        .map(|bid| Ok((bid.place()?, bid.sent, bid)))
        .collect::<Result<Vec<_>, String>>()?;
    ordered.sort_by_key(|(place, sent, _)| (*place, *sent));
    let (mut minimum, mut last_sent) = (START, None);
    for ((left, _), sent, bid) in ordered {
        let is_right = match bid.is_accepted() {
            true => bid.amount >= minimum,
            false => left == u64::MAX || left == minimum && bid.amount < minimum,
        };
        if !is_right {
            return Err(format!("a wrong answer at a minimum of {minimum}: {bid:?}"));
        }
        if last_sent > Some(bid.answered) {
            return Err(format!("answered before a bid that precedes it was sent: {bid:?}"));
        }
        (minimum, last_sent) = (left, last_sent.max(Some(sent)));
    }
    Ok(())
}

/// Copies of a good history, each with the trace of a fault.
pub(super) fn with_faults(history: &[Bid]) -> [(&'static str, Vec<Bid>); 3] {
    let accepted = || history.iter().filter(|bid| bid.is_accepted());
    let lowest = accepted().min_by_key(|bid| bid.amount).expect("an accepted bid");
    let highest = accepted().max_by_key(|bid| bid.amount).expect("an accepted bid");
    let later = highest.answered + std::time::Duration::from_millis(1);
    let with = |amount, receipt| {
        let planted = Bid { subject: "late".into(), amount, sent: later, answered: later, receipt };
        history.iter().cloned().chain([planted]).collect()
    };
    let outdated = format!("the lowest bid is now {}", lowest.amount + INCREMENT);
    let outdated =
        serde_json::json!({ "accepted": false, "reason": "too-low", "detail": outdated });
    [
        (
            "a lost bid, whose amount is accepted again",
            with(highest.amount, highest.receipt.clone()),
        ),
        ("an answer from an outdated replica", with(lowest.amount, outdated)),
        ("a bid below the increment", with(highest.amount + 1, highest.receipt.clone())),
    ]
}
