//! Detects competing work that could take the free capacity before the change does, but that the
//! runs do not simulate, or not at the right time.

use crate::change::Change;
use crate::cluster::{Cluster, Service};
use tepui_apps::placement::Reliability;
use tepui_apps::{App, Services};
use tepui_capacity::{Capacity, Name, Outage, Uncertainty, Verdict};
use tepui_core::ids::AgentId;
use tepui_export::Gap;

/// Returns a sentence for the user if competing work makes the verdict uncertain. `seeds` has one
/// seed for each different loss.
pub fn uncertainty(cluster: &Cluster, change: &Change, seeds: &[u64]) -> Option<String> {
    let is_searching = (cluster.services.as_ref()).is_some_and(Services::is_searching);
    let mut changed = change.orders.after.values().filter(|app| app.instances > 0);
    let mut agents = cluster.export.agents.keys();
    // The scheduler keeps searching for existing tasks as long as an unknown one may run on a
    // disconnected agent. The outcome for a changed app with persistent volumes is then uncertain.
    if is_searching
        && let Some(app) = changed.find(|app| app.is_bound_to_host())
        && agents.any(|id| !cluster.export.answers(id))
    {
        return Some(rescued(app));
    }
    let mut waiting = cluster
        .apps
        .values()
        .filter(|one| is_searching && one.waits())
        .map(Service::app)
        .filter(|app| app.is_bound_to_host());
    let searched = waiting.find(|app| !change.orders.after.contains_key(app.id.as_str()));
    let hit = other_framework(cluster, change, seeds);
    // A waiting app with persistent volumes whose tasks keep failing will reserve resources when it
    // retries, and the runs cannot predict when that happens.
    let reserves_later = |one: &Service| {
        one.app().is_resident() && one.waits() && one.reliability.contains(&Reliability::Fails)
    };
    let has_load = !cluster.export.waiting.is_zero() || cluster.apps.values().any(reserves_later);
    // Waiting apps compete for the capacity or the quota that the change frees, and the runs do not
    // know for how long each has waited.
    let mut others = cluster.apps.iter();
    let races = others.any(|(id, one)| one.waits() && !change.orders.after.contains_key(id));
    let mut apps = cluster.apps.values();
    let retries = apps.any(|one| one.reliability.contains(&Reliability::Fails));
    let holder = app_with_hold(cluster, change);
    // The runs continue no procedure, so its apps take nothing on their new host.
    let arrives = !cluster.export.procedures.arriving.is_empty();
    // The runs do not judge the apps that they preempt.
    let has_victims = cluster.apps.values().any(|one| {
        let role = cluster.role_of(one.app());
        role.is_some_and(|role| cluster.export.operator.is_preemptible(role))
    });
    // A loss can stop an app's dependency. The app may then restart, but stays healthy in the runs.
    let may_restart = !change.losses.is_empty();
    let has_rival = has_load || races || retries || may_restart || arrives || has_victims;
    if searched.is_none() && hit.is_none() && holder.is_none() && !has_rival {
        return None;
    }
    let verdicts = verdicts(cluster, change, seeds)?;
    for verdict in &verdicts {
        if let Verdict::CannotTell(
            why @ (Uncertainty::HiddenLoad
            | Uncertainty::Claimed(_)
            | Uncertainty::Gang(_)
            | Uncertainty::PreemptedDomain(..)
            | Uncertainty::Retries(_)
            | Uncertainty::Dependent(_)),
        ) = verdict
        {
            return Some(why.to_string());
        }
        if holder.is_some()
            && let Verdict::CannotTell(why @ Uncertainty::Held(_)) = verdict
        {
            return Some(why.to_string());
        }
    }
    let lacks_room = |verdict: &Verdict| match verdict {
        Verdict::DoesNotFit(_) => true,
        Verdict::CannotTell(uncertainty) => matches!(
            uncertainty,
            Uncertainty::Order(_)
                | Uncertainty::OpenDeployment(_)
                | Uncertainty::TooManyApps(_)
                | Uncertainty::Dependencies
                | Uncertainty::TooLarge
        ),
        Verdict::Fits | Verdict::FitsByPreempting(_) => false,
    };
    if !verdicts.iter().any(lacks_room) {
        return None;
    }
    let restarts =
        |name| format!("{name} loses tasks, and their replacements may take the capacity first.");
    let race = races.then(|| Uncertainty::HiddenLoad.to_string());
    let held = holder.map(|id| format!("The change may need capacity that is held for {id}."));
    let rival = searched.map(rescued).or(hit.map(restarts));
    let moved = arrives.then(|| {
        "An operation is moving apps, which may need the capacity: see `tepui operations`.".into()
    });
    rival.or(race).or(held).or(moved)
}

