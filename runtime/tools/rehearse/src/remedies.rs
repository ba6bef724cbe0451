//! Suggests remedies for a failed rehearsal. Each remedy is tested in the simulator, or follows
//! from where instances run.

use crate::change::Change;
use crate::runs::{RunFailure, RunResult, Runner, Serving};
use crate::words::{some, time};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_api::text::counted;
use tepui_apps::{App, HealthCheck, HealthProtocol, Ratio, UnreachableStrategy};
use tepui_core::placement::Dimension;
use tepui_core::resources::Role;
use tepui_plan::cluster::amount_in_words;

/// Each remedy is tried with this many of the seeds that went wrong.
pub const SEEDS_MAX: usize = 3;

/// The numbers of additional agents to try, in order, until one is enough.
const ADDED: [usize; 9] = [1, 2, 3, 4, 6, 8, 16, 32, 64];

/// Finds remedies for a change that failed in the rehearsal, and returns them as sentences for the
/// user. `failed` lists the failed runs, starting with the one that is shown to the user.
pub fn find(runner: &Runner<'_>, change: &Change, failed: &[&RunResult]) -> Vec<String> {
    let run = failed[0];
    if let Some(RunFailure::Site(_)) = run.wrong {
        let fatal = runner.site.fatal(change, run.seed).into_iter();
        return fatal.map(|finding| finding.remedy).collect();
    }
    if let Some(advice) =
        paused(change).filter(|_| matches!(run.wrong, Some(RunFailure::NotDone(_))))
    {
        return vec![advice];
    }
    let failed = &failed[..failed.len().min(SEEDS_MAX)];
    let helps = |other: &Change| {
        failed.iter().all(|run| {
            // If the original change never finished, and its removal of hosts also caused an
            // outage, a remedy only has to let the change finish. It need not prevent that outage
            // too.
            let is_better = |new: RunResult| match (new.wrong, &run.wrong) {
                (Some(RunFailure::TooFew(id)), Some(RunFailure::NotDone(_))) => {
                    run.apps.get(&id).is_some_and(|old| old.least < old.floor)
                        && other.removes_hosts()
                }
                (wrong, _) => wrong.is_none(),
            };
            !runner.is_interrupted() && runner.one(other, run.seed).is_ok_and(is_better)
        })
    };
    let is_stuck = matches!(
        run.wrong,
        Some(RunFailure::NotDone(_) | RunFailure::Failed(_))
    );
    let mut trials = of_definition(change, run, is_stuck);
    if is_stuck {
        trials.extend(fewer(change, run));
        trials.extend(without_limits(runner, change, run));
        trials.extend(crate::preemption::marks(runner.cluster, change));
        trials.extend(longer(runner, change, run));
    }
    trials.extend(starting_first(change));
    trials.extend(working_program(change));
    trials.extend(without_rivals(runner, change));
    trials.retain(|(_, other)| helps(other));
    let agents = is_stuck.then(|| more_agents(runner, change, run, &helps));
    let texts = trials.into_iter().map(|(text, _)| text);
    let tried = |text| format!("{text} (tried in {}).", counted(failed.len(), "run"));
    let mut found: Vec<String> = texts.chain(agents.flatten()).map(tried).collect();
    found.extend(spread(runner, change, run));
    found
}

/// Advice for a change of an app whose rolling update is paused, and stays so.
fn paused(change: &Change) -> Option<String> {
    let id = change.orders.paused.first()?;
    Some(format!(
        "Run `tepui resume {id}`: its rolling update is paused."
    ))
}

/// The apps that do not have all their instances at the end of a run.
fn short(run: &RunResult) -> impl Iterator<Item = (&String, &Serving)> {
    run.apps
        .iter()
        .filter(|(_, serving)| serving.at_end < serving.wanted)
}

/// If the change scales a single app, returns the same change with only as many instances as fitted
/// in the failed run.
fn fewer(change: &Change, run: &RunResult) -> Option<(String, Change)> {
    let (id, serving) =
        short(run).find(|(id, _)| change.orders.scale.iter().any(|one| one.0 == **id))?;
    let mut other = change.clone();
    let count = serving.at_end;
    other.orders.scale.iter_mut().find(|one| one.0 == *id)?.1 = count;
    other.orders.after.get_mut(id)?.instances = count;
    (count > serving.before).then(|| (format!("Scale {id} to {count} instead"), other))
}

