//! The types of configuration values, and how each is parsed and rendered.

use headwater_media::fmp4::cenc::Scheme;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use headwater_cluster::id::{NodeName, Region};
use headwater_media::StreamName;
use toml::de::DeValue;
use tracing_subscriber::filter::{LevelFilter, Targets};

use crate::units;

/// Ends the description of a value that may be missing. A file has no `null`.
pub(crate) const OR_NONE: &str = ", or \"\" for none";

/// An unparsed value.
#[derive(Clone, Copy)]
pub enum Input<'a> {
    /// A value from the TOML file.
    Toml(&'a DeValue<'a>),
    /// Text from a flag or an environment variable; lists are comma-separated.
    Text(&'a str),
}

impl<'a> Input<'a> {
    /// The text of a string value.
    #[doc(hidden)]
    pub fn text(self) -> Option<&'a str> {
        match self {
            Self::Toml(value) => value.as_str(),
            Self::Text(text) => Some(text.trim()),
        }
    }

    /// The items of a list of strings, or the lines of one string.
    #[doc(hidden)]
    pub fn items(self) -> Option<Vec<&'a str>> {
        match self {
            Self::Toml(DeValue::String(text)) => {
                let lines: Vec<_> = text.lines().filter(|line| !line.trim().is_empty()).collect();
                // An empty list often means "anywhere" or "all".
                (!lines.is_empty()).then_some(lines)
            }
            Self::Toml(value) => {
                value.as_array()?.iter().map(|item| item.get_ref().as_str()).collect()
            }
            Self::Text(text) => {
                let items = text.split(',').map(str::trim);
                Some(items.filter(|item| !item.is_empty()).collect())
            }
        }
    }

    /// The value for an error message, truncated.
    pub(crate) fn shown(self) -> String {
        let text = match self {
            Self::Text(text) => format!("{text:?}"),
            Self::Toml(DeValue::String(text)) => format!("{text:?}"),
            Self::Toml(DeValue::Integer(number)) => number.as_str().to_owned(),
            Self::Toml(DeValue::Float(number)) => number.as_str().to_owned(),
            Self::Toml(DeValue::Boolean(value)) => value.to_string(),
            Self::Toml(DeValue::Array(items)) => {
                let items = items.iter().map(|item| Self::Toml(item.get_ref()).shown());
                format!("[{}]", items.collect::<Vec<_>>().join(", "))
            }
            Self::Toml(other) => format!("a value of type {}", other.type_str()),
        };
        if text.chars().count() <= SHOWN_CHARS_MAX {
            return text;
        }
        text.chars().take(SHOWN_CHARS_MAX).chain(['…']).collect()
    }
}

/// Maximum length of a value quoted in an error message.
const SHOWN_CHARS_MAX: usize = 80;

/// A value type that is parsed from TOML or text and rendered as TOML.
pub trait Value: Sized {
    /// Whether the value must not appear in messages.
    const SECRET: bool = false;
    /// Describes the valid values, to follow "expected".
    fn allowed() -> String;
    /// Parses the value; `None` if it is invalid.
    fn read(input: Input<'_>) -> Option<Self>;
    /// Renders the value as TOML that parses back to the same value.
    fn render(&self) -> String;
    /// The same with `<hidden>` in place of what is secret.
    #[doc(hidden)]
    fn masked(&self) -> String {
        if Self::SECRET { quoted(HIDDEN) } else { self.render() }
    }
}

/// Stands for a secret in what the API returns.
pub const HIDDEN: &str = "<hidden>";

/// Quotes a string as TOML.
pub fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}

/// Renders a TOML list of strings.
pub fn quoted_list(items: impl Iterator<Item = impl ToString>) -> String {
    let items: Vec<_> = items.map(|item| quoted(&item.to_string())).collect();
    format!("[{}]", items.join(", "))
}

impl Value for bool {
    fn allowed() -> String {
        "true or false".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        match input {
            Input::Toml(value) => value.as_bool(),
            Input::Text(text) => match text.trim().to_lowercase().as_str() {
                "true" | "yes" | "on" | "1" => Some(true),
                "false" | "no" | "off" | "0" => Some(false),
                _ => None,
            },
        }
    }
    fn render(&self) -> String {
        self.to_string()
    }
}

impl Value for u32 {
    fn allowed() -> String {
        "a whole number".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        match input {
            Input::Toml(value) => {
                let number = value.as_integer()?;
                Self::from_str_radix(&number.as_str().replace('_', ""), number.radix()).ok()
            }
            Input::Text(text) => text.trim().parse().ok(),
        }
    }
    fn render(&self) -> String {
        self.to_string()
    }
}

