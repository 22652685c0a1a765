//! Patterns of stream names that match less than they seem to.

use headwater_access::StreamGlob;
use headwater_media::StreamName;

use super::{Warnings, nth};
use crate::config::{ExtendedConfig, RawConfig};

pub(super) fn check(raw: &RawConfig, extended: &ExtendedConfig, warnings: &mut Warnings) {
    let first_match_applies = [
        ("auth.rules.streams", lists(&extended.rules, |rule| &rule.streams)),
        ("play.rules.streams", lists(&extended.play_rules, |rule| &rule.streams)),
        ("renditions.streams", lists(&extended.renditions, |ladder| &ladder.streams)),
        ("drm.streams", lists(&extended.drm, |drm| &drm.streams)),
        ("ads.streams", lists(&extended.ads, |ads| &ads.streams)),
        ("record.streams", lists(&extended.record, |record| &record.streams)),
    ];
    let every_match_applies = [
        ("auth.users.publish", lists(&extended.users, |user| &user.publish)),
        ("auth.users.play", lists(&extended.users, |user| &user.play)),
        ("webhooks.streams", lists(&extended.webhooks, |webhook| &webhook.streams)),
        ("push.streams", lists(&extended.push, |push| &push.streams)),
    ];
    for (key, sections) in &first_match_applies {
        shadowed(key, sections, warnings);
    }
    for (key, sections) in first_match_applies.iter().chain(&every_match_applies) {
        let all = sections.concat();
        for (index, patterns) in sections.iter().enumerate() {
            misspelt(&nth(key, index), patterns, &all, warnings);
        }
    }
    misspelt("relay.hot", &raw.relay.hot, &raw.relay.hot, warnings);
    misspelt("rooms.guests", &extended.rooms.guests, &extended.rooms.guests, warnings);
}

fn lists<T>(sections: &[T], patterns: impl Fn(&T) -> &Vec<StreamGlob>) -> Vec<&[StreamGlob]> {
    sections.iter().map(|section| patterns(section).as_slice()).collect()
}

fn shadowed(key: &str, sections: &[&[StreamGlob]], warnings: &mut Warnings) {
    for (index, patterns) in sections.iter().enumerate() {
        for pattern in *patterns {
            let mut earlier = sections[..index].iter().copied().flatten();
            let Some(wider) = earlier.find(|earlier| covers(earlier, pattern)) else { continue };
            let message = format!(
                "\"{pattern}\" never applies, since the first section that matches does: move this \
                 one before that for \"{wider}\""
            );
            warnings.add(nth(key, index), message);
        }
    }
}

/// Whether `wide` matches whatever `narrow` does, judged by names that no literal would match.
fn covers(wide: &StreamGlob, narrow: &StreamGlob) -> bool {
    ["0q1", "2x3/4k5/6v7"].into_iter().all(|any| {
        let example = narrow.to_string().replace("**", any).replace('*', "8w9");
        StreamName::parse(&example).is_ok_and(|name| wide.matches(&name))
    })
}

/// `all` are the patterns of this key in every section.
fn misspelt(key: &str, patterns: &[StreamGlob], all: &[StreamGlob], warnings: &mut Warnings) {
    let reaches_deeper = |text: String| text.contains('/') || text.contains("**");
    let knows_of_slashes = all.iter().map(ToString::to_string).any(reaches_deeper);
    for pattern in patterns.iter().map(ToString::to_string) {
        let is_regex = pattern.starts_with('~') || pattern == ".*" || pattern.ends_with("/.*");
        let cause = match pattern.as_str() {
            "*" if !knows_of_slashes => "matches no name with a slash, such as live/cam",
            "all" | "all_others" => "matches only the stream of that name",
            _ if is_regex => "is not read as a regular expression",
            _ => continue,
        };
        warnings.add(key, format!("\"{pattern}\" {cause}; \"**\" matches every stream"));
    }
}
