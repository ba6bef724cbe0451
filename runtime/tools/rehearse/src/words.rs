//! Formats the verdict and its assumptions as sentences.

use crate::change::Change;
use crate::cluster::{Cluster, Service};
use crate::runs::{RunFailure, RunResult, Serving};
use crate::scenario::{jobs, simulated};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_api::text::{counted, ended};
use tepui_apps::{App, PathId};
use tepui_core::words::by_number;
use tepui_definitions::Defects;
use tepui_export::{AgentState, Gap};

/// A verdict lists at most this many uncertainties.
const NAMED: usize = 5;

/// Formats a duration, as in `40 s` or `2 min 5 s`.
pub fn time(time: Duration) -> String {
    let seconds = time.as_secs_f64().round() as u64;
    match (seconds / 60, seconds % 60) {
        (0, _) if time.as_millis() % 1000 >= 50 && seconds < 3 => {
            format!("{:.1} s", time.as_secs_f64())
        }
        (0 | 1, _) => format!("{seconds} s"),
        (minutes, 0) => format!("{minutes} min"),
        (minutes, seconds) => format!("{minutes} min {seconds} s"),
    }
}

fn between([least, most]: [Duration; 2]) -> String {
    match [time(least), time(most)] {
        [least, most] if least == most => most,
        [least, most] => format!("{least} to {most}"),
    }
}

pub fn some(names: &[&str]) -> String {
    tepui_core::words::some_of(names)
}

/// The app with the smallest share of instances that stayed ready throughout a run.
pub fn weakest(run: &RunResult) -> Option<(&String, &Serving, u32)> {
    let sized = run
        .apps
        .iter()
        .map(|(id, one)| (id, one, one.before.min(one.wanted)))
        .filter(|(.., size)| *size > 0);
    sized.min_by_key(|(_, one, size)| share(one.least, *size))
}

/// The ratio of `part` to `all`, in millionths.
pub fn share(part: u32, all: u32) -> u64 {
    u64::from(part.min(all)) * 1_000_000 / u64::from(all)
}

/// Formats the verdict for a rehearsal in which all runs passed. The details in the text come from
/// the run `worst`. `preempted` describes the tasks that the master stops, if there are any.
pub fn fits(
    worst: &RunResult,
    runs: usize,
    times: [Duration; 2],
    preempted: Option<&str>,
) -> String {
    let stops = master_stops(preempted);
    let fits = match preempted {
        Some(tasks) => format!("Fits by stopping {tasks}."),
        None => String::from("Fits."),
    };
    let [median, longest] = times.map(time);
    let which = match runs {
        1 => "the only run".to_owned(),
        _ => format!("all {}", counted(runs, "run")),
    };
    let done = match median == longest {
        true => format!("done after {median}"),
        false => format!("done after {median} (at most {longest})"),
    };
    if let Some(why) = &worst.returned {
        let ready = weakest(worst).map_or(String::new(), |(id, serving, size)| {
            let least = serving.least.min(size);
            let ready = by_number(&least, "is ready", "are ready");
            format!(" At least {least} of {size} of {id} {ready} in {which}.")
        });
        return format!("Rolls back, and is {done}.{ready} {}{stops}", ended(why));
    }
    let Some((id, serving, size)) = weakest(worst) else {
        return format!("{fits} In {which}, it is {done}.");
    };
    if serving.least == 0 {
        let outage = format!("for a while no instance of {id} is ready, which is allowed");
        return format!("Fits, but {outage} (--at-least). In {which}, it is {done}.{stops}");
    }
    let least = serving.least.min(size);
    let all = counted(size, "instance");
    let ready = by_number(&least, "is ready", "are ready");
    format!("{fits} At least {least} of {all} of {id} {ready} in {which}, and it is {done}.")
}

/// The sentence about preempted tasks that follows a verdict, after a space. Empty without any.
pub fn master_stops(preempted: Option<&str>) -> String {
    preempted.map_or(String::new(), |tasks| format!(" The master stops {tasks}."))
}

/// The verdict if all runs passed, but uncertainties remain.
pub fn cannot_tell(uncertainties: &[String], runs: usize) -> String {
    let uncertainties = uncertainties[..uncertainties.len().min(NAMED)].join(" ");
    let runs = counted(runs, "run");
    format!("Cannot tell. {uncertainties} Apart from that, {runs} went well.")
}

/// Names the apps that the change removes, and says what becomes of their data.
pub fn removal(cluster: &Cluster, change: &Change) -> Option<String> {
    let removed = Vec::from_iter(change.orders.removed.iter().map(String::as_str));
    let apps = cluster.framework_of_apps()?.apps()?;
    if removed.is_empty() {
        return None;
    }
    let mut resident = removed.clone();
    resident.retain(|id| change.orders.after[*id].is_resident());
    let resident = some(&resident);
    let kept = apps.config.keep_volumes;
    let volumes = if resident.is_empty() {
        String::new()
    } else if cluster.export.gaps.contains(&Gap::Described) {
        format!(", with the volumes of {resident}")
    } else if kept.is_zero() {
        format!(", and deletes the volumes of {resident}")
    } else {
        format!(
            "; the volumes of {resident} are kept for {}",
            long_time(kept)
        )
    };
    Some(format!("It removes {}{volumes}.", some(&removed)))
}

