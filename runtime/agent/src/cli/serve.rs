//! Starts the components of an agent in the right order.

use super::Flags;
use super::journal::open_journal;
use super::running::{accept_all, run_until_told};
use crate::container::launch::Report;
use crate::container::run_dir::RunDir;
use crate::container::sandbox::WorkDir;
use crate::container::token::ExecutorKey;
use crate::container::{Containers, Reaper, disk, proc_fs, secrets, volumes, watchdog};
use crate::host_services::HostServices;
use crate::http;
use crate::node::agent::forward_reports;
use crate::node::executor::{Resumed, resume_all};
use crate::node::history::{AgentHistory, SharedHistory, with_restored_mounts};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::Instant;
use std::{fs, io};
use tepui_core::agent::{AgentNode, Recovered, Write};
use tepui_core::model::AgentInfo;
use tepui_process::cli::process::{Signals, WorkDirLock};
use tepui_process::cli::security::{Applicant, Part, Security};
use tepui_process::cli::{Failure, exposure};
use tepui_process::driver::{Clock, Ended, Handle, NodeLoop};
use tepui_process::net::listener::listen;
use tepui_process::node::fresh_rng;
use tepui_recorder::Tapped;
use tokio::sync::Notify;
use tokio::sync::mpsc::Receiver;

pub(super) async fn serve(flags: &Flags, info: AgentInfo) -> Result<ExitCode, Failure> {
    let clock = Clock::start();
    let mut signals = Signals::listen(&flags.parent)?;
    let _lock = WorkDirLock::take(&flags.work_dir)?;
    let listener = listen(flags.listen.ip, flags.port).map_err(Failure::run)?;
    let security = flags.security.start(&flags.applicant())?;
    flags.security.open(flags.listen.ip)?;
    exposure::warn(flags.listen.ip);
    let work_dir = WorkDir::create(&flags.work_dir).map_err(failed)?;
    let given = flags.isolation.runtime_dir.as_deref();
    let (run_dir, _run_lock) = RunDir::take(work_dir.root(), given).map_err(failed)?;
    let began = Instant::now();
    let (released, ended) = mpsc::channel();

    let (containers, reports) =
        flags.open_containers(&work_dir, run_dir, &security, &info, released)?;
    let progress = Arc::new(Notify::new());
    let (journal, writes) = open_journal(&work_dir, flags.recovery.resources(&info), &progress)?;
    let history = replay(&containers, &writes).map_err(failed)?;
    let Some(info) = flags.recovery.describe(info, &writes) else {
        return Ok(ExitCode::SUCCESS);
    };
    tracing::info!("Agent resources: {}", super::detect::text(&info.resources));
    let task_ports = super::host_services::task_ports(&info.resources);
    let recovered = Recovered {
        writes: flags.recovery.without_refusal(with_restored_mounts(writes)),
        live_containers: Vec::new(),
        boot_id: proc_fs::boot_id().map_err(failed)?,
    };
    if let Some(path) = &flags.masters_file {
        crate::node::masters_file::keep(path.clone());
    }
    let (node, inputs) = Handle::queue();
    let executors = flags.executors(&node, &history);
    let frames = flags.limits.frames();
    let ports = flags.ports(journal, &containers, &executors, &frames);
    let ports = ports.map_err(failed)?;
    let assignments = ports.assignments.clone();
    let name = format!("agent-{}:{}", info.hostname, info.port);
    let ports = Tapped::new(ports, flags.recording.of("agent", name, &flags.work_dir));
    let rng = fresh_rng("agent").map_err(failed)?;
    let mut machine = AgentNode::recover(flags.config(), rng, info, clock.now(), recovered);
    let mut previous = containers.find_recovered().await.map_err(failed)?;
    let resumed = Resumed::all(&mut machine, &mut previous, &containers, &executors);
    for container_id in containers.adopt(previous).await {
        machine.add_live_container(container_id);
    }
    tepui_spawn::spawn(resume_all(resumed, node.clone()));
    tepui_spawn::spawn(flags.recovery.clone().clean_up(node.clone()));
    let mut node_loop = NodeLoop::new(machine, ports);
    tepui_spawn::spawn(forward_reports(reports, node.clone()));
    flags.watch(&containers, &node);
    let services = flags.host_services(&containers, &security, &assignments, task_ports);
    let services = services.map_err(failed)?;
    let policy = flags.disk.policy();
    let disk = disk::start(policy, containers.clone(), node.clone(), ended).map_err(failed)?;
    let pages = flags.pages(&containers, &executors, began, disk);
    let recorded = tepui_recorder::http::router(flags.recording.directory(&flags.work_dir));
    let others = security.router().merge(recorded);
    let router = http::router(&pages, &executors, security.gate(), others);
    let served = flags.limits.serve(router, flags.guard());
    let accepting = tepui_spawn::spawn(accept_all(listener, frames, served));
    tracing::info!(ip = %flags.listen.ip, port = flags.port, "agent serves");
    tepui_process::cli::notify::ready();
    // Spawn the loop as a tokio task, so that it shares a thread with the connections and executors
    // that wake it.
    let running = tepui_spawn::spawn(async move {
        let running = node_loop.run(clock, inputs, progress);
        let ended = run_until_told(&mut signals, &node, running).await;
        (ended, node_loop)
    });
    let joined = running.await;
    let (ended, _node_loop) = joined.unwrap_or_else(|error| resume_unwind(error.into_panic()));
    accepting.abort();
    finish(flags, &containers, services, ended).await
}

