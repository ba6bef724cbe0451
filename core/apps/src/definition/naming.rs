//! The names of an app and of its instances.

use super::App;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use tepui_network::{SUFFIX, Segments, Zone, split_instance_name};

/// The longest part of a host name that comes from the app's id. With a hyphen and a number, it
/// still fits a DNS label.
pub(super) const NAME_BYTES_MAX: usize = 55;

/// The names that an app has besides its id. Tasks see them, so changing them replaces the tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Naming {
    /// Whether each instance has a number, and names with that number (`stableIdentity`).
    /// Requires [`super::UpgradeStrategy::ONE_AT_A_TIME`] and
    /// [`super::UnreachableStrategy::Disabled`].
    pub has_identity: bool,
    /// Further DNS names within the app's top-level group (`aliases`).
    pub aliases: BTreeSet<String>,
    /// The parts of its top-level group that the app can reach, and resolve (`segments`).
    #[serde(default)]
    pub segments: Segments,
}

impl App {
    /// The last part of the id.
    pub(crate) fn short_name(&self) -> &str {
        self.id.parts().next_back().unwrap_or_default()
    }

    /// The host name of the instance with this number, such as `db-0`.
    #[must_use]
    pub fn instance_name(&self, number: u32) -> String {
        let mut name = self.short_name().replace('.', "-");
        name.truncate(NAME_BYTES_MAX);
        format!("{name}-{number}")
    }

    /// The DNS name of the instance with this number, such as `db-0.shop.tepui.internal`. `None`
    /// if the app is not on the cluster network.
    #[must_use]
    pub fn instance_dns_name(&self, number: u32) -> Option<String> {
        if !self.network.is_cluster() {
            return None;
        }
        let mut name = self.instance_name(number);
        for group in self.id.parts().rev().skip(1) {
            name = format!("{name}.{group}");
        }
        Some(format!("{name}.{SUFFIX}"))
    }

    /// Whether the user has chosen the host name of the app's containers.
    pub(crate) fn has_own_hostname(&self) -> bool {
        let mut members = self.pod.iter().flat_map(|pod| &pod.containers);
        if members.any(|member| member.options.hostname.is_some()) {
            return true;
        }
        self.container.as_ref().is_some_and(|container| {
            let mut parameters = container.parameters.iter();
            container.options.hostname.is_some() || parameters.any(|(key, _)| key == "hostname")
        })
    }

    /// Whether a task always stops before its replacement starts.
    #[must_use]
    pub fn is_replaced_in_place(&self) -> bool {
        self.every_agent
            || self.is_resident()
            || self.naming.has_identity
            || self.stops_first_for_mounts()
    }

    /// The app's DNS name, and the full forms of its aliases.
    pub(crate) fn full_names(&self) -> impl Iterator<Item = String> {
        let zone = Zone::of_app(self.id.as_str());
        let aliases = self.naming.aliases.iter();
        let aliases = aliases.map(move |alias| zone.full_name(alias));
        aliases.chain([self.id.reversed()])
    }

    /// Returns a full DNS name that this app and `other` would both have, because of an alias or
    /// an identity. Both must be in the same zone.
    pub(crate) fn name_shared_with(&self, other: &App) -> Option<String> {
        self.name_taken_by(other)
            .or_else(|| other.name_taken_by(self))
    }

    /// Returns a name of this app that is an alias of `other`, or the name of one of its instances.
    fn name_taken_by(&self, other: &App) -> Option<String> {
        let zone = Zone::of_app(self.id.as_str());
        let aliases = other.naming.aliases.iter();
        let taken = BTreeSet::from_iter(aliases.map(|alias| zone.full_name(alias)));
        let is_of_instance = |name: &str| {
            other.naming.has_identity
                && split_instance_name(name).is_some_and(|(app, _)| app == other.id.reversed())
        };
        let mut own = self.full_names();
        own.find(|name| taken.contains(name) || is_of_instance(name))
    }
}
