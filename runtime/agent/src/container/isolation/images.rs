//! Decides whether the agent can run images, and which host user their root maps to.

use super::{Isolation, Isolator};
use crate::container::privileges::IDS;
use rustix::thread::CapabilitySet;
use std::fs;
use tepui_isolation::launch::Part;
use tepui_isolation::spec::{Capabilities, ContainerSpec};

impl Isolation {
    /// Checks that the host can run images, with as much protection as the operator requires.
    ///
    /// # Errors
    /// The error names the missing feature, and the flag that allows running images without it.
    pub(crate) fn allows_images(&self) -> Result<(), String> {
        self.support
            .of(Part::Overlay)
            .map_err(|error| error.to_string())?;
        self.support
            .of(Part::Users)
            .map_err(|error| error.to_string())?;
        // If tasks may run as root anyway, a user namespace adds no protection.
        if self.trusts_tasks() || self.options.off.contains(&Isolator::UserNamespace) {
            return Ok(());
        }
        self.support.of(Part::IdMaps).map_err(|why| {
            format!(
                "{why}. So root in an image would be root of this host, with fewer capabilities, \
                 as in Docker Engine. To accept that, start the agent with \
                 --no_isolation=user_namespace"
            )
        })
    }

    /// Restricts the root user of a container that runs from an image, by setting the user ids and
    /// capabilities in `spec`.
    pub(in crate::container) fn limit_root(&self, spec: &mut ContainerSpec) {
        set_root(spec, self.has(Isolator::UserNamespace));
    }

    /// Sets up a program that is started inside the running container of process `pid`, so that it
    /// has the same root user as that container. The container may have been started by an agent
    /// with different flags.
    pub(in crate::container) fn follow_root(&self, spec: &mut ContainerSpec, pid: u32) {
        // Check first that the process has dropped its capabilities. It does so only after entering
        // its user namespace at the end of the container's setup, so until then its namespace is
        // not final.
        if !has_dropped_capabilities(pid).unwrap_or(false) {
            return self.limit_root(spec);
        }
        let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/user")).ok();
        set_root(spec, namespace(&pid.to_string()) != namespace("self"));
    }
}

fn has_dropped_capabilities(pid: u32) -> Option<bool> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let mut lines = status.lines();
    let bits = lines.find_map(|line| line.strip_prefix("CapBnd:"))?;
    let bits = u64::from_str_radix(bits.trim(), 16).ok()?;
    Some(bits & CapabilitySet::SYS_ADMIN.bits() == 0)
}

fn set_root(spec: &mut ContainerSpec, is_mapped: bool) {
    spec.id_map = is_mapped.then_some(IDS);
    spec.capabilities = Some(match is_mapped {
        true => Capabilities::docker(),
        false => Capabilities::docker_on_host(),
    });
}
