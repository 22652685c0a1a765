//! Reads a catalogue that is a JSON array of lots.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::Value;

use super::findings::{Findings, too_many_lots};
use super::{Catalogue, Changes, LOTS_MAX, Listing, Mistake, changes, encoding, text};

/// The lots of a JSON array, or its first 100 mistakes.
pub fn read_json(bytes: &[u8]) -> Result<Catalogue, Vec<Mistake>> {
    let decoded = encoding::decode(bytes).map_err(|mistake| vec![mistake])?;
    let objects: Vec<Members> = serde_json::from_str(&decoded.text).map_err(|error| {
        vec![Mistake::in_file(format!(
            "no JSON array of lots (line {}, column {}): send one like \
             [{{\"lot\": \"1\", \"title\": \"Vase\"}}], or a CSV file with Content-Type: text/csv",
            error.line(),
            error.column()
        ))]
    })?;
    if objects.len() > LOTS_MAX {
        return Err(vec![too_many_lots()]);
    }
    let mut findings = Findings::default();
    if let Some(warning) = decoded.warning {
        findings.warn(warning);
    }
    for (members, row) in objects.into_iter().zip(1..) {
        read_lot(members, row, &mut findings);
    }
    findings.finish()
}

fn read_lot(Members(mut members): Members, row: usize, findings: &mut Findings) {
    for required in ["lot", "title"] {
        if !members.iter().any(|(name, _)| name == required) {
            findings.mistake(Mistake::in_column(required, "is missing: add it").at(row));
        }
    }
    members.sort_by(|(left, _), (right, _)| left.cmp(right));
    let mut listing = Listing::default();
    let mut named = Changes::default();
    let mut previous = None;
    for (name, value) in &members {
        let outcome = match name.as_str() {
            _ if previous == Some(name) => {
                Err(Mistake::in_file(format!("{} is there twice: remove one", text::quoted(name))))
            }
            "lot" => changes::lot(value).map(|lot| listing.lot = lot),
            "buyer" => Err(Mistake::in_column(name, "only a sold lot has one: remove it")),
            _ => named.set(name, value),
        };
        if let Err(mistake) = outcome {
            findings.mistake(mistake.at(row));
        }
        previous = Some(name);
    }
    named.apply_to(&mut listing);
    findings.add(row, listing);
}

/// An object with its repeated members, of which a `Value` keeps only the last.
struct Members(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str("a lot")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some(member) = object.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
