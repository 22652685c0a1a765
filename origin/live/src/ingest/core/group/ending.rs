//! Whether the leader's open group ends where a frame comes.
//!
//! Pure. Not here: ending it, and beginning the next one (`group`).

use headwater_media::{MediaKind, MediaTime};

use super::{EARLY_MICROS, GROUP_MIN_MICROS, Mapped, ONE_CUT_MICROS, StreamCore, cut_near, micros};

/// Keyframes farther apart than this make players start late and segments long.
const KEYFRAMES_FAR_MICROS: i64 = 4_000_000;

/// What becomes of the leader's open group where a frame comes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ending {
    /// It goes on with the frame.
    No,
    /// It ends as it should, and the next one begins with the frame.
    Regular,
    /// The same, but it has become long.
    Late {
        /// How long.
        micros: i64,
        /// Keyframes are rare: it is not long for what was lost.
        rare: bool,
    },
    /// It must not become any longer.
    Full {
        /// How long it is.
        micros: i64,
        /// As above.
        rare: bool,
    },
    /// It cannot go on for another reason.
    Forced,
    /// It goes on without the frame, which is dropped for this reason.
    Drop(&'static str),
}

impl StreamCore {
    /// What becomes of the open group of the track `n`, which leads, where a frame comes. None without
    /// such a group.
    pub(super) fn ending(&self, n: usize, frame: &Mapped) -> Option<Ending> {
        let session = self.session.as_ref()?;
        let track = session.tracks.get(n)?;
        let (timeline, rate) = (track.timeline.as_ref()?, track.rate()?);
        let group = self.slots.get(track.slot)?.writer.current()?;
        let is_video = track.kind == MediaKind::Video;
        if is_video && track.codec_changed && !frame.keyframe {
            // Its headers are not the open group's: it cannot be decoded where it stands.
            return Some(Ending::Drop("before_keyframe"));
        }
        let start = group.header().start;
        let end = timeline.next_dts().unwrap_or(start).since(start).micros();
        // By the publisher's own times a pause counts, too, unless it was before the group.
        let passed = MediaTime::new(frame.dts.saturating_sub(track.group_dts), rate).micros();
        // One that began well before its keyframe is long for what was lost there.
        let rare = || is_video && passed + EARLY_MICROS > end;
        // Keyframes close to each other stay in one group, unless nobody can begin at its start.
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
        // A late frame lasts longer than others, and after a pause it is not put where the last one
        // ended.
        let placed = timeline.try_place(frame.pts, frame.dts);
        if end + placed.duration.micros() > longest || group.len() >= frames_max {
            return Some(Ending::Full { micros: end, rare: rare() });
        }
        // A track that could go on no longer has cut just here. This one would soon have to: it
        // goes along, or the two would drift apart.
        let at = MediaTime::new(frame.pts, rate).micros();
        let called = end + ONE_CUT_MICROS > longest
            && cut_near(session.newest, Some(group.seq()), at).is_some_and(|cut| cut.micros <= at);
        // Sound cannot follow over a hole within a group, and no timeline over a long one: it begins
        // anew after it, and so does the picture, though players may have to wait for its next
        // keyframe. Sound that came back alone has done so already.
        let torn = (session.after_hole && (session.has_sound() || timeline.jumps_to(frame.dts)))
            || group.header().discontinuity != self.numbers.discontinuity;
        let forced = called || torn || placed.end().since(start).micros() > longest;
        Some(if forced { Ending::Forced } else { Ending::No })
    }
}
