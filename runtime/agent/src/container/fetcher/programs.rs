//! Runs programs of the host as the sandbox's user.

use super::FILE_BYTES_MAX;
use super::sandbox::Fetch;
use crate::container::describe::OWN_SANDBOX;
use crate::container::nested::token;
use crate::container::reaper::ExitStatus;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::open_output;
use crate::container::share::Share;
use crate::container::start::wait;
use rustix::process::{Pid, Resource, Signal, getrlimit, kill_process};
use std::fs::File;
use std::mem::DropGuard;
use std::path::PathBuf;
use std::process::Stdio;
use std::slice;
use std::time::Duration;
use tepui_core::resources::{Resources, Role};
use tepui_isolation::cgroup::Group;
use tepui_isolation::launch::Part;
use tepui_isolation::spec::{Bind, ContainerSpec, Mount, Program, Rlimit};

/// The variables that `curl` inherits from the agent, in lower case.
const OF_CURL: [&str; 8] = [
    "http_proxy",
    "https_proxy",
    "ftp_proxy",
    "all_proxy",
    "no_proxy",
    "ssl_cert_file",
    "ssl_cert_dir",
    "curl_ca_bundle",
];

/// The variables that tell Hadoop's client where its files are.
const OF_HADOOP: [&str; 9] = [
    "JAVA_HOME",
    "HADOOP_HOME",
    "HADOOP_CONF_DIR",
    "HADOOP_CLASSPATH",
    "HADOOP_COMMON_HOME",
    "HADOOP_HDFS_HOME",
    "HADOOP_LIBEXEC_DIR",
    "HADOOP_OPTIONAL_TOOLS",
    "LD_LIBRARY_PATH",
];

/// Whether the download program `program` inherits the environment variable `name` from the agent.
/// Only selected variables are passed on, because they may contain passwords. `for_hadoop` are
/// those that the operator has listed.
fn inherits(program: &str, name: &str, for_hadoop: &[String]) -> bool {
    match program.rsplit('/').next() {
        _ if name == "PATH" => true,
        Some("curl") => OF_CURL.contains(&name.to_lowercase().as_str()),
        Some("hadoop") => OF_HADOOP.contains(&name) || for_hadoop.iter().any(|own| own == name),
        _ => false,
    }
}

/// Checks that a program is installed.
pub(super) fn require(program: &str) -> Result<(), String> {
    if program.contains('/') {
        // Skip the check for a program that is given as a path, because it is not looked up in
        // `PATH`.
        return Ok(());
    }
    let Some(paths) = std::env::var_os("PATH") else {
        // Without `PATH`, the default directories are searched when the program starts.
        return Ok(());
    };
    match std::env::split_paths(&paths).any(|directory| directory.join(program).is_file()) {
        true => Ok(()),
        false => Err(format!(
            "it needs the program '{program}', which is not in the agent's PATH: install it on \
             the host"
        )),
    }
}

/// The stdin and stdout of a program, and where it may write. By default its input is empty, and
/// its output is discarded.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub(super) input: Option<File>,
    /// The program's stdout. The sandbox's user becomes the owner of this file.
    pub(super) output: Option<File>,
    /// Whether the program may create or modify files only in the sandbox.
    pub(super) is_fenced: bool,
}

/// The resource limits of a fetcher program. They do not depend on the task, because a small task
/// may have large archives.
const RESOURCES: &str = "cpus:1;mem:512";

/// How long to wait for the processes of a fetcher program to exit.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// The cgroup of a program. Dropping it kills all processes in the cgroup.
struct Confined {
    run_dir: RunDir,
    id: String,
    group: Option<Group>,
}

impl Confined {
    fn new(fetch: &Fetch) -> Result<Confined, String> {
        let id = token();
        let root = fetch.isolation.cgroups_root();
        // Record the program, so that the next agent kills it if this agent dies.
        fetch.run_dir.announce(&id, root)?;
        let mut confined = Confined {
            run_dir: fetch.run_dir.clone(),
            id,
            group: None,
        };
        let resources = Resources::parse(RESOURCES, &Role::any());
        let share = Share::from(resources.expect("the constant is valid"));
        confined.group = fetch.isolation.group(&confined.id, None, Some(&share))?;
        if !fetch.may_reach_metadata {
            fetch.isolation.block_metadata(confined.group.as_ref())?;
        }
        Ok(confined)
    }
}

