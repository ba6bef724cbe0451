//! The settings of an app that an earlier release cannot store or follow.

use super::{App, Definition, HealthCheck};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::wire::{self, DecodeError};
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
            (
                "named volumes",
                self.has_mounts() || self.id.is_named_volume(),
            ),
            (
                "keepDaily, keepWeekly or keepMonthly",
                (self.backup.iter()).any(|one| one.calendar != crate::CalendarRetention::NONE),
            ),
            (
                "backup.restoreCommand or backup.test",
                (self.backup.iter()).any(crate::BackupPolicy::needs_scratch_task),
            ),
            (
                "step, restartPolicy or dependsOn",
                self.lifecycle != super::Lifecycle::default(),
            ),
            ("rollout.warmUp", self.rollout.warms_up),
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

    /// Whether release 0.3.0 would run the app without its data or variables, or repeat a step.
    pub(crate) fn needs_guard(&self) -> bool {
        let is_sealed = (self.container.iter()).any(|own| own.options.sealed.is_some());
        self.has_mounts() || self.is_step() || is_sealed
    }

    /// Whether any of the app's mapped ports admits only the cluster's hosts.
    pub(crate) fn has_internal_port(&self) -> bool {
        self.ports.iter().any(|port| port.is_internal)
    }
}

/// The alias of the secret that keeps release 0.3.0 from starting an app without its mounts.
pub(crate) const GUARD_ALIAS: &str = "tepui-named-volumes";
/// No secret can have a name that starts with a dot. Release 0.3.0 shows this one as the reason for
/// which the app waits.
const GUARD_SECRET: &str = ".named-volumes-need-tepui-0.4";

/// Like [`GUARD_SECRET`], for an app without mounts.
const OTHER_GUARD_SECRET: &str = ".this-app-needs-tepui-0.4";

impl Definition {
    /// Encodes the definition for its entry.
    ///
    /// Release 0.3.0 ignores mounts, steps and sealed values. So such an app gets a file from a
    /// secret that cannot exist. That release then leaves the app's tasks running but starts none,
    /// and rejects every change that would store the app again without replacing its container.
    pub(crate) fn to_entry(&self) -> Vec<u8> {
        if !self.app.needs_guard() {
            return wire::encode(self);
        }
        let secret = if self.app.has_mounts() {
            GUARD_SECRET
        } else {
            OTHER_GUARD_SECRET
        };
        let mut guarded = self.clone();
        let secrets = &mut Arc::make_mut(&mut guarded.app).secrets;
        secrets.sources.insert(GUARD_ALIAS.into(), secret.into());
        secrets.files.push((GUARD_ALIAS.into(), GUARD_ALIAS.into()));
        wire::encode(&guarded)
    }

    /// The reverse of [`Self::to_entry`]. If an earlier release has dropped the mounts, as in its
    /// exports, the secret stays, and the app still waits.
    pub(crate) fn of_entry(bytes: &[u8]) -> Result<Arc<Definition>, DecodeError> {
        let mut definition: Definition = wire::decode(bytes)?;
        if definition.app.needs_guard() {
            let secrets = &mut Arc::make_mut(&mut definition.app).secrets;
            secrets.sources.remove(GUARD_ALIAS);
            secrets.files.retain(|(_, alias)| alias != GUARD_ALIAS);
        }
        Ok(Arc::new(definition))
    }
}