/// Returns a sentence if the change may fit by stopping tasks that the user may not see, and that
/// the runs therefore never stop.
pub fn hidden_victims(cluster: &Cluster, change: &Change, seed: u64) -> Option<String> {
    let gap = Gap::HiddenPreemptible;
    cluster.export.gaps.get(&gap)?;
    let verdicts = verdicts(cluster, change, &[seed])?;
    let depends_on_them = Verdict::CannotTell(Uncertainty::Gap(gap.clone()));
    let is_hopeless = |verdict: &Verdict| matches!(verdict, Verdict::DoesNotFit(_));
    let is_open = verdicts.contains(&depends_on_them) && !verdicts.iter().any(is_hopeless);
    is_open.then(|| format!("{gap} The change fits only if some of it is stopped."))
}

/// Returns a sentence if a job of the change fits into held capacity. Its scheduler may let it
/// fill that gap, but the runs never do.
pub fn held_for_jobs(cluster: &Cluster, change: &Change, seed: u64) -> Option<String> {
    change.orders.jobs.first()?;
    let mut verdicts = verdicts(cluster, change, &[seed])?.into_iter();
    verdicts.find_map(|verdict| match verdict {
        Verdict::CannotTell(why @ Uncertainty::Held(_)) => Some(why.to_string()),
        _ => None,
    })
}

/// An app for which the master holds capacity that the change could take. In the runs, that
/// capacity is free until the app claims it again, and the master may then choose other agents.
fn app_with_hold<'a>(cluster: &'a Cluster, change: &Change) -> Option<&'a str> {
    let scheduler = &cluster.framework_of_apps()?.info.id;
    let has_rival = |id: &String| {
        change.removes_hosts()
            || !change.orders.jobs.is_empty()
            || change.orders.after.keys().any(|changed| changed != id)
    };
    let claim = cluster.export.claims.iter().find(|claim| {
        claim.framework_id == *scheduler && claim.has_holds() && has_rival(&claim.name)
    })?;
    Some(&claim.name)
}

fn rescued(app: &App) -> String {
    let name = Name {
        id: app.id.to_string(),
        scheduler: String::new(),
    };
    Uncertainty::Rescued(name).to_string()
}

/// The name of a framework, other than the app scheduler, that loses a task through the change.
fn other_framework<'a>(cluster: &'a Cluster, change: &Change, seeds: &[u64]) -> Option<&'a str> {
    let is_removed = |id: &AgentId| {
        let machine = cluster.machine_of(id);
        machine.is_some_and(|machine| seeds.iter().any(|seed| change.removes(machine, *seed)))
    };
    let frameworks = cluster.export.frameworks.iter();
    let mut others = frameworks.filter(|one| one.apps().is_none());
    let hit = others.find(|one| one.tasks.iter().any(|task| is_removed(&task.agent_id)))?;
    Some(&hit.info.name)
}

/// The verdict of the preview calculation for each part of the change. It includes all competing
/// work.
fn verdicts(cluster: &Cluster, change: &Change, seeds: &[u64]) -> Option<Vec<Verdict>> {
    let scheduler = cluster.framework_of_apps()?.info.id.as_ref()?;
    let mut capacity = Capacity::of(&cluster.export).ok()?;
    let mut verdicts = Vec::new();
    for request in &change.orders.requests()? {
        verdicts.extend(
            capacity
                .predict(scheduler, request, true)
                .map(|one| one.verdict),
        );
    }
    if let Some(framework) = cluster.framework_of_jobs()
        && let Some(id) = &framework.info.id
    {
        let jobs = change.orders.jobs.iter();
        verdicts.extend(jobs.filter_map(|job| capacity.run(id, job).ok()));
    }
    for seed in seeds.iter().filter(|_| change.removes_hosts()) {
        let lost = change.lost(*seed);
        let machines = lost
            .into_iter()
            .flat_map(|hosts| &hosts.machines)
            .chain(&change.drain.machines);
        let agents = Vec::from_iter(machines.map(|one| cluster.agent_ids[*one].clone()));
        let outage = lost.map_or(Outage::Drain, |_| Outage::Loss);
        verdicts.push(capacity.outage_of_movable(&agents, outage));
    }
    Some(verdicts)
}
