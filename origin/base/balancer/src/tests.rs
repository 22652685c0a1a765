use std::collections::BTreeMap;
use std::sync::Arc;

use super::*;

const BITRATE: u64 = 1_000_000;
const THIS: u64 = 1;

fn vacancy(viewers: u32) -> Vacancy {
    Vacancy { kilobits: viewers * 1_000, sessions: 10_000, publishers: 0, serves_http: true }
}

fn relay(id: u64, region: &str, viewers: u32) -> Member {
    Member {
        id,
        region: region.to_owned(),
        is_origin: false,
        is_up: true,
        vacancy: Some(vacancy(viewers)),
        streams: Vec::new(),
    }
}

/// `eu` is nearer to `us` than to `au`, and `moon` has not been measured.
fn table(members: Vec<Member>) -> Arc<LoadTable> {
    let mut distances = Distances::default();
    distances.set("eu", "us", 80);
    distances.set("eu", "au", 280);
    distances.set("us", "au", 160);
    Arc::new(LoadTable::new(members, &distances))
}

fn balancer(members: Vec<Member>) -> Balancer {
    let mut balancer = Balancer::new(THIS, 7);
    balancer.update(table(members));
    balancer
}

fn viewer() -> Client<'static> {
    Client {
        kind: ClientKind::HttpViewer,
        stream: StreamKey::of("final"),
        bitrate: BITRATE,
        region: None,
        redirects: 0,
    }
}

fn place(balancer: &mut Balancer, client: Client<'_>, condition: Condition) -> u64 {
    match balancer.place(&client, condition, |_| true) {
        Decision::Stay => THIS,
        Decision::SendOn { node, .. } => node,
    }
}

/// How many of `count` viewers each node gets from this one, which is full.
fn spread(balancer: &mut Balancer, count: usize) -> BTreeMap<u64, usize> {
    let mut counts = BTreeMap::new();
    for _ in 0..count {
        *counts.entry(place(balancer, viewer(), Condition::Full)).or_default() += 1;
    }
    counts
}

#[test]
fn a_full_node_fills_its_region_then_the_nearest_and_at_last_keeps_the_viewers() {
    let nodes = [(THIS, "eu"), (2, "moon"), (3, "au"), (4, "us"), (5, "eu")];
    let mut members: Vec<_> = nodes.map(|(id, region)| relay(id, region, 2)).into();
    members.push(Member { is_origin: true, ..relay(6, "eu", 2) });
    let mut balancer = balancer(members);
    let chosen = [(); 6].map(|()| place(&mut balancer, viewer(), Condition::Full));
    assert_eq!(chosen, [5, 5, 6, 4, 3, 2], "beyond its relays, it takes its share of each group");
    assert_eq!(spread(&mut balancer, 5), [THIS, 2, 3, 4, 6].map(|node| (node, 1)).into());
}

#[test]
fn the_reason_tells_a_full_node_from_a_full_region() {
    let members = || vec![relay(THIS, "eu", 0), relay(2, "eu", 1), relay(3, "us", 9)];
    let mut full = balancer(members());
    let reasons = [(2, Reason::Full), (3, Reason::RegionFull)];
    for (node, reason) in reasons {
        let decision = full.place(&viewer(), Condition::Full, |_| true);
        assert_eq!(decision, Decision::SendOn { node, reason });
    }
    let decision = balancer(members()).place(&viewer(), Condition::Draining, |_| true);
    assert_eq!(decision, Decision::SendOn { node: 2, reason: Reason::Draining });
}

#[test]
fn nobody_is_sent_to_a_node_that_is_away_silent_or_out_of_reach() {
    let mut balancer = balancer(vec![
        relay(THIS, "eu", 100),
        Member { is_up: false, ..relay(2, "eu", 100) },
        Member { vacancy: None, ..relay(3, "eu", 100) },
        relay(4, "eu", 100),
    ]);
    let decision = balancer.place(&viewer(), Condition::Refusing, |node| node != 4);
    assert_eq!(decision, Decision::Stay);
    assert_eq!(place(&mut Balancer::new(THIS, 7), viewer(), Condition::Refusing), THIS);
}

