//! Runs additional programs inside running Docker containers, at the request of the agent's API
//! clients.

use crate::container::common::Common;
use crate::container::describe::size_of;
use crate::container::end::Watched;
use crate::container::environment::mark;
use crate::container::launch::Containers;
use crate::container::nested::{LaunchRequest, Started};
use crate::container::pid_file::{Fields, PidFile};
use crate::container::proc_fs::{self, Process};
use crate::container::session::{Session, Terminal};
use crate::container::tree::Tree;
use crate::container::within::program_in_docker;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tepui_core::model::CommandInfo;
use tepui_docker::{Running, TerminalSize, Visit};
use tepui_isolation::spec;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

impl Containers {
    /// The container of a task in the engine. `None` if the task runs elsewhere, or has ended.
    pub(in crate::container) fn running_in_docker(&self, id: &str) -> Option<Running> {
        let docker = self.settings().docker.as_ref()?;
        docker.running.lock().get(id).cloned()
    }

    /// Runs a program for a client in a task's container. Blocks until the program has started.
    /// `id` names the program's files in the run directory.
    ///
    /// # Errors
    /// If the container has exited, or the engine refuses.
    pub(in crate::container) fn visit_docker(
        &self,
        wanted: &LaunchRequest,
        id: &str,
        info: &CommandInfo,
        sandbox: PathBuf,
    ) -> Result<Started, String> {
        let task = wanted.name.first();
        let running = task
            .and_then(|task| self.running_in_docker(task))
            .ok_or("the container has ended")?;
        let mut program = program_in_docker(info);
        program.variables.push(mark(id));
        let terminal = wanted
            .container
            .as_ref()
            .and_then(|info| info.tty_info.as_ref());
        let size = terminal.map(|info| size_of(info.window_size.as_ref()));
        // Wait for the engine's response even if the launch is cancelled. Without that response,
        // the agent could not kill the program.
        let visiting = running.visit(program, size.map(in_docker));
        let visited = Handle::current().block_on(visiting);
        let (visit, streams) = visited.map_err(|error| error.to_string())?;
        let process = visit.pid().and_then(Process::read);
        let tree = Tree {
            root: process.map_or(0, |process| process.pid),
            root_start_ticks: process.map_or(0, |process| process.start_ticks),
            marker: mark(id),
            group: None,
        };
        if let Err(error) = self.store_visit(id, wanted, &tree, &sandbox) {
            tracing::warn!("a program will not end with this agent: {error}");
        }
        let terminal = size.map(|size| follow_size(&visit, size));

        let session = Session::connect(
            streams.stdin,
            streams.stdout,
            Some(streams.stderr),
            terminal,
        );
        let (end, exited) = oneshot::channel();
        tepui_spawn::spawn(async move {
            // Ignore a failure to send the exit status: the receiver is dropped only when the agent
            // is stopping.
            let _ = end.send(visit.wait().await);
        });
        Ok(Started {
            id: id.to_owned(),
            sandbox,
            tree,
            outer: None,
            session: Some(session),
            share: None,
            is_task: false,
            watched: Watched::Visit(exited),
        })
    }

    /// Writes a PID file for a program that a client runs inside a Docker container, so that the
    /// watchdog kills the program if this agent dies.
    fn store_visit(
        &self,
        id: &str,
        wanted: &LaunchRequest,
        tree: &Tree,
        sandbox: &Path,
    ) -> Result<(), String> {
        let file = PidFile {
            pid: tree.root,
            start_ticks: tree.root_start_ticks,
            boot_id: proc_fs::boot_id().map_err(|error| error.to_string())?,
            fields: Fields {
                name: wanted.name.clone(),
                sandbox: sandbox.to_owned(),
                common: Common {
                    has_root: true,
                    is_docker: true,
                    ..Common::default()
                },
                ..Fields::default()
            },
        };
        file.write(&self.settings().run_dir.pid_file(id))
    }
}

/// Forwards changes of the client's window size to the program's terminal, for as long as the
/// session exists.
fn follow_size(visit: &Visit, size: spec::TerminalSize) -> Terminal {
    let (sizes, mut changes) = watch::channel(size);
    let visit = visit.clone();
    tepui_spawn::spawn(async move {
        while changes.changed().await.is_ok() {
            let size = *changes.borrow_and_update();
            // Ignore errors, because the program may already have exited.
            let _ = visit.resize(in_docker(size)).await;
        }
    });
    Terminal::Foreign(Arc::new(sizes))
}

fn in_docker(size: spec::TerminalSize) -> TerminalSize {
    TerminalSize {
        columns: size.columns,
        rows: size.rows,
    }
}