/// Implements [`Value`] for types that are written as a string, with `FromStr` and `Display`.
macro_rules! string_values {
    ($($type:ty: $allowed:expr;)*) => {$(
        impl Value for $type {
            fn allowed() -> String {
                $allowed.into()
            }
            fn read(input: Input<'_>) -> Option<Self> {
                input.text()?.parse().ok()
            }
            fn render(&self) -> String {
                quoted(&self.to_string())
            }
        }
    )*};
}

/// Describes a valid node or region name.
const NAME: &str = "1 to 64 characters of A-Z a-z 0-9 . _ - such as";

string_values! {
    IpAddr: "an IP address such as \"127.0.0.2\" or \"::1\"";
    StreamName: "a stream's name such as \"demo\" or \"auction/lot-7\"";
    NodeName: format!("{NAME} \"origin-1\"");
    Region: format!("{NAME} \"eu-west\"");
}

impl Value for SocketAddr {
    fn allowed() -> String {
        "an IP address with a port such as \"0.0.0.0:8080\" or \"[::]:8080\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let text = input.text()?;
        match text.split_once(':')? {
            ("", port) => port.parse().ok().map(all_interfaces),
            ("localhost", port) => Some((Ipv4Addr::LOCALHOST, port.parse().ok()?).into()),
            _ => text.parse().ok(),
        }
    }
    fn render(&self) -> String {
        quoted(&self.to_string())
    }
}

/// An optional value: the empty string is `None`.
impl<T: Value> Value for Option<T> {
    const SECRET: bool = T::SECRET;
    fn allowed() -> String {
        format!("{}{OR_NONE}", T::allowed())
    }
    fn read(input: Input<'_>) -> Option<Self> {
        match input.text()? {
            "" => Some(None),
            _ => T::read(input).map(Some),
        }
    }
    fn render(&self) -> String {
        self.as_ref().map_or_else(|| quoted(""), T::render)
    }
    fn masked(&self) -> String {
        self.as_ref().map_or_else(|| quoted(""), T::masked)
    }
}

impl Value for Vec<IpAddr> {
    fn allowed() -> String {
        "a list of IP addresses that others can reach, such as [\"203.0.113.7\"]".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let reachable = |address: &IpAddr| !address.is_unspecified() && !address.is_multicast();
        let address = |item: &str| item.parse().ok().filter(reachable);
        input.items()?.into_iter().map(address).collect()
    }
    fn render(&self) -> String {
        quoted_list(self.iter())
    }
}

impl Value for PathBuf {
    fn allowed() -> String {
        "a path that is not empty".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.text().filter(|text| !text.is_empty()).map(Self::from)
    }
    fn render(&self) -> String {
        quoted(&self.to_string_lossy())
    }
}

impl Item for PathBuf {
    fn allowed() -> String {
        "a list of folders such as [\"/srv/recordings\"]".into()
    }
    fn read(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| text.into())
    }
    fn text(&self) -> String {
        self.to_string_lossy().into_owned()
    }
}

/// Parses a number with its unit. Zero needs none.
fn quantity(input: Input<'_>, parse: fn(&str) -> Option<u64>) -> Option<u64> {
    if input.text() == Some("0") || u32::read(input) == Some(0) {
        return Some(0);
    }
    parse(input.text()?)
}

/// Renders with the largest unit that gives a whole number; `units` is sorted largest first.
fn render_units(total: u64, units: &[(&str, u64)]) -> String {
    let fits = units.iter().find(|(_, size)| total.is_multiple_of(*size) && total >= *size);
    let smallest = units.last().copied().unwrap_or(("", 1));
    let (name, size) = fits.copied().unwrap_or(smallest);
    quoted(&format!("{}{name}", total / size))
}

/// Microseconds.
const DURATION_UNITS: [(&str, u64); 6] = [
    ("d", 86_400_000_000),
    ("h", 3_600_000_000),
    ("m", 60_000_000),
    ("s", 1_000_000),
    ("ms", 1_000),
    ("us", 1),
];

impl Value for Duration {
    fn allowed() -> String {
        "a duration with a unit (ms, s, min, h, d, w, months, y) such as \"200ms\" or \"1h30m\""
            .into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        quantity(input, units::microseconds).map(Self::from_micros)
    }
    fn render(&self) -> String {
        if self.is_zero() {
            return quoted("0s");
        }
        render_units(u64::try_from(self.as_micros()).unwrap_or(u64::MAX), &DURATION_UNITS)
    }
}

