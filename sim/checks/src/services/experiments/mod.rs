//! Experiments on a [bench](super::bench). Each sets up a situation that random users seldom reach,
//! and asserts the documented behaviour: what happens, and exactly when. Settings, numbers, times
//! and failovers are random. A failed assertion violates the invariant of its module:
//!
//! | invariant | rules |
//! |---|---|
//! | `checks-follow-the-guide` | health checks, readiness checks, and their probes |
//! | `crashes-follow-the-guide` | backoff, launch timeout, unreachable tasks |
//! | `kills-follow-the-guide` | load balancers, draining, and the choice of tasks |
//! | `upgrades-follow-the-guide` | upgrade strategy, minimum uptime, dependencies, force |
//! | `rollouts-follow-the-guide` | deadlines, rollbacks, and the history of versions |
//! | `approvals-follow-the-guide` | canaries, pauses, and changes during them |
//! | `steps-follow-the-guide` | steps, `dependsOn`, `restartPolicy` and `warmUp` |
//! | `scaling-follows-the-guide` | autoscaling and sleep |
//! | `placement-follows-the-guide` | moves, maintenance, constraints, roles |
//! | `every-agent-follows-the-guide` | apps on every agent, and their rolling updates |
//! | `secrets-follow-the-guide` | missing, changed and failed secrets |
//! | `launches-follow-the-guide` | what tasks receive, and the containers of pods |
//! | `volumes-follow-the-guide` | the order of use, resizes, wipes and spares |
//! | `instances-keep-their-volumes` | the volumes that a scale-down leaves idle |
//! | `keeping-follows-the-guide` | keep times, recovered volumes and reclaimed disk space |
//! | `recovery-follows-the-guide` | lost hosts, clones and rescued masters |
//! | `definitions-follow-the-guide` | versions, groups, service ports and hints |
//! | `refusals-follow-the-guide` | invalid definitions, missing targets, limits and guards |
//! | `named-volumes-find-a-host` | capacity for sets, growth, lost creations and lost hosts |
//! | `named-writers-take-turns` | updates, renames, canaries and handovers of writers |
//! | `named-volumes-keep-data` | names, previews, limits, rollbacks, unused volumes and wipes |
//!
//! After each experiment, no volume may have been deleted unexpectedly, and removing all apps must
//! leave no process.

mod approvals;
mod checks;
mod crashes;
mod definitions;
mod every_agent;
mod keeping;
mod kills;
mod launches;
mod named;
mod placement;
mod recovery;
mod refusals;
mod rollouts;
mod scaling;
mod secrets;
mod steps;
mod surplus;
mod upgrades;
mod volumes;

use super::Context;
use super::bench::{Bench, Checked, MINUTE, require};
use tepui_apps::{Change, PathId};
use tepui_core::rng::Rng;

type Experiment = fn(&mut Bench) -> Checked;

const PROMISES: [(&str, &[Experiment]); 21] = [
    ("services.checks-follow-the-guide", checks::ALL),
    ("services.crashes-follow-the-guide", crashes::ALL),
    ("services.kills-follow-the-guide", kills::ALL),
    ("services.upgrades-follow-the-guide", upgrades::ALL),
    ("services.rollouts-follow-the-guide", rollouts::ALL),
    ("services.approvals-follow-the-guide", approvals::ALL),
    ("services.steps-follow-the-guide", steps::ALL),
    ("services.scaling-follows-the-guide", scaling::ALL),
    ("services.placement-follows-the-guide", placement::ALL),
    ("services.every-agent-follows-the-guide", every_agent::ALL),
    ("services.secrets-follow-the-guide", secrets::ALL),
    ("services.launches-follow-the-guide", launches::ALL),
    ("services.volumes-follow-the-guide", volumes::ALL),
    ("services.instances-keep-their-volumes", surplus::ALL),
    ("services.keeping-follows-the-guide", keeping::ALL),
    ("services.recovery-follows-the-guide", recovery::ALL),
    ("services.definitions-follow-the-guide", definitions::ALL),
    ("services.refusals-follow-the-guide", refusals::ALL),
    ("services.named-volumes-find-a-host", named::hosts::ALL),
    ("services.named-writers-take-turns", named::writers::ALL),
    ("services.named-volumes-keep-data", named::changes::ALL),
];

/// Runs each experiment once. The timeline gets the log of the first experiment that fails.
pub(crate) fn run_all(cx: &mut Context<'_>, rng: &Rng) {
    for (promise, experiments) in PROMISES {
        for (index, experiment) in experiments.iter().enumerate() {
            let mut bench = Bench::new(rng.fork(&format!("{promise} {index}")));
            if let Err(rule) = run(&mut bench, *experiment) {
                for line in bench.log {
                    cx.note(|| format!("on the bench at {line}"));
                }
                cx.violate(promise, format!("experiment {index} expects: {rule}"));
                return;
            }
        }
    }
    cx.probe("services.experiments-made");
}

fn run(bench: &mut Bench, experiment: Experiment) -> Checked {
    bench.fail_over()?;
    experiment(bench)?;
    require(
        bench.take_deletions().is_empty(),
        "no other volume is deleted",
    )?;
    bench.heal()?;
    bench.change(Change::DeleteGroup(PathId::root()))?;
    bench.within(MINUTE, "removed apps leave nothing behind", |bench| {
        let kinds = [
            "task:",
            "service:",
            "deployment:",
            "vacancy:",
            "reservation:",
            "authors:",
        ];
        let mut keys = bench.entries.keys();
        let is_stored = keys.any(|key| kinds.iter().any(|kind| key.starts_with(kind)));
        bench.cluster.processes.is_empty() && !is_stored
    })
}
