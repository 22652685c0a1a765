//! Whether the leader's open group ends where a frame comes.
//!
//! Pure. Not here: ending it, and beginning the next one (`group`).

use headwater_media::{MediaKind, MediaTime};

use super::{EARLY_MICROS, GROUP_MIN_MICROS, Mapped, ONE_CUT_MICROS, StreamCore, cut_near, micros};

/// Keyframes farther apart than this cause slow starts and long segments.
const KEYFRAMES_FAR_MICROS: i64 = 4_000_000;

/// What a frame does to the leader's open group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// The group continues.
    No,
    /// The group ends regularly, and the frame starts the next.
    Regular,
    /// As `Regular`, but the group has become long.
    Late {
        /// The group's duration.
        micros: i64,
        /// The cause is a long keyframe interval, not lost frames.
        rare: bool,
    },
    /// The group has reached its maximum size.
    Full {
        /// The group's duration.
        micros: i64,
        /// As above.
        rare: bool,
    },
    /// The group must end for another reason.
    Forced,
    /// The group continues, and the frame is dropped for this reason.
    Drop(&'static str),
}

impl StreamCore {
    /// Decides whether a frame of leader `n` ends its open group; `None` without one.
    pub(super) fn ending(&self, n: usize, frame: &Mapped) -> Option<Ending> {
        let session = self.session.as_ref()?;
        let track = session.tracks.get(n)?;
        let (timeline, rate) = (track.timeline.as_ref()?, track.rate()?);
        let group = self.slots.get(track.slot)?.writer.current()?;
        let is_video = track.kind == MediaKind::Video;
        if is_video && track.codec_changed && !frame.keyframe {
            // The frame cannot be decoded with the open group's headers.
            return Some(Ending::Drop("before_keyframe"));
        }
        let start = group.header().start;
        let end = timeline.next_dts().unwrap_or(start).since(start).micros();
        // The publisher's DTS also include pauses within the group.
        let passed = MediaTime::new(frame.dts.saturating_sub(track.group_dts), rate).micros();
        // A group that started well before its keyframe is long because frames were lost.
        let rare = || is_video && passed + EARLY_MICROS > end;
        // Close keyframes share a group, unless that group does not start with one.
        let old = passed >= GROUP_MIN_MICROS || !group.header().independent;
        let interval = micros(self.options.keyframe_interval);
        let regular = match track.kind {
            MediaKind::Video => frame.keyframe && (old || track.codec_changed),
            MediaKind::Audio => end >= interval || track.codec_changed || session.after_hole,
        };
        if regular && is_video && end > KEYFRAMES_FAR_MICROS {
            return Some(Ending::Late { micros: end, rare: rare() });
        }
        if regular {
            return Some(Ending::Regular);
        }
        let longest = self.target.longest_allowed(micros(self.options.max_group));
        let frames_max = self.broadcast.limits().group_frames;
        // A late frame lasts longer than others, and after a pause it does not start where the last
        // one ended.
        let placed = timeline.try_place(frame.pts, frame.dts);
        if end + placed.duration.micros() > longest || group.len() >= frames_max {
            return Some(Ending::Full { micros: end, rare: rare() });
        }
        // A follower that reached its limit has split here. The leader soon would too, so it splits
        // now to keep the tracks aligned.
        let at = MediaTime::new(frame.pts, rate).micros();
        let called = end + ONE_CUT_MICROS > longest
            && cut_near(session.newest, Some(group.seq()), at).is_some_and(|cut| cut.micros <= at);
        // An audio group cannot span an outage, and no timeline can span a long one. Video restarts
        // too, although players may have to wait for its next keyframe. Audio that resumed alone
        // has already started the discontinuity.
        let torn = (session.after_hole && (session.has_sound() || timeline.jumps_to(frame.dts)))
            || group.header().discontinuity != self.numbers.discontinuity;
        let forced = called || torn || placed.end().since(start).micros() > longest;
        Some(if forced { Ending::Forced } else { Ending::No })
    }
}
