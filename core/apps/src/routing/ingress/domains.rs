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
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::SharedMap;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};
use tepui_network::Zone;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Domains {
    /// The key is [`Publication::name`].
    names: BTreeMap<String, Domain>,
}

/// One name. Thousands of apps may publish paths under it, so copies share their contents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Domain {
    owner: Zone,
    /// The publications under this name, by app. None of the lists is empty.
    apps: SharedMap<PathId, Vec<Publication>>,
    /// The apps that have each property. None of the sets is empty.
    #[serde(skip)]
    index: SharedMap<Property, SharedMap<PathId, ()>>,
}

/// A property of a publication, by which its app can be looked up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Property {
    /// The app is in the group `by`, and shares the name with the group `with`.
    Shared {
        by: Zone,
        with: Arc<str>,
    },
    /// The app is in this group.
    Group(Zone),
    /// The app is in this group, and its certificate is a secret.
    SecretTls(Zone),
    /// The app is in this group, and its certificate is automatic.
    AutomaticTls(Zone),
    Address(Arc<str>),
}

impl Property {
    fn all(id: &PathId, publication: &Publication) -> Vec<Property> {
        let zone = Zone::of_app(id.as_str());
        let mut all = Vec::from([
            Property::Group(zone.clone()),
            Property::Address(publication.address().into()),
        ]);
        let Some(site) = publication.site() else {
            return all;
        };
        for group in &site.shared_with {
            all.push(Property::Shared {
                by: zone.clone(),
                with: group.as_str().into(),
            });
        }
        match site.tls {
            Tls::Secret(_) => all.push(Property::SecretTls(zone)),
            Tls::Automatic => all.push(Property::AutomaticTls(zone)),
            Tls::Off => {}
        }
        all
    }
}

/// The settings of a name that apply to all its apps.
#[derive(PartialEq)]
struct Terms {
    owner: Zone,
    tls: Tls,
    shared: Vec<Property>,
}

