use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::change::SdpOffer;
use str0m::net::{Receive, Transmit};
use str0m::{Candidate, Input, Output, RtcConfig};

use super::*;

struct Peer {
    rtc: Rtc,
    channel: EventChannel,
    outbox: Vec<Transmit>,
    received: Vec<Vec<u8>>,
}

impl Peer {
    fn new(port: u16, now: Instant) -> Self {
        let crypto = Arc::new(str0m::crypto::from_feature_flags());
        let mut rtc = RtcConfig::new().set_crypto_provider(crypto).build(now);
        rtc.add_local_candidate(Candidate::host(([192, 0, 2, 1], port).into(), "udp").unwrap());
        Self { rtc, channel: EventChannel::default(), outbox: Vec::new(), received: Vec::new() }
    }

    fn send_to(&mut self, other: &mut Self, now: Instant) {
        self.channel.flush(&mut self.rtc);
        self.handle(Input::Timeout(now));
        for sent in self.outbox.drain(..) {
            let packet = Receive::new(sent.proto, sent.source, sent.destination, &sent.contents);
            other.handle(Input::Receive(now, packet.unwrap()));
        }
    }

    fn handle(&mut self, input: Input<'_>) {
        self.rtc.handle_input(input).unwrap();
        loop {
            match self.rtc.poll_output().unwrap() {
                Output::Timeout(_) => return,
                Output::Event(event) => {
                    self.received.extend(self.channel.handle(&event).map(<[u8]>::to_vec));
                }
                Output::Transmit(packet) => self.outbox.push(packet),
            }
        }
    }
}

/// What arrives of `messages` at a viewer whose offer limits their size, in virtual time.
#[allow(clippy::disallowed_methods, reason = "virtual time needs a start")]
fn deliver(messages: &[Vec<u8>], size_max: usize) -> Vec<Vec<u8>> {
    let start = Instant::now();
    let [mut node, mut viewer] = [1, 2].map(|port| Peer::new(port, start));
    let mut changes = viewer.rtc.sdp_api();
    changes.add_channel(CHANNEL_LABEL.into());
    let (offer, pending) = changes.apply().unwrap();
    let offer = offer.to_sdp_string();
    let limit = offer.lines().find(|line| line.starts_with("a=max-message-size")).unwrap();
    let offer = offer.replace(limit, &format!("a=max-message-size:{size_max}"));
    let answer = node.rtc.sdp_api().accept_offer(SdpOffer::from_sdp_string(&offer).unwrap());
    viewer.rtc.sdp_api().accept_answer(pending, answer.unwrap()).unwrap();
    assert!(messages.iter().all(|message| node.channel.queue(message.clone())));
    for now in (0..1_000).map(|step| start + Duration::from_millis(10 * step)) {
        viewer.send_to(&mut node, now);
        node.send_to(&mut viewer, now);
    }
    assert_eq!(node.channel.queued_bytes, 0);
    viewer.received
}

#[test]
fn a_message_that_sctp_refuses_does_not_hold_up_the_next() {
    assert_eq!(deliver(&[vec![1], vec![2; 1_001], vec![3]], 1_000), [[1], [3]]);
}

#[test]
fn more_than_sctp_buffers_arrives_whole_and_in_order() {
    let messages: Vec<_> = (0..32).map(|number| vec![number; QUEUE_BYTES_MAX / 32]).collect();
    assert!(deliver(&messages, 65_536) == messages);
}

#[test]
fn a_full_queue_refuses_a_message_and_keeps_the_others() {
    let mut channel = EventChannel::default();
    assert!(channel.queue(vec![0; QUEUE_BYTES_MAX - 1]));
    assert!(!channel.queue(vec![1; 2]));
    assert!(channel.queue(vec![2]));
    assert_eq!(channel.queue.iter().map(|message| message[0]).collect::<Vec<_>>(), [0, 2]);
}
