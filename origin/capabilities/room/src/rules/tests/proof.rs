//! What a log and its receipts prove, and that a dishonest house is found out.

use super::*;
use crate::entry::{Head, canonical};
use crate::export::for_bidders;
use crate::rules::Choice;
use crate::signature::Signer;
use crate::verify::Report;

/// Ann's maximum of 909 beats Bob at 310. Returns its receipt too.
fn sold() -> (Saleroom, Value) {
    let mut room = Saleroom::empty();
    room.perform("", Action::Ban { subject: "mallory".into(), banned: true }).outcome.unwrap();
    room.begin(terms(), vec![Listing { reserve: Some(250), ..listing("1") }]);
    let maximum = SaleRequest::Command(Command::Bid(bid("1", "ann", Source::Max, 909)));
    let action = SaleAction::action(None, maximum);
    let receipt = room.perform("ann", action.clone());
    let operation = Operation { room: ROOM.into(), subject: "ann".into(), id: "1".into(), action };
    let (mut answer, (seq, hash)) = (receipt.describe(), receipt.outcome.unwrap());
    answer["private"] = json!(room.rooms.disclosure(&operation, &receipt));
    answer["signature"] = Signer::new(&[1; 32]).unwrap().sign(ROOM, seq, hash).into();
    room.on_lot("1", LotCommand::Open).unwrap();
    let last = room.bid("1", "bob", Source::Online, 300).unwrap() + 1;
    room.on_lot("1", LotCommand::Close { seen: Some(last), buyer: None }).unwrap();
    (room, answer)
}

fn audit(log: impl AsRef<[u8]>, receipt: Option<&Value>) -> Result<Report, String> {
    let keys = Some(Signer::new(&[1; 32]).unwrap().key_set());
    let audit =
        Audit { receipts: receipt.into_iter().cloned().collect(), keys, allows_withheld: true };
    audit.run(log.as_ref()).map_err(|fault| fault.to_string())
}

/// The log that a house would write to make `entries` look right.
fn chained_anew(entries: Vec<Members>) -> String {
    let mut head = Head::default();
    let chain = |mut entry: Members| {
        let (private, time) = (entry.remove("private"), entry["time"].as_u64().unwrap());
        entry.remove("hash");
        let mut entry: Members =
            serde_json::from_str(&head.append(ROOM, time, json!(entry))).unwrap();
        entry.extend(private.map(|private| ("private".to_owned(), private)));
        canonical(&entry) + "\n"
    };
    entries.into_iter().map(chain).collect()
}

#[test]
fn a_bidder_checks_a_maximums_receipt_in_a_log_that_shows_no_secret() {
    let (room, receipt) = sold();
    let log = String::from_utf8(for_bidders(room.log.as_bytes()).unwrap()).unwrap();
    assert!(!log.contains("mallory") && !log.contains(":900,"));
    let report = audit(&log, Some(&receipt)).unwrap();
    assert_eq!((report.receipts[0].seq, report.withheld, report.replayed_lots), (4, 1, None));
    assert!(crate::verify::verify(log.as_bytes(), None).is_err(), "only an audit allows gaps");

    for (path, forged, fault) in [
        ("/amount", json!(1_000), "`amount` differs"),
        ("/private/amount", json!(1_000), "`private` differs"),
        ("/private", Value::Null, "`lot` differs"),
        ("/seq", json!(5), "signature is wrong"),
        ("/signature", Value::Null, "no `signature`"),
    ] {
        let mut receipt = receipt.clone();
        *receipt.pointer_mut(path).unwrap() = forged;
        let found = audit(&log, Some(&receipt)).unwrap_err();
        assert!(found.contains(fault), "{path}: {found}");
    }
}

#[test]
fn a_vote_that_cannot_be_read_ends_the_bidders_log_with_an_error() {
    assert!(for_bidders(b"{\"kind\":\"vote\",\"subject\":\"vera\n").is_err());
}

#[test]
fn a_bidder_learns_that_a_receipt_was_retracted_and_which_of_several_is_wrong() {
    let (mut room, receipt) = sold();
    room.on_lot("1", LotCommand::Reopen).unwrap();
    let mut undo = || room.on_lot("1", LotCommand::Retract(room.lot("1")["bid"].as_u64().unwrap()));
    let retraction = undo().and_then(|_| undo()).unwrap();
    let found = audit(&room.log, Some(&receipt)).unwrap().receipts.remove(0);
    assert_eq!(found.content.unwrap(), r#"a maximum of 909 minor units on lot "1" by "ann""#);
    assert_eq!(found.retracted, Some((retraction, "Cleo".into())));
    let several = Audit { receipts: vec![receipt, json!({ "hash": "00" })], ..Audit::default() };
    assert!(several.run(room.log.as_bytes()).unwrap_err().to_string().starts_with("receipt 2 "));
}

#[test]
fn a_new_chain_does_not_hide_a_broken_rule() {
    let (room, _) = sold();
    assert_eq!(audit(chained_anew(room.entries()), None).unwrap().replayed_lots, Some(1));
    let (answer, hammer) = (room.entries().len() - 2, room.entries().len() - 1);
    let broken = |change: &dyn Fn(&mut Vec<Members>)| {
        let mut entries = room.entries();
        change(&mut entries);
        audit(chained_anew(entries), None).unwrap_err()
    };
    for fault in [
        broken(&|log| drop(log[answer].insert("amount".into(), 900.into()))),
        broken(&|log| drop(log[hammer].insert("price".into(), 900.into()))),
        broken(&|log| drop(log[hammer].insert("leader".into(), "bob".into()))),
        broken(&|log| drop(log.remove(answer))),
        broken(&|log| log.insert(hammer, log[answer].clone())),
        broken(&|log| drop(log[hammer].remove("action"))),
    ] {
        assert!(fault.contains("breaks the rules of the sale"), "{fault}");
    }
    assert!(broken(&|log| log.truncate(answer)).contains("cut short"));
    let raised = broken(&|log| log[3].get_mut("private").unwrap()["amount"] = 5_000.into());
    assert!(raised.contains("not what was sealed"), "{raised}");
}

#[test]
fn a_sale_seals_its_votes_so_that_no_entry_is_withheld() {
    let (mut room, _) = sold();
    let choices = vec!["yes".into(), "no".into()];
    room.perform("", Action::PutPoll { poll: "p".into(), question: "?".into(), choices })
        .outcome
        .unwrap();
    let vote = room.perform("vera", Action::Vote { poll: "p".into(), choice: Choice::Index(1) });
    assert!(!room.log.contains("\"vera\"") && room.private_log().contains("\"vera\""));
    let mut receipt = vote.describe();
    receipt["id"] = room.operations.into();
    let unsigned = Audit { receipts: vec![receipt], keys: None, allows_withheld: true };
    assert_eq!(unsigned.run(&for_bidders(room.log.as_bytes()).unwrap()[..]).unwrap().withheld, 1);

    let mut entries = room.entries();
    entries[6].retain(|name, _| ["seq", "previous", "hash"].contains(&name.as_str()));
    let log: String = entries.iter().map(|entry| canonical(entry) + "\n").collect();
    assert!(audit(log, None).unwrap_err().contains("withheld"));
}