/// A number of bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// `count` mebibytes.
    #[must_use]
    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }

    /// The size as `usize`, saturating.
    #[must_use]
    pub fn bytes(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

const SIZE_UNITS: [(&str, u64); 4] =
    [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl Value for ByteSize {
    fn allowed() -> String {
        "a size with a unit (B, KiB, MiB, GiB, or kB, MB, GB) such as \"64MiB\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        quantity(input, units::bytes).map(Self)
    }
    fn render(&self) -> String {
        render_units(self.0, &SIZE_UNITS)
    }
}

/// A bitrate in bits per second.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BitRate(pub u64);

impl BitRate {
    /// `count` megabits per second.
    #[must_use]
    pub const fn mbps(count: u64) -> Self {
        Self(count * 1_000_000)
    }
}

const RATE_UNITS: [(&str, u64); 4] =
    [("Gbps", 1_000_000_000), ("Mbps", 1_000_000), ("kbps", 1_000), ("bps", 1)];

impl Value for BitRate {
    fn allowed() -> String {
        "a bitrate with a unit (bps, kbps, Mbps, Gbps) such as \"50Mbps\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        quantity(input, units::bits_per_second).map(Self)
    }
    fn render(&self) -> String {
        render_units(self.0, &RATE_UNITS)
    }
}

/// SRT's optional passphrase. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Passphrase(Option<String>);

impl Passphrase {
    /// The passphrase, if set.
    #[must_use]
    pub fn get(&self) -> Option<&str> {
        self.0.as_deref()
    }
}

impl std::fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Passphrase(set)" } else { "Passphrase(none)" })
    }
}

impl Value for Passphrase {
    const SECRET: bool = true;
    fn allowed() -> String {
        format!("10 to 79 characters{OR_NONE}")
    }
    fn read(input: Input<'_>) -> Option<Self> {
        match input.text()? {
            "" => Some(Self(None)),
            text if (10..=79).contains(&text.len()) && !text.contains('\0') => {
                Some(Self(Some(text.to_owned())))
            }
            _ => None,
        }
    }
    fn render(&self) -> String {
        quoted(self.0.as_deref().unwrap_or_default())
    }
}