/// Replays the journal into the history and the volume directories, which follow it alongside the
/// state machine. Also starts monitoring the volume directories.
fn replay(containers: &Containers, writes: &[Write]) -> io::Result<SharedHistory> {
    let settings = containers.settings();
    *settings.history.lock() = AgentHistory::replay(writes);
    settings.volumes.recover(writes);
    Arc::clone(&settings.volumes).watch()?;
    Ok(settings.history.clone())
}

async fn finish(
    flags: &Flags,
    containers: &Containers,
    services: HostServices,
    ended: Ended,
) -> Result<ExitCode, Failure> {
    if flags.kill_on_exit {
        let work_dir = flags.work_dir.clone();
        let run_dir = containers.settings().run_dir.clone();
        let ask = move || watchdog::ask_tasks_to_stop(&work_dir, &run_dir);
        // The tasks must be killed even if that thread panics.
        let _ = tepui_spawn::spawn_blocking(ask).await;
        containers.destroy_all().await;
    }
    if flags.kill_on_exit || matches!(ended, Ended::Done) {
        services.stop().await;
    } else {
        drop(services);
    }
    containers.finish_docker_removals().await;
    if containers.count() == 0 {
        containers.settings().run_dir.remove();
    }
    match ended {
        Ended::Stopped | Ended::Done => {
            tracing::info!(containers = containers.count(), "agent stopped");
            Ok(ExitCode::SUCCESS)
        }
        Ended::Failed(message) => Err(Failure::run(message)),
    }
}

impl Flags {
    fn applicant(&self) -> Applicant {
        Applicant {
            part: Part::Agent,
            work_dir: Some(self.work_dir.clone()),
            masters: self.master.clone(),
            address: self.address(),
            names: self.listen.certified_names(),
        }
    }

    /// Creates the agent's container manager. `released` receives the sandboxes of exited
    /// containers.
    fn open_containers(
        &self,
        work_dir: &WorkDir,
        run_dir: RunDir,
        security: &Security,
        info: &AgentInfo,
        released: mpsc::Sender<PathBuf>,
    ) -> Result<(Containers, Receiver<Report>), Failure> {
        let secrets_dir = self.containers.secrets_dir.clone();
        secrets::start(&run_dir.key_file(), secrets_dir).map_err(failed)?;
        let reaper = Reaper::start().map_err(failed)?;
        volumes::finish_wiping(work_dir.root(), &info.resources);
        let privacy = self.privacy(security, work_dir, &run_dir, info);
        let settings = self.settings(
            work_dir,
            run_dir,
            reaper.clone(),
            security.gate(),
            released,
            privacy.map_err(failed)?,
        )?;
        Ok(Containers::new(settings, reaper))
    }

    /// The paths that are hidden from tasks, and the key for the tokens of executors.
    fn privacy(
        &self,
        security: &Security,
        work_dir: &WorkDir,
        run_dir: &RunDir,
        info: &AgentInfo,
    ) -> io::Result<super::Privacy> {
        let root = work_dir.root();
        let mut hidden = vec![
            root.to_owned(),
            // List the sandbox and volume directories separately, because an administrator may have
            // replaced them with symlinks to other disks.
            work_dir.sandboxes(),
            root.join("volumes"),
            run_dir.root().to_owned(),
            run_dir.balancer_dir(),
            self.fetcher.options(work_dir).cache_dir,
            self.containers.image_places(root).layers,
        ];
        hidden.extend(
            security
                .directory()
                .map(|directory| directory.path().to_owned()),
        );
        hidden.extend(volumes::on_other_disks(&info.resources));
        hidden.extend(self.containers.secrets_dir.clone());
        hidden.extend(self.isolation.hidden_paths.clone());
        let hidden: io::Result<_> = hidden.iter().map(std::path::absolute).collect();
        // The key file lasts as long as containers do, so tokens stay valid when the agent
        // restarts.
        let key = ExecutorKey::derive(&fs::read(run_dir.key_file())?);
        Ok(super::Privacy {
            hidden: hidden?,
            executor_key: key,
        })
    }
}

// Takes the error by value, so that it can be passed to `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn failed(error: io::Error) -> Failure {
    Failure::run(format!("cannot start: {error}"))
}
