use super::super::handshake::{HS_REQUEST, LIBRARY_LEGACY};
use super::super::simulation::{Call, SECRET, State, World, address, options, start};
use super::*;

const LATENCY: Duration = Duration::from_millis(120);

fn legacy() -> Call {
    Call { version: VERSION_LEGACY, library: LIBRARY_LEGACY, ..Call::default() }
}

fn secured(key_length: usize, is_gcm: bool) -> Call {
    Call { passphrase: Some(SECRET), key_length, is_gcm, ..Call::default() }
}

/// A payload that contains its number.
fn message(number: u32) -> Vec<u8> {
    number.to_be_bytes().repeat(329)
}

#[test]
fn callers_of_both_versions_publish_under_every_cipher() {
    for call in [
        Call::default(),
        secured(16, false),
        secured(24, false),
        secured(32, false),
        secured(16, true),
        secured(32, true),
        legacy(),
        Call { passphrase: Some(SECRET), key_length: 24, ..legacy() },
    ] {
        let is_legacy = call.version == VERSION_LEGACY;
        let length = if call.passphrase.is_some() { call.key_length as u8 } else { 0 };
        let mut world = World::new(options(call.passphrase), call);
        world.run(100);
        assert_eq!(world.caller.state, State::Connected);
        for number in 0..50 {
            world.caller.send(world.now, message(number));
            world.run(2);
        }
        world.run(200);
        let Some(Event::Connect { id, stream_id, key_length, .. }) = world.events.first() else {
            panic!("{:?}", world.events)
        };
        assert_eq!(
            (&stream_id[..], *key_length),
            (if is_legacy { &b""[..] } else { b"publish:cam" }, length)
        );
        let stats = world.listener.stats(*id).unwrap();
        assert_eq!((stats.inbound.received, stats.packets_undecryptable), (50, 0));
        assert_eq!(world.payloads(), (0..50).map(message).collect::<Vec<_>>());
    }
}

#[test]
fn a_lossy_link_delivers_in_both_directions_during_key_rotation() {
    for (seed, is_gcm) in [(1, false), (2, true), (3, false)] {
        let call = Call { key_packets: 500, send_delay: 600, ..secured(32, is_gcm) };
        let options = Options { key_packets: 300, ..options(Some(SECRET)) };
        let mut world = World::new(options, call);
        for (link, seed) in [(&mut world.uplink, seed), (&mut world.downlink, seed + 100)] {
            *link = super::super::simulation::Link::new(seed);
            (link.loss_percent, link.duplicate_percent) = (5, 2);
            (link.delay, link.jitter) = (Duration::from_millis(15), Duration::from_millis(10));
        }
        while world.caller.state == State::Calling || world.events.is_empty() {
            world.run(1);
        }
        let id = world.id();
        for number in 0..3_000 {
            if world.caller.state == State::Connected {
                world.caller.send(world.now, message(number));
            }
            world.listener.send(world.now, id, message(number).into()).unwrap();
            world.run(2);
        }
        world.run(2_000);
        let expected: Vec<_> = (0..3_000).map(message).collect();
        assert!(world.payloads() == expected, "seed {seed}: {:?}", world.listener.stats(id));
        // 120 ms allow one retransmission; a few messages need more.
        let received = &world.caller.received;
        assert!(received.len() > 2_950 && received.is_sorted(), "{} messages", received.len());
        let stats = world.listener.stats(id).unwrap();
        assert!(stats.inbound.recovered > 100 && stats.outbound.resent > 100, "{stats:?}");
        assert_eq!((stats.inbound.dropped, stats.outbound.expired), (0, 0), "{stats:?}");
        assert!((30..45).contains(&stats.rtt.as_millis()), "{stats:?}");
        assert_eq!(world.listener.backlog(world.now, id), Some(0));
    }
}

