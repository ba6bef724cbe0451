//! Runs a randomly generated test case on a cluster of real processes. The predictions to check are
//! obtained by running the commands of the `tepui` binary.

mod nodes;
mod program;

pub use program::serve;

use crate::change::{Action, Change};
use crate::cluster::Cluster;
use crate::results::{Case, Results, Tool};
use crate::site::{Seen, domain_of};
use crate::state::{State, Truth};
use crate::tools::{Answer, Prediction};
use nodes::Nodes;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::{ExitCode, Output};
use std::thread::sleep;
use std::time::{Duration, Instant};
use tepui_apps::{PathId, Phase};
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time};
use tepui_export::{AgentState, Export, Framework};

/// How long a change may take to complete, both on the real cluster and in its rehearsals.
pub const WITHIN: Duration = Duration::from_secs(90);
/// The number of runs of each rehearsal.
pub const RUNS: u64 = 20;
/// A cluster counts as settled when nothing has changed for this long.
const SETTLED_AFTER: Duration = Duration::from_secs(8);
/// How long the load balancers may take to follow a change that is done.
const ANSWERS_WITHIN: Duration = Duration::from_secs(15);
/// The cluster counts as leaderless after this long without a leader.
const ELECTED_WITHIN: Duration = Duration::from_secs(20);
const SAMPLE_EVERY: Duration = Duration::from_millis(100);
/// The scheduler's state is read once every this many samples.
const SAMPLES_PER_EXPORT: u32 = 15;

impl Results {
    /// Generates the test case for `seed`, runs it on real processes of the binary `tepui`, and
    /// adds its result. The processes write their files to `directory`.
    ///
    /// # Errors
    /// If a process cannot be started, or a file cannot be written.
    pub fn add_real(&mut self, seed: u64, tepui: &Path, directory: &Path) -> io::Result<()> {
        let mut rng = Rng::from_seed(seed, "predictions");
        // Each case has its own loopback addresses, because tasks bind fixed ports.
        let prefix = format!("127.{}.{}.1", 1 + seed / 250 % 250, seed % 250);
        let mut cluster = Cluster::draw(&mut rng, &prefix);
        if crate::has_named_volumes(seed) {
            cluster.add_named_volumes(&mut rng.fork("named volumes"));
        }
        if crate::has_sharing(seed) {
            cluster.add_sharing(&mut rng.fork("sharing"), false);
        }
        cluster.add_site(&mut rng.fork("site"));
        let mut nodes = Nodes::start(tepui, directory, &cluster)?;
        live_through(&mut nodes, &cluster)?;
        let before = state(&nodes)?;
        let Some((mut change, features)) = Change::draw(&mut rng, &cluster, &before) else {
            return Ok(());
        };
        if let Action::Run(definition) = &mut change.action {
            make_real(definition, "", directory);
        }
        let answers = ask(&nodes, &change)?;
        let seen_before = seen(&nodes, &cluster);
        let mut risks = Vec::new();
        let truth = match before.accepts(&change) {
            Ok(changed) => {
                let truth = carry_out(&mut nodes, &before, &change, &changed)?;
                let seen = seen_at_last(&nodes, &cluster, &seen_before, &change);
                if let Action::Lose(_) = change.action {
                    risks = seen.beside_risks(&seen_before, &before.export, &change, WITHIN);
                }
                truth.or_failure(seen.failure(&seen_before, &change))
            }
            Err(refusal) if nodes.run(&order(&change, directory))?.status.success() => {
                return Err(io::Error::other(format!(
                    "accepted, but judged {refusal:?}"
                )));
            }
            Err(refusal) => refusal,
        };
        self.add(Case {
            seed,
            change: change.step().to_string(),
            features,
            truth,
            has_preempted: (nodes.export())
                .is_ok_and(|after| has_lost_batch_work(&before.export, &after, &change)),
            lacks_other_tasks: state(&nodes)
                .is_ok_and(|after| after.lacks_other_tasks(&before, &change)),
            answers,
            risks,
        });
        Ok(())
    }
}

