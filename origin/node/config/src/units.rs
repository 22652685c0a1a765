//! Durations, sizes and bitrates, in the spellings that people and other programs use.

/// A unit's size, and its spellings in lower case.
type Unit = (u64, &'static [&'static str]);

const SECOND: u64 = 1_000_000;
const DAY: u64 = 86_400 * SECOND;

/// In microseconds.
const TIMES: [Unit; 9] = [
    (365 * DAY, &["y", "yr", "yrs", "year", "years"]),
    (30 * DAY, &["mo", "month", "months"]),
    (7 * DAY, &["w", "wk", "wks", "week", "weeks"]),
    (DAY, &["d", "day", "days"]),
    (3_600 * SECOND, &["h", "hr", "hrs", "hour", "hours"]),
    (60 * SECOND, &["m", "min", "mins", "minute", "minutes"]),
    (SECOND, &["s", "sec", "secs", "second", "seconds"]),
    (1_000, &["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"]),
    (1, &["us", "\u{b5}s", "\u{3bc}s", "usec", "microsecond", "microseconds"]),
];

/// In bytes. A letter alone is binary, as for nginx and Docker.
const SIZES: [Unit; 9] = [
    (1 << 40, &["t", "ti", "tib"]),
    (1 << 30, &["g", "gi", "gib"]),
    (1 << 20, &["m", "mi", "mib"]),
    (1 << 10, &["k", "ki", "kib"]),
    (1_000_000_000_000, &["tb", "terabyte", "terabytes"]),
    (1_000_000_000, &["gb", "gigabyte", "gigabytes"]),
    (1_000_000, &["mb", "megabyte", "megabytes"]),
    (1_000, &["kb", "kilobyte", "kilobytes"]),
    (1, &["b", "byte", "bytes"]),
];

/// In bits per second.
const RATES: [Unit; 4] = [
    (1_000_000_000, &["g", "gbps", "gb/s", "gbit", "gbit/s", "gbits/s"]),
    (1_000_000, &["m", "mbps", "mb/s", "mbit", "mbit/s", "mbits/s"]),
    (1_000, &["k", "kbps", "kb/s", "kbit", "kbit/s", "kbits/s"]),
    (1, &["bps", "b/s", "bit/s", "bits/s"]),
];

/// `f64` represents all integers up to this exactly.
const EXACT_MAX: u64 = 1 << 53;

/// A number with its unit, at the start of a text.
struct Term<'a> {
    number: f64,
    unit: &'a str,
    rest: &'a str,
}

impl<'a> Term<'a> {
    fn read(text: &'a str) -> Option<Self> {
        let in_number = |c: char| c.is_ascii_digit() || matches!(c, '.' | '_');
        let in_unit = |c: char| c.is_alphabetic() || c == '/';
        let (number, rest) = split_while(text.trim_start(), in_number);
        let (unit, rest) = split_while(rest.trim_start(), in_unit);
        Some(Self { number: number.replace('_', "").parse().ok()?, unit, rest: rest.trim_start() })
    }

    fn unit_size(&self, units: &[Unit]) -> Option<u64> {
        let name = self.unit.to_lowercase();
        units.iter().find(|(_, names)| names.contains(&name.as_str())).map(|(size, _)| *size)
    }

    /// The count of the smallest unit, rounded. A fraction of that unit itself is a mistake.
    fn count(&self, unit_size: u64) -> Option<u64> {
        let total = (self.number * unit_size as f64).round();
        let is_fraction = unit_size == 1 && total != self.number;
        let vanishes = total == 0.0 && self.number > 0.0;
        (!is_fraction && !vanishes && total <= EXACT_MAX as f64).then_some(total as u64)
    }
}

fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// Reads `"200ms"`, `"2 hours"` or `"1h30m"`, whose units must descend.
pub(crate) fn microseconds(text: &str) -> Option<u64> {
    let (mut rest, mut total, mut last_size) = (text, 0_u64, u64::MAX);
    loop {
        let term = Term::read(rest)?;
        // "M" is a month to some programs and a minute to others.
        let size = term.unit_size(&TIMES).filter(|size| *size < last_size && term.unit != "M")?;
        total = total.checked_add(term.count(size)?)?;
        if term.rest.is_empty() {
            return (total <= EXACT_MAX).then_some(total);
        }
        (rest, last_size) = (term.rest, size);
    }
}

/// Reads `"64MiB"`, `"64M"` or `"1.5 GB"`.
pub(crate) fn bytes(text: &str) -> Option<u64> {
    let term = Term::read(text).filter(|term| term.rest.is_empty())?;
    term.count(term.unit_size(&SIZES)?)
}

/// Reads `"2.5Mbps"`, `"2500k"` or `"1 Gbit/s"`, but not bytes per second.
pub(crate) fn bits_per_second(text: &str) -> Option<u64> {
    let term = Term::read(text).filter(|term| term.rest.is_empty())?;
    let is_in_bytes = term.unit.ends_with("B/s") || term.unit.ends_with("Bps");
    term.count(term.unit_size(&RATES).filter(|_| !is_in_bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_write_them() {
        for (text, seconds) in [
            ("1h30m", 5_400),
            ("1h 30min", 5_400),
            ("90min", 5_400),
            ("1.5H", 5_400),
            ("2 hours", 7_200),
            (" 1 Minute 5 seconds ", 65),
            ("1w2d", 9 * 86_400),
            ("6 months", 180 * 86_400),
            ("1y", 365 * 86_400),
            ("8.2s 800ms", 9),
            ("1_000_000\u{b5}s", 1),
        ] {
            assert_eq!(microseconds(text), Some(seconds * SECOND), "{text}");
        }
        for bad in ["", "h", "1h30", "30m1h", "1m1m", "6M", "1,5h", "1h-5m", "1:30", "999y", "1h?"]
        {
            assert_eq!(microseconds(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_value_is_never_rounded_to_zero_which_often_means_no_limit() {
        assert_eq!((microseconds("0.0001ms"), bytes("0.0001kB")), (None, None));
    }

    #[test]
    fn sizes_are_decimal_or_binary_as_their_unit_says() {
        for (text, size) in [
            ("64MiB", 64 << 20),
            ("64 mib", 64 << 20),
            ("64Mi", 64 << 20),
            ("64m", 64 << 20),
            ("64MB", 64_000_000),
            ("1.5 GB", 1_500_000_000),
            ("2TiB", 2 << 40),
            ("0.1KiB", 102),
        ] {
            assert_eq!(bytes(text), Some(size), "{text}");
        }
        for bad in ["64", "1GB 5MB", "64Mbit", "1,000kB"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn bitrates_are_never_taken_from_bytes_per_second() {
        for text in ["2.5Mbps", "2.5M", "2500k", "2500 Kbps", "2.5 Mbit/s", "2.5mb/s", "2.5MBit/s"]
        {
            assert_eq!(bits_per_second(text), Some(2_500_000), "{text}");
        }
        for bad in ["2500", "2MB/s", "2MBps", "2MB", "2M5"] {
            assert_eq!(bits_per_second(bad), None, "{bad}");
        }
    }
}
