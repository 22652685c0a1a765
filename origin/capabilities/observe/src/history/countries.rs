//! Where viewers are. Sessions have an address. HLS and DASH players are only a number, so they are
//! taken to be the clients that last asked for the stream's first playlist.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::IpAddr;

use dashmap::DashMap;
use headwater_access::Geo;
use headwater_context::Context;
use headwater_live::sessions::Role;
use headwater_media::{SessionId, StreamName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::quality::Figures;

/// A sample that gives shares to about 3 %.
const CLIENTS_MAX: usize = 256;

/// An ISO 3166 code.
type Country = [u8; 2];

/// An amount for each country.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Countries(pub(super) Vec<(Country, f64)>);

impl Countries {
    fn add(&mut self, country: Option<Country>, amount: f64) {
        let Some(country) = country else { return };
        match self.0.iter_mut().find(|(known, _)| *known == country) {
            Some((_, sum)) => *sum += amount,
            None => self.0.push((country, amount)),
        }
    }

    pub(super) fn add_all(&mut self, other: &Self, factor: f64) {
        other.0.iter().for_each(|(country, amount)| self.add(Some(*country), amount * factor));
    }
}

fn country_of(geo: &Geo, address: IpAddr) -> Option<Country> {
    geo.country(address)?.to_ascii_uppercase().as_bytes().try_into().ok()
}

#[derive(Default)]
pub(crate) struct RecentClients {
    /// Newest first, each once.
    by_http: DashMap<StreamName, VecDeque<(IpAddr, Option<Country>)>>,
    /// So that each is looked up once.
    sessions: Mutex<HashMap<SessionId, Option<Country>>>,
}

impl RecentClients {
    pub(crate) fn note(&self, geo: &Geo, stream: &StreamName, client: IpAddr) {
        let mut clients = self.by_http.entry(stream.clone()).or_default();
        let position = clients.iter().position(|(known, _)| *known == client);
        let known = position.and_then(|position| clients.remove(position));
        clients.push_front(known.unwrap_or_else(|| (client, country_of(geo, client))));
        clients.truncate(CLIENTS_MAX);
    }

    /// Adds each stream's viewers by country to its figures.
    pub(crate) fn locate(
        &self,
        context: &Context,
        figures: BTreeMap<StreamName, Figures>,
    ) -> BTreeMap<StreamName, (Figures, Countries)> {
        self.by_http.retain(|stream, _| context.streams.get(stream).is_some());
        let mut sessions =
            context.access.geo().map(|geo| self.of_sessions(context, &geo)).unwrap_or_default();
        let locate = |(stream, figures): (StreamName, Figures)| {
            let (count, mut countries) = sessions.remove(&stream).unwrap_or_default();
            let players = figures.viewers.saturating_sub(count) as usize;
            if let Some(clients) = self.by_http.get(&stream) {
                let sample = clients.iter().take(players);
                let weight = players as f64 / sample.len().max(1) as f64;
                sample.for_each(|(_, country)| countries.add(*country, weight));
            }
            (stream, (figures, countries))
        };
        figures.into_iter().map(locate).collect()
    }

    fn of_sessions(&self, context: &Context, geo: &Geo) -> HashMap<StreamName, (u64, Countries)> {
        let (mut known, mut all) = (self.sessions.lock(), HashMap::<_, (u64, Countries)>::new());
        let before = std::mem::take(&mut *known);
        let sessions = context.sessions.list().into_iter();
        for session in
            sessions.filter(|session| session.connected && session.info.role == Role::Viewer)
        {
            let address =
                || context.access.address_of(session.id).unwrap_or(session.info.peer.ip());
            let country =
                before.get(&session.id).copied().unwrap_or_else(|| country_of(geo, address()));
            known.insert(session.id, country);
            let (count, countries) = all.entry(session.info.stream).or_default();
            *count += 1;
            countries.add(country, 1.0);
        }
        all
    }
}
