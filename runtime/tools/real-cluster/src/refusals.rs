//! Finds the parts of a scenario that real processes cannot execute, or that cannot be checked from
//! outside. This is an allowlist, so a new action is rejected. The patterns have no `..`, so a new
//! key fails to compile until it is handled.

use crate::steps::numbered;
use crate::{definitions, goals, lines, settings};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_process::cli::Failure;
use tepui_sim::run::{Outcome, Plan};
use tepui_sim::scenario::{
    Action, AppStep, Apps, Clocks, Cluster, Core, Disks, Expect, Kind, Liveness, Net, OperatorStep,
    Release, Role, RollingRestart, Scale, Scenario, Step, Target, Trigger, Workload,
};
use tepui_sim::units::Chance;
use tepui_sim::world::World;

const MASTERS_MAX: u64 = 7;
const AGENTS_MAX: u64 = 50;
const SCHEDULERS_MAX: u64 = 10;
/// The maximum number of task processes that may run at the same time.
pub(crate) const RUNNING_MAX: u64 = 500;
const STARTS_MAX: u64 = 2_000;
/// The maximum length of each phase of a run: the phase until all faults are healed, and the phase
/// after that.
const PHASE_MAX: Duration = Duration::from_secs(30 * 60);
/// The shortest interval of a repeated step. Starting or isolating a process takes several
/// milliseconds.
const EVERY_MIN: Duration = Duration::from_millis(100);

/// Fails with exit status 2 unless `reasons` is empty.
pub(crate) fn refuse(file: &str, reasons: &BTreeSet<String>) -> Result<(), Failure> {
    if reasons.is_empty() {
        return Ok(());
    }
    let list: String = reasons.iter().map(|one| format!("  {one}\n")).collect();
    Err(Failure::usage(format!(
        "{file}: --real does not support:\n{list}Change or remove these, or run it without --real"
    )))
}

fn over(what: &str, count: u64, most: u64) -> Option<String> {
    (count > most).then(|| format!("{count} {what}: the limit is {most}"))
}

/// The names of those `keys` whose flag is true, each with the prefix `of`.
fn named<'a>(of: &'a str, keys: &'a [(&str, bool)]) -> impl Iterator<Item = String> + 'a {
    let set = keys.iter().filter(|(_, is_set)| *is_set);
    set.map(move |(key, _)| format!("{of}{key}"))
}

/// The unsupported features that are visible in the scenario file.
pub(crate) fn of_plan(plan: &Plan) -> BTreeSet<String> {
    let scenario = &plan.scenario;
    #[rustfmt::skip]
    let Scenario {
        cluster, workload, random, liveness, expect, faults: _, operations: _, seed: _, variants: _,
    } = scenario;
    #[rustfmt::skip]
    let Liveness { steady, core, within, after: _, heal: _ } = liveness;
    #[rustfmt::skip]
    let Expect {
        eventually, at_most, at_least, on_time, after_each_fault, probes, no_overlap,
        answering, submissions, always: _, serving: _,
    } = expect;
    let mut found = of_cluster(cluster);
    let mut schedulers = 0;
    let mut instances = 0;
    let mut jobs = 0_u64;
    for (number, entry) in (1..).zip(workload) {
        let count = entry.framework_names().len() as u64;
        schedulers += count;
        match entry {
            Workload::Service(service) => instances += count * u64::from(service.instances),
            Workload::Execute(execute) => instances += count * u64::from(execute.instances),
            Workload::Batch(batch) => jobs = jobs.saturating_add(batch.jobs.saturating_mul(count)),
            Workload::Apps(apps) => found.extend(of_apps(plan, apps)),
            other => drop(found.insert(format!("workload, entry {number}: {}", key_of(other)))),
        }
    }
    for ((list, number), step) in numbered(scenario) {
        let parts = of_step(step).into_iter().flatten();
        found.extend(parts.map(|part| format!("{list}, entry {number}: {part}")));
    }
    let acting = "masters.one-acting-leader";
    let keys = [
        ("random", random.is_some()),
        ("liveness.steady", steady.is_some()),
        ("liveness.core", *core != Core::All),
        ("expect.on_time", !on_time.is_empty()),
        ("expect.answering", !answering.is_empty()),
        ("expect.submissions", !submissions.is_empty()),
        ("expect.no_overlap", !no_overlap.is_empty()),
        ("expect.after_each_fault", !after_each_fault.is_empty()),
        ("expect.probes", !probes.is_empty()),
        (&format!("expect.always: {acting}"), expect.names(acting)),
    ];
    found.extend(named("", &keys));
    let wanted = eventually.iter().flatten();
    let wanted = wanted.filter(|wanted| !goals::JUDGED.contains(&wanted.goal.as_str()));
    found.extend(wanted.map(|wanted| format!("expect.eventually: {}", wanted.goal)));
    let bounded = at_most
        .keys()
        .chain(at_least.keys())
        .filter(|name| !goals::COUNTED.contains(&name.as_str()));
    found.extend(bounded.map(|name| format!("expect: the count {name}")));
    let heals = scenario.heals_at();
    let within = within.0;
    let most = PHASE_MAX.as_secs();
    let limits = [
        over("schedulers", schedulers, SCHEDULERS_MAX),
        over("instances", instances, RUNNING_MAX),
        over("jobs", jobs, STARTS_MAX),
        over("seconds in liveness.after", heals.as_secs(), most),
        over("seconds in liveness.within", within.as_secs(), most),
    ];
    found.extend(limits.into_iter().flatten());
    found
}

