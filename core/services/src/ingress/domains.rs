//! Which top-level group owns each published domain and TCP port.
//!
//! A name belongs to the group that published it first, for as long as an app of that group
//! publishes it. The owner can share the name with other groups. A wildcard also reserves the
//! names that it covers.

use crate::Writes;
use crate::api::AppDifference;
use crate::definition::{App, PathId, Publication, Tls};
use crate::keys::{self, DOMAIN, key};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};
use tepui_network::Zone;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Domains {
    /// The key is [`Publication::name`].
    names: BTreeMap<String, Domain>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Domain {
    owner: Zone,
    /// The publications under this name, by app. None of the lists is empty.
    apps: BTreeMap<PathId, Vec<Publication>>,
}

/// Why a publication is not served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// Another group owns this name, and does not share it with the app's group.
    Owned(String),
    /// Another app publishes the same address.
    Duplicate,
}

impl Conflict {
    /// The cause and the fix. It does not name the other app, which the reader may not be allowed
    /// to see.
    pub fn explain(&self, id: &PathId, publication: &Publication) -> String {
        match self {
            Conflict::Owned(name) if publication.site().is_some() => format!(
                "{name} belongs to another top-level group. That group can share it by adding \
                 `shareWith: [{}]` to its entry in `publish`.",
                Zone::of_app(id.as_str())
            ),
            Conflict::Owned(_) | Conflict::Duplicate => format!(
                "Another app already publishes {}. `tepui domains` lists the apps.",
                publication.address()
            ),
        }
    }
}

impl Domain {
    fn publications_of_owner(&self) -> impl Iterator<Item = &Publication> {
        let all = self.apps.iter();
        let own = all.filter(|(id, _)| Zone::of_app(id.as_str()) == self.owner);
        own.flat_map(|(_, publications)| publications)
    }

    fn admits(&self, zone: &Zone) -> bool {
        let sites = self.publications_of_owner().filter_map(Publication::site);
        let mut shared = sites.flat_map(|site| &site.shared_with);
        *zone == self.owner || shared.any(|group| group.as_str() == zone.as_str())
    }
}

/// The wildcard that covers a name, such as `*.shop.example` for `api.shop.example`.
pub fn wildcard_of(name: &str) -> Option<String> {
    let (first, rest) = name.split_once('.')?;
    if first == "*" {
        return None;
    }
    Some(format!("*.{rest}"))
}

