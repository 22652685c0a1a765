//! Dates and times as spreadsheets show them, to milliseconds since 1970.

use std::ops::RangeInclusive;
use std::str::FromStr;

use chrono::{DateTime, MappedLocalTime, TimeZone as _};
use chrono_tz::Tz;
use time::{Date, Month, OffsetDateTime, Time};

use super::Mistake;
use super::text::quoted;

/// From 1973 to 9999: smaller numbers are seconds, and larger ones microseconds.
const PLAUSIBLE_MS: RangeInclusive<u64> = 100_000_000_000..=253_402_300_799_999;
const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TimeError {
    #[error("is no date with a time of day: write it like 2027-03-01T14:00:00+01:00")]
    Unreadable,
    #[error("is no time in milliseconds since 1970: write it like 2027-03-01T14:00:00+01:00")]
    Implausible,
    #[error("may have the day or the month first: write it like 2027-03-01 14:00")]
    Ambiguous,
    #[error(
        "has no time zone: add one, set the sale's `time_zone`, or name it for the whole file with \
         ?utc_offset=+01:00"
    )]
    NoZone,
    #[error("does not exist in {0}, where the clocks go forward then: choose another time")]
    Skipped(Tz),
    #[error(
        "comes twice in {0}, where the clocks go back then: add the offset that is meant, such as \
         +01:00"
    )]
    Repeated(Tz),
    #[error("has no time zone: add one, as in 2027-03-01T14:00:00+01:00")]
    NoOwnZone,
}

/// A time zone's distance from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UtcOffset(time::UtcOffset);

impl FromStr for UtcOffset {
    type Err = Mistake;

    fn from_str(text: &str) -> Result<Self, Mistake> {
        // A `+` in a query arrives as a space.
        let signed = text.strip_prefix(' ').map(|digits| format!("+{digits}"));
        let offset = zone(text.trim()).or_else(|| zone(&signed?));
        offset.map(Self).ok_or_else(|| {
            let detail = format!("{} is no offset: write +01:00, -05:30 or Z", quoted(text));
            Mistake::in_column("utc_offset", detail)
        })
    }
}

/// Whether it is a zone of the IANA database, such as `Europe/London`.
#[must_use]
pub fn is_time_zone(name: &str) -> bool {
    name.parse::<Tz>().is_ok()
}

/// How one file writes times. Its clear dates decide what `01/02/2027` means.
pub(super) struct Calendar {
    utc_offset: Option<UtcOffset>,
    time_zone: Option<Tz>,
    has_day_first: bool,
    has_month_first: bool,
}

enum WrittenDate {
    Clear(Date),
    /// Day and month in either order; a reading is `None` if there is no such date.
    YearLast {
        day_first: Option<Date>,
        month_first: Option<Date>,
    },
}

impl Calendar {
    pub(super) fn new(utc_offset: Option<UtcOffset>, time_zone: Option<&str>) -> Self {
        let time_zone = time_zone.and_then(|name| name.parse().ok());
        Self { utc_offset, time_zone, has_day_first: false, has_month_first: false }
    }

    /// Notes the order of day and month in a cell, if only one is possible.
    pub(super) fn learn(&mut self, cell: &str) {
        if let Some((WrittenDate::YearLast { day_first, month_first }, ..)) = parts(cell) {
            self.has_day_first |= day_first.is_some() && month_first.is_none();
            self.has_month_first |= month_first.is_some() && day_first.is_none();
        }
    }

    pub(super) fn time(&self, cell: &str) -> Result<Option<u64>, TimeError> {
        let cell = cell.trim();
        if matches!(cell, "" | "-") {
            return Ok(None);
        }
        if let Ok(number) = cell.parse() {
            return milliseconds(number).map(Some);
        }
        let (written, clock, own_offset) = parts(cell).ok_or(TimeError::Unreadable)?;
        let local = self.date(written)?.with_time(clock);
        let offset = own_offset.or(self.utc_offset.map(|offset| offset.0));
        match (offset, self.time_zone) {
            (Some(offset), _) => since_1970(local.assume_offset(offset)).map(Some),
            (None, Some(zone)) => in_zone(since_1970(local.assume_utc())?, zone).map(Some),
            (None, None) => Err(TimeError::NoZone),
        }
    }

    fn date(&self, written: WrittenDate) -> Result<Date, TimeError> {
        let readings = match written {
            WrittenDate::Clear(date) => return Ok(date),
            WrittenDate::YearLast { day_first, month_first } => (day_first, month_first),
        };
        match readings {
            (None, None) => Err(TimeError::Unreadable),
            (Some(date), None) | (None, Some(date)) => Ok(date),
            (Some(date), Some(other)) if date == other => Ok(date),
            (Some(date), _) if self.has_day_first && !self.has_month_first => Ok(date),
            (_, Some(date)) if self.has_month_first && !self.has_day_first => Ok(date),
            _ => Err(TimeError::Ambiguous),
        }
    }
}

/// When a zone's clocks show what those of UTC show at `clock_ms`.
fn in_zone(clock_ms: u64, zone: Tz) -> Result<u64, TimeError> {
    let clock = i64::try_from(clock_ms).ok().and_then(DateTime::from_timestamp_millis);
    let clock = clock.ok_or(TimeError::Implausible)?;
    match zone.from_local_datetime(&clock.naive_utc()) {
        MappedLocalTime::Single(moment) => milliseconds(moment.timestamp_millis().unsigned_abs()),
        MappedLocalTime::Ambiguous(..) => Err(TimeError::Repeated(zone)),
        MappedLocalTime::None => Err(TimeError::Skipped(zone)),
    }
}