#[test]
fn a_request_is_sent_on_twice_at_most() {
    let mut balancer = balancer(vec![relay(THIS, "eu", 0), relay(2, "eu", 100)]);
    let after = |redirects| Client { redirects, ..viewer() };
    let chosen = [0, 1, 2, 255].map(|it| place(&mut balancer, after(it), Condition::Refusing));
    assert_eq!(chosen, [2, 2, THIS, THIS]);
}

#[test]
fn only_a_node_that_refuses_sends_viewers_to_a_full_one() {
    let refusing = Member { vacancy: Some(Vacancy::default()), ..relay(2, "eu", 0) };
    let mut balancer = balancer(vec![relay(THIS, "eu", 0), refusing, relay(3, "us", 0)]);
    let conditions = [Condition::Full, Condition::Draining, Condition::Refusing];
    assert_eq!(conditions.map(|it| place(&mut balancer, viewer(), it)), [THIS, THIS, 3]);
}

#[test]
fn a_full_origin_is_spared_in_a_cluster_with_relays() {
    let origin = |id| Member { is_origin: true, ..relay(id, "eu", 0) };
    for (this, chosen) in [(relay(THIS, "eu", 0), THIS), (origin(THIS), 2)] {
        assert_eq!(
            place(&mut balancer(vec![this, origin(2)]), viewer(), Condition::Refusing),
            chosen
        );
    }
}

#[test]
fn at_its_last_chance_a_viewer_avoids_the_region_that_all_nodes_are_filling() {
    let members = || (1..=10).map(|id| relay(id, "eu", u32::from(id == 2) * 20));
    let mut balancer = balancer(members().chain([relay(11, "us", 1_000)]).collect());
    let last_chance = Client { redirects: 1, ..viewer() };
    let chosen = [(); 4].map(|()| place(&mut balancer, last_chance, Condition::Refusing));
    assert_eq!(chosen, [2, 2, 11, 11]);
}

#[test]
fn each_kind_of_client_needs_its_own_kind_of_room() {
    let with = |id, vacancy| Member { vacancy: Some(vacancy), ..relay(id, "eu", 0) };
    let mut balancer = balancer(vec![
        relay(THIS, "eu", 0),
        with(2, Vacancy { sessions: 0, ..vacancy(100) }),
        with(3, Vacancy { serves_http: false, ..vacancy(100) }),
        with(4, Vacancy { publishers: 100, ..Vacancy::default() }),
    ]);
    let kinds = [ClientKind::HttpViewer, ClientKind::WebRtcViewer, ClientKind::Publisher];
    let of_kind = |kind| place(&mut balancer, Client { kind, ..viewer() }, Condition::Full);
    assert_eq!(kinds.map(of_kind), [2, 3, 4]);
}

#[test]
fn a_far_viewer_goes_to_a_nearer_region_with_room_and_never_to_a_farther_one() {
    let chosen = |region, redirects, room_in_au| {
        let others = [relay(2, "us", 9), relay(3, "au", room_in_au), relay(4, "moon", 0)];
        let mut balancer = balancer([relay(THIS, "eu", 9)].into_iter().chain(others).collect());
        place(&mut balancer, Client { region, redirects, ..viewer() }, Condition::PrefersNearer)
    };
    assert_eq!(chosen(Some("au"), 0, 9), 3);
    assert_eq!(chosen(Some("au"), 0, 0), 2);
    assert_eq!(chosen(Some("au"), 1, 9), THIS, "another node has sent it here");
    for region in [Some("eu"), Some("moon"), Some("nowhere"), None] {
        assert_eq!(chosen(region, 0, 9), THIS, "{region:?}");
    }
}

