//! Finds the region that is nearest to a client, by `[[regions]]`.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::net::IpAddr;

use headwater_access::Geo;
use headwater_config::Tree;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::config::Region;

/// Each network, country and continent with its region's name.
#[derive(Clone, Debug, Default, Hash, Serialize, Deserialize)]
pub(crate) struct Places {
    /// The smallest first.
    networks: Vec<(IpNet, String)>,
    countries: Vec<(String, String)>,
    continents: Vec<(String, String)>,
}

impl Places {
    pub(crate) fn of(config: &Tree) -> Self {
        let mut places = Self::default();
        for region in config.list::<Region>() {
            let name = region.name.as_ref().map(ToString::to_string).unwrap_or_default();
            let networks = region.networks.iter().map(|network| (*network, name.clone()));
            let countries = region.countries.iter().map(|it| (it.to_string(), name.clone()));
            let continents = region.continents.iter().map(|it| (it.0.to_owned(), name.clone()));
            places.networks.extend(networks);
            places.countries.extend(countries);
            places.continents.extend(continents);
        }
        places.networks.sort_by_key(|(network, _)| std::cmp::Reverse(network.prefix_len()));
        places
    }

    /// Tells a relay that its origin's have changed. Only that origin's digests are compared.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    pub(crate) fn region_of(&self, address: IpAddr, geo: Option<&Geo>) -> Option<&str> {
        self.find(address, || geo?.country(address), || geo?.continent(address))
    }

    fn find(
        &self,
        address: IpAddr,
        country: impl FnOnce() -> Option<String>,
        continent: impl FnOnce() -> Option<String>,
    ) -> Option<&str> {
        let by_network = self.networks.iter().find(|(network, _)| network.contains(&address));
        by_network
            .map(|(_, region)| region.as_str())
            .or_else(|| by_code(&self.countries, country))
            .or_else(|| by_code(&self.continents, continent))
    }
}

fn by_code(list: &[(String, String)], look_up: impl FnOnce() -> Option<String>) -> Option<&str> {
    if list.is_empty() {
        return None;
    }
    let code = look_up()?;
    let found = list.iter().find(|(known, _)| known.eq_ignore_ascii_case(&code));
    found.map(|(_, region)| region.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    const REGIONS: &str = r#"
        [[regions]]
        name = "eu"
        networks = ["10.0.0.0/8"]
        continents = ["eu", "AF"]
        [[regions]]
        name = "us"
        networks = ["10.1.0.0/16", "2001:db8::/32"]
        countries = ["IS"]
    "#;

    #[test]
    fn the_smallest_network_counts_then_the_country_then_the_continent() {
        let places = Places::of(&Tree::parse(&[crate::SCHEMA], REGIONS).unwrap());
        for (address, country, continent, region) in [
            ("10.1.2.3", "DE", "EU", Some("us")),
            ("10.2.2.3", "IS", "EU", Some("eu")),
            ("2001:db8::1", "DE", "EU", Some("us")),
            ("192.0.2.1", "IS", "EU", Some("us")),
            ("192.0.2.1", "EG", "AF", Some("eu")),
            ("192.0.2.1", "JP", "AS", None),
        ] {
            let address = address.parse().unwrap();
            let found = places.find(address, || Some(country.into()), || Some(continent.into()));
            assert_eq!(found, region, "{address} {country}");
        }
        assert_eq!(places.region_of("192.0.2.1".parse().unwrap(), None), None);
    }

    #[test]
    fn a_region_without_clients_or_with_those_of_another_is_refused() {
        for (more, cause) in [
            ("name = 'au'", "needs networks, countries or continents"),
            ("countries = ['AU']", "`name` is missing"),
            ("name = 'au'\ncontinents = ['Oceania']", "one of AF, AN"),
            ("name = 'au'\ncountries = ['is']", "names IS, which belongs to the region"),
        ] {
            let parsed = Tree::parse(&[crate::SCHEMA], &format!("{REGIONS}\n[[regions]]\n{more}"));
            let error = parsed.err().unwrap().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
