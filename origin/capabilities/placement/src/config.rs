//! `[[regions]]`.

use headwater_cluster::command::PLACEMENT_VERSION;
use headwater_cluster::id::Region as RegionName;
use headwater_config::{Country, Findings, Item, List, Redirect, Schema, Traits, Tree, section};
use ipnet::IpNet;

const CONTINENTS: [&str; 7] = ["AF", "AN", "AS", "EU", "NA", "OC", "SA"];

section! {
    /// The clients that are nearest to a region; repeat the section for more. A network counts before a
    /// country, and a country before a continent. Relays also get those of their origin.
    Region ["regions"] {
        /// The region, as in its nodes' [cluster] region.
        name: Option<RegionName> = None;
        /// Networks of clients. Of several that have an address, the smallest counts.
        networks: Vec<IpNet> = Vec::new();
        /// Countries of clients, by [auth] geo.
        countries: Vec<Country> = Vec::new();
        /// Continents of clients, by [auth] geo: AF, AN, AS, EU, NA, OC or SA.
        continents: Vec<Continent> = Vec::new();
    }
}

/// One of [`CONTINENTS`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Continent(pub(crate) &'static str);

impl Item for Continent {
    fn allowed() -> String {
        format!("a list of continents, each one of {}", CONTINENTS.join(", "))
    }

    fn read(text: &str) -> Option<Self> {
        CONTINENTS.into_iter().find(|code| code.eq_ignore_ascii_case(text)).map(Self)
    }

    fn text(&self) -> String {
        self.0.to_owned()
    }
}

/// The first item that both lists have.
fn common<T: Item + PartialEq>(one: &[T], other: &[T]) -> Option<String> {
    one.iter().find(|item| other.contains(item)).map(Item::text)
}

impl List for Region {
    // Relays get no stored one, since an older relay would refuse all viewers for it.
    const TRAITS: Traits = Traits { required_version: PLACEMENT_VERSION, ..Traits::FEW };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        self.name.as_ref().ok_or("`name` is missing")?;
        if self.networks.is_empty() && self.countries.is_empty() && self.continents.is_empty() {
            return Err("needs networks, countries or continents".into());
        }
        Ok(())
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let name = other.name.as_ref().filter(|_| self.name != other.name)?;
        let place = common(&self.networks, &other.networks)
            .or_else(|| common(&self.countries, &other.countries))
            .or_else(|| common(&self.continents, &other.continents))?;
        Some(format!("names {place}, which belongs to the region {name}"))
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_list(Vec::<Region>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    let regions = config.list::<Region>();
    let needs_geo = |region: &Region| !region.countries.is_empty() || !region.continents.is_empty();
    findings.warn_if(
        config.auth.geo.is_none() && regions.iter().any(needs_geo),
        "regions",
        "names countries or continents, which this node cannot tell without an [auth] geo file",
    );
    findings.warn_if(
        config.cluster.redirect == Redirect::Nearest && config.hls.allow_origin.is_some(),
        "cluster.redirect",
        "has no effect under [hls] allow_origin, since browsers hide a page's origin after a redirect",
    );
}