#[test]
fn losses_are_recovered_despite_clock_drift() {
    const STEP: Duration = Duration::from_millis(10);
    for skew_ppm in [-300.0, 300.0] {
        let mut world = World::new(options(None), Call::default());
        world.run(100);
        (world.skew_ppm, world.uplink.loss_percent) = (skew_ppm, 3);
        let (id, mut next, mut longest) = (world.id(), 0, Duration::ZERO);
        for number in 0..30_000_u32 {
            world.caller.send(world.caller_now(), number.to_be_bytes().to_vec());
            (0..2).for_each(|_| world.step(STEP));
            for event in world.events.drain(..) {
                let Event::Data { payload, .. } = event else { continue };
                assert_eq!(payload, u32::to_be_bytes(next), "with {skew_ppm} ppm");
                longest = longest.max(2 * STEP * (number + 1 - next));
                next += 1;
            }
        }
        let stats = world.listener.stats(id).unwrap();
        assert!(stats.inbound.lost > 500 && stats.inbound.dropped == 0, "{stats:?}");
        assert!(longest <= LATENCY + 5 * STEP, "{longest:?}");
    }
}

#[test]
fn the_latency_requested_by_the_caller_applies() {
    for call in [Call::default(), legacy()] {
        let call = Call { send_delay: 3_000, receive_delay: 700, ..call };
        let is_legacy = call.version == VERSION_LEGACY;
        let mut world = World::new(options(None), call);
        world.run(500);
        let id = world.id();
        assert_eq!(world.listener.latency(id), Duration::from_secs(3));
        let expected = if is_legacy { LATENCY } else { Duration::from_millis(700) };
        assert_eq!(world.listener.peer_latency(id), expected);
    }
}

#[test]
fn a_slow_accept_does_not_add_latency() {
    let mut world = World::new(options(None), Call::default());
    world.answer_after = Duration::from_millis(1_500);
    world.run(1_600);
    assert_eq!(world.caller.state, State::Connected);
    world.events.clear();
    world.caller.send(world.now, message(1));
    world.run(115);
    assert_eq!(world.events, []);
    world.run(10);
    assert_eq!(world.payloads(), [message(1)]);
}

#[test]
fn secrets_that_do_not_match_are_refused_with_the_protocols_own_codes() {
    let other = Some("another passphrase");
    let old_gcm = Call { library: 0x01_05_03, ..secured(16, true) };
    for (ours, call, code) in [
        (Some(SECRET), Call { passphrase: other, ..Call::default() }, reject::BAD_SECRET),
        (Some(SECRET), Call::default(), reject::UNSECURE),
        (None, secured(32, false), reject::UNSECURE),
        (Some(SECRET), old_gcm, reject::CIPHER),
    ] {
        let mut world = World::new(options(ours), call);
        world.run(200);
        assert_eq!(world.caller.state, State::Refused(code));
        assert_eq!(world.events, [Event::Refused { peer: address(), code }]);
        assert!(world.listener.conns.is_empty() && world.listener.by_caller.is_empty());
    }
}

#[test]
fn version_4_callers_must_know_the_secret_too() {
    let other = Some("another passphrase");
    for (call, code, within) in [
        (Call { passphrase: other, ..legacy() }, reject::BAD_SECRET, 200),
        (legacy(), reject::UNSECURE, 5_200),
    ] {
        let mut world = World::new(options(Some(SECRET)), call);
        for millis in 0..within {
            world.run(1);
            if world.caller.state == State::Connected && millis < 1_000 {
                // Media without a key must not announce the caller.
                world.caller.send(world.now, message(1));
            }
        }
        assert_eq!(world.caller.state, State::Closed);
        assert_eq!(world.events, [Event::Refused { peer: address(), code }]);
        assert_eq!(world.listener.connections(), 0);
    }
    // Version 4 callers reveal only after the handshake that they encrypt.
    let mut world = World::new(options(None), Call { passphrase: Some(SECRET), ..legacy() });
    world.run(100);
    world.caller.send(world.now, message(1));
    world.run(100);
    assert_eq!(world.payloads(), [[0; 0]; 0]);
    assert_eq!(world.caller.state, State::Closed);
    let Some(Event::Closed { reason, .. }) = world.events.last() else { panic!() };
    assert_eq!(*reason, CloseReason::Unsecure);
}