/// Alternative settings to try, if the change deploys a single app.
fn of_definition(change: &Change, run: &RunResult, is_stuck: bool) -> Vec<(String, Change)> {
    let mut trials = Vec::new();
    let orders = change.orders.editable();
    let Some(app) = orders.only_definition() else {
        return trials;
    };
    let mut with = |text: String, edit: &dyn Fn(&mut App)| {
        let mut other = change.clone();
        other.orders = orders.clone();
        other.orders.edit(edit);
        trials.push((text, other));
    };
    let slowest = change.programs.healthy_after[1];
    let grace = Duration::from_secs(2 * slowest.as_secs().max(1));
    if app.health_checks.is_empty() && app.pod.is_none() {
        let check = HealthCheck {
            protocol: HealthProtocol::Command,
            path: None,
            command: Some("check".into()),
            grace_period: grace.max(Duration::from_secs(300)),
            ..HealthCheck::default()
        };
        let text = "Add a health check, so that old instances stay until new ones are ready";
        with(text.into(), &|app| app.health_checks = vec![check.clone()]);
    } else if app
        .health_checks
        .iter()
        .any(|one| one.grace_period < slowest)
    {
        let seconds = grace.as_secs();
        let text = format!("Set gracePeriodSeconds of its health checks to {seconds}");
        with(text, &|app| {
            for check in &mut app.health_checks {
                check.grace_period = grace;
            }
        });
    }
    // The following remedies lower the required number of ready instances. That cannot fix an
    // outage, so they are tried only if the change is stuck.
    let count = app.instances as usize;
    let is_adjustable = count > 0 && !app.naming.has_identity;
    if is_stuck && is_adjustable && app.upgrade.min_healthy(count) == count {
        let percent = (count - 1) * 100 / count;
        let share = percent as f64 / 100.0;
        let least = (count * percent).div_ceil(100);
        let text = format!(
            "Set upgradeStrategy.minimumHealthCapacity to {share}, so that an old instance stops \
             first; {least} of {count} are then ready"
        );
        let ratio = Ratio::percent(percent as _);
        with(text, &|app| app.upgrade.minimum_health_capacity = ratio);
    }
    let served = run.apps.get(app.id.as_str()).map_or(0, |one| one.at_end);
    if is_stuck && (1..app.instances).contains(&served) {
        let text = format!("Set instances to {served}");
        with(text, &|app| app.instances = served);
    }
    trials
}

fn starting_first(change: &Change) -> Option<(String, Change)> {
    if change.starts_first || change.drain.machines.is_empty() {
        return None;
    }
    let mut other = change.clone();
    other.starts_first = true;
    let text = "Use `tepui drain --start-first`, which starts each replacement before it stops an \
                instance";
    Some((text.into(), other))
}

/// Tries the same change with a working program. That may be the real fix, because the scheduler
/// reports a lack of capacity while a broken program occupies the only free capacity.
fn working_program(change: &Change) -> Option<(String, Change)> {
    let mut other = change.clone();
    let programs = &mut other.programs;
    let is_broken =
        std::mem::take(&mut programs.never_healthy) | programs.crashes_after.take().is_some();
    is_broken.then(|| {
        (
            "Deploy a version that works: nothing else is blocking".into(),
            other,
        )
    })
}

fn without_rivals(runner: &Runner<'_>, change: &Change) -> Option<(String, Change)> {
    let rivals = change.rivals(runner.cluster);
    if rivals.is_empty() {
        return None;
    }
    let mut other = change.clone();
    other.is_alone = true;
    let rivals = some(&rivals);
    let text = format!("Scale {rivals} down to the instances that run, until the change is done");
    Some((text, other))
}

/// Returns one candidate remedy for each role that has a quota limit and in which the run starts
/// tasks.
fn without_limits(runner: &Runner<'_>, change: &Change, run: &RunResult) -> Vec<(String, Change)> {
    let cluster = runner.cluster;
    let current = run
        .apps
        .keys()
        .filter_map(|id| Some(cluster.apps.get(id)?.app()));
    let apps = current.chain(change.orders.after.values());
    let roles = apps.filter_map(|app| cluster.role_of(app));
    let of_job = if !change.orders.jobs.is_empty() {
        cluster.jobs_role()
    } else {
        None
    };
    let roles: BTreeSet<Role> = roles.chain(of_job).map(Role::top).collect();
    let mut trials = Vec::new();
    for role in roles {
        let quota = cluster.export.operator.quotas.get(&role);
        if quota.is_some_and(|quota| !quota.limits.is_empty()) {
            let text = format!(
                "Lift the limit of role {role}, which keeps offers too small; see `tepui quota`"
            );
            let mut other = change.clone();
            other.unlimited = Some(role);
            trials.push((text, other));
        }
    }
    trials
}

