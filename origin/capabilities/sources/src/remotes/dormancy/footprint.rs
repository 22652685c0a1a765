//! How much media a source holds while it is dormant.

use headwater_media::Broadcast;
use headwater_media::bus::GroupSummary;

/// Stands in until a whole keyframe interval has been seen: eight seconds at 16 Mb/s.
const ASSUMED_BYTES: u64 = 16 << 20;

/// The size of a source's largest recent keyframe interval. Groups keep their sizes while the source
/// is asleep, so falling asleep does not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footprint {
    pub(super) bytes: u64,
    /// If not, `bytes` is a cautious guess.
    pub(super) is_measured: bool,
}

impl Footprint {
    pub(super) fn of(broadcast: &Broadcast) -> Self {
        let tracks = broadcast.tracks();
        let summaries = tracks.iter().map(|track| track.summaries());
        Self::of_tracks(summaries.map(|groups| groups.iter().map(GroupSize::from).collect()))
    }

    /// Takes each track's recent groups, oldest first.
    fn of_tracks(tracks: impl Iterator<Item = Vec<GroupSize>>) -> Self {
        let started: Vec<_> = tracks.filter(|groups| !groups.is_empty()).collect();
        let bytes = started.iter().map(|groups| largest_interval(groups)).sum();
        let has_second_keyframe =
            |groups: &Vec<GroupSize>| groups.iter().skip(1).any(|group| group.has_keyframe);
        let is_measured = !started.is_empty() && started.iter().all(has_second_keyframe);
        Self { bytes: if is_measured { bytes } else { ASSUMED_BYTES.max(bytes) }, is_measured }
    }
}

struct GroupSize {
    has_keyframe: bool,
    bytes: u64,
}

impl From<&GroupSummary> for GroupSize {
    fn from(group: &GroupSummary) -> Self {
        Self { has_keyframe: group.independent, bytes: group.bytes }
    }
}

/// A long keyframe interval is cut into several groups, all of which a dormant track keeps.
fn largest_interval(groups: &[GroupSize]) -> u64 {
    let intervals = groups.chunk_by(|_, next| !next.has_keyframe);
    let sizes = intervals.map(|interval| interval.iter().map(|group| group.bytes).sum());
    sizes.max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn footprint(tracks: &[&[(bool, u64)]]) -> (u64, bool) {
        let size = |&(has_keyframe, bytes): &(bool, u64)| GroupSize { has_keyframe, bytes };
        let found =
            Footprint::of_tracks(tracks.iter().map(|groups| groups.iter().map(size).collect()));
        (found.bytes, found.is_measured)
    }

    #[test]
    fn each_started_track_adds_its_largest_keyframe_interval() {
        let video = [(true, 500), (true, 400), (false, 300), (true, 10)];
        let audio = [(true, 20), (true, 30), (true, 1)];
        assert_eq!(footprint(&[&video, &audio, &[]]), (730, true));
    }

    #[test]
    fn a_source_counts_as_large_until_its_second_keyframe() {
        assert_eq!(footprint(&[]), (ASSUMED_BYTES, false));
        let audio = [(true, 20), (true, 30)];
        assert_eq!(footprint(&[&[(true, 500), (false, 500)], &audio]), (ASSUMED_BYTES, false));
        assert_eq!(footprint(&[&[(true, 2 * ASSUMED_BYTES)]]), (2 * ASSUMED_BYTES, false));
    }
}