#[test]
fn refusals_are_delayed_for_non_blocking_callers() {
    for call in [Call::default(), legacy()] {
        let mut world = World::new(options(None), call);
        world.answer = Some(404);
        while world.refused().is_none() {
            world.run(1);
        }
        let decided = world.now;
        assert_eq!(world.listener.poll_timeout(), Some(decided + REFUSAL_DELAY));
        while world.caller.state == State::Calling {
            world.run(1);
        }
        // The link adds one step.
        assert_eq!(world.now - decided, REFUSAL_DELAY + Duration::from_millis(1));
    }
}

#[test]
fn a_retry_during_the_refusal_delay_is_not_a_new_caller() {
    let mut world = World::new(options(None), Call::default());
    // The caller retries every 250 ms.
    (world.answer, world.answer_after) = (Some(409), Duration::from_millis(200));
    world.run(1_000);
    assert!(matches!(world.events[..], [Event::Connect { .. }, Event::Refused { .. }]));
}

#[test]
fn our_refusals_carry_the_http_status_if_the_caller_can_read_it() {
    for (call, seen) in [(Call::default(), 1_409), (legacy(), 2)] {
        let mut world = World::new(options(None), call);
        world.answer = Some(409);
        world.run(200);
        assert_eq!(world.caller.state, State::Refused(seen));
        assert_eq!(world.refused(), Some(1_409));
        assert_eq!(world.listener.connections(), 0);
    }
}

#[test]
fn shutdown_works_in_both_directions() {
    let mut world = World::new(options(None), Call::default());
    world.run(100);
    world.listener.close(world.now, world.id());
    world.run(5);
    assert_eq!(world.caller.state, State::Closed);
    assert!(world.listener.stats(world.id()).is_none());

    let mut world = World::new(options(None), Call::default());
    world.run(100);
    world.caller.send(world.now, message(1));
    world.run(5);
    world.caller.stop(world.now);
    world.run(5);
    assert_eq!(world.payloads(), [message(1)], "buffered data is delivered");
    let Some(Event::Closed { reason, stats, .. }) = world.events.last() else { panic!() };
    assert_eq!((*reason, stats.inbound.received), (CloseReason::Shutdown, 1));
}

#[test]
fn a_silent_peer_is_dropped_and_an_idle_one_is_kept() {
    let mut world = World::new(options(None), Call::default());
    world.run(20_000);
    assert_eq!((world.caller.state, world.events.len()), (State::Connected, 1));
    (world.uplink.loss_percent, world.downlink.loss_percent) = (100, 100);
    world.run(6_000);
    let Some(Event::Closed { reason, .. }) = world.events.last() else { panic!() };
    assert_eq!(*reason, CloseReason::Timeout);
    assert!(world.listener.timers.is_empty() && world.listener.by_caller.is_empty());
}

#[test]
fn a_publisher_that_overflows_the_receive_buffer_loses_nothing() {
    let latency = Duration::from_secs(1);
    let options = Options { latency, receive_packets: 64, ..options(None) };
    let mut world = World::new(options, Call::default());
    world.run(100);
    for number in 0..1_000 {
        world.caller.send(world.now, message(number));
        world.run(2);
    }
    world.run(1_500);
    assert_eq!(world.payloads().len(), 1_000);
}

#[test]
fn callers_over_the_connection_limit_are_refused() {
    let options = Options { connections_max: 0, ..options(None) };
    let mut world = World::new(options, Call::default());
    world.run(200);
    assert_eq!(world.refused(), Some(reject::BACKLOG));
}

