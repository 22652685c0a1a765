//! The members of a lot in JSON: what a PATCH names, and what a catalogue's object holds.

use std::error::Error;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::amount::AMOUNT_MAX;
use super::{Listing, Mistake, photos, text, times};
use crate::stored::{by_name, clearable, clearable_by_name};

/// What a PATCH names. `Some(None)` clears a member.
// Stored by position: see `stored` to add a field. The API's JSON goes through `read`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    pub title: Option<String>,
    #[serde(with = "clearable")]
    pub description: Option<Option<String>>,
    #[serde(with = "clearable")]
    pub image: Option<Option<String>>,
    #[serde(with = "clearable")]
    pub estimate_low: Option<Option<u64>>,
    #[serde(with = "clearable")]
    pub estimate_high: Option<Option<u64>>,
    #[serde(with = "clearable")]
    pub start: Option<Option<u64>>,
    #[serde(with = "clearable")]
    pub reserve: Option<Option<u64>>,
    #[serde(with = "clearable")]
    pub opens_at: Option<Option<u64>>,
    #[serde(with = "clearable")]
    pub closes_at: Option<Option<u64>>,
    pub buyer: Option<String>,
    #[serde(default, with = "by_name")]
    pub images: Option<Vec<String>>,
    #[serde(default, with = "clearable_by_name")]
    pub condition: Option<Option<String>>,
    #[serde(default, with = "clearable_by_name")]
    pub quantity: Option<Option<u32>>,
    #[serde(default, with = "clearable_by_name")]
    pub unit: Option<Option<String>>,
    #[serde(default, with = "clearable_by_name")]
    pub extend_group: Option<Option<String>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum MemberError {
    #[error("is no text: put it in quotes")]
    NoText,
    #[error("is no amount: write a whole number of minor units, such as 120000 for 1200.00")]
    NoAmount,
    #[error("is no list of photos: write an array of addresses")]
    NotAddresses,
}

impl Changes {
    /// Reads the body of a PATCH.
    pub fn read(object: &Value) -> Result<Self, Mistake> {
        let Some(members) = object.as_object() else {
            return Err(Mistake::in_file("no JSON object: send one like {\"title\": \"Vase\"}"));
        };
        let mut changes = Self::default();
        for (name, value) in members {
            if name == "lot" {
                let detail = "a lot keeps its name: withdraw it, and add another";
                return Err(Mistake::in_column(name, detail));
            }
            changes.set(name, value)?;
        }
        let mut named = Listing::default();
        changes.apply_to(&mut named);
        named.check_order()?;
        changes.check_photos()?;
        Ok(changes)
    }

    pub(super) fn check_photos(&self) -> Result<(), Mistake> {
        let image = self.image.as_ref().and_then(Option::as_ref);
        let first = self.images.as_ref().and_then(|images| images.first());
        if image.zip(first).is_some_and(|(image, first)| image != first) {
            let detail = "is not the first of `images`: give only one of the two";
            return Err(Mistake::in_column("image", detail));
        }
        Ok(())
    }