/// Requests each domain through the load balancers.
fn seen(nodes: &Nodes, cluster: &Cluster) -> Seen {
    let domains = cluster.apps.iter().map(|app| domain_of(&app.id));
    Seen {
        has_leader: nodes.export().is_ok(),
        domains: domains
            .map(|one| (one.clone(), nodes.answers(&one)))
            .collect(),
    }
}

/// Waits until everything answers that did `before`, for at most [`ANSWERS_WITHIN`].
fn seen_at_last(nodes: &Nodes, cluster: &Cluster, before: &Seen, change: &Change) -> Seen {
    let start = Instant::now();
    loop {
        let seen = seen(nodes, cluster);
        if seen.failure(before, change).is_none() || start.elapsed() > ANSWERS_WITHIN {
            return seen;
        }
        sleep(SAMPLE_EVERY * SAMPLES_PER_EXPORT);
    }
}

/// Whether a task of batch work has ended on a host that the change leaves alone. Such tasks only
/// end if they are preempted.
fn has_lost_batch_work(before: &Export, after: &Export, change: &Change) -> bool {
    let others = before.frameworks.iter().filter(|one| one.apps().is_none());
    others.flat_map(|one| &one.tasks).any(|task| {
        let mut remaining = after.frameworks.iter().flat_map(|one| &one.tasks);
        Some(&*before.agents[&task.agent_id].info.hostname) != change.host()
            && before.answers(&task.agent_id)
            && !remaining.any(|one| one.id == task.id)
    })
}

/// Replaces the simulated commands and checks in an app or group definition with ones that real
/// processes can run. `parent` is the id of the enclosing group.
fn make_real(definition: &mut Value, parent: &str, directory: &Path) {
    let id = match definition["id"].as_str().unwrap_or_default() {
        absolute if absolute.starts_with('/') => absolute.to_owned(),
        relative => format!("{parent}/{relative}"),
    };
    let own = std::env::current_exe().expect("the program exists");
    let real = |simulated: &mut Value| {
        let own = own.display();
        let directory = directory.display();
        // The shell comment makes the commands of different versions differ.
        *simulated = format!("exec {own} serve {directory} {id} # {simulated}").into();
    };
    if let Some(command) = definition.get_mut("cmd") {
        real(command);
    }
    if let Some(containers) = definition.get_mut("containers") {
        real(&mut containers[0]["exec"]["command"]["shell"]);
        containers[1]["exec"]["command"]["shell"] = "exec sleep 3600".into();
    }
    // Replace a `MESOS_TCP` check with a command check. Agents send TCP checks to 127.0.0.1, which
    // the tasks of all hosts share here.
    if let Some(check) = definition.pointer_mut("/healthChecks/0")
        && check["protocol"] == "MESOS_TCP"
    {
        check["protocol"] = "COMMAND".into();
        check["command"] = serde_json::json!({ "value": program::CHECK });
    }
    let members = definition.get_mut("apps").and_then(Value::as_array_mut);
    for member in members.into_iter().flatten() {
        make_real(member, &id, directory);
    }
}

fn state(nodes: &Nodes) -> io::Result<State> {
    let export = nodes.export()?;
    let apps = export
        .frameworks
        .iter()
        .find_map(Framework::apps)
        .ok_or_else(|| io::Error::other("the scheduler is missing"))?;
    let services = apps.restore(export.taken_at).map_err(io::Error::other)?;
    Ok(State {
        now: Now {
            mono: Time::ZERO,
            wall: export.taken_at,
        },
        services,
        export,
        serving: program::serving(&nodes.directory),
        fewest: Some(BTreeMap::new()),
        preemptions: 0,
    })
}

