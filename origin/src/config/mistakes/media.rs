//! Mistakes in how streams are buffered, transcoded, protected and passed on.

use super::access::is_open;
use super::{Warnings, nth};
use crate::config::{
    Drm, ExtendedConfig, KeySupply, KeySystem, NodeRole, RawConfig, RemoteProtocol, RemoteUrl,
};

/// The tracks of an ordinary source: video and audio.
const SOURCE_TRACKS: usize = 2;

pub(super) fn check(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    timing(raw, extended, warnings);
    ladders(raw, extended, warnings);
    for (index, drm) in extended.drm.iter().enumerate() {
        protection(index, drm, is_open(raw, extended), warnings);
    }
    sources(extended, warnings);
    for (key, is_used) in [("pull", !extended.pull.is_empty()), ("push", !extended.push.is_empty())]
    {
        let is_ignored = is_used && raw.cluster.role == NodeRole::Relay;
        warnings.add_if(is_ignored, key, "has no effect on a relay: move it to the origins");
    }
}

fn timing(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    warnings.add_if(
        raw.ingest.keyframe_interval > raw.media.max_group,
        "ingest.keyframe_interval",
        "is longer than media.max_group, so groups are split where players cannot start",
    );
    warnings.add_if(
        raw.hls.part_target > raw.ingest.keyframe_interval,
        "hls.part_target",
        "is longer than ingest.keyframe_interval, so a part is a whole segment, which adds latency",
    );
    let message = "is longer than media.window, which is all that the node keeps";
    let window = raw.media.window;
    warnings.add_if(extended.play.target_latency > window, "play.target_latency", message);
    for (index, rule) in extended.play_rules.iter().enumerate() {
        let key = nth("play.rules.target_latency", index);
        warnings.add_if(rule.target_latency > window, key, message);
    }
}

fn ladders(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    let tracks = raw.limits.tracks as usize;
    warnings.add_if(tracks < SOURCE_TRACKS, "limits.tracks", "is too low for video with audio");
    for (index, renditions) in extended.renditions.iter().enumerate() {
        let (key, rungs) = (nth("renditions.ladder", index), renditions.ladder.len());
        // An earlier empty ladder exempts its streams from later ones.
        let is_last = index + 1 == extended.renditions.len();
        warnings.add_if(rungs == 0 && is_last, &key, "is empty, so nothing is transcoded");
        warnings.add_if(
            rungs > 0 && rungs + SOURCE_TRACKS > tracks,
            &key,
            "needs more tracks than limits.tracks allows, with the source's video and audio",
        );
        warnings.add_if(
            rungs > extended.limits.renditions as usize,
            &key,
            "has more sizes than limits.renditions allows at once",
        );
    }
}

fn protection(index: usize, drm: &Drm, is_open: bool, warnings: &mut Warnings) {
    let (keys, systems) = (nth("drm.keys", index), nth("drm.systems", index));
    let server = match &drm.keys {
        KeySupply::Cpix(url) => Some(url),
        KeySupply::Static { id, key } => {
            let is_repeated = key.iter().all(|byte| *byte == key[0]);
            let message = "the key can be guessed: `openssl rand -hex 16` makes a good one";
            warnings.add_if(id == key || is_repeated, &keys, message);
            None
        }
        KeySupply::Cluster => None,
    };
    warnings.plain_http(&keys, server, "can read the content keys");
    warnings.add_if(
        server.is_none() && !drm.headers.is_empty(),
        nth("drm.headers", index),
        "are for a key server, but `keys` is not \"cpix:URL\"",
    );
    let has_vendor = drm.systems.iter().any(|system| *system != KeySystem::ClearKey);
    let has_clear_key =
        drm.systems.contains(&KeySystem::ClearKey) || drm.systems.is_empty() && server.is_none();
    warnings.add_if(
        has_clear_key && has_vendor,
        systems,
        "\"clearkey\" gives every viewer the key that the other systems protect: remove it",
    );
    warnings.add_if(
        has_clear_key && is_open,
        nth("drm", index),
        "on an open node anyone gets the ClearKey licence: remove auth.open, or add [[auth.rules]]",
    );
}

fn sources(extended: &ExtendedConfig, warnings: &mut Warnings) {
    let protocol = |url: &Option<RemoteUrl>| url.as_ref().map(RemoteUrl::protocol);
    for (index, pull) in extended.pull.iter().enumerate() {
        warnings.add_if(
            pull.token.is_some() && protocol(&pull.from) != Some(RemoteProtocol::Whep),
            nth("pull.token", index),
            "is sent only by WHEP: put other credentials in `from`",
        );
    }
    for (index, push) in extended.push.iter().enumerate() {
        let is_whip =
            matches!(protocol(&push.to), Some(RemoteProtocol::Whip | RemoteProtocol::Http));
        warnings.add_if(
            push.token.is_some() && !is_whip,
            nth("push.token", index),
            "is sent only by WHIP: put other credentials in `to`",
        );
        let has_wildcard = push.streams.iter().any(|pattern| pattern.to_string().contains('*'));
        let names_stream = push.to.as_ref().is_some_and(|url| url.as_str().contains("{stream}"));
        warnings.add_if(
            (has_wildcard || push.streams.len() > 1) && !names_stream,
            nth("push.to", index),
            "has no {stream}, so streams that are live at once compete for one target",
        );
        let is_repeated = extended.push[..index].contains(push);
        warnings.add_if(is_repeated, nth("push", index), "repeats an earlier section: remove it");
    }
}