pub(super) fn milliseconds(number: u64) -> Result<u64, TimeError> {
    if PLAUSIBLE_MS.contains(&number) { Ok(number) } else { Err(TimeError::Implausible) }
}

/// A time that needs nothing else to be understood, such as one in RFC 3339.
pub(super) fn with_zone(text: &str) -> Result<u64, TimeError> {
    match parts(text) {
        Some((WrittenDate::Clear(date), clock, Some(offset))) => {
            since_1970(date.with_time(clock).assume_offset(offset))
        }
        Some((WrittenDate::Clear(_), _, None)) => Err(TimeError::NoOwnZone),
        _ => Err(TimeError::Unreadable),
    }
}

fn since_1970(moment: OffsetDateTime) -> Result<u64, TimeError> {
    let number = u64::try_from(moment.unix_timestamp_nanos() / 1_000_000);
    milliseconds(number.map_err(|_| TimeError::Implausible)?)
}

/// Splits a cell around its time of day, which the first colon marks.
fn parts(cell: &str) -> Option<(WrittenDate, Time, Option<time::UtcOffset>)> {
    let cell = cell.trim().to_ascii_lowercase();
    let (before_colon, _) = cell.split_once(':')?;
    let date = before_colon.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let rest = &cell[date.len()..];
    let is_clock = |letter: char| letter.is_ascii_digit() || matches!(letter, ':' | '.');
    let (clock, rest) = rest.split_at(rest.find(|letter| !is_clock(letter)).unwrap_or(rest.len()));
    let rest = rest.trim_start();
    let half_day = ["am", "pm"].into_iter().find(|half| rest.starts_with(half));
    let offset = match rest[half_day.map_or(0, str::len)..].trim_start() {
        "" => None,
        text => Some(zone(text)?),
    };
    let date = written_date(date.strip_suffix('t').unwrap_or(date))?;
    Some((date, time_of_day(clock, half_day)?, offset))
}

fn written_date(text: &str) -> Option<WrittenDate> {
    let is_filler = |word: &str| matches!(word, "" | "at") || position(WEEKDAYS, word).is_some();
    let words = text.split(|letter: char| !letter.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !is_filler(word)).collect();
    let &[first, second, third] = words.as_slice() else { return None };
    let clear = if first.len() == 4 && position(MONTHS, first).is_none() {
        date(first, second, third)
    } else if position(MONTHS, first).is_some() {
        date(third, first, second)
    } else if position(MONTHS, second).is_some() || text.contains('.') {
        date(third, second, first)
    } else {
        let (day_first, month_first) = (date(third, second, first), date(third, first, second));
        return Some(WrittenDate::YearLast { day_first, month_first });
    };
    clear.map(WrittenDate::Clear)
}

fn date(year: &str, month: &str, day: &str) -> Option<Date> {
    let century = match year.len() {
        2 => 2000,
        4 => 0,
        _ => return None,
    };
    let year = century + year.parse::<i32>().ok()?;
    let month = position(MONTHS, month).or_else(|| month.parse().ok())?;
    let day = ["st", "nd", "rd", "th"].iter().find_map(|end| day.strip_suffix(end)).unwrap_or(day);
    Date::from_calendar_date(year, Month::try_from(month).ok()?, day.parse().ok()?).ok()
}

/// The position from 1 of a name, or of its first three letters or more.
fn position(names: &str, word: &str) -> Option<u8> {
    let mut numbered = names.split(' ').zip(1..);
    let (_, number) = numbered.find(|(name, _)| word.len() >= 3 && name.starts_with(word))?;
    Some(number)
}

fn time_of_day(text: &str, half_day: Option<&str>) -> Option<Time> {
    let (text, fraction) = text.split_once('.').unwrap_or((text, ""));
    let (hour, minute, second) = match *text.split(':').collect::<Vec<_>>() {
        [hour, minute] if fraction.is_empty() => (hour, minute, "00"),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = match (hour.parse::<u8>().ok()?, half_day) {
        (hour, None) => hour,
        (hour @ 1..=12, Some("am")) => hour % 12,
        (hour @ 1..=12, Some(_)) => hour % 12 + 12,
        _ => return None,
    };
    let millisecond = format!("{fraction:0<3.3}").parse().ok()?;
    Time::from_hms_milli(hour, minute.parse().ok()?, second.parse().ok()?, millisecond).ok()
}

/// `Z`, `UTC`, `+01:00`, `-0530`, `+01` or `GMT+1`. Names such as `CST` have several meanings.
fn zone(text: &str) -> Option<time::UtcOffset> {
    let text = text.to_ascii_lowercase();
    if matches!(text.as_str(), "z" | "utc" | "gmt") {
        return Some(time::UtcOffset::UTC);
    }
    let signed = text.strip_prefix("utc").or(text.strip_prefix("gmt")).unwrap_or(&text);
    let digits = signed.strip_prefix(['+', '-'])?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "00"),
    };
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number(hours) || !is_number(minutes) || minutes.len() != 2 {
        return None;
    }
    let sign = if signed.starts_with('-') { -1 } else { 1 };
    let hours = hours.parse::<i8>().ok().filter(|&hours| hours <= 14)?;
    time::UtcOffset::from_hms(sign * hours, sign * minutes.parse::<i8>().ok()?, 0).ok()
}