/// Waits until the ready instances and the agents stop changing, for at most [`WITHIN`].
fn settle(nodes: &Nodes) {
    let start = Instant::now();
    let mut since = Instant::now();
    let mut last = None;
    while since.elapsed() < SETTLED_AFTER && start.elapsed() < WITHIN {
        sleep(SAMPLE_EVERY * SAMPLES_PER_EXPORT);
        // The history may have cut the leader's power.
        let Ok(state) = state(nodes) else {
            since = Instant::now();
            continue;
        };
        let mut agents = state.export.agents.values();
        let current = Some((state.serving, state.services.deployments().len()));
        if current != last || agents.any(|agent| agent.state == AgentState::Silent) {
            (since, last) = (Instant::now(), current);
        }
    }
}

fn live_through(nodes: &mut Nodes, cluster: &Cluster) -> io::Result<()> {
    for _ in 0..cluster.other_tasks {
        let resources = format!("--resources={}", cluster.other_task());
        let words = [
            "execute",
            "--role=batch",
            "--command=sleep 3600",
            &resources,
        ];
        nodes.spawn(&mut nodes.command(&words), "other");
    }
    for definition in &cluster.first {
        deploy(nodes, definition)?;
    }
    settle(nodes);
    for step in &cluster.steps {
        take_step(nodes, step)?;
    }
    settle(nodes);
    for app in cluster
        .apps
        .iter()
        .filter(|app| app.definition["backup"].is_object())
    {
        // As in the rest of the history, the scheduler may refuse it.
        nodes.run(&["volumes", "backup", &app.id, "--yes", "--no-wait"])?;
    }
    Ok(())
}

fn deploy(nodes: &Nodes, definition: &Value) -> io::Result<()> {
    let mut definition = definition.clone();
    make_real(&mut definition, "", &nodes.directory);
    let change = Change {
        action: Action::Run(definition),
        force: true,
    };
    let output = nodes.run(&order(&change, &nodes.directory))?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(text(&output))),
    }
}

/// Carries out a step of [`Cluster::steps`]. As in the simulator, the master may refuse it.
fn take_step(nodes: &mut Nodes, step: &Value) -> io::Result<()> {
    let (operator, quota) = (&step["operator"], &step["operator"]["quota"]);
    let line = if let Some(host) = step["power_cut"].as_str() {
        nodes.cut_power(host);
        return Ok(());
    } else if let Some(app) = step["fail_checks"].as_str() {
        return std::fs::write(program::failure_flag(&nodes.directory, app), "");
    } else if let Some(definition) = step.pointer("/deploy/definitions/0") {
        return deploy(nodes, definition);
    } else if let Some(app) = step["scale"]["app"].as_str() {
        format!(
            "scale {app} {} --force --no-wait",
            step["scale"]["instances"]
        )
    } else if let Some(host) = operator["deactivate"].as_str() {
        format!("deactivate {host}")
    } else if let Some(host) = operator["maintenance"].as_str() {
        format!("maintenance plan {host} --from 290s --for 1h")
    } else if let Some(role) = quota["role"].as_str() {
        let kind = if quota["limit"].is_object() {
            "limit"
        } else {
            "guarantee"
        };
        format!("quota set {role} --{kind} cpus={}", quota[kind]["cpus"])
    } else {
        unreachable!("no history has the step {step}");
    };
    nodes.run(&Vec::from_iter(line.split(' ').chain(["--yes"])))?;
    Ok(())
}

fn text(output: &Output) -> String {
    let both = [&output.stdout[..], &output.stderr[..]].concat();
    let text = String::from_utf8_lossy(&both);
    let mut lines = text.lines().filter(|line| !line.starts_with("So far:"));
    lines.next().unwrap_or_default().to_owned()
}

