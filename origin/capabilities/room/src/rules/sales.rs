//! Joins the sales to the rooms: which operations are a sale's, and how its entries get into the log.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::sale::{
    Bid, Command, Draft, Identity, Journal, LotCommand, Sale, SaleRefusal, SaleSummary, Source,
    private_maximum,
};
use super::{Action, Effects, Operation, Outcome, ROOMS_MAX, Receipt, Refusal, Rooms};
use crate::catalogue::{LOTS_MAX, Listing};
use crate::entry::{Hash, Head, Members};
use crate::secret::Secret;

/// Catalogues that are on their way into one room. The oldest gives way.
const UPLOADS_MAX: usize = 4;
/// An unfinished one is dropped after this long.
const UPLOAD_LIFETIME_MS: u64 = 120_000;
/// The results of older ones are only in the log.
const ENDED_SALES_MAX: usize = 500;

/// What [`Action::Sale`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaleAction {
    /// `None` for a bidder's own.
    pub(crate) clerk: Option<String>,
    pub(crate) request: Request,
    /// For a room that gets its first terms. The origin that commits it chooses it.
    pub(crate) secret: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Command(Command),
    /// A part of a catalogue, which may be too large for one batch. It writes no entry.
    Upload {
        upload: String,
        offset: usize,
        lots: Vec<Listing>,
    },
    /// Lists all `count` lots of an upload. `digest` tells a repeat from another catalogue.
    ListUpload {
        upload: String,
        count: usize,
        digest: u64,
        updates: bool,
    },
}

impl SaleAction {
    pub(crate) fn action(clerk: Option<String>, request: Request) -> Action {
        Action::Sale(Box::new(Self { clerk, request, secret: None }))
    }

    pub(crate) fn bid(&self) -> Option<&Bid> {
        match &self.request {
            Request::Command(Command::Bid(bid)) => Some(bid),
            _ => None,
        }
    }

    /// The same as a room without a sale knows it, if it does.
    pub(crate) fn plain(&self) -> Option<Action> {
        match &self.request {
            Request::Command(Command::Bid(bid)) if bid.source == Source::Online => {
                Some(Action::Bid { lot: bid.lot.clone(), amount: bid.amount?, shown: bid.shown })
            }
            Request::Command(Command::Lot(lot, LotCommand::Close { .. })) => {
                Some(Action::CloseLot { lot: lot.clone() })
            }
            _ => None,
        }
    }

    pub(crate) fn closes_a_lot(&self) -> bool {
        use LotCommand::{Close, Pass, Withdraw};
        matches!(
            self.request,
            Request::Command(Command::Lot(_, Close { .. } | Pass { .. } | Withdraw))
        )
    }

