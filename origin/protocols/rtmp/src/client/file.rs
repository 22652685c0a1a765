//! Reads FLV as a file, which is how servers send it by HTTP.

use bytes::{Buf as _, BytesMut};
use headwater_media::WallTime;

use super::LIMITS;
use crate::flv::{split_tag, tag_header};
use crate::ingest::FlvIngest;
use crate::reply::kind;
use crate::session::{Event, Session};

/// The file's header, and the size field before the first tag.
const HEADER_BYTES: usize = 13;
/// A tag's header, and the size field after it.
const TAG_BYTES: usize = 15;

/// Splits a file into tags.
pub struct FlvReader {
    session: Session,
    has_begun: bool,
}

impl Default for FlvReader {
    fn default() -> Self {
        Self { session: Session::of_client(LIMITS), has_begun: false }
    }
}

impl FlvReader {
    /// Consumes `input` up to the next event. `None` means that more is needed.
    pub fn next(&mut self, input: &mut BytesMut) -> Option<Event> {
        if !self.has_begun {
            input.get(..HEADER_BYTES)?;
            input.advance(HEADER_BYTES);
            self.has_begun = true;
        }
        loop {
            let size =
                Some(TAG_BYTES + tag_header(input)?.length).filter(|size| *size <= input.len())?;
            let (tag, body) = split_tag(&mut input.split_to(size).freeze())?;
            let event = match tag.kind {
                _ if body.is_empty() => None,
                kind::VIDEO => Some(Event::Video(tag.timestamp, body)),
                kind::AUDIO => Some(Event::Audio(tag.timestamp, body)),
                _ => self.session.script_tag(tag.timestamp, &body),
            };
            if event.is_some() {
                return event;
            }
        }
    }

    /// Hands over the ad cues and events since the last call.
    pub fn pass_data(&mut self, ingest: &FlvIngest, now: WallTime) {
        ingest.pass_data(self.session.take_data(), now);
    }
}
