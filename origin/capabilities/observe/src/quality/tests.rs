use super::*;
use crate::tests::{Observed, name};

fn report(text: &str) -> Report {
    Report::parse([text]).unwrap()
}

/// Sweeps as if a step had passed since the last sweep, `count` times.
fn pass_steps(quality: &Quality, count: usize) {
    for _ in 0..count {
        quality.streams.iter_mut().for_each(|mut audience| audience.step_began -= STEP_MS);
        quality.sweep();
    }
}

#[tokio::test]
async fn the_api_forgets_a_start_after_five_minutes_but_the_metrics_counter_keeps_it() {
    let observed = Observed::new("").await;
    observed.claim("cam").await;
    let quality = &observed.observer.monitor.quality;
    quality.take(&name("cam"), &report("sid=a,e=t,ts=0,sta=p,msd=300"));
    let starts = |is_recent| quality.figures(is_recent)[&name("cam")].totals.startup.count;
    pass_steps(quality, STEPS);
    assert_eq!(starts(true), 1.0);
    pass_steps(quality, 1);
    assert_eq!([starts(true), starts(false)], [0.0, 1.0]);
}

#[tokio::test]
async fn the_series_of_a_stream_end_five_minutes_after_it_and_its_last_player() {
    let observed = Observed::new("").await;
    let quality = &observed.observer.monitor.quality;
    let _publisher = observed.node.publish("live").await;
    for stream in ["live", "ended"] {
        let mut audience = quality.streams.entry(name(stream)).or_default();
        audience.players.insert(1, Player::new(0.0));
    }
    pass_steps(quality, STEPS - 1);
    assert!(observed.observer.metrics().contains("stream=\"ended\""));
    pass_steps(quality, 1);
    let metrics = observed.observer.metrics();
    assert!(metrics.contains("stream=\"live\"") && !metrics.contains("stream=\"ended\""));
}

#[tokio::test]
async fn at_the_limit_known_players_are_followed_and_new_ones_wait_for_a_free_slot() {
    let observed = Observed::new("").await;
    observed.claim("cam").await;
    let quality = &observed.observer.monitor.quality;
    let figures = || quality.figures(false)[&name("cam")];
    quality.take(&name("cam"), &report("sid=known,sta=p"));
    quality.players.store(PLAYERS_MAX, Ordering::Relaxed);
    quality.take(&name("cam"), &report("sid=known,sta=p,ltc=700"));
    quality.take(&name("cam"), &report("sid=new,sta=p"));
    assert_eq!((figures().players, figures().latency.value()), (1, Some(700.0)));
    quality.sweep();
    quality.take(&name("cam"), &report("sid=new,sta=p"));
    assert_eq!(figures().players, 2);
}

#[test]
fn latency_is_estimated_from_the_requested_part_and_the_buffer_unless_the_player_states_it() {
    let mut player = Player::new(0.0);
    let mut latency_after = |text, age, part| {
        player.take(&report(text), Some(Requested { age, part }), 0.0, &mut Totals::default());
        player.latency
    };
    // The fourth part of 200 ms was captured 600 ms after its segment's first frame.
    assert_eq!(latency_after("sid=a,ot=v,d=200,bl=500", 900.0, 3), Some(800.0));
    assert_eq!(latency_after("sid=a,ot=a,d=200,bl=9000", 900.0, 3), Some(800.0));
    assert_eq!(latency_after("sid=a,ot=v,d=200,bl=500,ltc=1234", 900.0, 3), Some(1_234.0));
}

#[test]
fn one_player_cannot_claim_more_stalls_or_dropped_frames_than_fit_into_its_time() {
    let mut player = Player::new(0.0);
    let mut totals = Totals::default();
    for (at, claimed) in [(0.0, 0), (1_000.0, 1_000_000_000), (2_000.0, 0)] {
        let text = format!("sid=a,sta=p,bsa={claimed},dfa={claimed}");
        player.take(&report(&text), None, at, &mut totals);
    }
    assert!((1.0..10.0).contains(&totals.rebuffers), "{totals:?}");
    assert!((1.0..1_000.0).contains(&totals.dropped_frames), "{totals:?}");
}