fn long_time(length: Duration) -> String {
    match length.as_secs() / 3600 {
        hours @ 2.. => format!("{hours} hours"),
        _ => time(length),
    }
}

/// What happens in the run of a seed, as in `the loss of web-7, 12 s into the change of /shop`.
pub fn what(change: &Change, seed: u64) -> String {
    let mut names: Vec<&str> = change.orders.after.keys().map(|id| &**id).collect();
    names.extend(change.orders.jobs.iter().map(|job| job.name.as_str()));
    let mut parts = Vec::from_iter(
        change
            .deploys()
            .then(|| format!("the change of {}", some(&names))),
    );
    let [_, drain, loss] = change.times(seed);
    let drained = Some(&change.drain).filter(|hosts| !hosts.machines.is_empty());
    for (word, hosts, after) in [("drain", drained, drain), ("loss", change.lost(seed), loss)] {
        parts.extend(hosts.map(|hosts| match parts.is_empty() {
            true => format!("the {word} of {}", hosts.name),
            false => format!("the {word} of {} after {}", hosts.name, time(after)),
        }));
    }
    parts.join(" with ")
}

/// Formats the message that tells the user how a rehearsal run failed.
pub fn goes_wrong(change: &Change, run: &RunResult, wrong: &RunFailure) -> String {
    let what = what(change, run.seed);
    match wrong {
        RunFailure::Broken(why) => format!("The simulation failed in {what}: {}", ended(why)),
        RunFailure::Site(text) => format!("Goes wrong in {what}. {text}"),
        RunFailure::NotDone(why) => {
            let within = time(change.within);
            format!(
                "Goes wrong: {what} is not over after {within}. {}",
                ended(why)
            )
        }
        RunFailure::Failed(how) | RunFailure::Refused(how) => {
            format!("Goes wrong: {what} {}", ended(how))
        }
        RunFailure::TooFew(id) => {
            let Serving {
                least,
                floor,
                wanted,
                short_for,
                at_end,
                ..
            } = run.apps[id];
            let ready = match least {
                0 => format!("no instance of {id} is ready"),
                _ => format!(
                    "only {least} of {wanted} instances of {id} {}, and {floor} must be",
                    by_number(&least, "is ready", "are ready")
                ),
            };
            let more = if at_end < floor { " or more" } else { "" };
            format!(
                "Goes wrong: in {what}, {ready}. That lasts {}{more}.",
                time(short_for)
            )
        }
    }
}

/// Says how many of the runs failed, and with which losses if the runs lost different hosts.
pub fn how_often(change: &Change, runs: &[RunResult]) -> String {
    let failed = || runs.iter().filter(|run| run.wrong.is_some());
    let text = format!(
        "{} of {} went wrong",
        failed().count(),
        counted(runs.len(), "run")
    );
    if change.losses.len() < 2 {
        return text + ".";
    }
    let names: BTreeSet<&str> = failed()
        .filter_map(|run| Some(&*change.lost(run.seed)?.name))
        .collect();
    let tried = change.losses.len().min(runs.len());
    let count = names.len();
    let names = some(&Vec::from_iter(names));
    format!("{text}, with {count} of {tried} losses: {names}.")
}

/// The assumptions behind the verdict. `run` is the run that is shown.
pub fn assumed(cluster: &Cluster, change: &Change, run: &RunResult) -> Vec<String> {
    let programs = &change.programs;
    let mut all = vec![format!(
        "A program is ready {} after it starts, and exits {} after SIGTERM (--healthy-after, \
         --stops-after).",
        between(programs.healthy_after),
        between(programs.stops_after)
    )];
    if !change.orders.definitions.is_empty() {
        all.push(match (programs.never_healthy, programs.crashes_after) {
            (false, None) => "The new version works (--never-healthy, --crashes-after).".into(),
            (false, Some(times)) => format!("The new version fails after {}.", between(times)),
            (true, _) => "The new version never becomes ready.".into(),
        });
    }
    if orders_start_unseen(cluster, change) {
        all.push("A version without running tasks works, unless its tasks have failed.".into());
    }
    let floors: Vec<String> = run
        .apps
        .iter()
        .filter(|(_, serving)| serving.floor > 0)
        .map(|(id, one)| format!("{} of {id}", one.floor))
        .collect();
    let ready = match &floors[..] {
        [] => String::new(),
        all => format!(
            ", and {} must be ready (--at-least)",
            some(&Vec::from_iter(all.iter().map(|one| &**one)))
        ),
    };
    all.push(format!(
        "It must be done within {} (--within){ready}.",
        time(change.within)
    ));
    if !change.losses.is_empty() {
        all.push("A lost host never returns, and is not marked gone by an operator.".into());
        let services = cluster.services.as_ref();
        if services.is_some_and(|services| !services.published_apps().is_empty()) {
            all.push("Clients find any load balancer that is left.".into());
        }
    }
    let apps = simulated(cluster, change, run.seed);
    let is_simulated = |task: &&tepui_export::Task| {
        PathId::of_task(&task.id).is_some_and(|id| apps.contains(id.as_str()))
    };
    let tasks = cluster.export.frameworks.iter().flat_map(|one| &one.tasks);
    let new = change
        .orders
        .after
        .keys()
        .filter(|id| !cluster.apps.contains_key(*id));
    all.push(format!(
        "Simulated: {}, {} and {}. Other tasks ({}) keep their resources, and none start.",
        counted(cluster.machines.len(), "agent"),
        counted(apps.len() + new.count(), "app"),
        counted(jobs(cluster, change, run.seed).len(), "job run"),
        tasks.filter(|task| !is_simulated(task)).count(),
    ));
    all.push(
        match cluster.export.topology.is_some() && !change.losses.is_empty() {
            true => "Masters and schedulers fail only with their hosts.".into(),
            false => "Masters and schedulers do not fail.".into(),
        },
    );
    all.extend(crate::preemption::assumed(cluster, change));
    all.extend(adaptive(cluster, change, run));
    all.extend((run.apps.keys()).filter_map(|id| defect(&cluster.defects, id)));
    all.extend(cluster.export.gaps.iter().map(Gap::to_string));
    all.extend(cluster.notes.iter().cloned());
    all.extend(other_work(cluster, change, run.seed));
    all
}