fn of_apps(plan: &Plan, apps: &Apps) -> Vec<String> {
    let scenario = &plan.scenario;
    #[rustfmt::skip]
    let Apps {
        placed, clients_at, balancers, certificates_expire,
        name: _, schedulers: _, role: _, files: _, definitions: _, behave: _, settings: _,
        defaults: _,
    } = apps;
    let cluster = &scenario.cluster;
    let names = scenario.cluster.agent_names();
    let shares_host = names.values().any(|all| all.len() > 1);
    let keys = [
        ("placed", placed.values().any(|hosts| !hosts.is_empty())),
        ("clients_at", clients_at.is_some()),
        ("balancers", !balancers.is_empty()),
        ("certificates_expire", !certificates_expire.is_empty()),
        ("with cluster.scheduler", !cluster.scheduler.is_empty()),
        ("with variants", !scenario.variants.is_empty()),
        ("with agents that share a host name", shares_host),
    ];
    let mut found: Vec<String> = named("apps: ", &keys).collect();
    let steps = scenario.steps().filter_map(|step| match &step.action {
        Action::Apps(AppStep::Deploy(step)) => Some(Some(step)),
        _ => None,
    });
    for step in steps.chain([None]) {
        let instances = |all: Vec<definitions::Definition>| {
            let count = all.iter().map(|one| u64::from(one.app.instances)).sum();
            over("instances", count, RUNNING_MAX)
        };
        found.extend(definitions::read(plan, step).map_or_else(Some, instances));
    }
    found
}

fn of_cluster(cluster: &Cluster) -> BTreeSet<String> {
    #[rustfmt::skip]
    let Cluster {
        kind, release, masters, spare_masters, agents, executor, host, copy, random_resources,
        revocable,
        network: Net {
            latency, loss, duplication, stall_timeout, connect_timeout, duplication_delay: _,
        },
        disk: Disks { latency: disk_latency, stall, stall_for: _ },
        clock: Clocks { skew, drift_ppm },
        // These keys take effect through the configurations of the simulated nodes.
        resources: _, attributes: _, agent_order: _, master: _, agent: _, scheduler: _,
    } = cluster;
    let keys = [
        ("kind", *kind != Kind::Whole),
        ("release", *release != Release::Present),
        ("spare_masters", *spare_masters > 0),
        ("copy", copy.is_some()),
        ("random_resources", !random_resources.is_empty()),
        ("revocable", !revocable.is_empty()),
        ("executor", !executor.is_empty()),
        ("network.latency", latency.is_some()),
        ("network.loss", *loss != Chance::NEVER),
        ("network.duplication", *duplication != Chance::NEVER),
        ("network.stall_timeout", stall_timeout.is_some()),
        ("network.connect_timeout", connect_timeout.is_some()),
        ("disk.latency", disk_latency.is_some()),
        ("disk.stall", *stall != Chance::NEVER),
        ("host.late", host.late != Chance::NEVER),
        ("clock.skew", skew.is_some()),
        ("clock.drift_ppm", *drift_ppm > 0),
    ];
    let masters = over("masters", (*masters).into(), MASTERS_MAX);
    let agents = over("agents", agents.count().into(), AGENTS_MAX);
    let keys = named("cluster.", &keys);
    keys.chain(masters).chain(agents).collect()
}

