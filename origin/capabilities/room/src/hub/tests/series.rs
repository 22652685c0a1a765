//! One sale after another in a room, on origins and relays.

use headwater_sale::testing::listing;
use headwater_sale::{Command, Identity, LotCommand, NextSale};

use super::sales::{begin, clerk, heard, listen, of_kind, on_lot, send, visitor};
use super::*;
use crate::hub::{Listener, Query, Visitor};

async fn sell_lot_1(world: &World, paddle: &str, amount: u64) {
    on_lot(world, "1", LotCommand::Open).await;
    send(world, 2, "zed", ("max-bid", "1", 100)).await;
    let seen = send(world, 2, paddle, ("bid", "1", amount)).await["seq"].as_u64();
    on_lot(world, "1", LotCommand::Close { seen, buyer: None }).await;
}

async fn begin_next(world: &World) {
    let clerk = clerk(world, RELAY);
    clerk.command(Command::Next(NextSale::default())).await.unwrap().receipt.outcome.unwrap();
    clerk.list(&[listing("1")], false).await.unwrap().receipt.outcome.unwrap();
}

#[tokio::test(start_paused = true)]
async fn listeners_get_only_their_purchases_of_an_earlier_sale_and_those_who_stay_are_registered_again()
 {
    let world = begin(vec![listing("1")]).await;
    let identity = Identity { name: Some("Cy".into()), ..Identity::default() };
    let mut cy =
        Listener::for_visitor(&world.hub(RELAY), &Visitor { identity, ..visitor("cy") }, None)
            .unwrap();
    heard(&mut cy).await;
    sell_lot_1(&world, "ann", 200).await;
    begin_next(&world).await;
    assert_eq!(
        of_kind(&heard(&mut cy).await, "sale", &["sale"]).as_array().unwrap().last().unwrap()[0],
        2
    );
    let bidders: Value =
        clerk(&world, RELAY).query(&Query::Bidders { after: String::new() }).await.unwrap();
    assert_eq!((&bidders[0]["name"], &bidders[1]), (&json!("Cy"), &Value::Null));

    for loses_host in [false, true] {
        if loses_host {
            world.kill(1);
            pass(5.0).await;
        }
        let introduction = heard(&mut listen(&world, RELAY + 1, "ann")).await;
        let kinds: Vec<_> = introduction.iter().map(|message| &message["kind"]).collect();
        assert_eq!(kinds, ["sale", "synced", "purchase"]);
    }
}

#[tokio::test(start_paused = true)]
async fn each_earlier_sale_is_read_from_the_log_or_the_clerk_is_told_why_not() {
    let world = begin(vec![listing("1")]).await;
    let results = [(1, "ann", 200), (2, "bob", 300), (3, "cy", 400)];
    for (_, buyer, price) in results {
        sell_lot_1(&world, buyer, price).await;
        begin_next(&world).await;
    }
    (1..=3).for_each(|origin| world.restart(origin));
    for (node, (number, buyer, price)) in [RELAY, 1, RELAY].into_iter().zip(results) {
        let sale = clerk(&world, node).earlier_sale(number).await.unwrap();
        let lot = sale.view_for_clerk(sale.lot("1").unwrap());
        assert_eq!((sale.number(), lot.leader.as_deref(), lot.price), (number, Some(buyer), price));
    }
    assert_eq!(clerk(&world, RELAY).earlier_sale(9).await.unwrap_err().reason, "not-found");

    pass(1.0).await;
    (1..=3).for_each(|origin| world.disk(origin).edit(&file_of(ROOM), |file| file[20] ^= 1));
    let refused = clerk(&world, RELAY).earlier_sale(1).await.unwrap_err();
    assert!(refused.reason == "unavailable" && refused.detail.contains("entry 1 "), "{refused}");
}
