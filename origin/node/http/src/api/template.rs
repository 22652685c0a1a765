//! Matches paths against templates such as `/api/v1/rooms/{stream}/-/lots/{lot}`. A stream's name
//! has slashes in the middle of a path, which the router cannot express.

/// The names in a template, each with its part of the decoded path.
pub(super) type Values = Vec<(&'static str, String)>;

const STREAM: &str = "{stream}";

/// What the router must send to a template's operations.
pub(super) fn route(template: &str) -> String {
    match template.split_once(STREAM) {
        Some((prefix, _)) => format!("{prefix}{{*stream}}"),
        None => template.to_owned(),
    }
}

pub(super) fn names(template: &'static str) -> impl Iterator<Item = &'static str> {
    template.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0))
}

/// `None` if the path does not fit.
pub(super) fn bind(mut template: &'static str, mut path: &str) -> Option<Values> {
    let mut values = Values::new();
    while let Some((literal, rest)) = template.split_once('{') {
        let (name, rest) = rest.split_once('}')?;
        path = path.strip_prefix(literal)?;
        let end = match rest.split('{').next().unwrap_or_default() {
            _ if name == "stream" => path.find("/-/").unwrap_or(path.len()),
            "" => path.len(),
            next_literal => path.rfind(next_literal)?,
        };
        let (value, remainder) = path.split_at(end);
        if value.is_empty() && name != "stream" {
            return None;
        }
        values.push((name, value.to_owned()));
        (template, path) = (rest, remainder);
    }
    let is_whole = path == template
        || path.strip_suffix('/') == Some(template)
        || path == "/-/" && template.is_empty();
    is_whole.then_some(values)
}

/// What follows a stream's `/-/`.
pub(super) fn resource(template: &str) -> Option<&str> {
    Some(template.split_once("/-/")?.1)
}
