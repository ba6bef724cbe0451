//! The second stage: process 1 of a container.

use super::attend::Signals;
use super::program::{Program, Running};
use super::stage::{Role, Stage};
use super::{Explain, mounts, namespaces, privileges, starter};
use crate::spec::{ContainerSpec, Namespace};
use rustix::process::{DumpableBehavior, Pid, Signal, set_child_subreaper, set_dumpable_behavior};
use std::io::Write;
use std::os::fd::OwnedFd;

pub(super) const ROLE: Role = Role {
    name: c"tepui-init",
    run,
};

/// Sets up a container, starts its program, and waits for the program to exit.
fn run(stage: &mut Stage) -> Result<u8, String> {
    let signals = Signals::catch()?;
    stage.end_with_parent()?;
    // Make this process non-dumpable. Programs in the container can see it, and must not be able to
    // access its open files or its memory.
    set_dumpable_behavior(DumpableBehavior::NotDumpable).cannot("protect the init")?;
    // Become a subreaper. Process 1 adopts orphans anyway, but this process is not process 1 if the
    // container shares the host's PID namespace.
    set_child_subreaper(Some(Pid::INIT)).cannot("adopt orphans")?;
    let spec = stage.spec;
    let stop = spec.stop_signal.map_or(Ok(Signal::TERM), signal_of)?;
    namespaces::enter(spec)?;
    let (running, user_namespace) = start(stage, spec)?;
    privileges::keep_only_kill(user_namespace.as_ref())?;
    drop(user_namespace);
    // Set the parent-death signal again, because the kernel clears it when a process changes its
    // privileges.
    stage.end_with_parent()?;
    stage.release_files()?;
    let exit = signals.attend_container(&running, stop, &mut stage.relay);
    if exit.is_high_code {
        // The exit code of this process cannot say that. The write fails if the supervisor is gone.
        let _ = stage.line()?.write_all(&[1]);
    }
    Ok(exit.status)
}

/// Sets up the mounts and starts the program. Also returns the container's user namespace.
fn start(stage: &mut Stage, spec: &ContainerSpec) -> Result<(Running, Option<OwnedFd>), String> {
    if starter::prepare_to_share_memory(spec) {
        let made = mounts::make(spec, None)?;
        return Ok((Running::at_once(stage, made)?, None));
    }
    if spec.is_process_1 {
        // This process stays in the outer PID namespace, so that its exit still kills the whole
        // container.
        namespaces::choose_pids(&Namespace::New)?;
    }
    // Start the starter process now, so that it initializes while this process creates the mounts.
    let mut program = Program::start(stage)?;
    let made = mounts::make(spec, Some(&mut program))?;
    let running = program.release(stage, spec, &made.tree, made.owned)?;
    Ok((running, made.user_namespace))
}

/// The signal with this number. Images with systemd stop on a real-time signal, which has no name.
fn signal_of(number: i32) -> Result<Signal, String> {
    if !(34..=64).contains(&number) {
        return Signal::from_named_raw(number)
            .ok_or_else(|| format!("invalid stop signal {number}"));
    }
    // SAFETY: the number is a valid signal, and it is only sent to other programs, so it cannot
    // disturb the C library of this process.
    #[allow(unsafe_code)]
    let signal = unsafe { Signal::from_raw_unchecked(number) };
    Ok(signal)
}