/// Whose routes a change of apps can affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// None of the apps publishes anything, before or after the change.
    Nobody,
    ChangedApps,
    OtherApps,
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
    fn add(&mut self, id: &PathId, publication: &Publication) {
        let mut own = self.apps.get(id).cloned().unwrap_or_default();
        own.push(publication.clone());
        self.apps.insert(id.clone(), own);
        self.add_to_index(id, publication);
    }

    fn add_to_index(&mut self, id: &PathId, publication: &Publication) {
        for property in Property::all(id, publication) {
            let mut apps = self.index.remove(&property).unwrap_or_default();
            apps.insert(id.clone(), ());
            self.index.insert(property, apps);
        }
    }

    fn remove(&mut self, id: &PathId) {
        for publication in self.apps.remove(id).unwrap_or_default() {
            for property in Property::all(id, &publication) {
                let mut apps = self.index.remove(&property).unwrap_or_default();
                apps.remove(id);
                if !apps.is_empty() {
                    self.index.insert(property, apps);
                }
            }
        }
    }

    /// The apps that have `property`, ordered by id.
    fn apps_with(&self, property: &Property) -> impl Iterator<Item = &PathId> + use<'_> {
        let apps = self.index.get(property);
        apps.into_iter().flat_map(SharedMap::keys)
    }

    fn has_owner_left(&self) -> bool {
        !self
            .index
            .contains_key(&Property::Group(self.owner.clone()))
    }

    fn admits(&self, zone: &Zone) -> bool {
        let shared = Property::Shared {
            by: self.owner.clone(),
            with: zone.as_str().into(),
        };
        *zone == self.owner || self.index.contains_key(&shared)
    }

    fn tls(&self) -> Tls {
        let with_secret = Property::SecretTls(self.owner.clone());
        let apps = self.apps_with(&with_secret);
        let publications = apps.flat_map(|id| &self.apps[id]);
        let mut sites = publications.filter_map(Publication::site);
        if let Some(site) = sites.find(|site| matches!(site.tls, Tls::Secret(_))) {
            return site.tls.clone();
        }
        let automatic = Property::AutomaticTls(self.owner.clone());
        if self.index.contains_key(&automatic) {
            Tls::Automatic
        } else {
            Tls::Off
        }
    }

    fn terms(&self) -> Terms {
        // `Shared` is the first variant, so these properties sort before all others.
        let properties = self.index.keys();
        let shared = properties.take_while(|one| matches!(one, Property::Shared { .. }));
        Terms {
            owner: self.owner.clone(),
            tls: self.tls(),
            shared: shared.cloned().collect(),
        }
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

/// The publications of these apps, before and after their change.
fn publications_in(changes: &[AppDifference]) -> impl Iterator<Item = &Publication> {
    let versions = changes
        .iter()
        .flat_map(|app| app.before.iter().chain(&app.after));
    versions.flat_map(|version| &version.app.routing.published)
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
                apps: SharedMap::default(),
                index: SharedMap::default(),
            });
            domain.add(&app.id, publication);
        }
    }

    pub(super) fn rebuild_indices(&mut self) {
        for domain in self.names.values_mut() {
            domain.index = SharedMap::default();
            let apps = domain.apps.clone();
            for (id, publications) in apps.iter() {
                for publication in publications {
                    domain.add_to_index(id, publication);
                }
            }
        }
    }

    /// The names that these apps publish before or after their change.
    fn names_in(changes: &[AppDifference]) -> BTreeSet<String> {
        publications_in(changes).map(Publication::name).collect()
    }

    /// The owner of each published name that these changes involve.
    pub fn owners_in(&self, changes: &[AppDifference]) -> Vec<(String, Zone)> {
        let names = Domains::names_in(changes).into_iter();
        let owned = names.filter_map(|name| Some((self.names.get(&name)?.owner.clone(), name)));
        owned.map(|(owner, name)| (name, owner)).collect()
    }

    /// Whether an app publishes exactly this name.
    pub fn has(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Applies changes of apps, and stores the owners.
    pub fn apply(&mut self, changes: &[AppDifference], writes: &mut Writes) -> Reach {
        let names = Domains::names_in(changes);
        if names.is_empty() {
            return Reach::Nobody;
        }
        let terms = |domains: &Domains, name: &String| domains.names.get(name).map(Domain::terms);
        let before = Vec::from_iter(names.iter().map(|name| terms(self, name)));
        self.change(changes, &names, writes);
        for (name, before) in names.iter().zip(before) {
            // A name that is new or gone has no other apps.
            if let (Some(before), Some(after)) = (before, terms(self, name))
                && before != after
            {
                return Reach::OtherApps;
            }
        }
        if self.has_rival(changes) {
            Reach::OtherApps
        } else {
            Reach::ChangedApps
        }
    }

    /// Whether another app publishes an address that these apps have before or after their change.
    fn has_rival(&self, changes: &[AppDifference]) -> bool {
        let changed: BTreeSet<&PathId> = changes.iter().map(|app| &app.id).collect();
        publications_in(changes).any(|publication| {
            let Some(domain) = self.names.get(&publication.name()) else {
                return false;
            };
            let address = Property::Address(publication.address().into());
            domain.apps_with(&address).any(|id| !changed.contains(id))
        })
    }

    /// `names` are those that the apps publish before or after their change.
    fn change(&mut self, changes: &[AppDifference], names: &BTreeSet<String>, writes: &mut Writes) {
        let mut new_names = names.clone();
        new_names.retain(|name| !self.names.contains_key(name));
        for change in changes {
            let before = change.before.iter();
            for publication in before.flat_map(|version| &version.app.routing.published) {
                if let Some(domain) = self.names.get_mut(&publication.name()) {
                    domain.remove(&change.id);
                }
            }
            if let Some(after) = &change.after {
                self.add(&after.app);
            }
        }
        for name in names {
            let Some(domain) = self.names.get(name) else {
                continue;
            };
            let Some(first) = domain.apps.keys().next() else {
                self.names.remove(name);
                writes.delete(key(DOMAIN, name));
                continue;
            };
            let mut owner = domain.owner.clone();
            let has_owner_left = domain.has_owner_left();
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
    }

    /// The publications that `changes` would add although they conflict with another app. Each
    /// comes with its app, its index in `publish`, and the explanation.
    pub fn refusals(&self, changes: &[AppDifference]) -> Vec<(PathId, usize, String)> {
        // Try the changes on a copy of only the names that they involve.
        let mut trial = Domains::default();
        let names = Domains::names_in(changes);
        for name in &names {
            for name in wildcard_of(name).into_iter().chain([name.clone()]) {
                if let Some(domain) = self.names.get(&name) {
                    trial.names.insert(name, domain.clone());
                }
            }
        }
        trial.change(changes, &names, &mut Writes::default());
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
        let address = Property::Address(publication.address().into());
        let mut apps = Vec::new();
        if let Some(domain) = self.names.get(&publication.name()) {
            let all = domain.apps_with(&address);
            apps.extend(all.filter(|id| domain.admits(&Zone::of_app(id.as_str()))));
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
        self.names.get(name).map_or(Tls::Off, Domain::tls)
    }

    /// The domains that get automatic certificates.
    pub fn automatic(&self) -> impl Iterator<Item = &String> {
        let all = self.names.iter();
        let automatic = all.filter(|(_, domain)| domain.tls() == Tls::Automatic);
        automatic.map(|(name, _)| name)
    }

    /// The apps that publish anything.
    pub fn apps(&self) -> BTreeSet<&PathId> {
        self.names
            .values()
            .flat_map(|domain| domain.apps.keys())
            .collect()
    }
}