fn handshake(kind: u32, socket: u32, cookie: u32) -> Vec<u8> {
    let version = if kind == INDUCTION { VERSION_LEGACY } else { VERSION };
    let (initial, mtu, window) = (1, 1_500, 8_192);
    let extension = DATAGRAM;
    let handshake = Handshake { version, extension, initial, mtu, window, kind, socket, cookie };
    Control::new(HANDSHAKE, 0, handshake.encode(address())).encode(0, 0)
}

#[test]
fn callers_from_one_network_leave_handshakes_for_others() {
    let mut now = start();
    let mut listener = Listener::new(options(None), now, [1; 32]);
    let mut refused = |from: &str, calls: u32| {
        let from: SocketAddr = from.parse().unwrap();
        listener.handle_datagram(now, from, &handshake(INDUCTION, 1, 0));
        let (_, answer) = listener.poll_transmit(now).unwrap();
        let Some((1, Packet::Control(answer))) = parse(&answer) else { panic!() };
        let (Handshake { cookie, .. }, _) = Handshake::parse(&answer.body).unwrap();
        for number in 0..calls {
            let call = handshake(CONCLUSION, 2 + number, cookie);
            listener.handle_datagram(now, from, &call);
        }
        let later = now + REFUSAL_DELAY;
        let refused = std::iter::from_fn(|| listener.poll_transmit(later)).count();
        now += Duration::from_millis(1);
        refused as u32
    };
    let share = options(None).handshakes_per_second / NETWORK_SHARE;
    assert_eq!(refused("[2001:db8::1]:5000", 1_000), share);
    assert_eq!(refused("[2001:db8::2]:5000", 10), 0, "the same network");
    assert_eq!(refused("192.0.2.1:5000", 10), 10);
}

#[test]
fn callers_from_one_network_leave_connections_for_others() {
    let now = start();
    let options = Options { connections_max: 8, ..options(Some(SECRET)) };
    let mut listener = Listener::new(options, now, [1; 32]);
    let quarter = std::sync::Arc::new(std::sync::atomic::AtomicU32::new(25));
    listener.set_client_share(ClientShare::new(quarter, headwater_access::Access::new(true)));
    // Version 4 callers hold a connection before they have proved anything.
    let mut connections_after = |now: Instant, from: &str, calls: u32| {
        let from: SocketAddr = from.parse().unwrap();
        listener.handle_timeout(now);
        let cookie = listener.cookies.issue(now, from, 0);
        for socket in 1..=calls {
            let (version, extension, kind) = (VERSION_LEGACY, DATAGRAM, CONCLUSION);
            let (initial, mtu, window) = (1, 1_500, 8_192);
            let call = Handshake { version, extension, initial, mtu, window, kind, socket, cookie };
            let call = Control::new(HANDSHAKE, 0, call.encode(address())).encode(0, 0);
            listener.handle_datagram(now, from, &call);
        }
        listener.connections()
    };
    assert_eq!(connections_after(now, "[2001:db8::1]:5000", 8), 2);
    assert_eq!(connections_after(now, "[2001:db8::2]:5000", 1), 2, "the same network");
    assert_eq!(connections_after(now, "192.0.2.1:5000", 1), 3);
    assert_eq!(connections_after(now, "127.0.0.1:5000", 8), 8, "this machine may have all");
    assert_eq!(connections_after(now + ANSWER_TIMEOUT, "[2001:db8::3]:5000", 8), 2, "freed");
}

#[test]
fn a_flood_of_half_open_callers_is_bounded_and_leaves_nothing_behind() {
    let now = start();
    let mut listener = Listener::new(options(None), now, [1; 32]);
    for number in 0..100_000_u32 {
        let [_, a, b, c] = number.to_be_bytes();
        let from = SocketAddr::from(([10, a, b, c], 1_024));
        listener.handle_datagram(now, from, &handshake(INDUCTION, number + 1, 0));
        listener.handle_datagram(now, from, &handshake(CONCLUSION, number + 1, number));
    }
    let answers = std::iter::from_fn(|| listener.poll_transmit(now)).count() as u64;
    let limit = INDUCTIONS_PER_HANDSHAKE * options(None).handshakes_per_second;
    assert_eq!(answers, u64::from(limit));
    let stats = listener.port_stats();
    assert_eq!((stats.rate_limited, stats.bad_cookie), (100_000 - answers, 100_000));
    assert!(listener.conns.is_empty() && listener.poll_timeout().is_none());
}