#[test]
fn a_node_that_has_the_stream_comes_first_unless_it_is_nearly_full() {
    let chosen = |room| {
        let holder = Member { streams: vec![viewer().stream], ..relay(9, "eu", room) };
        let members = (1..9).map(|id| relay(id, "eu", 1_000)).chain([holder]);
        spread(&mut balancer(members.collect()), 50).get(&9).copied().unwrap_or(0)
    };
    assert_eq!(chosen(800), 50);
    assert!(chosen(100) < 5);
}

#[test]
fn all_nodes_send_a_small_streams_viewers_to_one_node_and_a_crowd_to_all() {
    let members = || (1..=20).map(|id| relay(id, if id > 10 { "us" } else { "eu" }, 1_000));
    let in_us = Client { region: Some("us"), ..viewer() };
    let from = |this, client| {
        let mut balancer = Balancer::new(this, this);
        balancer.update(table(members().collect()));
        place(&mut balancer, client, Condition::PrefersNearer)
    };
    assert!((2..=10).all(|this| from(this, in_us) == from(THIS, in_us)));
    let other_stream = |number: u32| Client { stream: StreamKey::of(&number.to_string()), ..in_us };
    assert!((0..20).any(|number| from(THIS, other_stream(number)) != from(THIS, in_us)));

    let counts = spread(&mut balancer(members().collect()), 4_500);
    assert_eq!(counts.len(), 9);
    assert!(counts.values().all(|count| (440..560).contains(count)), "{counts:?}");
}

#[test]
fn viewers_that_were_sent_count_until_the_second_table_after() {
    let members = || vec![relay(THIS, "eu", 0), relay(2, "eu", 3)];
    let mut balancer = balancer(members());
    assert_eq!(spread(&mut balancer, 5), [(THIS, 2), (2, 3)].into());
    balancer.note_new_reports();
    balancer.update(table(members()));
    assert_eq!(spread(&mut balancer, 5), [(THIS, 5)].into());
    balancer.note_new_reports();
    balancer.update(table(members()));
    assert_eq!(spread(&mut balancer, 3), [(2, 3)].into());
}

#[test]
fn the_short_list_has_the_own_region_first_and_then_the_nearest_others() {
    let region_of = |id: u64| ["eu", "us", "au", "moon"][(id / 100) as usize];
    let members = (1..400).map(|id| relay(id, region_of(id), 100));
    let mut balancer = balancer(members.collect());
    let regions = |ranked: Vec<u64>| ranked.into_iter().map(region_of).collect::<Vec<_>>();
    let ranked = balancer.rank(&viewer(), |_| true);
    assert_ne!(ranked, balancer.rank(&viewer(), |_| true));
    assert_eq!(regions(ranked), ["eu", "eu", "eu", "eu", "us", "us", "au", "moon"]);
    let in_au = Client { region: Some("au"), ..viewer() };
    assert_eq!(regions(balancer.rank(&in_au, |_| true))[3..], ["au", "us", "us", "eu", "moon"]);
}

#[test]
fn the_short_list_of_a_small_cluster_has_all_that_suit_with_the_full_and_absent_last() {
    let mut balancer = balancer(vec![
        relay(THIS, "eu", 100),
        Member { is_up: false, ..relay(2, "eu", 100) },
        relay(3, "eu", 0),
        relay(4, "eu", 100),
        Member { vacancy: None, ..relay(5, "us", 0) },
        relay(6, "eu", 100),
    ]);
    assert_eq!(balancer.rank(&viewer(), |member| member.id != 6), [4, 3, 5, 2]);
}

#[test]
fn a_report_is_urgent_when_the_room_has_changed_by_a_quarter() {
    assert!(!vacancy(80).differs_much_from(vacancy(100)));
    assert!(vacancy(70).differs_much_from(vacancy(100)));
    assert!(vacancy(0).differs_much_from(vacancy(1)));
    assert!(!vacancy(0).differs_much_from(vacancy(0)));
}
