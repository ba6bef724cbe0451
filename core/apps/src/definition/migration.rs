//! Migrates the definitions that release 0.4.0 or an earlier one has stored.
//!
//! An entry is migrated each time that it is decoded, and is never written again for that purpose.
//! So there is no state in between, in which a leader could fail.

use super::{App, Definition};
use alloc::sync::Arc;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{ContainerKind, Conventions};

/// Release 0.4.0 stored some apps with a file from a secret that cannot exist, under this alias.
const GUARD_ALIAS: &str = "tepui-named-volumes";

impl Definition {
    /// Decodes a stored definition. `earlier` is [`crate::Config::earlier_conventions`].
    pub(crate) fn of_entry(
        bytes: &[u8],
        earlier: Conventions,
    ) -> Result<Arc<Definition>, DecodeError> {
        let mut definition: Definition = wire::decode(bytes)?;
        if wire::is_up_to_0_4(bytes) {
            let app = Arc::make_mut(&mut definition.app);
            app.remove_guard();
            if earlier == Conventions::Mesos {
                app.keep_conventions_of_mesos();
            }
        }
        Ok(Arc::new(definition))
    }
}

impl App {
    /// The guard stays if release 0.3.0 has stored the app again, and so has dropped its mounts,
    /// its sealed values or its being a step. Such an app must not start.
    fn remove_guard(&mut self) {
        let is_sealed = (self.container.iter()).any(|own| own.options.sealed.is_some());
        if self.has_mounts() || self.is_step() || is_sealed {
            self.secrets.sources.remove(GUARD_ALIAS);
            self.secrets.files.retain(|(_, alias)| alias != GUARD_ALIAS);
        }
    }

    fn keep_conventions_of_mesos(&mut self) {
        let mut members = self.pod.iter().flat_map(|pod| &pod.containers);
        let has_image = self.image().is_some() || members.any(|member| member.image.is_some());
        if !has_image && !self.network.is_cluster() {
            // Both conventions start the same task.
            return;
        }
        self.conventions = Some(Conventions::Mesos);
        // Docker Engine hides no mount, and the scheduler does not know whether it has run the app.
        let is_docker = |own: &tepui_workload::Container| own.kind == ContainerKind::Docker;
        if self.network.is_cluster() || !self.container.iter().any(is_docker) {
            self.drop_hidden_mounts(None);
        }
    }
}