impl Drop for Confined {
    fn drop(&mut self) {
        let group = self.group.iter();
        let mut ended = group.map(|group| group.end(END_TIMEOUT).and_then(|()| group.remove()));
        match ended.find_map(Result::err) {
            // Only log the failure. The next agent process retries the cleanup.
            Some(error) => tracing::warn!("cannot clean up a fetcher program: {error}"),
            None => self.run_dir.forget(&self.id),
        }
    }
}

impl Fetch {
    /// Runs a program in the sandbox, and returns its exit status. Its stderr goes to the sandbox's
    /// `stderr`, as in Mesos.
    pub(super) async fn run(&self, arguments: &[&str], files: Files) -> Result<ExitStatus, String> {
        let program = arguments.first().copied().unwrap_or_default();
        let errors = open_output(&self.sandbox.join("stderr"), &self.user)?;
        require(program)?;
        let inherited = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            if !inherits(program, &name, &self.fetcher.options.hadoop_variables) {
                return None;
            }
            Some((name, value.into_string().ok()?))
        });
        // Limit the size of the files that the program writes. The agent's own limit may be lower,
        // and cannot be raised.
        let own = getrlimit(Resource::Fsize).current;
        let size = Some(own.unwrap_or(u64::MAX).min(FILE_BYTES_MAX));
        let confined = Confined::new(self)?;
        let group = confined.group.as_ref();
        let spec = ContainerSpec {
            cgroups: group.map(Group::procs_files).unwrap_or_default(),
            program: Program {
                path: program.to_owned(),
                arguments: arguments.iter().map(|text| (*text).to_owned()).collect(),
                environment: inherited.collect(),
                working_dir: None,
            },
            user: self.user.of_program(),
            no_new_privs: true,
            is_fenced: files.is_fenced,
            rlimits: vec![
                Rlimit::named("RLMT_FSIZE", size, size).map_err(|error| error.to_string())?,
            ],
            ..self.isolation.base()
        };
        let mut spec = self.confine(spec);
        spec.hiding = self.isolation.hiding()?;
        if let Some(hiding) = &mut spec.hiding {
            hiding.visible.push(PathBuf::from(OWN_SANDBOX));
        }
        let input = files.input.map(Into::into);
        let mut launch = self
            .isolation
            .helper()
            .launch(&spec, input)
            .map_err(|error| error.to_string())?;
        launch
            .command
            .current_dir(&self.sandbox)
            .stdout(files.output.map_or_else(Stdio::null, Into::into))
            .stderr(errors);
        let started = self.reaper.spawn(&mut launch.command);
        let child = started.map_err(|error| format!("cannot run {program}: {error}"))?;
        drop(launch.command);
        let pid = i32::try_from(child.pid).ok().and_then(Pid::from_raw);
        // Kills the program, with its supervisor, unless it has ended.
        let mut running = DropGuard::new(pid, |pid| {
            if let Some(pid) = pid {
                // Ignore errors, because the program may have exited already.
                let _ = kill_process(pid, Signal::KILL);
            }
        });
        wait(launch.report, &self.stop)?;
        let status = child.exited.await;
        *running = None;
        status.map_err(|_| format!("{program} exited with an unknown status"))
    }

    /// Hides the other sandboxes and all volumes from a fetcher program, by mounting the program's
    /// own sandbox over the work directory and the volume directories. This is needed because the
    /// program runs on the host as the sandbox's user, and all containers with images share that
    /// user.
    fn confine(&self, mut spec: ContainerSpec) -> ContainerSpec {
        if self.isolation.support().of(Part::Mounts).is_ok() {
            if self.isolation.hides_files() {
                let points = [&self.volumes[..], slice::from_ref(&self.work_dir)].concat();
                spec.mounts.extend(self.isolation.covers(&points));
            }
            // Mount over the volume directories first, because one of them may be inside the work
            // directory.
            for target in self.volumes.iter().chain([&self.work_dir]) {
                spec.mounts.push(Mount::Bind(Bind {
                    source: PathBuf::from(OWN_SANDBOX),
                    target: target.clone(),
                    // Do not follow symlinks on this mount. Otherwise one archive could create a
                    // symlink to a host path, and the next archive could write through it.
                    disables_links: true,
                    ..Bind::default()
                }));
            }
            spec.program.working_dir = Some(self.work_dir.clone());
        }
        spec
    }

    /// Like [`Fetch::run`], for programs that must succeed.
    pub(super) async fn succeed(&self, arguments: &[&str], files: Files) -> Result<(), String> {
        let program = arguments.first().copied().unwrap_or_default();
        match self.run(arguments, files).await? {
            0 => Ok(()),
            status => Err(format!("{program} exited with status {status}")),
        }
    }
}