    /// The same for a repeat, also with a renewed token or at a node that sends a plain bid.
    pub(super) fn fingerprint(&self) -> u64 {
        let encoded = match &self.request {
            Request::Command(Command::Bid(Bid { lot, paddle, amount, source, .. })) => {
                match self.plain() {
                    Some(plain) => return plain.fingerprint(),
                    None => postcard::to_stdvec(&(lot, paddle, amount, source)),
                }
            }
            Request::ListUpload { digest, updates, .. } => postcard::to_stdvec(&(digest, updates)),
            request => postcard::to_stdvec(request),
        };
        Hash::of(&encoded.unwrap_or_default()).short()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Upload {
    id: String,
    began_at: u64,
    lots: Vec<Listing>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedSale {
    pub(crate) summary: SaleSummary,
    /// The ends of the log before and after it.
    pub(crate) entries: (Head, Head),
}

/// What a room with sale terms has besides its [`Room`](super::Room).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SaleRoom {
    pub(crate) sale: Sale,
    pub(crate) secret: Secret,
    uploads: VecDeque<Upload>,
    /// The clerk who has last written an entry.
    pub(crate) last_clerk: Option<String>,
    /// Newest first.
    pub(crate) ended: VecDeque<EndedSale>,
}

/// A decision, and the amount with which a bid counts.
pub(super) type Decision = (Outcome, Option<u64>);

impl SaleRoom {
    fn add_to_upload(&mut self, id: &str, offset: usize, lots: &[Listing], time: u64) -> bool {
        if offset == 0 {
            self.uploads.truncate(UPLOADS_MAX - 1);
            self.uploads.push_front(Upload { id: id.to_owned(), began_at: time, lots: Vec::new() });
        }
        let continues = |upload: &&mut Upload| upload.id == id && upload.lots.len() == offset;
        let upload = self.uploads.iter_mut().find(continues);
        let upload = upload.filter(|_| offset + lots.len() <= LOTS_MAX);
        upload.map(|upload| upload.lots.extend_from_slice(lots)).is_some()
    }

    fn take_upload(&mut self, id: &str, count: usize) -> Option<Vec<Listing>> {
        let at = self.uploads.iter().position(|upload| upload.id == id)?;
        self.uploads.remove(at).map(|upload| upload.lots).filter(|lots| lots.len() == count)
    }

    /// Applies a command, and writes its entries after `head`.
    fn run(
        &mut self,
        (room, head): (&str, &mut Head),
        (command, clerk): (&Command, Option<&str>),
        time: u64,
        effects: &mut Effects,
    ) -> Decision {
        let mut journal = Journal::new(head.seq, time, clerk);
        let ending = matches!(command, Command::Next(_)).then(|| self.sale.summary());
        let accepted = match self.sale.apply(command, &mut journal) {
            Ok(accepted) => accepted,
            Err(refusal) => return (Err(refusal), None),
        };
        if let Some(summary) = ending {
            let before = self.ended.front().map_or_else(Head::default, |last| last.entries.1);
            self.ended.truncate(ENDED_SALES_MAX - 1);
            self.ended.push_front(EndedSale { summary, entries: (before, *head) });
        }
        self.last_clerk = clerk.map(str::to_owned).or(self.last_clerk.take());
        let mut own = (head.seq, head.hash);
        for draft in journal.drafts {
            let written = effects.write(room, head, time, self.body_of(draft, head.seq + 1));
            own = if written.0 == accepted.seq { written } else { own };
        }
        (Ok(own), accepted.amount)
    }

    /// Applies a command that the sale itself has found due.
    pub(super) fn keep_time(
        &mut self,
        log: (&str, &mut Head),
        command: &Command,
        time: u64,
        effects: &mut Effects,
    ) {
        let (outcome, _) = self.run(log, (command, None), time, effects);
        debug_assert!(outcome.is_ok(), "{command:?} was due");
    }

    fn body_of(&self, Draft { mut public, private }: Draft, seq: u64) -> Value {
        public["v"] = crate::entry::SALE_VERSION.into();
        private.into_iter().for_each(|private| self.secret.seal(seq, &mut public, private));
        public
    }

    /// Seals who has voted or is banned, since bidders can read a sale's log.
    pub(super) fn conceal(&self, mut body: Value, seq: u64) -> Value {
        let is_personal = matches!(body["kind"].as_str(), Some("vote" | "ban"));
        let Some(members) = body.as_object_mut().filter(|_| is_personal) else { return body };
        let private = ["id", "subject", "choice", "banned"].map(|name| members.remove_entry(name));
        let private = Some(private.into_iter().flatten().collect());
        self.body_of(Draft { public: body, private }, seq)
    }
}

impl Rooms {
    pub(crate) fn sale(&self, room: &str) -> Option<&SaleRoom> {
        self.sales.get(room)
    }

    /// Whether a room has or had a lot of this name outside its sale.
    pub(crate) fn has_plain_lot(&self, room: &str, lot: &str) -> bool {
        self.rooms.get(room).is_some_and(|room| room.lots.contains_key(lot))
            || self.extension.as_ref().is_some_and(|extension| extension.has_forgotten(room, lot))
    }

    /// The `private` that belongs in a bidder's receipt.
    pub(crate) fn disclosure(&self, operation: &Operation, receipt: &Receipt) -> Option<Members> {
        let Action::Sale(action) = &operation.action else { return None };
        let bid = action.bid().filter(|bid| bid.source == Source::Max)?;
        let ((seq, _), (_, amount)) = (receipt.outcome.ok()?, receipt.bid.as_ref()?);
        let SaleRoom { sale, secret, .. } = self.sale(&operation.room)?;
        let bid = Bid { paddle: sale.paddle_meant(&bid.paddle), ..bid.clone() };
        Some(secret.salted(seq, private_maximum(&bid, *amount)))
    }

    /// `None` if the operation is not for a sale.
    pub(super) fn perform_in_sale(
        &mut self,
        operation: &Operation,
        effects: &mut Effects,
    ) -> Option<Decision> {
        let (name, refuse) = (&operation.room, |refusal: Refusal| Some((Err(refusal), None)));
        let plain = match &operation.action {
            Action::Sale(action) => action.plain(),
            action => self.sales.contains_key(name).then(|| action.clone()),
        };
        match &plain {
            Some(
                Action::Bid { lot, .. } | Action::CloseLot { lot } | Action::PutLot { lot, .. },
            ) if !self.sales.contains_key(name) || self.has_plain_lot(name, lot) => {
                return self
                    .is_in_other_currency(operation)
                    .then(|| (Err(SaleRefusal::OtherCurrency.into()), None));
            }
            Some(Action::PutLot { .. }) => return refuse(SaleRefusal::HasSale.into()),
            _ => {}
        }
        let command = match &operation.action {
            Action::Sale(action) => return Some(self.perform_request(name, action, effects)),
            Action::Bid { lot, amount, shown } if plain.is_some() => Command::Bid(Bid {
                id: operation.id.clone(),
                lot: lot.clone(),
                paddle: operation.subject.clone(),
                amount: Some(*amount),
                source: Source::Online,
                shown: *shown,
                currency: None,
                identity: Some(Identity::default()),
            }),
            Action::CloseLot { lot } if plain.is_some() => {
                Command::Lot(lot.clone(), LotCommand::Close { seen: None, buyer: None })
            }
            _ => return None,
        };
        Some(self.run_command(name, (&command, None), effects))
    }

    fn is_in_other_currency(&self, Operation { room, action, .. }: &Operation) -> bool {
        let Action::Sale(action) = action else { return false };
        let Some(Bid { lot, currency: Some(meant), .. }) = action.bid() else { return false };
        let lot = self.rooms.get(room).and_then(|room| room.lots.get(lot));
        lot.and_then(|lot| lot.currency()).is_some_and(|currency| currency != meant)
    }

    fn perform_request(
        &mut self,
        name: &str,
        action: &SaleAction,
        effects: &mut Effects,
    ) -> Decision {
        let refuse = |refusal: SaleRefusal| (Err(refusal.into()), None);
        if let Some(secret) = action.secret.filter(|_| !self.sales.contains_key(name)) {
            if !self.rooms.contains_key(name) && self.rooms.len() >= ROOMS_MAX {
                return (Err(Refusal::Full), None);
            }
            self.rooms.entry(name.to_owned()).or_default();
            let new = SaleRoom {
                sale: Sale::default(),
                secret,
                uploads: VecDeque::new(),
                last_clerk: None,
                ended: VecDeque::new(),
            };
            self.sales.insert(name.to_owned(), new);
        }
        let (time, head, clerk) = (self.time, self.head(name), action.clerk.as_deref());
        let Some(room) = self.sales.get_mut(name) else { return refuse(SaleRefusal::NoSale) };
        room.uploads.retain(|upload| time - upload.began_at < UPLOAD_LIFETIME_MS);
        match &action.request {
            Request::Command(command) => self.run_command(name, (command, clerk), effects),
            Request::Upload { upload, offset, lots } => {
                match room.add_to_upload(upload, *offset, lots, time) {
                    true => (Ok((head.seq, head.hash)), None),
                    false => refuse(SaleRefusal::UploadLost),
                }
            }
            Request::ListUpload { upload, count, updates, .. } => {
                match room.take_upload(upload, *count) {
                    Some(lots) => {
                        let command = Command::List { lots, updates: *updates };
                        self.run_command(name, (&command, clerk), effects)
                    }
                    None => refuse(SaleRefusal::UploadLost),
                }
            }
        }
    }

    fn run_command(
        &mut self,
        name: &str,
        (command, clerk): (&Command, Option<&str>),
        effects: &mut Effects,
    ) -> Decision {
        if let Command::List { lots, .. } = command
            && let Some(index) = lots.iter().position(|new| self.has_plain_lot(name, &new.lot))
        {
            return (Err(SaleRefusal::LotExists { index: index as u32 }.into()), None);
        }
        let Some((room, sale)) = self.rooms.get_mut(name).zip(self.sales.get_mut(name)) else {
            return (Err(SaleRefusal::NoSale.into()), None);
        };
        if let Command::Bid(Bid { paddle, identity, .. }) = command {
            let subject = identity.as_ref().and_then(|identity| identity.subject.as_ref());
            let meant = (clerk.is_some()).then(|| sale.sale.paddle_meant(paddle));
            if subject
                .into_iter()
                .chain([paddle])
                .chain(&meant)
                .any(|name| room.bans.contains(name))
            {
                return (Err(Refusal::Banned), None);
            }
        }
        sale.run((name, &mut room.head), (command, clerk), self.time, effects)
    }
}