/// Declares an enum whose values are written as keywords.
macro_rules! keywords {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $word:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name { $($(#[$variant_doc])* $variant,)* }

        impl Value for $name {
            fn allowed() -> String {
                let keywords = [$($word),*].map(|word| format!("\"{word}\""));
                format!("one of {}", keywords.join(", "))
            }
            fn read(input: Input<'_>) -> Option<Self> {
                match input.text()?.to_lowercase().as_str() {
                    $($word => Some(Self::$variant),)*
                    _ => None,
                }
            }
            fn render(&self) -> String {
                quoted(match self { $(Self::$variant => $word,)* })
            }
        }
    };
}

pub(crate) use keywords;

keywords! {
    /// What happens to a second publisher of a live stream.
    SecondPublisher {
        /// It is refused.
        Reject = "reject",
        /// It takes over; the first one's session ends.
        Replace = "replace",
    }
}

keywords! {
    /// A node's role in the cluster.
    NodeRole {
        /// May vote, and accepts publishers.
        Origin = "origin",
        /// Serves viewers; neither votes nor accepts publishers.
        Relay = "relay",
    }
}

keywords! {
    /// Which audio codecs HLS offers.
    HlsAudio {
        /// Opus.
        Opus = "opus",
        /// AAC.
        Aac = "aac",
        /// Both, as two renditions.
        Both = "both",
    }
}

keywords! {
    /// The format of log lines.
    LogFormat {
        /// For people.
        Text = "text",
        /// One JSON object per line.
        Json = "json",
    }
}

/// A log filter in the syntax of `RUST_LOG`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogFilter(pub String);

impl Value for LogFilter {
    fn allowed() -> String {
        "a level (off, error, warn, info, debug, trace), or a filter in the syntax of RUST_LOG such as \
         \"info,headwater_sfu=debug\""
            .into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let text = input.text()?;
        text.parse::<Targets>().ok()?;
        // A bare word that is not a level, such as `warning`, would be read as a module name and
        // silence everything else.
        let is_valid = |part: &str| {
            let part = part.trim();
            let is_level = || !part.is_empty() && part.parse::<LevelFilter>().is_ok();
            part.contains('=') || part.starts_with("headwater") || is_level()
        };
        text.split(',').all(is_valid).then(|| Self(text.to_owned()))
    }
    fn render(&self) -> String {
        quoted(&self.0)
    }
}

/// The dual-stack wildcard address.
pub const fn all_interfaces(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port)
}

pub const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// A value of which a key takes a list.
pub trait Item: Sized {
    /// Whether it must not appear in messages.
    const SECRET: bool = false;
    /// Describes the valid lists, to follow "expected".
    fn allowed() -> String;
    /// `None` if it is invalid.
    fn read(text: &str) -> Option<Self>;
    /// The text that reads back as the same value.
    fn text(&self) -> String;
}

impl<T: Item> Value for Vec<T> {
    const SECRET: bool = T::SECRET;
    fn allowed() -> String {
        T::allowed()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        input.items()?.into_iter().map(T::read).collect()
    }
    fn render(&self) -> String {
        quoted_list(self.iter().map(T::text))
    }
}

impl Value for Scheme {
    fn allowed() -> String {
        "\"cbcs\" or \"cenc\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        [Self::Cbcs, Self::Cenc].into_iter().find(|scheme| Some(scheme.as_str()) == input.text())
    }
    fn render(&self) -> String {
        quoted(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read<T: Value>(text: &str) -> Option<T> {
        T::read(Input::Text(text))
    }

    #[test]
    fn a_misspelt_log_level_is_rejected() {
        for good in
            ["info", "WARN", "off", "info,headwater_sfu=debug", "headwater=trace", "headwater"]
        {
            assert_eq!(read(good), Some(LogFilter(good.to_owned())));
        }
        for bad in ["", "warning", "verbose", "info,", "infoo,quinn=warn", "a=loud"] {
            assert_eq!(read::<LogFilter>(bad), None, "{bad:?}");
        }
    }

    #[test]
    fn durations_sizes_and_rates_need_a_unit_and_a_whole_result() {
        assert_eq!(read("200ms"), Some(Duration::from_millis(200)));
        assert_eq!(read("1.5s"), Some(Duration::from_millis(1_500)));
        assert_eq!(read("0s"), Some(Duration::ZERO));
        assert_eq!(read("64MiB"), Some(ByteSize::mib(64)));
        assert_eq!(read("50Mbps"), Some(BitRate::mbps(50)));
        for bad in
            ["", "10", "s", "-1s", "1 fortnight", "1e9s", "0.1us", "1.2.3s", "99999999999999h"]
        {
            assert_eq!(read::<Duration>(bad), None, "{bad}");
        }
        for bad in ["64", "0.3B", "MiB", "-1B"] {
            assert_eq!(read::<ByteSize>(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_spellings_of_other_programs_are_read() {
        assert_eq!((read("0"), read("0")), (Some(Duration::ZERO), Some(ByteSize(0))));
        assert_eq!(["1", "Yes", "off"].map(read), [true, true, false].map(Some));
        assert_eq!(read("JSON"), Some(LogFormat::Json));
        for (text, meant) in [(":8080", "[::]:8080"), ("localhost:80", "127.0.0.1:80")] {
            assert_eq!(read::<SocketAddr>(text), Some(meant.parse().unwrap()));
        }
        for bad in [":", "::80", "localhost:", "example.org:80"] {
            assert_eq!(read::<SocketAddr>(bad), None, "{bad}");
        }
    }

    #[test]
    fn one_text_is_a_list_unless_it_is_empty() {
        let items = |text: &'static str| {
            Input::Toml(&DeValue::String(text.into())).items().map(|items| items.join("|"))
        };
        assert_eq!(items("a, b\r\n\nc"), Some("a, b|c".into()));
        assert_eq!(items(" "), None);
    }

    #[test]
    fn values_round_trip() {
        fn round_trip<T: Value + PartialEq + std::fmt::Debug>(value: T) {
            let text = format!("k = {}", value.render());
            let table = toml::de::DeTable::parse(&text).unwrap();
            let read = T::read(Input::Toml(table.get_ref().get("k").unwrap().get_ref()));
            assert_eq!(read, Some(value), "{text}");
        }
        round_trip(Duration::from_millis(1_500));
        round_trip(Duration::ZERO);
        round_trip(ByteSize(1_025));
        round_trip(BitRate::mbps(20));
        round_trip(HlsAudio::Both);
        round_trip(Passphrase(Some("say \"friend\" \\ enter".into())));
        round_trip(vec!["10.0.0.1".parse::<IpAddr>().unwrap(), "::1".parse().unwrap()]);
        round_trip(PathBuf::from("./a b"));
    }

    #[test]
    fn a_passphrase_is_not_shown_by_debug() {
        let secret = read::<Passphrase>("correct horse battery").unwrap();
        assert!(!format!("{secret:?}").contains("horse"));
    }
}
