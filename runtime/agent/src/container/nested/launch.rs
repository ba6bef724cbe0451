//! Starts nested and standalone containers, and programs that clients run in the containers of
//! tasks.

use super::{LaunchRequest, Nested, Started};
use crate::container::claims;
use crate::container::directory::path_of;
use crate::container::end::Watched;
use crate::container::pid_file::PidFile;
use crate::container::sandbox::{create_inner, inner_path, open_output};
use crate::container::session::Session;
use crate::container::start::{Order, Outer, Streams, image_of};
use crate::container::stop::DESTROYED;
use crate::container::user::User;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;
use tepui_core::ids::ContainerId;
use tepui_isolation::cgroup::Group;
use tepui_mesos::convert::task::command_to_core;
use tepui_mesos::v1;

const NOT_IN_DOCKER: &str = "the task runs in Docker Engine, which has no nested containers: run a \
                             program in the task's own container, as 'tepui exec' does";

/// The sandbox of a container that is being started.
struct Place {
    user: Arc<User>,
    sandbox: PathBuf,
    /// A safe path to the open sandbox, valid as long as this value exists.
    inside: PathBuf,
    _opened: OwnedFd,
}

impl Nested {
    /// The cgroup of the parent of the container `name`.
    fn outer_group(&self, name: &[String]) -> Option<Group> {
        let (_, around) = name.split_last()?;
        match self.entry(around) {
            Ok(entry) => entry.tree.group,
            Err(_) => {
                let executor = ContainerId::new(around.first()?).ok()?;
                self.containers.table().group(&executor)
            }
        }
    }

    /// The PID file of the parent of the container `name`. `None` for a standalone container, or if
    /// the parent is an executor without processes.
    fn around(&self, name: &[String]) -> Result<Option<PidFile>, String> {
        let [around @ .., _] = name else {
            return Ok(None);
        };
        let id = self.entry(around).ok().map(|entry| entry.id);
        let Some(id) = id.or_else(|| around.first().cloned()) else {
            return Ok(None);
        };
        PidFile::read(&self.containers.settings().run_dir.pid_file(&id))
    }

    /// Creates a container's sandbox. `has_root` is whether the container has its own root file
    /// system.
    fn prepare(&self, wanted: &LaunchRequest, has_root: bool) -> Result<Place, String> {
        let settings = self.containers.settings();
        let own = wanted.name.last().ok_or("it has no name")?;
        let around = wanted.around.as_deref().unwrap_or(settings.work_dir.root());
        let name = wanted.command.user.as_deref().or(Some(&wanted.user));
        let user = Arc::new(self.containers.owner(has_root, name)?);
        let opened = settings
            .work_dir
            .enter(around)
            .map_err(|error| format!("cannot open {}: {error}", around.display()))?;
        let opened = create_inner(&opened, own, &user)?;
        // Tasks in the parent containers can replace the directories on the path to the sandbox at
        // any time, so use the directory that is already open.
        let sandbox = inner_path(around, own);
        let inside = path_of(&opened);

        self.containers
            .fetch(&inside, &user, None, &wanted.command.uris, &wanted.stop)?;
        if wanted.stop.is_requested() {
            return Err(String::from(DESTROYED));
        }
        Ok(Place {
            user,
            sandbox,
            inside,
            _opened: opened,
        })
    }

    pub(super) fn start(&self, wanted: &LaunchRequest) -> Result<Started, String> {
        let settings = self.containers.settings();
        let container = wanted.container.as_ref();
        claims::check(&settings.missing, container, Some(&wanted.command))?;
        let info = command_to_core(&wanted.command);
        let outer = self.around(&wanted.name)?;
        let in_docker = outer
            .as_ref()
            .is_some_and(|file| file.fields.common.is_docker);
        let visited = if is_visit(wanted) { outer } else { None };
        if in_docker && visited.is_none() {
            return Err(String::from(NOT_IN_DOCKER));
        }
        let is_inside = visited
            .as_ref()
            .is_some_and(|file| file.fields.common.has_root);
        let place = self.prepare(wanted, image_of(container).is_some() || is_inside)?;
        let id = token();
        if in_docker {
            return self
                .containers
                .visit_docker(wanted, &id, &info, place.sandbox);
        }
        let (mut session, streams) = streams(wanted, &place.inside, &place.user)?;
        let outer = self.outer_group(&wanted.name);
        let outermost = if wanted.around.is_some() {
            wanted.name.first()
        } else {
            None
        };
        let network = outermost.and_then(|id| self.containers.network_of(id));
        let order = Order {
            id: &id,
            name: wanted.name.clone(),
            outer: Outer {
                group: outer.as_ref(),
                network: network.as_deref(),
                sandbox: wanted.around.as_deref(),
                volumes: None,
                member: None,
            },
            share: wanted.share.as_ref(),
            volumes: None,
            named_volumes: &[],
            outlives_agent: false,
            grace: None,
            container,
            command: &info,
            as_docker: false,
            user: &place.user,
            variables: settings.variables.clone(),
            fixed: vec![("MESOS_SANDBOX", place.sandbox.display().to_string())],
            sandbox: &place.sandbox,
            inside: &place.inside,
            visits: visited.as_ref(),
            stop: &wanted.stop,
        };
        let begun = self.containers.start(&order, streams)?;
        if let Some(terminal) = begun.terminal {
            session = Some(Session::of_terminal(terminal)?);
        }
        Ok(Started {
            id,
            sandbox: place.sandbox,
            tree: begun.tree,
            outer,
            session,
            share: wanted.share.clone(),
            is_task: false,
            watched: Watched::Child(begun.child),
        })
    }
}

/// Whether a session joins its parent container. A session that requests its own image, volumes or
/// other settings gets a separate container.
fn is_visit(wanted: &LaunchRequest) -> bool {
    let rest = wanted.container.as_ref().map(|info| v1::ContainerInfo {
        r#type: None,
        mesos: info.mesos.clone().filter(|mesos| mesos.image.is_some()),
        tty_info: None,
        ..info.clone()
    });
    wanted.session && rest.is_none_or(|rest| rest == v1::ContainerInfo::default())
}

/// Generates a container id that is unique on this host. The container's name is not enough,
/// because containers of two agents may have the same name.
pub(in crate::container) fn token() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let nanos = now.unwrap_or_default().as_nanos();
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    format!("nested-{}-{nanos:x}-{number}", std::process::id())
}

/// Opens a container's input and output. They go through the agent if the request asks for a
/// session. Otherwise the output goes to files in the sandbox.
fn streams(
    wanted: &LaunchRequest,
    sandbox: &Path,
    user: &User,
) -> Result<(Option<Session>, Streams), String> {
    if wanted.session {
        let (session, streams) = Session::open()?;
        return Ok((Some(session), streams));
    }
    let output = |name| open_output(&sandbox.join(name), user);
    let files = Streams::to_files(output("stdout")?, output("stderr")?);
    Ok((None, files))
}