/// Whether an app without instances is scaled or restarted.
fn orders_start_unseen(cluster: &Cluster, change: &Change) -> bool {
    let scaled = change.orders.scale.iter().map(|(id, _)| id);
    let mut named = scaled.chain(&change.orders.restart);
    named.any(|id| cluster.apps.get(id).is_some_and(|one| one.homes.is_empty()))
}

/// Returns sentences for the report that say what the rehearsal does on the user's behalf, and that
/// it runs without load.
fn adaptive(cluster: &Cluster, change: &Change, run: &RunResult) -> Vec<String> {
    let orders = &change.orders;
    let names = |wanted: &dyn Fn(&App) -> bool| {
        let app = |id: &String| {
            orders
                .after
                .get(id)
                .or(cluster.apps.get(id).map(Service::app))
        };
        let ids = run.apps.keys().filter(|id| app(id).is_some_and(wanted));
        Some(some(&Vec::from_iter(ids.map(|id| &**id)))).filter(|names| !names.is_empty())
    };
    let manual = names(&|app| {
        let id = app.id.as_str();
        let is_upgraded = orders.new_versions.contains(id)
            || (cluster.apps.get(id)).is_some_and(|one| one.view.deployment.is_some());
        is_upgraded && app.rollout.canaries > 0 && app.rollout.auto_promote.is_none()
    });
    let promoted = manual.map(|ids| {
        format!(
            "Canaries of {ids} are promoted as soon as they are ready. In the real cluster, \
                 run `tepui promote`."
        )
    });
    let scaled = names(&|app| app.autoscale.is_some())
        .map(|ids| format!("No load is simulated, so autoscale keeps the instances of {ids}."));
    promoted.into_iter().chain(scaled).collect()
}

/// Why the tasks of an app are failing in the real cluster, if they are. The runs simulate the same
/// failure.
pub fn defect(defects: &Defects, id: &str) -> Option<String> {
    let mut volumes = defects.missing_volumes.iter();
    if volumes.any(|key| PathId::of_volume(key).is_some_and(|app| app.as_str() == id)) {
        return Some(format!(
            "The data of a volume of {id} is missing: see `tepui volumes`."
        ));
    }
    let mut apps = defects.versions.keys();
    apps.any(|app| app.as_str() == id).then(|| {
        format!(
            "All tasks of a version of {id} fail now, so further ones do: see `tepui why {id}`."
        )
    })
}

fn other_work(cluster: &Cluster, change: &Change, seed: u64) -> Vec<String> {
    let mut all = Vec::new();
    let machines = cluster.machines.iter().enumerate();
    let silent = machines.filter(|(index, _)| cluster.agent(*index).state == AgentState::Silent);
    let silent = Vec::from_iter(silent.map(|(_, machine)| machine.host()));
    if !silent.is_empty() {
        let hosts = some(&silent);
        all.push(format!(
            "The hosts that are unresponsive now never return: {hosts}."
        ));
    }
    let rivals = change.rivals(cluster);
    if !rivals.is_empty() {
        let apps = some(&rivals);
        all.push(format!(
            "Instances of {apps} are already waiting, and compete for capacity."
        ));
    }
    let others = cluster
        .export
        .frameworks
        .iter()
        .filter(|one| one.apps().is_none());
    let homes = others
        .flat_map(|framework| &framework.tasks)
        .filter_map(|task| cluster.machine_of(&task.agent_id));
    match homes.filter(|home| change.removes(*home, seed)).count() {
        0 => {}
        count => all.push(format!(
            "Jobs and other frameworks lose {}, and do not replace them. `tepui plan what-if` \
             shows whether the replacements would fit.",
            counted(count, "task")
        )),
    }
    all
}