/// Proposes the same change with a longer deadline, if the change may have failed only because it
/// is slow. Returns `None` if the longer deadline would exceed 24 hours, because such long
/// simulations are expensive.
fn longer(runner: &Runner<'_>, change: &Change, run: &RunResult) -> Option<(String, Change)> {
    let apps = short(run).filter_map(|(id, _)| runner.cluster.apps.get(id));
    let delays = apps.filter_map(|service| match service.app().unreachable {
        UnreachableStrategy::Enabled { inactive_after, .. } => Some(inactive_after),
        UnreachableStrategy::Disabled => None,
    });
    let delay = delays
        .filter(|_| !change.losses.is_empty())
        .max()
        .unwrap_or_default();
    let is_slow = run.last_change > change.within / 2 || change.within < Duration::from_secs(300);
    let within = (change.within * 4)
        .max(Duration::from_secs(300))
        .max(delay * 2);
    let text = format!("Wait longer: it is done within {}", time(within));
    let is_worth = (is_slow || delay > change.within / 2) && within.as_secs() <= 24 * 3600;
    is_worth.then(|| {
        (
            text,
            Change {
                within,
                ..change.clone()
            },
        )
    })
}

fn more_agents(
    runner: &Runner<'_>,
    change: &Change,
    run: &RunResult,
    helps: &dyn Fn(&Change) -> bool,
) -> Option<String> {
    let cluster = runner.cluster;
    let size = |machine: usize| {
        let resources = &cluster.agent(machine).info.resources;
        [resources.scalar("cpus"), resources.scalar("mem")]
    };
    // Prefer to copy an agent that already runs an instance of the app, because it satisfies the
    // app's constraints on attributes.
    let ids = short(run)
        .map(|(id, _)| id)
        .chain(change.orders.after.keys());
    let first = ids.filter_map(|id| cluster.apps.get(id)).next();
    let homes = first.map_or(&[][..], |service| &service.homes);
    let model = (0..cluster.machines.len()).rev().max_by_key(|one| {
        (
            homes.contains(one),
            !change.removes(*one, run.seed),
            size(*one),
        )
    })?;
    let with = |count| Change {
        added: (model, count),
        ..change.clone()
    };
    // Adding more than one agent per instance cannot help. Try that maximum first: if it does not
    // help, fewer agents will not either.
    let most = run
        .apps
        .values()
        .map(|serving| serving.wanted as usize)
        .sum::<usize>();
    let most = most.clamp(1, ADDED[ADDED.len() - 1]);
    if !helps(&with(most)) {
        return None;
    }
    let mut fewer = ADDED.into_iter().filter(|count| *count < most);
    let count = fewer.find(|count| helps(&with(*count))).unwrap_or(most);
    let [cpus, mem] = size(model);
    let cpus = amount_in_words(Dimension::Cpu, cpus.milli());
    let mem = amount_in_words(Dimension::Memory, mem.milli() / 1000);
    let agents = counted(count, "agent");
    let host = cluster.machines[model].host();
    Some(format!("Add {agents} like {host}, with {cpus} and {mem}"))
}

/// Advice for an app whose instances are all on the drained or lost hosts.
fn spread(runner: &Runner<'_>, change: &Change, run: &RunResult) -> Option<String> {
    let short = run.apps.iter().filter(|(_, one)| one.least < one.floor);
    let mut apps = short.filter_map(|(id, _)| Some((id, runner.cluster.apps.get(id)?)));
    let (id, service) =
        apps.find(|(_, one)| one.homes.iter().all(|home| change.removes(*home, run.seed)))?;
    let advice = match service.homes.len() {
        0 => return None,
        // Do not suggest more instances for an app with a persistent volume, because a second
        // instance would start with an empty volume.
        _ if service.app().is_bound_to_host() && change.losses.is_empty() => {
            format!(
                "Move the data of {id} first, with `tepui volumes move`: it cannot leave alone."
            )
        }
        _ if service.app().is_bound_to_host() => of_data(runner, change, run, service.app()),
        1 => format!("Run a second instance of {id} on another host first: its only one is there."),
        all => format!("Run an instance of {id} elsewhere first: all {all} are there."),
    };
    Some(advice)
}

/// Advice for an app whose volumes are on the lost hosts.
fn of_data(runner: &Runner<'_>, change: &Change, run: &RunResult, app: &App) -> String {
    let mounted = app.mounted_volumes();
    let mut data = runner.site.impact(change, run.seed).data.iter();
    let own = data.find(|one| one.owner == app.id || mounted.contains(&one.owner));
    match own.filter(|one| one.backup.is_some()) {
        Some(data) => format!(
            "After such a loss, `tepui volumes restore {}` starts it from its newest backup.",
            data.owner.shown()
        ),
        None => format!(
            "Back up the data of {} with `tepui volumes save`: it exists only on that host.",
            app.id
        ),
    }
}
