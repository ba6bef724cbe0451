//! Creates the sandboxes of executors and tasks, with their volumes and files.

use super::Containers;
use super::claims;
use super::disk::room::Room;
use super::docker;
use super::environment;
use super::fetcher::Fetch;
use super::kind::{Kind, Program, nested_id};
use super::privileges::IDS;
use super::sandbox::{create_inner, inner_path, make_passable};
use super::start::image_of;
use super::stop::Stop;
use super::tombstone;
use super::user::User;
use super::volumes;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tepui_core::agent::ContainerLaunch;
use tepui_core::model::TaskInfo;
use tepui_mesos::v1::command_info::Uri;

/// The sandbox and the user of a container that has been prepared, so that its first process can be
/// started.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) sandbox: PathBuf,
    pub(super) user: Arc<User>,
}

impl Containers {
    /// Creates the sandbox of an executor or of a command task.
    pub(super) fn make(
        &self,
        launch: &ContainerLaunch,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<Prepared, String> {
        let settings = self.settings();
        self.check(kind)?;
        let has_image = image_of(kind.container.as_ref()).is_some();
        let is_docker = docker::is_asked(kind.container.as_ref());
        // The built-in task group executor has no process, so its user does not matter.
        let user = match kind.program {
            Program::Groups => User::default(),
            // Accept any user for a Docker task, because Docker Engine itself confines the users of
            // its containers.
            _ if is_docker => match User::named(Some(&launch.user)) {
                // The task's files are fetched with this user's permissions, so replace root with
                // an unprivileged id.
                Ok(user) if user.is_root() && !settings.isolation.trusts_tasks() => {
                    User::numbered(IDS.first)
                }
                // The command specifies its own user, which only has to exist in the image. Use an
                // unprivileged id on the host.
                Err(_) if kind.command.as_ref().is_some_and(|own| own.user.is_some()) => {
                    User::numbered(IDS.first)
                }
                user => user?,
            },
            _ => {
                let name = self.user_name(&launch.executor.command, &launch.user);
                self.owner(has_image, Some(name))?
            }
        };
        let sandbox = settings
            .work_dir
            .create_sandbox(launch)
            .map_err(|error| format!("cannot create the sandbox: {error}"))?;
        self.store_owners(launch.container_id.as_str(), &sandbox);
        let resources = match kind.program {
            // This sandbox contains the sandboxes of the executor's tasks, with their volumes. The
            // tasks may run as different users, so all users must be able to traverse it.
            Program::Groups => {
                make_passable(&sandbox)
                    .map_err(|error| format!("cannot open the sandbox to tasks: {error}"))?;
                &launch.executor.resources
            }
            _ => {
                user.give(&sandbox)?;
                &launch.resources
            }
        };
        let mut options = kind.container.iter().flat_map(|info| &info.volume_options);
        if options.any(|options| options.seed_from_image == Some(true)) {
            volumes::request_seeds(&settings.volumes, resources)?;
        }
        if !has_image && !is_docker {
            volumes::link(&settings.volumes, &sandbox, resources, &user)?;
        }
        let prepared = Prepared {
            sandbox,
            user: Arc::new(user),
        };
        self.fetch(
            &prepared.sandbox,
            &prepared.user,
            Some(launch),
            &kind.uris,
            stop,
        )?;
        Ok(prepared)
    }

    /// Whether the container needs to pull an image or to fetch files before it starts.
    pub(super) fn must_fetch(&self, kind: &Kind) -> bool {
        let image = image_of(kind.container.as_ref());
        let is_stored = image.is_none_or(|image| self.settings().roots.is_stored(image));
        !kind.uris.is_empty() || !is_stored
    }

    /// Checks that the agent can do what a container asks for.
    fn check(&self, kind: &Kind) -> Result<(), String> {
        if let Some(problem) = &kind.unreadable {
            return Err(problem.clone());
        }
        // Reject a hostname for the built-in task group executor. Like the other fields of the
        // description, it applies to the executor's process, and this executor has none.
        let has_name = kind
            .container
            .as_ref()
            .is_some_and(|info| info.hostname.is_some());
        if has_name && matches!(kind.program, Program::Groups) {
            return Err(String::from(
                "container.hostname: the executor for groups has none, set it for its tasks",
            ));
        }
        if (kind.container.iter()).any(|info| !info.named_volumes.is_empty()) {
            return Err(format!("container.named_volumes: {}", claims::ONLY_TASKS));
        }
        let missing = &self.settings().missing;
        // Docker Engine supports a different set of features.
        let info = kind
            .container
            .as_ref()
            .filter(|info| !docker::is_asked(Some(info)));
        claims::check(missing, info, kind.command.as_ref())
    }

    /// The owner of a sandbox: the user of its program or, for a container with an image, the
    /// image's root user.
    pub(super) fn owner(&self, has_image: bool, name: Option<&str>) -> Result<User, String> {
        match has_image {
            true => Ok(User::numbered(IDS.first)),
            false => self.settings().isolation.user(name),
        }
    }

    /// Creates the sandbox of one task in a group, inside its executor's sandbox. As in Mesos, it
    /// is `containers/<id>`, and the symlink `tasks/<task id>` points to it.
    pub(super) fn make_inner(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<Prepared, String> {
        self.check(kind)?;
        let settings = self.settings();
        let has_image = image_of(kind.container.as_ref()).is_some();
        let info = task.command.as_ref();
        let name = info.and_then(|info| info.user.as_deref());
        let user = self.owner(has_image, name.or(Some(&launch.user)))?;
        let failed = |error: io::Error| format!("cannot create the task's sandbox: {error}");
        let around = settings.work_dir.sandbox(launch);
        let id = nested_id(&launch.container_id, &task.task_id);
        let opened = File::open(&around).map_err(failed)?;
        let inner = create_inner(&opened.into(), &id, &user)?;
        tombstone::clear(&inner);
        let tasks = around.join("tasks");
        fs::create_dir_all(&tasks).map_err(failed)?;
        let link = tasks.join(task.task_id.as_str());
        match symlink(Path::new("../containers").join(&id), link) {
            // The link already exists if a previous agent stopped while launching the task.
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(failed(error));
            }
            _ => {}
        }
        let sandbox = inner_path(&around, &id);
        if !has_image {
            volumes::link(&settings.volumes, &sandbox, &task.resources, &user)?;
        }
        let prepared = Prepared {
            sandbox,
            user: Arc::new(user),
        };
        self.fetch(
            &prepared.sandbox,
            &prepared.user,
            Some(launch),
            &kind.uris,
            stop,
        )?;
        Ok(prepared)
    }

    /// Fetches files into a sandbox, within the disk quota of `launch`. Blocks.
    pub(super) fn fetch(
        &self,
        sandbox: &Path,
        user: &Arc<User>,
        launch: Option<&ContainerLaunch>,
        uris: &[Uri],
        stop: &Stop,
    ) -> Result<(), String> {
        if uris.is_empty() {
            return Ok(());
        }
        let settings = self.settings();
        let info = settings.history.lock().info.clone();
        let disks = info.map(|info| volumes::directories(&info.resources));
        let fetch = Fetch {
            fetcher: Arc::clone(&settings.fetcher),
            isolation: Arc::clone(&settings.isolation),
            reaper: self.reaper(),
            run_dir: settings.run_dir.clone(),
            sandbox: sandbox.to_owned(),
            work_dir: settings.work_dir.root().to_owned(),
            volumes: disks.unwrap_or_default(),
            user: Arc::clone(user),
            room: Room {
                sandbox: sandbox.to_owned(),
                policy: settings.disk_policy,
                quota_bytes: launch.and_then(|launch| self.sandbox_quota(launch)),
            },
            may_reach_metadata: launch
                .is_some_and(|launch| self.may_reach_metadata(launch.container_id.as_str())),
            stop: stop.clone(),
        };
        let fetched = fetch.fetch(uris);
        settings.history.lock().counts.count_fetch(fetched.is_ok());
        fetched
    }

    /// The environment of a container of an executor, without the variables of its command.
    #[must_use]
    pub fn variables(&self, launch: &ContainerLaunch, sandbox: &Path) -> Vec<(String, String)> {
        let settings = self.settings();
        let own = environment::of_executor(launch, settings, sandbox)
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        settings.variables.iter().cloned().chain(own).collect()
    }
}
