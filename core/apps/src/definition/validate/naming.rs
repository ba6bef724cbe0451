//! The rules for `stableIdentity`, `aliases` and `segments`.

use super::Rules;
use crate::definition::naming::NAME_BYTES_MAX;
use crate::definition::{UnreachableStrategy, UpgradeStrategy};
use alloc::format;
use tepui_network::Segments;

/// Each change of such an app visits all of its instances.
const INSTANCES_MAX: u32 = 1_000;
const ALIASES_MAX: usize = 32;
const ALIAS_BYTES_MAX: usize = 63;

fn is_alias(name: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_allowed);
    name.len() <= ALIAS_BYTES_MAX && name.split('.').all(is_label)
}

impl Rules<'_> {
    pub(super) fn naming(&mut self) {
        self.aliases();
        self.segments();
        if self.app.naming.has_identity {
            self.stable_identity();
        }
    }

    fn aliases(&mut self) {
        let aliases = &self.app.naming.aliases;
        self.require(
            aliases.is_empty() || self.app.network.is_cluster(),
            "/aliases",
            "requires the cluster network: add `networks: [{mode: container}]`",
        );
        if !self.at_most(aliases.len(), ALIASES_MAX, "/aliases") {
            return;
        }
        for alias in aliases {
            let is_address = alias
                .bytes()
                .all(|byte| byte.is_ascii_digit() || byte == b'.');
            let is_reserved = alias == "localhost" || alias.contains(tepui_network::SUFFIX);
            let message = if !is_alias(alias) || is_address {
                format!(
                    "{alias:?} is not a valid name: use up to {ALIAS_BYTES_MAX} lower-case \
                     letters, digits, hyphens, underscores and dots"
                )
            } else if is_reserved {
                format!("{alias} is reserved: choose another name")
            } else {
                continue;
            };
            self.require(false, "/aliases", &message);
        }
    }

    fn segments(&mut self) {
        let names = &self.app.naming.segments.0;
        self.require(
            names.is_empty() || self.app.network.is_cluster(),
            "/segments",
            "requires the cluster network: add `networks: [{mode: container}]`",
        );
        if !self.at_most(names.len(), Segments::COUNT_MAX, "/segments") {
            return;
        }
        if !names.iter().all(|name| Segments::is_name(name)) {
            let message = format!(
                "has an invalid name: use 1 to {} letters, digits, hyphens, underscores and dots",
                Segments::NAME_BYTES_MAX
            );
            self.require(false, "/segments", &message);
        }
    }

    fn stable_identity(&mut self) {
        let app = self.app;
        let name = app.short_name();
        self.require(
            name.len() <= NAME_BYTES_MAX && !name.contains('.'),
            "/id",
            &format!(
                "must end in a name of up to {NAME_BYTES_MAX} characters without dots, because \
                 stableIdentity uses it in host names"
            ),
        );
        self.require(
            app.most_instances() <= INSTANCES_MAX,
            "/instances",
            &format!("must be at most {INSTANCES_MAX} with stableIdentity"),
        );
        self.require(
            !app.every_agent,
            "/stableIdentity",
            "cannot be used by an app on every agent",
        );
        self.require(
            app.upgrade == UpgradeStrategy::ONE_AT_A_TIME,
            "/upgradeStrategy",
            "must have minimumHealthCapacity 1 and maximumOverCapacity 0 with stableIdentity, \
             which replaces one instance at a time",
        );
        self.require(
            app.unreachable == UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "must be \"disabled\" with stableIdentity, because an unreachable instance may still \
             be running",
        );
        self.require(
            !app.has_own_hostname(),
            "/stableIdentity",
            "gives each instance a host name of its own: remove hostname",
        );
    }
}