/// The command that applies a change without waiting for it. There is none for a lost host.
fn order(change: &Change, directory: &Path) -> Vec<String> {
    let line = match &change.action {
        Action::Run(_) | Action::RunJob(_) => {
            format!("run {} --no-wait", change.rehearsal(directory)[0])
        }
        Action::Scale(app, count) => format!("scale {app} {count} --no-wait"),
        Action::Restart(app) => format!("restart {app} --no-wait"),
        Action::Drain { host, starts_first } if *starts_first => {
            format!("drain {host} --start-first")
        }
        Action::Drain { host, .. } => format!("drain {host}"),
        Action::Lose(_) => unreachable!("no command cuts the power"),
    };
    let words = line
        .split(' ')
        .chain(["--yes"])
        .chain(change.force.then_some("--force"));
    words.map(String::from).collect()
}

fn ask(nodes: &Nodes, change: &Change) -> io::Result<Vec<(Tool, Answer)>> {
    let code = |output: &Output| output.status.code().unwrap_or(-1) as u8;
    let mut words = vec![
        "rehearse".to_owned(),
        format!("--runs={RUNS}"),
        format!("--within={}s", WITHIN.as_secs()),
        "--jobs=1".to_owned(),
    ];
    words.extend(change.rehearsal(&nodes.directory));
    let output = nodes.run(&words)?;
    let rehearsed = (Prediction::of_rehearsal(code(&output)), text(&output));
    let mut answers = vec![(Tool::Rehearse, rehearsed)];
    if let Action::Lose(host) = &change.action {
        let output = nodes.run(&["plan", "what-if", "--from", &format!("--lose=host={host}")])?;
        let prediction = Prediction::of_plan(ExitCode::from(code(&output)));
        answers.push((Tool::WhatIf, (prediction, text(&output))));
        return Ok(answers);
    }
    let mut words = order(change, &nodes.directory);
    words.extend(["--dry-run".to_owned(), "--json".to_owned()]);
    let preview: Value = serde_json::from_slice(&nodes.run(&words)?.stdout).unwrap_or_default();
    // If a preview lacks the field `fits`, it made no prediction about capacity, and is not scored.
    if let Some(fits) = preview["fits"].as_bool() {
        let prediction = Prediction::of_preview(Some(fits));
        answers.push((Tool::Preview, (prediction, preview["effects"].to_string())));
    }
    Ok(answers)
}

fn carry_out(
    nodes: &mut Nodes,
    before: &State,
    change: &Change,
    changed: &[PathId],
) -> io::Result<Truth> {
    match &change.action {
        Action::Lose(host) => nodes.cut_power(host),
        Action::Drain { .. } => {
            let mut drain = nodes.command(&order(change, &nodes.directory));
            nodes.spawn(&mut drain, "drain");
        }
        Action::Run(_) | Action::RunJob(_) | Action::Scale(..) | Action::Restart(_) => {
            let output = nodes.run(&order(change, &nodes.directory))?;
            if !output.status.success() {
                return Ok(Truth::NotDone(text(&output)));
            }
        }
    }
    let start = Instant::now();
    let mut fewest = before.serving.clone();
    loop {
        for _ in 0..SAMPLES_PER_EXPORT {
            sleep(SAMPLE_EVERY);
            let serving = program::serving(&nodes.directory);
            for (app, count) in &mut fewest {
                *count = serving.get(app).copied().unwrap_or(0).min(*count);
            }
        }
        let mut after = match state(nodes) {
            Ok(after) => after,
            Err(_) if start.elapsed() > ELECTED_WITHIN => return Ok(Truth::NoLeader),
            Err(_) => continue,
        };
        after.fewest = Some(fewest.clone());
        let truth = after.judge(before, change, changed);
        if !matches!(truth, Truth::NotDone(_)) || start.elapsed() > WITHIN {
            return Ok(truth);
        }
        for id in changed {
            let rollout = after.services.rollout(after.now, id);
            if rollout.is_some_and(|one| one.phase == Phase::AwaitingPromotion) {
                nodes.run(&["promote", id.as_str(), "--yes", "--no-wait"])?;
            }
        }
    }
}
