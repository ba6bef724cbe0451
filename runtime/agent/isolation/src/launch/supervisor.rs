//! The supervisor, which is the first stage of a container's launch. It is the container's process
//! on the host's side.

use super::attend::{Exit, Signals, end_orphans};
use super::mounts::Tree;
use super::program::{Program, Running};
use super::relay::Relay;
use super::stage::{Role, Stage};
use super::{Explain, init, join, namespaces, record};
use crate::spec::{ContainerSpec, Namespaces, PidFile};
use rustix::fs::Mode;
use rustix::process::{Pid, Signal, getppid, kill_process, set_child_subreaper, umask};
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

pub(super) const ROLE: Role = Role {
    name: c"tepui-container",
    run,
};

/// Runs a container to its end. Returns the exit status of its program.
fn run(stage: &mut Stage) -> Result<u8, String> {
    let signals = Signals::catch()?;
    let spec = stage.spec;
    enter(stage)?;
    // Relay only the output of containers. Other programs, such as fetchers, must see their own
    // write errors.
    if spec.pid_file.is_some() {
        stage.relay = Relay::start(spec.output_registration.as_ref())?;
    }
    if spec.terminal.is_some() {
        // The agent copies a terminal's output, so this process does not see it.
        stage.relay.register();
    }
    let child = start(stage, spec)?;
    stage.release_files()?;
    let is_container = spec.pid_file.is_some() && spec.join.is_none();
    let relay = &mut stage.relay;
    let exit = match &child {
        Child::Init(pid, line) => {
            let exit = signals.attend(*pid, relay, |signal| {
                // The process may already have exited.
                let _ = kill_process(*pid, signal);
            });
            Exit {
                is_high_code: exit.is_high_code && has_byte(line),
                ..exit
            }
        }
        Child::Program(running) if is_container => {
            let exit = signals.attend_container(running, Signal::TERM, relay);
            end_orphans();
            exit
        }
        Child::Program(running) => {
            signals.attend(running.pid, relay, |signal| running.signal(signal))
        }
    };
    relay.finish();
    if let Some(path) = &spec.status_file {
        // If the file cannot be written, a restarted agent treats the container as killed.
        let _ = record::write_status(path, exit);
    }
    Ok(exit.status)
}

/// Whether the init has sent the byte that says that no signal has ended the program.
fn has_byte(mut line: &UnixStream) -> bool {
    line.set_nonblocking(true).is_ok() && line.read_exact(&mut [0]).is_ok()
}

/// Turns this process into the container's supervisor: claims the PID file, and enters the cgroups.
/// From then on, the process keeps running even if the agent exits.
fn enter(stage: &Stage) -> Result<(), String> {
    let spec = stage.spec;
    let claim = spec.pid_file.as_ref().map(PidFile::claim).transpose()?;
    // Check the parent after locking the placeholder. That proves the placeholder is this agent's,
    // and not that of a later agent starting the same container.
    let parent = getppid().map_or(0, |pid| pid.as_raw_nonzero().get().unsigned_abs());
    if parent != stage.agent_pid {
        return Err(String::from(
            "the agent that started this container is gone",
        ));
    }
    // Replace the agent's restrictive umask, so that the container's files are readable by other
    // users.
    umask(Mode::from_raw_mode(0o022));
    for group in &spec.cgroups {
        // Avoid `fs::write`, which would needlessly ask the kernel to create and truncate the
        // control file.
        let file = File::options().write(true).open(group);
        let entered = file.and_then(|mut file| file.write_all(b"0"));
        entered.cannot(format_args!("enter the group of {}", group.display()))?;
    }
    // Become a subreaper. Without a PID namespace, the program's orphans would otherwise become the
    // agent's children.
    set_child_subreaper(Some(Pid::INIT)).cannot("adopt orphans")?;
    let status_file = spec.status_file.as_deref();
    claim.map_or(Ok(()), |claim| claim.write(stage.supervisor, status_file))
}

/// The child that this process supervises.
enum Child {
    /// A container with its own namespaces. Its init exits when the socket closes.
    Init(Pid, UnixStream),
    /// A program that has no namespaces of its own: it runs directly on the host, or inside another
    /// container.
    Program(Running),
}

fn start(stage: &mut Stage, spec: &ContainerSpec) -> Result<Child, String> {
    if spec.has_own_mounts() || spec.namespaces != Namespaces::default() {
        namespaces::choose_pids(&spec.namespaces.pid)?;
        let (pid, line) = stage.start(&init::ROLE)?;
        return Ok(Child::Init(pid, line));
    }
    let tree = match spec.join {
        Some(process) => {
            let (target, tree) = join::open(process)?;
            stage.target = Some(target);
            tree
        }
        None => Tree::of_host()?,
    };
    let program = Program::start(stage)?;
    program
        .release(stage, spec, &tree, Vec::new())
        .map(Child::Program)
}