/// Feeds a datagram, accepts any caller and discards the output.
fn feed(listener: &mut Listener, now: Instant, datagram: &[u8]) {
    listener.handle_datagram(now, address(), datagram);
    listener.handle_timeout(now);
    while let Some(event) = listener.poll_event() {
        if let Event::Connect { id, .. } = event {
            listener.accept(now, id);
        }
    }
    while listener.poll_transmit(now).is_some() {}
}

#[test]
fn garbage_makes_no_connection() {
    let (now, mut random) = (start(), Random::new([4; 32]));
    let mut listener = Listener::new(options(None), now, [1; 32]);
    let noise = random.bytes::<21_600>();
    for round in 0..20_000_usize {
        let mut datagram = noise[round..][..round % 1_600].to_vec();
        // Half of them look like control packets, of every type.
        if round % 2 == 0
            && let [first, second, ..] = &mut datagram[..]
        {
            (*first, *second) = (0x80, (round / 2 % 10) as u8);
        }
        feed(&mut listener, now, &datagram);
    }
    let stats = listener.port_stats();
    assert!(stats.malformed > 1_000 && stats.stray > 1_000, "{stats:?}");
    assert!(listener.conns.is_empty() && listener.by_caller.is_empty());
}

#[test]
fn damaged_packets_of_a_real_session_do_no_harm() {
    for call in [secured(16, false), secured(32, true), legacy()] {
        let options =
            Options { receive_packets: 256, send_packets: 256, ..options(call.passphrase) };
        let mut world = World::new(options, call);
        world.log = Some(Vec::new());
        world.run(100);
        let id = world.id();
        for number in 0..200 {
            world.caller.send(world.now, message(number));
            let _ = world.listener.send(world.now, id, message(number).into());
            world.run(1);
        }
        let (log, mut random) = (world.log.take().unwrap(), Random::new([5; 32]));
        for round in 0..40_000_usize {
            let mut datagram = log[random.word() as usize % log.len()].clone();
            for _ in 0..1 + random.word() % 4 {
                // Bias towards the header fields.
                let reach = if round % 2 == 0 { 64 } else { datagram.len() };
                let at = random.word() as usize % datagram.len().min(reach);
                datagram[at] = random.bytes::<1>()[0];
            }
            if round % 8 == 0 {
                datagram.truncate(random.word() as usize % datagram.len());
            }
            world.now += Duration::from_micros(100);
            feed(&mut world.listener, world.now, &datagram);
            let _ = world.listener.send(world.now, id, message(1).into());
        }
        assert!(world.listener.conns.len() <= 100);
        assert!(world.listener.timers.len() <= world.listener.conns.len());
        assert!(world.listener.refusals.len() <= 400);
    }
}

#[test]
fn a_version_4_caller_that_repeats_its_messages_is_answered_each_time() {
    let mut world = World::new(options(None), legacy());
    world.run(100);
    let id = world.id();
    let again = Control::extended(HS_REQUEST, capabilities(LIBRARY_LEGACY, FLAGS, 0, 500));
    for _ in 0..3 {
        world.listener.handle_datagram(world.now, address(), &again.encode(0, id.0));
        let (_, answer) = world.listener.poll_transmit(world.now).unwrap();
        let Some((_, Packet::Control(answer))) = parse(&answer) else { panic!() };
        assert_eq!((answer.kind, answer.subtype), (EXTENDED, HS_RESPONSE));
        assert_eq!(answer.body[..], capabilities(LIBRARY_LEGACY, FLAGS & !1, 0, 500));
    }
}