fn of_step(step: &Step) -> [Option<String>; 4] {
    #[rustfmt::skip]
    let Step { action, trigger, repeat, after: _, jitter: _, lasts: _, optional: _ } = step;
    let name = action.name();
    let action = match action {
        Action::RollingRestart(restart) => {
            #[rustfmt::skip]
            let RollingRestart { release, resources, of: _, down: _, pause: _ } = restart;
            let release = release.map(|_| "release");
            let key = release.or(resources.as_ref().map(|_| "resources"));
            key.map(|key| format!("{name} with {key}"))
        }
        Action::Operator(request) => match request {
            OperatorStep::Drain(..)
            | OperatorStep::Deactivate(_)
            | OperatorStep::Reactivate(_)
            | OperatorStep::MarkGone(_)
            | OperatorStep::Quota(_)
            | OperatorStep::Weights(_) => None,
            OperatorStep::DrainStartFirst(..) => Some(format!("{name}: drain with start_first")),
            OperatorStep::DrainRoutedFirst(..) => Some(format!("{name}: drain with routed_first")),
            other => Some(format!("{name}: {}", key_of(other))),
        },
        Action::Scale(Scale { instances, .. }) | Action::Apps(AppStep::Scale(_, instances)) => {
            over("instances", (*instances).into(), RUNNING_MAX)
        }
        Action::Apps(AppStep::MoveVolume(_) | AppStep::RestoreVolume(_)) => Some(name.to_owned()),
        Action::Crash(_)
        | Action::PowerCut(_)
        | Action::Start(_)
        | Action::Wipe(_)
        | Action::Pause(_)
        | Action::Resume(_)
        | Action::Partition(_)
        | Action::Heal
        | Action::Apps(_)
        | Action::Teardown(_)
        | Action::Stop(_)
        | Action::Shutdown(_) => None,
        _ => Some(name.to_owned()),
    };
    let when = match trigger {
        Trigger::When(condition) if !lines::is_observed(&condition.occurrence) => {
            Some(format!("when: {}", condition.occurrence))
        }
        _ => None,
    };
    let executors = step.targets().into_iter().any(has_executors);
    let is_fast = repeat.is_some_and(|repeat| repeat.every < EVERY_MIN);
    [
        action,
        when,
        executors.then(|| String::from("executors as a target")),
        is_fast.then(|| format!("every: less than {EVERY_MIN:?}")),
    ]
}

fn has_executors(target: &Target) -> bool {
    match target {
        Target::List(list) => list.iter().any(has_executors),
        Target::All(role) | Target::Random(_, role) | Target::Share(_, role) => {
            *role == Role::Executor
        }
        _ => false,
    }
}

/// The scenario file's key for an enum variant: `MachinesDown(..)` becomes `machines_down`.
fn key_of(variant: &dyn std::fmt::Debug) -> String {
    let mut key = String::new();
    for letter in format!("{variant:?}").chars() {
        match letter {
            'A'..='Z' if !key.is_empty() => key.push('_'),
            'A'..='Z' | 'a'..='z' => {}
            _ => break,
        }
        key.push(letter.to_ascii_lowercase());
    }
    key
}