impl Domains {
    pub fn restore<'a>(
        entries: &Entries,
        apps: impl Iterator<Item = &'a App>,
    ) -> Result<Domains, DecodeError> {
        let mut domains = Domains::default();
        for app in apps {
            domains.add(app);
        }
        for (name, bytes) in keys::with_prefix(entries, DOMAIN) {
            if let Some(domain) = domains.names.get_mut(name) {
                domain.owner = wire::decode(bytes)?;
            }
        }
        Ok(domains)
    }

    pub fn store_all(&self, writes: &mut Writes) {
        for (name, domain) in &self.names {
            writes.put(key(DOMAIN, name), wire::encode(&domain.owner));
        }
    }

    fn add(&mut self, app: &App) {
        for publication in &app.routing.published {
            let domain = self.names.entry(publication.name());
            let domain = domain.or_insert_with(|| Domain {
                owner: Zone::of_app(app.id.as_str()),
                apps: BTreeMap::new(),
            });
            let own = domain.apps.entry(app.id.clone()).or_default();
            own.push(publication.clone());
        }
    }

    /// The names that these apps publish before or after their change.
    fn names_in(changes: &[AppDifference]) -> BTreeSet<String> {
        let versions = changes
            .iter()
            .flat_map(|app| app.before.iter().chain(&app.after));
        let publications = versions.flat_map(|version| &version.app.routing.published);
        publications.map(Publication::name).collect()
    }

    /// Applies changes of apps, and stores the owners. Returns whether any name is affected.
    pub fn apply(&mut self, changes: &[AppDifference], writes: &mut Writes) -> bool {
        let names = Domains::names_in(changes);
        let mut new_names = names.clone();
        new_names.retain(|name| !self.names.contains_key(name));
        for change in changes {
            let before = change.before.iter();
            for publication in before.flat_map(|version| &version.app.routing.published) {
                if let Some(domain) = self.names.get_mut(&publication.name()) {
                    domain.apps.remove(&change.id);
                }
            }
            if let Some(after) = &change.after {
                self.add(&after.app);
            }
        }
        for name in &names {
            let Some(domain) = self.names.get(name) else {
                continue;
            };
            let Some(first) = domain.apps.keys().next() else {
                self.names.remove(name);
                writes.delete(key(DOMAIN, name));
                continue;
            };
            let mut owner = domain.owner.clone();
            let has_owner_left = domain.publications_of_owner().next().is_none();
            if has_owner_left {
                owner = Zone::of_app(first.as_str());
            }
            // A rollback is not checked, so it can bring a name under another group's wildcard.
            if (has_owner_left || new_names.contains(name))
                && let Some(wildcard) = wildcard_of(name).and_then(|all| self.names.get(&all))
                && !wildcard.admits(&owner)
                && (new_names.contains(name) || wildcard.owner == domain.owner)
            {
                owner = wildcard.owner.clone();
            }
            writes.put(key(DOMAIN, name), wire::encode(&owner));
            if let Some(domain) = self.names.get_mut(name) {
                domain.owner = owner;
            }
        }
        !names.is_empty()
    }

    /// The publications that `changes` would add although they conflict with another app. Each
    /// comes with its app, its index in `publish`, and the explanation.
    pub fn refusals(&self, changes: &[AppDifference]) -> Vec<(PathId, usize, String)> {
        // Try the changes on a copy of only the names that they involve.
        let mut trial = Domains::default();
        for name in Domains::names_in(changes) {
            for name in wildcard_of(&name).into_iter().chain([name]) {
                if let Some(domain) = self.names.get(&name) {
                    trial.names.insert(name, domain.clone());
                }
            }
        }
        trial.apply(changes, &mut Writes::default());
        let mut refusals = Vec::new();
        for change in changes {
            let Some(after) = &change.after else { continue };
            let before = change.before.iter();
            let published = before.flat_map(|version| &version.app.routing.published);
            let existing: BTreeSet<String> = published.map(Publication::address).collect();
            for (index, publication) in after.app.routing.published.iter().enumerate() {
                // An existing conflict must not block other changes of the app, such as scaling.
                if existing.contains(&publication.address()) {
                    continue;
                }
                let is_new_name = !self.names.contains_key(&publication.name());
                if let Some(conflict) = trial.conflict_of_new(&change.id, publication, is_new_name)
                {
                    let why = conflict.explain(&change.id, publication);
                    refusals.push((change.id.clone(), index, why));
                }
            }
        }
        refusals
    }

    /// Like [`Self::conflict`], but a new publication yields to every other app.
    fn conflict_of_new(
        &self,
        id: &PathId,
        publication: &Publication,
        is_new_name: bool,
    ) -> Option<Conflict> {
        let name = publication.name();
        let zone = Zone::of_app(id.as_str());
        if is_new_name
            && let Some(wildcard) = wildcard_of(&name)
            && self
                .names
                .get(&wildcard)
                .is_some_and(|all| !all.admits(&zone))
        {
            return Some(Conflict::Owned(wildcard));
        }
        if !self.names.get(&name)?.admits(&zone) {
            return Some(Conflict::Owned(name));
        }
        if self.publishers(publication).any(|other| other != id) {
            return Some(Conflict::Duplicate);
        }
        None
    }

    /// Why an existing publication must not be served, which also keeps it from load balancers.
    /// That happens after the owner stops sharing the name, or after a rollback restores a name
    /// that another app has taken meanwhile.
    pub fn conflict(&self, id: &PathId, publication: &Publication) -> Option<Conflict> {
        let name = publication.name();
        let domain = self.names.get(&name)?;
        if !domain.admits(&Zone::of_app(id.as_str())) {
            return Some(Conflict::Owned(name));
        }
        let publishers = self.publishers(publication);
        let served = publishers.min_by_key(|other| Zone::of_app(other.as_str()) != domain.owner);
        if served != Some(id) {
            return Some(Conflict::Duplicate);
        }
        None
    }

    /// Whether no app publishes this address, and no other group owns its name.
    pub fn is_available(&self, id: &PathId, publication: &Publication) -> bool {
        let owner = self.owner_of(&publication.name());
        owner.is_none_or(|owner| *owner == Zone::of_app(id.as_str()))
            && self.publishers(publication).next().is_none()
    }

    /// The apps that publish the same address as `publication`, and are allowed to.
    fn publishers(&self, publication: &Publication) -> impl Iterator<Item = &PathId> {
        let address = publication.address();
        let domain = self.names.get(&publication.name());
        let mut apps = Vec::new();
        for (id, publications) in domain.iter().flat_map(|domain| &domain.apps) {
            if publications.iter().any(|other| other.address() == address)
                && domain.is_some_and(|domain| domain.admits(&Zone::of_app(id.as_str())))
            {
                apps.push(id);
            }
        }
        apps.into_iter()
    }

    /// The group that owns a host name, directly or through a wildcard.
    pub fn owner_of(&self, name: &str) -> Option<&Zone> {
        let covering = || self.names.get(&wildcard_of(name)?);
        Some(&self.names.get(name).or_else(covering)?.owner)
    }

    /// Where the certificate of a name comes from. Only the owner's apps decide that. If they
    /// disagree, a secret takes precedence over an automatic certificate, and that over none.
    pub fn tls(&self, name: &str) -> Tls {
        let domain = self.names.get(name).into_iter();
        let publications = domain.flat_map(Domain::publications_of_owner);
        let mut chosen = Tls::Off;
        for site in publications.filter_map(Publication::site) {
            match &site.tls {
                Tls::Secret(_) => return site.tls.clone(),
                Tls::Automatic => chosen = Tls::Automatic,
                Tls::Off => {}
            }
        }
        chosen
    }

    /// The domains that get automatic certificates.
    pub fn automatic(&self) -> impl Iterator<Item = &String> {
        self.names
            .keys()
            .filter(|name| self.tls(name) == Tls::Automatic)
    }

    /// The apps that publish anything.
    pub fn apps(&self) -> BTreeSet<&PathId> {
        self.names
            .values()
            .flat_map(|domain| domain.apps.keys())
            .collect()
    }
}
