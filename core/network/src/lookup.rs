//! Decides what a DNS name means to a container.

use crate::names::{ALL_INSTANCES, SUFFIX, candidates, split_instance_name};
use crate::{AppEntry, Overlap, Segments, View, Zone};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::net::Ipv4Addr;

/// The answer to a container's query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The name has these addresses; at least one.
    Addresses(Vec<Ipv4Addr>),
    /// The name does not exist for this container, and must not be sent to outside DNS.
    Unknown,
    /// Outside DNS answers.
    Outside,
}

/// The way in which a name refers to an app. If several apply, the first one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    App,
    Alias,
    Instance(u32),
    AllInstances,
}

#[derive(Clone, Copy)]
struct Match<'a> {
    id: &'a Arc<str>,
    app: &'a AppEntry,
    target: Target,
}

impl Match<'_> {
    fn is_foreign_to(&self, client: &Zone) -> bool {
        Zone::of_app(self.id) != *client
    }

    fn is_separate_from(&self, client: &Zone, segments: &Segments) -> bool {
        self.app.names.segments.is_separate_from(segments) && !self.is_foreign_to(client)
    }

    fn admits(&self, client: &Zone, segments: &Segments) -> bool {
        self.app.admits(self.id, client) && !self.is_separate_from(client, segments)
    }

    /// Whether a container that asks for `name` gets this app, which was found under `candidate`.
    fn answers_short_name(&self, client: &Zone, name: &str, candidate: &str) -> bool {
        let names = &self.app.names;
        if self.target == Target::AllInstances && !names.is_strict && !names.has_identity {
            // Under the defaults of 0.3, this may be an outside name that is in use.
            return false;
        }
        if !self.is_foreign_to(client) {
            return true;
        }
        if self.target == Target::Alias || !self.app.admits(self.id, client) {
            return false;
        }
        if !names.is_strict {
            return true;
        }
        // Otherwise the app `/example.com.shop` would be `example.com` to the group `/shop`.
        let is_full_name = candidate == name;
        // A name without a dot may be an outside name in one of the host's search domains.
        let is_only_inside = name.contains('.') && Overlap::of(name) == Overlap::None;
        is_full_name && (self.app.allowed.contains(client) || is_only_inside)
    }

    /// Whether this app keeps its full name `name` from outside DNS. The client has probably been
    /// forgotten in `allowFrom`, or uses an alias without the suffix, and would send its password
    /// to the owner of the public domain.
    fn withholds(&self, client: &Zone, segments: &Segments, name: &str) -> bool {
        self.app.names.is_strict
            && (self.target == Target::Alias || !self.admits(client, segments))
            && Overlap::of(name) != Overlap::Likely
    }
}

impl View {
    /// Like [`Self::lookup_from`], for a container without segments.
    #[must_use]
    pub fn lookup(&self, group: &str, name: &str) -> Lookup {
        self.lookup_from(group, &Segments::default(), name)
    }

    /// What the DNS name `name` means in a container of `group` that has these segments.
    ///
    /// A final dot makes no difference: resolvers send `db.shop` and `db.shop.` as the same query.
    #[must_use]
    pub fn lookup_from(&self, group: &str, segments: &Segments, name: &str) -> Lookup {
        let client = Zone::of_group(group);
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        if let Some(full_name) = name.strip_suffix(&format!(".{SUFFIX}")) {
            return self.lookup_full_name(&client, segments, full_name);
        }
        // After a failed query, resolvers try the name again with each search domain appended.
        if format!(".{name}.").contains(&format!(".{SUFFIX}.")) {
            return Lookup::Unknown;
        }
        for candidate in candidates(group, &name) {
            let mut matches = self.matches(&candidate);
            matches.retain(|one| one.answers_short_name(&client, &name, &candidate));
            matches.retain(|one| !one.is_separate_from(&client, segments));
            // Prefer the container's own zone, so that another group cannot take over the name.
            let rank = |one: &&Match<'_>| (one.is_foreign_to(&client), one.target);
            if let Some(best) = matches.iter().min_by_key(rank) {
                return self.addresses(best);
            }
        }
        let matches = self.matches(&name);
        let is_withheld = matches
            .iter()
            .any(|one| one.withholds(&client, segments, &name));
        // Public resolvers have no name without a dot, and would only delay the answer.
        if is_withheld || !name.contains('.') {
            Lookup::Unknown
        } else {
            Lookup::Outside
        }
    }

    fn lookup_full_name(&self, client: &Zone, segments: &Segments, name: &str) -> Lookup {
        let mut matches = self.matches(name);
        matches.retain(|one| one.admits(client, segments));
        // Of the other zones, prefer the one that the name ends with: `/shop/db` to `/db.shop`.
        let rank = |one: &&Match<'_>| {
            let zone = Zone::of_app(one.id);
            let is_root = zone.as_str() == "/";
            let depth = one.id.matches('/').count();
            (zone != *client, is_root, one.target, Reverse(depth))
        };
        match matches.iter().min_by_key(rank) {
            Some(best) => self.addresses(best),
            None => Lookup::Unknown,
        }
    }

    /// The ids of the apps that have the full name `name` in any way, such as by an alias.
    pub fn apps_named(&self, name: &str) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.matches(name).into_iter().map(|one| one.id)
    }

    fn matches(&self, name: &str) -> Vec<Match<'_>> {
        let mut found = Vec::new();
        found.extend(self.with_name(name).map(|id| (id, Target::App)));
        found.extend(self.with_alias(name).map(|id| (id, Target::Alias)));
        if let Some((app, number)) = split_instance_name(name) {
            let numbered = self.with_name(&app);
            // Instances keep their names until an update that removes the identity replaces them.
            let numbered = numbered.filter(|id| {
                let mut instances = self.instances_of(id);
                self.apps()[*id].names.has_identity
                    || instances.any(|(_, instance)| instance.number == Some(number))
            });
            found.extend(numbered.map(|id| (id, Target::Instance(number))));
        }
        if let Some((ALL_INSTANCES, app)) = name.split_once('.') {
            found.extend(self.with_name(app).map(|id| (id, Target::AllInstances)));
        }
        let mut matches = Vec::new();
        for (id, target) in found {
            let app = &self.apps()[id];
            matches.push(Match { id, app, target });
        }
        matches
    }

    fn addresses(&self, found: &Match<'_>) -> Lookup {
        let instances = self.instances_of(found.id);
        let addresses: Vec<Ipv4Addr> = match found.target {
            Target::App | Target::Alias => Vec::from([found.app.address()]),
            Target::Instance(number) => instances
                .filter(|(_, instance)| instance.number == Some(number))
                .map(|(address, _)| address)
                .collect(),
            Target::AllInstances => instances.map(|(address, _)| address).collect(),
        };
        if addresses.is_empty() {
            Lookup::Unknown
        } else {
            Lookup::Addresses(addresses)
        }
    }
}
