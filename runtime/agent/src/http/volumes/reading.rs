//! Prepares volumes to be read for a backup or a move, and runs a scheduler's commands.

use super::super::AgentHttp;
use super::super::containers::TaskCommand;
use super::{Named, TRANSFERS, Watch, admit, check_present, in_use, on_thread};
use crate::container::volumes::Directories;
use crate::container::volumes::dump::{DUMP_DIRECTORY, Dump};
use crate::container::volumes::transfer::VolumeLocation;
use axum::http::StatusCode;
use axum::response::Response;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Parameters, text};
use tepui_restic::api::Command;
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};
use tokio::time::sleep;

/// The maximum number of backups with a command. A scheduler orders at most 16 for each team.
pub(super) const COMMANDS_MAX: usize = 256;
/// A command may hang for a day, so it does not count among the agent's few transfers.
static COMMANDS: Semaphore = Semaphore::const_new(COMMANDS_MAX);

/// How often the free disk space is checked while a command runs.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// Wraps a backup's command, so that a failure in the middle of it fails the backup. So does one in
/// a pipeline. Debian 12's `sh` lacks `pipefail`, so a pipeline runs in Bash there.
fn script(command: &str, is_backup: bool) -> String {
    let mut script =
        format!("set -e\nexport TEPUI_BACKUP_DIR=\"${{MESOS_SANDBOX:?}}/{DUMP_DIRECTORY}\"\n");
    if is_backup {
        script.push_str("mkdir -m 700 \"$TEPUI_BACKUP_DIR\"\n");
    }
    if command.contains('|') {
        let quoted = command.replace('\'', "'\\''");
        script.push_str(&format!(
            "if (set -o pipefail) 2>/dev/null; then set -o pipefail\n\
             elif command -v bash >/dev/null; then\n\
             exec bash --posix -O xpg_echo -eo pipefail -c '{quoted}'\nfi\n"
        ));
    }
    script + command
}

/// Volumes that the caller may read, with the command that copies the first one.
pub(super) struct BackupSource {
    named: Named,
    stored: Vec<VolumeLocation>,
    /// Whether tasks may use the volumes meanwhile.
    is_live: bool,
    command: Option<Ordered>,
}

/// Volumes that are being read.
pub(super) struct Reading {
    /// What to read. The command's files take the place of the first volume.
    pub volumes: Vec<VolumeLocation>,
    /// Set unless tasks may use the volumes.
    pub watch: Option<Watch>,
    stored: Vec<VolumeLocation>,
    directories: Arc<Directories>,
    dump: Option<DumpGuard>,
    _permit: SemaphorePermit<'static>,
}

impl BackupSource {
    /// Finds the volumes that the parameters name, and checks the caller's permissions.
    pub(super) async fn find(
        agent: &AgentHttp,
        caller: &Caller,
        asked: &Parameters,
        is_live: bool,
        ordered: Option<Command>,
    ) -> Result<BackupSource, Response> {
        let (named, stored, _) = admit(agent, caller, asked).await?;
        let command = match &ordered {
            Some(ordered) => Some(Ordered::authorize(agent, caller, ordered, true)?),
            None => None,
        };
        Ok(BackupSource {
            named,
            stored,
            is_live,
            command,
        })
    }

    /// Runs the command, which ends if this future is dropped.
    pub(super) async fn begin(self, agent: &AgentHttp) -> Result<Reading, Response> {
        let limit = match self.command {
            Some(_) => &COMMANDS,
            None => &TRANSFERS,
        };
        let busy = "it transfers too many volumes: try again";
        let permit = limit
            .try_acquire()
            .map_err(|_| text(StatusCode::SERVICE_UNAVAILABLE, busy))?;
        let ids = self.named.ids.clone();
        let watch = match self.is_live {
            true => None,
            false => Some(Watch::begin(self.named, agent).ok_or_else(in_use)?),
        };
        let mut volumes = self.stored.clone();
        let mut dump = None;
        if let Some(command) = self.command {
            let prepared = DumpGuard::prepare(agent, &command).await.map_err(failed)?;
            let written = command.run(agent, ids.clone(), Some(prepared)).await?;
            let mut written = written.expect("it was passed in");
            let opened = on_thread(move || written.get_mut().open().map(|path| (written, path)));
            let opened = opened.await.map_err(|_| ending())?;
            let (written, path) = opened.map_err(|why| failed(why.to_string()))?;
            for volume in volumes.iter_mut().filter(|volume| volume.has_id(&ids[0])) {
                volume.read_from(path.clone());
            }
            dump = Some(written);
        }
        Ok(Reading {
            volumes,
            watch,
            stored: self.stored,
            directories: agent.directories(),
            dump,
            _permit: permit,
        })
    }
}