    /// The named members, with null for those that are cleared. `read` gives the changes again.
    pub fn describe(&self) -> Map<String, Value> {
        let members = [
            ("title", self.title.clone().map(Value::from)),
            ("description", self.description.clone().map(Value::from)),
            ("image", self.image.clone().map(Value::from)),
            ("estimate_low", self.estimate_low.map(Value::from)),
            ("estimate_high", self.estimate_high.map(Value::from)),
            ("start", self.start.map(Value::from)),
            ("reserve", self.reserve.map(Value::from)),
            ("opens_at", self.opens_at.map(Value::from)),
            ("closes_at", self.closes_at.map(Value::from)),
            ("buyer", self.buyer.clone().map(Value::from)),
            ("images", self.images.clone().map(Value::from)),
            ("condition", self.condition.clone().map(Value::from)),
            ("quantity", self.quantity.map(Value::from)),
            ("unit", self.unit.clone().map(Value::from)),
            ("extend_group", self.extend_group.clone().map(Value::from)),
        ];
        members.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Changes all but the buyer, whom a listing does not hold. [`Listing::check`] tells whether
    /// the result still fits together.
    pub fn apply_to(&self, listing: &mut Listing) {
        fn change<T: Clone>(member: &mut T, named: Option<&T>) {
            if let Some(value) = named {
                member.clone_from(value);
            }
        }
        change(&mut listing.title, self.title.as_ref());
        change(&mut listing.description, self.description.as_ref());
        change(&mut listing.estimate_low, self.estimate_low.as_ref());
        change(&mut listing.estimate_high, self.estimate_high.as_ref());
        change(&mut listing.start, self.start.as_ref());
        change(&mut listing.reserve, self.reserve.as_ref());
        change(&mut listing.opens_at, self.opens_at.as_ref());
        change(&mut listing.closes_at, self.closes_at.as_ref());
        change(&mut listing.condition, self.condition.as_ref());
        change(&mut listing.quantity, self.quantity.as_ref());
        change(&mut listing.unit, self.unit.as_ref());
        change(&mut listing.extend_group, self.extend_group.as_ref());
        listing.set_photos(self.photos_after(listing.photos()));
    }

    /// `images` replaces all photos, and `image` the first. Without a first there are none.
    fn photos_after(&self, before: Vec<String>) -> Vec<String> {
        match (&self.images, &self.image) {
            (Some(images), _) if !images.is_empty() => images.clone(),
            (Some(_), image) => image.iter().flatten().cloned().collect(),
            (None, Some(Some(first))) if before.contains(first) => {
                let others = before.into_iter().filter(|photo| photo != first);
                std::iter::once(first.clone()).chain(others).collect()
            }
            (None, Some(Some(first))) => {
                std::iter::once(first.clone()).chain(before.into_iter().skip(1)).collect()
            }
            (None, Some(None)) => Vec::new(),
            (None, None) => before,
        }
    }

    pub(super) fn set(&mut self, name: &str, value: &Value) -> Result<(), Mistake> {
        match self.set_known(name, value) {
            Ok(true) => Ok(()),
            Ok(false) => Err(Mistake::in_file(format!(
                "unknown member {}: a lot has title, description, condition, image, images, \
                 estimate_low, estimate_high, start, reserve, quantity, unit, opens_at, closes_at \
                 and extend_group",
                text::quoted(name)
            ))),
            Err(problem) => Err(Mistake::in_cell(name, &shown(value), &problem)),
        }
    }

    /// Returns whether there is such a member.
    fn set_known(&mut self, name: &str, value: &Value) -> Result<bool, Box<dyn Error>> {
        match name {
            "title" => self.title = Some(text::title(string(value)?)?),
            "description" => self.description = Some(text::description(string(value)?)?),
            "image" => self.image = Some(text::image(string(value)?)?),
            "estimate_low" => self.estimate_low = Some(amount(value)?),
            "estimate_high" => self.estimate_high = Some(amount(value)?),
            "start" => self.start = Some(amount(value)?),
            "reserve" => self.reserve = Some(amount(value)?),
            "opens_at" => self.opens_at = Some(time(value)?),
            "closes_at" => self.closes_at = Some(time(value)?),
            "buyer" => self.buyer = Some(text::name(&name_or_number(value)?)?),
            "images" => self.images = Some(images(value)?),
            "condition" => self.condition = Some(text::description(string(value)?)?),
            "quantity" => self.quantity = Some(text::quantity(&shown(value))?),
            "unit" => self.unit = Some(text::unit(string(value)?)?),
            "extend_group" => self.extend_group = Some(text::group(&name_or_number(value)?)?),
            _ => return Ok(false),
        }
        Ok(true)
    }
}

pub(super) fn lot(value: &Value) -> Result<String, Mistake> {
    let mistake = |problem: &dyn Error| Mistake::in_cell("lot", &shown(value), &problem);
    let name = name_or_number(value).map_err(|problem| mistake(&problem))?;
    text::lot(&name).map_err(|problem| mistake(&problem))
}

fn images(value: &Value) -> Result<Vec<String>, Box<dyn Error>> {
    let addresses = match value {
        Value::Array(addresses) => addresses.iter().map(string).collect(),
        value => string(value).map(photos::split),
    };
    Ok(photos::checked(addresses.map_err(|_| MemberError::NotAddresses)?)?)
}

pub(super) fn shown(value: &Value) -> String {
    string(value).map_or_else(|_| value.to_string(), str::to_owned)
}

/// Null is the same as empty text.
pub(super) fn string(value: &Value) -> Result<&str, MemberError> {
    match value {
        Value::Null => Ok(""),
        Value::String(text) => Ok(text),
        _ => Err(MemberError::NoText),
    }
}

/// Lots and paddles are often numbers.
pub(super) fn name_or_number(value: &Value) -> Result<String, MemberError> {
    match value.as_u64() {
        Some(number) => Ok(number.to_string()),
        None => string(value).map(str::to_owned),
    }
}

/// Refuses `1200.0` too, which is more likely to be meant in major units.
pub(super) fn amount(value: &Value) -> Result<Option<u64>, MemberError> {
    match value.as_u64() {
        Some(minor_units) if minor_units <= AMOUNT_MAX => Ok(Some(minor_units)),
        None if value.is_null() => Ok(None),
        _ => Err(MemberError::NoAmount),
    }
}

fn time(value: &Value) -> Result<Option<u64>, times::TimeError> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => times::with_zone(text).map(Some),
        _ => times::milliseconds(value.as_u64().unwrap_or_default()).map(Some),
    }
}
