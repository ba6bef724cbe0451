//! Simulated users who run a scenario's `apps` and `jobs` with the real schedulers. They send the
//! definitions and the steps, simulate the programs, and check the scenario's assertions.
//!
//! `tepui-definitions` reads the files, and prepares an [`AppScript`] and a [`JobScript`].

mod apps;
mod bad_hosts;
mod jobs;
mod overlaps;
pub(crate) mod requests;
mod submissions;

pub use crate::network::NetworkHosts;
pub use apps::{
    AppOrder, AppScript, AppSettings, Condition, Defects, DomainScript, Existing,
    ExistingInstances, VolumeAction, VolumeOrder, refusal,
};
pub use jobs::{JobScript, JobSettings, JobVersion};
pub use submissions::{SubmissionScript, Work};

use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::executor::Watch;
use tepui_core::frameworks::Script;
use tepui_core::model::FrameworkInfo;
use tepui_core::rng::Rng;
use tepui_sim::replicated::{Finding, Process, Program};
use tepui_sim::scenario::Behaviour;

const HEALTHY_AFTER: Duration = Duration::from_secs(1);

/// Chooses the behaviour of one simulated process at random, within the ranges that `how` gives.
/// `script` is the process's command, if the simulator can interpret it.
fn program(how: &Behaviour, script: Option<Script>, process: &Process, rng: &mut Rng) -> Program {
    let start = process.started + process.delay;
    let exit = match how.runs_for {
        Some(range) => Some((range.draw(rng), i32::from(how.fails.draw(rng)))),
        None => script.and_then(|script| Some((script.runs_for?, script.exit_code.into()))),
    };
    let healthy_from = match how.healthy_after {
        _ if how.never_healthy => Duration::MAX,
        Some(range) => start + range.draw(rng),
        None => start + HEALTHY_AFTER,
    };
    let hangs_at = how.hangs_after.map(|range| start + range.draw(rng));
    Program {
        exit: exit.map(|(after, status)| (start.saturating_add(after), status)),
        healthy: healthy_from..hangs_at.unwrap_or(Duration::MAX),
        stops_after: how.stops_after.draw(rng),
        watch: Watch::default(),
        check_timeout: Duration::ZERO,
    }
}

/// Converts hints to findings, which are listed with the results but do not fail a run.
fn hints(all: &[String]) -> impl Iterator<Item = Finding> {
    all.iter().map(|hint| Finding {
        demand: "accepted with a hint".into(),
        found: hint.clone(),
        broken_at: None,
    })
}

/// Adds the capabilities with which `tepui service` subscribes.
pub(crate) fn describe_services(info: &mut FrameworkInfo) {
    describe(info);
    info.capabilities.long_running = true;
}

/// Adds the capabilities with which `tepui cron` subscribes.
pub(crate) fn describe_jobs(info: &mut FrameworkInfo) {
    describe(info);
    info.capabilities.revocable_resources = true;
}

fn describe(info: &mut FrameworkInfo) {
    info.capabilities.gpu_resources = true;
    info.capabilities.multi_role = true;
    info.capabilities.reservation_refinement = true;
}

/// Maps the token of each scheduled wake-up to the action that is due then.
#[derive(Debug)]
struct Agenda<T> {
    last: u64,
    due: BTreeMap<u64, T>,
}

impl<T> Agenda<T> {
    /// Creates an agenda on which `first` is due at the start of the run.
    fn new(first: T) -> Agenda<T> {
        let due = BTreeMap::from([(0, first)]);
        Agenda { last: 0, due }
    }

    /// Adds an action to the agenda, and returns the token with which `take` retrieves the action
    /// when it is due.
    fn add(&mut self, what: T) -> u64 {
        self.last += 1;
        self.due.insert(self.last, what);
        self.last
    }

    fn take(&mut self, token: u64) -> Option<T> {
        self.due.remove(&token)
    }
}
