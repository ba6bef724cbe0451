//! Answers a query for a name in the zone.

use super::server::{Authority, Ends};
use super::wire::{self, Code, Data, Query, Response, Section};
use super::zone::{Records, Zone};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// The types of queries that transfer a whole zone.
const TRANSFERS: [u16; 2] = [251, 252];

impl Authority for watch::Receiver<Arc<Zone>> {
    fn ttl(&self) -> u32 {
        self.borrow().settings.ttl
    }

    fn answer(&self, query: &Query, ends: Ends, response: &mut Response<'_>) -> Option<Code> {
        let zone = Arc::clone(&self.borrow());
        if !zone.covers(&query.name) {
            return None;
        }
        // Rotate the records randomly. With a counter, a client that sends A and AAAA queries in
        // pairs would always get the same first address for a name with two addresses.
        let turn = RandomState::new().hash_one(()) as usize;
        Some(answer(&zone, query, ends.local, turn, response))
    }
}

/// Fills in `response`. `turn` rotates the records, to spread the load of the many clients that use
/// only the first record. `local` is the address that received the query.
pub fn answer(
    zone: &Zone,
    query: &Query,
    local: IpAddr,
    turn: usize,
    response: &mut Response<'_>,
) -> Code {
    if !matches!(query.class, wire::INTERNET | wire::ANY) || TRANSFERS.contains(&query.kind) {
        return Code::Refused;
    }
    // Fail until the zone is loaded, because clients would cache an answer that the name does not
    // exist.
    if !zone.is_loaded() {
        return Code::ServerFailure;
    }
    response.flags |= wire::AUTHORITATIVE;
    let domain = &zone.settings.domain;
    let server = format!("ns1.{domain}");
    let start = Data::Start(&server, zone.serial);
    // Return the address that received the query: the client can certainly reach it.
    let own = Records {
        addresses: vec![local],
        services: Vec::new(),
    };
    let find = |name: &str| (name == server).then_some(&own).or_else(|| zone.get(name));
    let Some(records) = find(&query.name) else {
        response.add(Section::Authority, Some(domain), &start);
        return Code::NoSuchName;
    };
    let is_asked = |kind| query.kind == kind || query.kind == wire::ANY;
    let apex = [
        (wire::SOA, Data::Start(&server, zone.serial)),
        (wire::NS, Data::NameServer(&server)),
    ];
    let apex = if query.name == *domain {
        Vec::from(apex)
    } else {
        Vec::new()
    };
    let asked = apex
        .into_iter()
        .chain(all(records, turn))
        .filter(|(kind, _)| is_asked(*kind));
    let mut asked = asked.peekable();
    if asked.peek().is_none() {
        response.add(Section::Authority, Some(domain), &start);
    }
    let mut targets = BTreeSet::new();
    for (_, data) in asked {
        if !response.add(Section::Answer, None, &data) {
            response.flags |= wire::TRUNCATED;
            return Code::NoError;
        }
        if let Data::Service(target, _) | Data::NameServer(target) = data {
            targets.insert(target);
        }
    }
    // The addresses of targets save the client further queries. They are optional.
    for target in targets {
        for address in find(target).iter().flat_map(|found| &found.addresses) {
            if !response.add(Section::Additional, Some(target), &Data::Address(*address)) {
                return Code::NoError;
            }
        }
    }
    Code::NoError
}

/// Returns the address and SRV records of one DNS name, each with its record type. Both lists are
/// rotated by `turn`.
fn all(records: &Records, turn: usize) -> impl Iterator<Item = (u16, Data<'_>)> {
    let addresses = rotated(&records.addresses, turn).map(|address| {
        let kind = if address.is_ipv4() {
            wire::A
        } else {
            wire::AAAA
        };
        (kind, Data::Address(*address))
    });
    let services = rotated(&records.services, turn);
    addresses.chain(services.map(|(target, port)| (wire::SRV, Data::Service(target, *port))))
}

fn rotated<T>(items: &[T], turn: usize) -> impl Iterator<Item = &T> {
    let (first, second) = items.split_at(turn % items.len().max(1));
    second.iter().chain(first)
}
