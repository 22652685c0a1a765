//! What tokens and clerks say of bidders.

use super::*;
use crate::LotCommand::{Close, Edit, Open};
use crate::Source::{Floor, Max, Online, Phone};
use crate::catalogue::Changes;
use crate::{FLOOR, Particulars};

fn three_lots() -> Saleroom {
    let mut room = Saleroom::new(terms(), ["1", "2", "3"].map(listing).into());
    room.on_lot("1", Open).unwrap();
    room
}

fn enter(paddle: &str, name: Option<&str>, bid_limit: Option<u64>) -> Command {
    let particulars = Particulars { name: name.map(str::to_owned), bid_limit };
    Command::Enter { paddle: paddle.into(), particulars }
}

fn token(limit: u64) -> Identity {
    Identity { subject: None, name: Some("Ann".into()), limit: Some(limit), issued: None }
}

fn bidders(room: &Saleroom, names: &[&str]) -> Value {
    room.sale.bidders_after("").map(|bidder| members(&json!(bidder), names)).collect()
}

#[test]
fn what_a_clerk_enters_overrules_the_token_until_it_is_cleared() {
    let room = &mut three_lots();
    let online =
        |amount| Command::Bid(Bid { identity: Some(token(200)), ..bid("2", "12", Max, amount) });
    room.run(enter("12", None, Some(100))).unwrap();
    assert_eq!(room.bid("1", "12", Phone, 110), Err("over-limit"));
    assert_eq!(room.run(online(110)), Err("over-limit"));
    room.run(enter("12", Some("Ann Example"), Some(400))).unwrap();
    room.run(online(300)).unwrap();
    room.bid("1", "12", Phone, 100).unwrap();
    room.hammer("1").unwrap();
    let shown = ["name", "bid_limit", "committed", "won"];
    assert_eq!(bidders(room, &shown), json!([["Ann Example", 400, 400, 1]]));

    room.run(enter("12", None, None)).unwrap();
    assert_eq!(members(&room.lot("1"), &["name", "over_limit"]), json!(["Ann", true]));
    assert_eq!(room.run(enter(FLOOR, None, Some(1))), Err("not-allowed"));
    assert!(!room.public_log().contains("Ann"));
    assert_eq!(room.replayed(), Some(3));
}

fn maximum_by(subject: &str, issued: u64, limit: u64) -> Command {
    let identity = Identity { subject: Some(subject.into()), issued: Some(issued), ..token(limit) };
    Command::Bid(Bid { identity: Some(identity), ..bid("2", "12", Max, 300) })
}

#[test]
fn an_older_token_does_not_bring_its_limit_back() {
    let room = &mut three_lots();
    let newer = Identity { subject: Some("ann".into()), issued: Some(2), ..token(200) };
    room.run(Command::Register { paddle: "12".into(), identity: newer }).unwrap();
    assert_eq!(room.run(maximum_by("ann", 1, 9_000)), Err("over-limit"));
    room.run(maximum_by("ann", 3, 500)).unwrap();
    room.run(maximum_by("ann", 1, 100)).unwrap();
    let entries = room.entries.len();
    room.run(maximum_by("ann", 4, 500)).unwrap();
    assert_eq!(room.entries.len(), entries + 1, "a renewed token is no news");
    assert_eq!(bidders(room, &["bid_limit"]), json!([[500]]));
    assert_eq!(room.replayed(), Some(3));
}

#[test]
fn a_paddle_goes_to_the_newest_token_until_its_holder_has_bid() {
    let room = &mut three_lots();
    let last_weeks = Identity { subject: Some("ann".into()), issued: Some(1), ..token(900) };
    let return_of_ann = Command::Register { paddle: "12".into(), identity: last_weeks };
    room.run(return_of_ann.clone()).unwrap();
    room.bid("3", "12", Max, 100).unwrap();
    room.run(maximum_by("nina", 2, 900)).unwrap();
    for other in [return_of_ann, maximum_by("ann", 1, 900), maximum_by("olga", 3, 900)] {
        assert_eq!(room.run(other), Err("not-allowed"));
    }
    assert_eq!(room.bid("1", "12", Online, 100), Err("not-allowed"));
    assert_eq!(bidders(room, &["subject", "committed"]), json!([["nina", 400]]));
    assert_eq!(room.replayed(), Some(3));
}

#[test]
fn a_clerk_reaches_a_paddle_with_or_without_its_leading_zeros() {
    let room = &mut three_lots();
    room.run(Command::Register { paddle: "012".into(), identity: token(250) }).unwrap();
    assert_eq!(room.bid("1", "12", Phone, 300), Err("over-limit"));
    let seen = room.bid("1", FLOOR, Floor, 100).ok();
    room.on_lot("1", Close { seen, buyer: Some("12".into()) }).unwrap();
    room.on_lot("1", Edit(Box::new(Changes { buyer: Some("0012".into()), ..Changes::default() })))
        .unwrap();
    room.run(enter("12", None, Some(900))).unwrap();
    assert_eq!(bidders(room, &["paddle", "bid_limit", "won"]), json!([["012", 900, 1]]));

    room.bid("2", "12", Max, 200).unwrap();
    assert_eq!(room.entries.last().unwrap()["private"]["subject"], "012");
    assert_eq!(room.replayed(), Some(3));
}

#[test]
fn a_token_takes_over_what_the_clerk_did_without_the_zeros() {
    let on_its_own = [
        Command::Register { paddle: "012".into(), identity: token(900) },
        Command::Bid(Bid { identity: Some(token(900)), ..bid("3", "012", Max, 100) }),
        Command::Bid(Bid { identity: Some(Identity::default()), ..bid("3", "012", Max, 100) }),
    ];
    for arrival in on_its_own {
        let room = &mut three_lots();
        room.bid("1", "12", Max, 300).unwrap();
        room.bid("2", "12", Max, 200).unwrap();
        let before = room.sale.clone();
        assert_eq!(room.bid("1", "012", Online, 110), Err("already-leading"));
        assert_eq!(room.sale, before);

        room.run(arrival).unwrap();
        room.bid("1", "bob", Online, 200).unwrap();
        assert_eq!(members(&room.lot("1"), &["leader", "price"]), json!(["012", 210]));
        assert_eq!(room.sale.standings_of("012")[1].max, Some(200));
        assert_eq!(bidders(room, &["paddle"]), json!([["012"], ["bob"]]));
        assert_eq!(room.replayed(), Some(3));
    }
}

#[test]
fn two_tokens_stay_two_bidders_however_alike_their_paddles() {
    let room = &mut three_lots();
    room.bid("1", "7", Online, 100).unwrap();
    room.bid("1", "007", Online, 110).unwrap();
    room.bid("2", "7", Max, 200).unwrap();
    assert_eq!(bidders(room, &["paddle", "committed"]), json!([["007", 110], ["7", 200]]));
}
