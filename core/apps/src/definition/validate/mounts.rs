//! The rules for named volumes, and for one app's mounts of them.

use super::container::VOLUME_MIB_MAX;
use super::{APP_BYTES_MAX, Rules};
use crate::Config;
use crate::api::Problem;
use crate::definition::{App, UnreachableStrategy};
use alloc::format;
use alloc::vec::Vec;
use tepui_core::wire;
use tepui_workload::{Operator, Port};

const PATH: &str = "/container/volumes";

impl App {
    /// Validates a named volume in its stored form.
    pub(crate) fn volume_problems(&self, config: &Config) -> Vec<Problem> {
        let mut rules = Rules {
            app: self,
            config,
            problems: Vec::new(),
        };
        let message = format!("The volume must not be larger than {APP_BYTES_MAX} bytes.");
        rules.require(wire::encoded_len(self) <= APP_BYTES_MAX, "/", &message);
        let message = format!("must be at most {VOLUME_MIB_MAX} MiB");
        rules.require(self.volume_mib() <= VOLUME_MIB_MAX, "/size", &message);
        let has_role = !config.role.is_any() || self.has_group_role;
        rules.require(has_role, "/", Problem::VOLUMES_NEED_ROLE);
        rules.backup();
        let has_command = self.backup.iter().any(crate::BackupPolicy::has_commands);
        let message = if has_command {
            "must name the app that runs the backup's commands"
        } else {
            "is only used with the backup's command, restoreCommand or test: remove it"
        };
        let has_app = self.backup_app().is_some();
        rules.require(has_command == has_app, "/backup/app", message);
        rules.problems
    }
}

impl Rules<'_> {
    pub(super) fn mounts(&mut self) {
        let app = self.app;
        let Some(container) = app.container.as_ref().filter(|_| app.has_mounts()) else {
            return;
        };
        if let Some(problem) = container.mount_problem() {
            return self.require(false, PATH, &problem);
        }
        let is_secret = |path: &str| app.secrets.files.iter().any(|(own, _)| own == path);
        self.require(
            !app.mounts()
                .iter()
                .any(|one| is_secret(&one.container_path)),
            PATH,
            "A named volume needs a path that no secret has.",
        );
        self.require(
            app.pod.is_none(),
            PATH,
            "A pod cannot mount named volumes: use apps, or volumes of the pod.",
        );
        self.require(
            !app.is_resident(),
            PATH,
            "An app cannot have both persistent volumes of its own and named volumes: make all of \
             them named volumes. `tepui volumes convert` does that for existing data.",
        );
        self.require(
            !app.every_agent,
            PATH,
            "An app on every agent cannot mount a named volume, which is on one host: use a \
             hostPath.",
        );
        self.require(
            app.custom_executor().is_none(),
            "/executor",
            "cannot be used with named volumes",
        );
        self.require(
            app.unreachable == UnreachableStrategy::Disabled,
            "/unreachableStrategy",
            "must be \"disabled\" with named volumes, because the app cannot run on another host",
        );
        self.instances_on_one_host();
    }

    fn instances_on_one_host(&mut self) {
        let app = self.app;
        let instances = app.most_instances();
        self.require(
            instances <= 1 || !app.is_only_writer(),
            "/instances",
            "must be 0 or 1, because the app writes to a named volume. If several instances can \
             write to it at once, set `concurrent: true` in the mount. If they only read, set \
             `readOnly: true`.",
        );
        self.require(
            instances <= 1 || Port::needed(&app.ports).iter().all(|port| *port == 0),
            "/instances",
            "must be 0 or 1, because the app has a fixed host port, and all instances run on the \
             host of its named volumes. To run several, use `publish` instead of that port.",
        );
        for (index, constraint) in app.constraints.iter().enumerate() {
            let most = match constraint.operator {
                Operator::Unique => Some(1),
                Operator::MaxPer => constraint.value.as_ref().and_then(|text| text.parse().ok()),
                _ => None,
            };
            self.require(
                most.is_none_or(|most: u32| instances <= most),
                &format!("/constraints({index})"),
                "needs several hosts, but all instances run on the host of the app's named \
                 volumes: remove it, or lower the number of instances",
            );
        }
    }
}
