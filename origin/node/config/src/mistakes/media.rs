//! Mistakes in how streams are buffered and transcoded.

use crate::{Findings, Tree, nth};

/// The tracks of an ordinary source: video and audio.
const SOURCE_TRACKS: usize = 2;

pub(super) fn check(config: &Tree, findings: &mut Findings) {
    timing(config, findings);
    ladders(config, findings);
}

fn timing(config: &Tree, findings: &mut Findings) {
    findings.warn_if(
        config.ingest.keyframe_interval > config.media.max_group,
        "ingest.keyframe_interval",
        "is longer than media.max_group, so groups are split where players cannot start",
    );
    findings.warn_if(
        config.hls.part_target > config.ingest.keyframe_interval,
        "hls.part_target",
        "is longer than ingest.keyframe_interval, so a part is a whole segment, which adds latency",
    );
    let message = "is longer than media.window, which is all that the node keeps";
    let window = config.media.window;
    findings.warn_if(config.play.target_latency > window, "play.target_latency", message);
    for (index, rule) in config.play_rules.iter().enumerate() {
        let key = nth("play.rules.target_latency", index);
        findings.warn_if(rule.target_latency > window, key, message);
    }
}

fn ladders(config: &Tree, findings: &mut Findings) {
    let tracks = config.limits.tracks as usize;
    findings.warn_if(tracks < SOURCE_TRACKS, "limits.tracks", "is too low for video with audio");
    for (index, renditions) in config.renditions.iter().enumerate() {
        let (key, rungs) = (nth("renditions.ladder", index), renditions.ladder.len());
        // An earlier empty ladder exempts its streams from later ones.
        let is_last = index + 1 == config.renditions.len();
        findings.warn_if(rungs == 0 && is_last, &key, "is empty, so nothing is transcoded");
        findings.warn_if(
            rungs > 0 && rungs + SOURCE_TRACKS > tracks,
            &key,
            "needs more tracks than limits.tracks allows, with the source's video and audio",
        );
        findings.warn_if(
            rungs > config.limits.renditions as usize,
            &key,
            "has more sizes than limits.renditions allows at once",
        );
    }
}
