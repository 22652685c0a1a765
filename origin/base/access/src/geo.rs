//! Looks up the country of an address in a MaxMind DB file.

use std::fmt;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use maxminddb::{Reader, path};

/// A country database in memory. Clones share it.
#[derive(Clone)]
pub struct Geo(Arc<Reader<Vec<u8>>>);

impl Geo {
    /// Reads a `.mmdb` file.
    ///
    /// # Errors
    /// The file cannot be read, or has another format.
    pub fn open(file: &Path) -> Result<Self, String> {
        let name = file.display();
        let bytes = std::fs::read(file).map_err(|error| format!("cannot read {name}: {error}"))?;
        let reader = Reader::from_source(bytes).map_err(|error| {
            format!("{name} is no MaxMind DB file; unpack it if it is an archive ({error})")
        })?;
        Ok(Self(Arc::new(reader)))
    }

    /// The ISO 3166 code of the country, if the database has one.
    #[must_use]
    pub fn country(&self, address: IpAddr) -> Option<String> {
        let record = self.0.lookup(address).ok()?;
        // MaxMind and DB-IP use the first layout, IPinfo the second.
        let nested = record.decode_path(&path!["country", "iso_code"]).ok().flatten();
        nested.or_else(|| record.decode_path(&path!["country_code"]).ok().flatten())
    }

    /// The two-letter code of the continent, such as `EU`, if the database has one.
    #[must_use]
    pub fn continent(&self, address: IpAddr) -> Option<String> {
        let record = self.0.lookup(address).ok()?;
        let nested = record.decode_path(&path!["continent", "code"]).ok().flatten();
        nested.or_else(|| record.decode_path(&path!["continent_code"]).ok().flatten())
    }
}

impl fmt::Debug for Geo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Geo")
    }
}
