//! The privileges that containers may have: capabilities and seccomp filters.

use super::claims::{Ability, Missing};
use super::isolation::{Isolation, Isolator};
use std::fs;
use std::path::Path;
use tepui_isolation::launch::Part;
use tepui_isolation::spec::{Capabilities, ContainerSpec, DockerProfile, IdMap, Seccomp};

/// The host IDs that image users map to. They are above all ranges that distributions assign to
/// users, containers and services.
pub(super) const IDS: IdMap = IdMap {
    first: 2_000_000_000,
    count: tepui_images::ID_COUNT,
};

/// The capabilities that are safe for a task on the host, because they give it no power over other
/// users. `NET_RAW` is not among them: with it, a task could read all of the host's traffic.
const HARMLESS: [&str; 1] = ["NET_BIND_SERVICE"];

impl Isolation {
    /// The container features that this agent lacks. `images` is the reason why it cannot run
    /// images, if any.
    #[must_use]
    pub fn abilities(&self, images: Option<String>) -> Missing {
        let support = self.support();
        let parts = [
            (Ability::Volumes, Part::Mounts),
            (Ability::Capabilities, Part::Users),
            (Ability::SharedMemory, Part::Ipc),
            (Ability::SharedMemory, Part::Mounts),
            (Ability::HostNames, Part::HostNames),
            (Ability::Seccomp, Part::Seccomp),
        ];
        let parts = parts.into_iter();
        let mut missing: Missing = parts
            .filter_map(|(ability, part)| Some((ability, support.of(part).err()?.to_string())))
            .collect();
        if !self.has(Isolator::NoNewPrivileges) && !self.trusts_tasks() {
            // Volumes require `no_new_privileges`. Otherwise a task could mount its own volume at
            // /etc, and become root through a program such as `sudo`.
            let reason = String::from("it needs no_new_privileges, see --no_isolation");
            missing.entry(Ability::Volumes).or_insert(reason);
        }
        missing.extend(images.map(|reason| (Ability::Images, reason)));
        let texts = [
            (
                Ability::Volumes,
                "Volumes in ContainerInfo is not supported",
            ),
            (Ability::Images, "Container root filesystems not supported"),
        ];
        for (ability, text) in texts {
            if let Some(reason) = missing.get_mut(&ability) {
                *reason = format!("{text}: {reason}");
            }
        }
        if !self.trusts_tasks() {
            let reason = "only an agent with --task_users=root allows this";
            missing.insert(Ability::Trust, String::from(reason));
        }
        missing
    }

    /// Applies the restrictions for a container that has an image: limits root's privileges, and
    /// sets the seccomp filter and the allowed devices.
    pub(super) fn confine_image(&self, spec: &mut ContainerSpec) {
        self.limit_root(spec);
        spec.seccomp = self.image_filter();
        spec.devices = self.device_files().to_vec();
    }

    /// Checks that a container may have these capabilities. If the container has an image,
    /// `of_image` holds the capabilities that its root user has by default.
    pub(super) fn allow_capabilities(
        &self,
        names: &[&str],
        of_image: Option<Capabilities>,
    ) -> Result<(), String> {
        let is_allowed =
            |name: &&str| HARMLESS.contains(name) || of_image.is_some_and(|usual| usual.has(name));
        if self.trusts_tasks() || names.iter().all(is_allowed) {
            return Ok(());
        }
        let allowed = match of_image {
            Some(usual) if usual == Capabilities::docker() => {
                String::from("those of Docker's containers")
            }
            Some(_) => String::from("those of Docker's containers but MKNOD, NET_RAW and SETFCAP"),
            None => format!("'{}'", HARMLESS.join(", ")),
        };
        let names = names.join(", ");
        Err(format!(
            "Requested capabilities '{names}', but only {allowed} are allowed"
        ))
    }

    /// Loads the seccomp filter from the profile file `name` in `--seccomp_config_dir`.
    pub(super) fn seccomp_profile(
        &self,
        name: &str,
        capabilities: Option<Capabilities>,
    ) -> Result<Seccomp, String> {
        let directory = self.seccomp_directory().ok_or_else(|| {
            format!("there is no Seccomp profile '{name}': this agent has no --seccomp_config_dir")
        })?;
        let is_name = Path::new(name).file_name().is_some_and(|own| own == name);
        let path = directory.join(name);
        let text = match is_name {
            true => fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?,
            false => {
                return Err(format!(
                    "'{name}' is not a valid name for a Seccomp profile"
                ));
            }
        };
        DockerProfile::parse(&text)
            .and_then(|profile| profile.compile(capabilities))
            .map_err(|error| error.to_string())
    }
}