impl Reading {
    /// Fails if a directory has disappeared, or a task has started that must not run. Blocks.
    pub(super) fn check(&self) -> io::Result<()> {
        check_present(&self.directories, &self.stored)?;
        self.watch.as_ref().map_or(Ok(()), Watch::check)?;
        (self.dump.as_ref()).map_or(Ok(()), |dump| dump.get().check_present())
    }
}

/// A [`Dump`] that is deleted on another thread, because that blocks.
pub(super) struct DumpGuard(Option<Dump>);

impl DumpGuard {
    /// Claims the directory in the sandbox of the command's task.
    pub(super) async fn prepare(agent: &AgentHttp, ordered: &Ordered) -> Result<DumpGuard, String> {
        let work_dir = agent.work_dir.clone();
        let sandbox = ordered.command.sandbox.clone();
        let prepared =
            on_thread(move || Dump::prepare(&work_dir, &sandbox).map(|dump| DumpGuard(Some(dump))));
        let prepared = prepared.await.map_err(|_| "the agent is stopping")?;
        prepared.map_err(|why| why.to_string())
    }

    pub(super) fn get_mut(&mut self) -> &mut Dump {
        self.0.as_mut().expect("only `drop` takes the dump")
    }

    fn get(&self) -> &Dump {
        self.0.as_ref().expect("only `drop` takes the dump")
    }
}

impl Drop for DumpGuard {
    fn drop(&mut self) {
        let dump = self.0.take();
        drop(on_thread(move || drop(dump)));
    }
}

pub(super) fn failed(why: String) -> Response {
    text(StatusCode::UNPROCESSABLE_ENTITY, why)
}

/// A scheduler's command that the caller may run.
pub(super) struct Ordered {
    command: TaskCommand,
    limit: Duration,
}

impl Ordered {
    pub(super) fn authorize(
        agent: &AgentHttp,
        caller: &Caller,
        ordered: &Command,
        is_backup: bool,
    ) -> Result<Ordered, Response> {
        let task_id = TaskId::new(&ordered.task_id)
            .map_err(|why| text(StatusCode::BAD_REQUEST, why.to_string()))?;
        let script = script(&ordered.text, is_backup);
        let command = TaskCommand::authorize(agent, caller, &task_id, script)
            .map_err(|refusal| text(StatusCode::CONFLICT, refusal.text))?;
        let limit = Duration::from_secs(ordered.timeout_seconds.into());
        Ok(Ordered { command, limit })
    }

    /// Runs the command, which is killed if this future is dropped. `dump` is kept until the
    /// command has ended, and is then returned. `own` are the ids of its volumes.
    pub(super) async fn run(
        self,
        agent: &AgentHttp,
        own: Vec<String>,
        dump: Option<DumpGuard>,
    ) -> Result<Option<DumpGuard>, Response> {
        let (_connected, closed) = oneshot::channel::<()>();
        let agent = agent.clone();
        let Ordered { command, limit } = self;
        let running = tepui_spawn::spawn(async move {
            let abort = async {
                tokio::select! {
                    _ = closed => String::from("the connection has closed"),
                    () = sleep(limit) => format!("it ran for more than {} s", limit.as_secs()),
                    why = until_disk_is_full(&agent, &own) => why,
                }
            };
            command.run(&agent, abort).await.map(|()| dump)
        });
        running.await.map_err(|_| ending())?.map_err(failed)
    }
}

/// The space of the volumes with the ids `own` does not count as promised. Otherwise a volume that
/// was given most of its disk could never be backed up.
async fn until_disk_is_full(agent: &AgentHttp, own: &[String]) -> String {
    loop {
        sleep(SPACE_INTERVAL).await;
        let work_dir = agent.work_dir.clone();
        let promises = agent.promises(own).await;
        if let Ok(Err(why)) = on_thread(move || Dump::check_space(&work_dir, &promises)).await {
            return why.to_string();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_anywhere_in_a_pipeline_fails_the_command() {
        let succeeds = |command: &str| {
            let sandbox = tempfile::tempdir().unwrap();
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", &script(command, true)]);
            shell
                .env("MESOS_SANDBOX", sandbox.path())
                .status()
                .unwrap()
                .success()
        };
        let failing = "dump() { return 1; }\ndump | gzip >$TEPUI_BACKUP_DIR/dump.gz";
        assert!(!succeeds(failing));
        assert!(succeeds(
            "test \"$(echo 'a\\tb' | tr -d ab | wc -c)\" -gt 1 || false"
        ));
    }
}
