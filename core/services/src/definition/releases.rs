//! The settings of an app that an earlier release cannot store or follow.

use super::{App, HealthCheck};
use alloc::vec::Vec;
use tepui_workload::Defaults;

impl App {
    /// The names of the settings that this app uses, and that release 0.3.0 would drop or ignore.
    #[must_use]
    pub fn settings_of_0_4(&self, defaults: Defaults) -> Vec<&'static str> {
        let members = self.pod.iter().flat_map(|pod| &pod.containers);
        let own = self.container.iter().map(|container| &container.options);
        let mut options = own.chain(members.map(|member| &member.options));
        let mut members = self.pod.iter().flat_map(|pod| &pod.containers);
        let has_image = self.image().is_some() || members.any(|member| member.image.is_some());
        let has_arguments = |check: &HealthCheck| !check.arguments.is_empty();
        let settings = [
            (
                "options of its container, such as command or workdir",
                options.any(|options| !options.is_empty()),
            ),
            (
                "the image's own health check",
                self.health_checks.iter().any(|check| check.is_of_image),
            ),
            (
                "a health check without a shell",
                self.pod.is_none() && self.health_checks.iter().any(has_arguments),
            ),
            ("stableIdentity", self.naming.has_identity),
            ("aliases", !self.naming.aliases.is_empty()),
            (
                "redirect",
                self.routing.sites().any(|site| site.redirect.is_some()),
            ),
            (
                "stripPrefix",
                self.routing.sites().any(|site| site.strips_prefix),
            ),
            ("an internal port", self.has_internal_port()),
            (
                "a volume that starts with its image's files",
                defaults.has_0_4() && self.is_resident() && has_image,
            ),
        ];
        let used = settings.into_iter().filter(|(_, is_used)| *is_used);
        used.map(|(name, _)| name).collect()
    }

    /// Whether any of the app's mapped ports admits only the cluster's hosts.
    pub(crate) fn has_internal_port(&self) -> bool {
        self.ports.iter().any(|port| port.is_internal)
    }
}
