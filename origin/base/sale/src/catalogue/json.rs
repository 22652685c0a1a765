//! Reads a file that is a JSON array of lots, bidders or commission bids.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;

use super::findings::{Findings, too_many_rows};
use super::form::{Form, LOTS};
use super::lots::Lots;
use super::table::Problem;
use super::text::{self, quoted};
use super::{Catalogue, Changes, Listing, Mistake, ROWS_MAX, changes, encoding, photos};

/// The lots of a JSON array, or its first 100 mistakes.
pub(super) fn read_json(bytes: &[u8]) -> Result<Catalogue, Vec<Mistake>> {
    let mut findings = Findings::default();
    let mut lots = Lots::default();
    for (members, row) in objects(bytes, &LOTS, &mut findings)?.into_iter().zip(1..) {
        let listing = read_lot(members, row, &mut findings);
        lots.add(row, listing, &mut findings);
    }
    lots.finish(findings)
}

/// The objects of an array, each with its position. `set` returns whether there is such a member.
pub(super) fn records<T: Default>(
    bytes: &[u8],
    form: &Form,
    findings: &mut Findings,
    set: fn(&mut T, &str, &Value) -> Result<bool, Problem>,
) -> Result<Vec<(usize, T)>, Vec<Mistake>> {
    let required: Vec<_> = form.required.iter().map(|column| column.name()).collect();
    let mut rows = Vec::new();
    for (members, row) in objects(bytes, form, findings)?.into_iter().zip(1..) {
        let mut record = T::default();
        members.read(&required, row, findings, |name, value| match set(&mut record, name, value) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Mistake::in_file(format!(
                "unknown member {}: use those of {}",
                quoted(name),
                form.example
            ))),
            Err(problem) => Err(Mistake::in_cell(name, &changes::shown(value), &problem)),
        });
        rows.push((row, record));
    }
    Ok(rows)
}

fn objects(
    bytes: &[u8],
    form: &Form,
    findings: &mut Findings,
) -> Result<Vec<Members>, Vec<Mistake>> {
    let decoded = encoding::decode(bytes).map_err(|mistake| vec![mistake])?;
    let objects: Vec<Members> = serde_json::from_str(&decoded.text).map_err(|error| {
        vec![Mistake::in_file(format!(
            "no JSON array of {} (line {}, column {}): send one like {}, or a CSV file with \
             Content-Type: text/csv",
            form.rows,
            error.line(),
            error.column(),
            form.example
        ))]
    })?;
    if objects.len() > ROWS_MAX {
        return Err(vec![too_many_rows(form)]);
    }
    if let Some(warning) = decoded.warning {
        findings.warn(warning);
    }
    Ok(objects)
}

fn read_lot(members: Members, row: usize, findings: &mut Findings) -> Listing {
    let derived_title = members.title_from_description();
    let required: &[&str] = if derived_title.is_some() { &["lot"] } else { &["lot", "title"] };
    let mut listing = Listing { title: derived_title.unwrap_or_default(), ..Listing::default() };
    let mut named = Changes::default();
    members.read(required, row, findings, |name, value| match name {
        "lot" => changes::lot(value).map(|lot| listing.lot = lot),
        "buyer" => Err(Mistake::in_column(name, "only a sold lot has one: remove it")),
        "image" if value.as_str().is_some_and(|text| photos::split(text).len() > 1) => {
            Err(Mistake::in_column(name, "has several addresses: give them as `images`"))
        }
        _ => named.set(name, value),
    });
    if let Err(mistake) = named.check_photos() {
        findings.mistake(mistake.at(row));
    }
    named.apply_to(&mut listing);
    listing
}

/// An object with its repeated members, of which a `Value` keeps only the last.
struct Members(Vec<(String, Value)>);

impl Members {
    fn get(&self, wanted: &str) -> Option<&Value> {
        self.0.iter().find(|(name, _)| name == wanted).map(|(_, value)| value)
    }

    fn title_from_description(&self) -> Option<String> {
        let description = text::description(self.get("description")?.as_str()?).ok()??;
        text::title_from(&description).ok()
    }

    /// Gives each member to `read`, and reports those that are missing, repeated or wrong.
    fn read(
        mut self,
        required: &[&str],
        row: usize,
        findings: &mut Findings,
        mut read: impl FnMut(&str, &Value) -> Result<(), Mistake>,
    ) {
        for name in required.iter().filter(|name| self.get(name).is_none()) {
            findings.mistake(Mistake::in_column(name, "is missing: add it").at(row));
        }
        self.0.sort_by(|(left, _), (right, _)| left.cmp(right));
        let mut previous = None;
        for (name, value) in &self.0 {
            let outcome = if previous == Some(name) {
                Err(Mistake::in_file(format!("{} is there twice: remove one", quoted(name))))
            } else {
                read(name, value)
            };
            if let Err(mistake) = outcome {
                findings.mistake(mistake.at(row));
            }
            previous = Some(name);
        }
    }
}

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some(member) = object.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
