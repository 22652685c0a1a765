//! The data channel labelled `events`, and the messages that wait for it.

use std::collections::VecDeque;

use headwater_media::event::{CHANNEL_LABEL, FRAME_BYTES_MAX};
use str0m::channel::ChannelId;
use str0m::{Event, Rtc};

/// Besides what SCTP buffers.
const QUEUE_BYTES_MAX: usize = FRAME_BYTES_MAX;

#[derive(Default)]
pub(crate) struct EventChannel {
    id: Option<ChannelId>,
    queue: VecDeque<Vec<u8>>,
    queued_bytes: usize,
}

impl EventChannel {
    pub(crate) fn is_open(&self) -> bool {
        self.id.is_some()
    }

    /// Follows the channel's opening and closing, and returns a message that has come on it.
    pub(crate) fn handle<'a>(&mut self, event: &'a Event) -> Option<&'a [u8]> {
        match event {
            Event::ChannelOpen(id, label) if label == CHANNEL_LABEL => self.id = Some(*id),
            Event::ChannelClose(id) if self.id == Some(*id) => *self = Self::default(),
            Event::ChannelData(data) if self.id == Some(data.id) => return Some(&data.data),
            _ => {}
        }
        None
    }

    /// Returns false, and drops the message, if the peer is too far behind.
    pub(crate) fn queue(&mut self, message: Vec<u8>) -> bool {
        if self.queued_bytes + message.len() > QUEUE_BYTES_MAX {
            metrics::counter!("headwater_webrtc_events_dropped_total").increment(1);
            return false;
        }
        self.queued_bytes += message.len();
        self.queue.push_back(message);
        true
    }

    /// Passes on what SCTP has room for. Returns whether str0m has something to send.
    pub(crate) fn flush(&mut self, rtc: &mut Rtc) -> bool {
        let before = self.queue.len();
        while let Some(message) = self.queue.front()
            && let Some(mut channel) = self.id.and_then(|id| rtc.channel(id))
        {
            match channel.write(false, message) {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    tracing::debug!(%error, "cannot send an event");
                    metrics::counter!("headwater_webrtc_events_dropped_total").increment(1);
                }
            }
            self.queued_bytes -= message.len();
            self.queue.pop_front();
        }
        self.queue.len() < before
    }
}

#[cfg(test)]
mod tests;
