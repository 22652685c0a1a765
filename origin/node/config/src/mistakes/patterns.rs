//! Patterns of stream names that match less than they seem to.

use crate::{Findings, Tree, nth};
use headwater_access::StreamGlob;
use headwater_media::StreamName;

pub(super) fn check(config: &Tree, findings: &mut Findings) {
    findings.first_match("auth.rules.streams", &config.rules, |rule| &rule.streams);
    findings.first_match("play.rules.streams", &config.play_rules, |rule| &rule.streams);
    findings.first_match("renditions.streams", &config.renditions, |ladder| &ladder.streams);
    findings.every_match("auth.users.publish", &config.users, |user| &user.publish);
    findings.every_match("auth.users.play", &config.users, |user| &user.play);
}

/// Selects the patterns of a repeated section.
type Patterns<T> = fn(&T) -> &Vec<StreamGlob>;

impl Findings {
    /// Checks the patterns of sections of which the first that matches applies.
    pub fn first_match<T>(&mut self, key: &str, sections: &[T], patterns: Patterns<T>) {
        shadowed(key, &lists(sections, patterns), self);
        self.every_match(key, sections, patterns);
    }

    /// Checks the patterns of sections of which all that match apply.
    pub fn every_match<T>(&mut self, key: &str, sections: &[T], patterns: Patterns<T>) {
        let sections = lists(sections, patterns);
        let all = sections.concat();
        for (index, patterns) in sections.iter().enumerate() {
            misspelt(&nth(key, index), patterns, &all, self);
        }
    }

    /// Checks the patterns of a key that occurs once.
    pub fn patterns(&mut self, key: &str, patterns: &[StreamGlob]) {
        misspelt(key, patterns, patterns, self);
    }
}

fn lists<T>(sections: &[T], patterns: impl Fn(&T) -> &Vec<StreamGlob>) -> Vec<&[StreamGlob]> {
    sections.iter().map(|section| patterns(section).as_slice()).collect()
}

fn shadowed(key: &str, sections: &[&[StreamGlob]], findings: &mut Findings) {
    for (index, patterns) in sections.iter().enumerate() {
        for pattern in *patterns {
            let mut earlier = sections[..index].iter().copied().flatten();
            let Some(wider) = earlier.find(|earlier| covers(earlier, pattern)) else { continue };
            let message = format!(
                "\"{pattern}\" never applies, since the first section that matches does: move this \
                 one before that for \"{wider}\""
            );
            findings.warn(nth(key, index), message);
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
fn misspelt(key: &str, patterns: &[StreamGlob], all: &[StreamGlob], findings: &mut Findings) {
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
        findings.warn(key, format!("\"{pattern}\" {cause}; \"**\" matches every stream"));
    }
}