/// The unsupported features that only the simulated run reveals: the settings of its seed, and its
/// size.
pub(crate) fn of_run(outcome: &Outcome, world: &World) -> BTreeSet<String> {
    let flags = world.nodes.iter().map(|node| settings::flags(&node.spec));
    let found = flags.flat_map(|flags| flags.without_flag);
    let starts = over("starts of tasks", outcome.counts["task_starts"], STARTS_MAX);
    found.chain(starts).collect()
}

#[cfg(test)]
mod tests {
    use crate::Simulated;
    use tepui_sim::author::Schedulers;
    use tepui_sim::run::Plan;

    fn refusal(text: &str) -> Option<String> {
        let scenario = tepui_sim::scenario::parse("a.yaml", text).unwrap();
        let plan = Plan::new("a.yaml", scenario, &Schedulers::new()).unwrap();
        let failure = Simulated::of(plan, None).err()?;
        assert_eq!(failure.code, 2);
        Some(failure.message)
    }

    #[test]
    fn all_that_is_not_supported_is_named_at_once() {
        let message = refusal(
            "cluster: { agents: 51, clock: { skew: 1s }, network: { loss: 1% } }
workload: [ { reserver: { operations: 3, framework: { role: r } } } ]
faults:
  - { at: 1s, crash: leader }
  - { when: appended, disk: { of: leader, full: true } }
  - { at: 1s, crash: [agent-1, random executor], every: 1ms }
operations: [ { at: 1s, operator: { machines_down: agent-1 } } ]
random: { crash: { per_minute: 1, for: [1s, 2s] } }
liveness: { after: 1h, steady: 1s }
expect: { probes: [log.fenced], eventually: [leader, connections.no-leak] }",
        )
        .unwrap();
        let found: Vec<&str> = message
            .lines()
            .filter_map(|l| l.strip_prefix("  "))
            .collect();
        let expected = [
            "3600 seconds in liveness.after: the limit is 1800",
            "51 agents: the limit is 50",
            "cluster.clock.skew",
            "cluster.network.loss",
            "expect.eventually: connections.no-leak",
            "expect.probes",
            "faults, entry 2: disk",
            "faults, entry 2: when: appended",
            "faults, entry 3: every: less than 100ms",
            "faults, entry 3: executors as a target",
            "liveness.steady",
            "operations, entry 1: operator: machines_down",
            "random",
            "workload, entry 1: reserver",
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn faults_of_programs_and_drains_with_moves_are_named() {
        let cluster = "cluster: { agents: 1 }\nworkload: [apps: {}]";
        for (step, name) in [
            ("fail_tasks: agent-1", "fail_tasks"),
            ("fail_checks: /a", "fail_checks"),
            (
                "operator: { drain: agents, start_first: true }",
                "operator: drain with start_first",
            ),
            (
                "operator: { maintenance: agents, lasts: 1h }",
                "operator: maintenance",
            ),
        ] {
            let text = format!("{cluster}\nfaults: [{{ at: 1s, {step} }}]");
            let scenario = tepui_sim::scenario::parse("a.yaml", &text).unwrap();
            let [action, ..] = super::of_step(&scenario.faults[0]);
            assert_eq!(action.as_deref(), Some(name));
        }
    }

    #[test]
    fn a_setting_passes_only_if_a_flag_sets_it() {
        let with = |settings| refusal(&format!("cluster: {{ agents: 1, {settings} }}"));
        let flagged = "master: { leading: { agent_ping_timeout: 5s, offer_timeout: 1s } }";
        assert_eq!(with(flagged), None);
        for (settings, name) in [
            ("master: { log: { retain: 20 } }", "master.log.retain"),
            ("agent: { kill_grace: 1s }", "agent.kill_grace"),
            (
                "master: { log: { election_timeout_max: 1s } }",
                "master.log.election_timeout_max",
            ),
        ] {
            let message = with(settings).unwrap();
            assert!(message.contains(&format!("  cluster.{name}")), "{message}");
        }
    }
}
