//! What a rehearsal cannot determine. Even if all runs pass, any such uncertainty turns "Fits" into
//! "Cannot tell".

use crate::change::Change;
use crate::cluster::{Cluster, Service};
use crate::rivals;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::text::counted;
use tepui_apps::placement::{Reliability, needs_by_default};
use tepui_apps::{App, PathId, Publication};
use tepui_capacity::{Joining, Name, Uncertainty, UsedNetworks};
use tepui_core::resources::Role;
use tepui_export::{AgentState, Export, Gap, Task};
use tepui_formats::TaskIdParts;
use tepui_jobs::Job;
use tepui_workload::{Census, DiskKind};

/// Whether the export lists all secrets, so that an unlisted secret does not exist.
pub fn lists_all_secrets(export: &Export) -> bool {
    !export.gaps.contains(&Gap::HiddenSecrets) && !export.gaps.contains(&Gap::Described)
}

/// Returns one sentence for each uncertainty that could affect the predicted outcome of the change.
/// `runs` is the number of simulation runs so far.
pub fn find(cluster: &Cluster, change: &Change, runs: usize) -> Vec<String> {
    let mut uncertainties = Vec::new();
    let losses = change.losses.len();
    if losses > runs {
        uncertainties.push(format!(
            "Only the {runs} of {losses} losses with the most tasks were tried (--runs)."
        ));
    }
    let seeds = || 1..=losses.clamp(1, runs.max(1)) as u64;
    let concerned: Vec<&Service> = cluster
        .apps
        .iter()
        .filter(|(id, _)| seeds().any(|seed| change.concerns(id, cluster, seed)))
        .map(|(_, service)| service)
        .collect();
    let after = || change.orders.after.values();
    let apps = concerned.iter().map(|one| one.app()).chain(after());
    let mut roles: BTreeSet<&Role> = apps.filter_map(|app| cluster.role_of(app)).collect();
    let mut frameworks = Vec::from_iter(cluster.framework_of_apps().filter(|_| !roles.is_empty()));
    if !change.orders.jobs.is_empty() {
        roles.extend(cluster.jobs_role());
        frameworks.extend(cluster.framework_of_jobs());
    }
    for away in frameworks.iter().filter(|one| !one.is_connected) {
        let name = &away.info.name;
        uncertainties.push(format!(
            "The scheduler {name} is not connected, and starts nothing."
        ));
    }
    for gap in &cluster.export.gaps {
        match gap {
            Gap::HiddenQuota(role) if roles.iter().any(|own| role.covers(own)) => {
                uncertainties.push(gap.to_string());
            }
            Gap::HiddenDeployment(id) if change.orders.after.contains_key(id.as_str()) => {
                uncertainties.push(gap.to_string());
            }
            Gap::HiddenApps => {
                uncertainties.extend(after().filter_map(|app| new_port(cluster, app)));
                uncertainties.extend(after().filter_map(|app| new_route(cluster, app)));
            }
            Gap::Described => {
                uncertainties.extend(after().filter_map(|app| of_old_copy(cluster, app)));
            }
            Gap::HiddenQuota(_)
            | Gap::HiddenDeployment(_)
            | Gap::HiddenJobs
            | Gap::HiddenPreemptible => {}
            Gap::HiddenSecrets | Gap::SchedulerSettings(_) | Gap::NotRecorded(_) => {}
        }
    }
    let is_removed = |machine: usize| seeds().any(|seed| change.removes(machine, seed));
    uncertainties.extend(unknown_apps(cluster, &is_removed));
    uncertainties.extend(operation(cluster, change, &concerned, &is_removed));
    uncertainties.extend(job_after_upgrade(cluster, change));
    uncertainties.extend(unlisted_secrets(cluster, change));
    uncertainties.extend(unused_network(cluster, change));
    uncertainties.extend(cluster_network(cluster, change, &is_removed));
    uncertainties.extend(rivals::uncertainty(
        cluster,
        change,
        &Vec::from_iter(seeds()),
    ));
    for service in concerned {
        uncertainties.extend(failing(change, service));
        uncertainties.extend(failing_deployment(change, service));
        uncertainties.extend(paused_claim(cluster, change, service));
        uncertainties.extend(awaited_host(cluster, service));
        uncertainties.extend(lost_canary(cluster, service, &is_removed));
    }
    uncertainties
}

/// Returns a warning if the change removes a machine that runs a task of an app that the rehearsal
/// does not simulate.
fn unknown_apps(cluster: &Cluster, is_removed: &dyn Fn(usize) -> bool) -> Option<String> {
    let export = &cluster.export;
    let is_hit = |task: &Task| {
        TaskIdParts::is_of_app(task.id.as_str())
            && cluster.machine_of(&task.agent_id).is_some_and(is_removed)
    };
    let mut others = export
        .frameworks
        .iter()
        .filter(|one| one.scheduler.is_none());
    if let Some(other) = others.find(|one| one.tasks.iter().any(is_hit)) {
        let name = &other.info.name;
        return Some(format!(
            "Apps of the scheduler {name} lose instances, and are not simulated."
        ));
    }
    let mut removed = (0..cluster.machines.len()).filter(|machine| is_removed(*machine));
    let has_load = removed.any(|machine| !cluster.agent(machine).load.is_empty());
    (has_load && export.gaps.contains(&Gap::HiddenApps))
        .then(|| "Apps that you may not see can lose instances, and are not simulated.".into())
}

/// Returns an uncertainty if a procedure works on the apps, volumes or hosts of the change. The
/// runs continue no procedure.
fn operation(
    cluster: &Cluster,
    change: &Change,
    concerned: &[&Service],
    is_removed: &dyn Fn(usize) -> bool,
) -> Option<String> {
    let running = &cluster.export.procedures;
    let mut ids: BTreeSet<PathId> = BTreeSet::new();
    let current = concerned.iter().map(|one| one.app());
    for app in current.chain(change.orders.after.values()) {
        ids.insert(app.id.clone());
        ids.extend(app.mounted_volumes());
    }
    let of_job = change.orders.jobs.iter().flat_map(Job::mounts);
    ids.extend(of_job.filter_map(|mount| PathId::of_volume_name(&mount.volume)));
    let held = ids.intersection(&running.held).next().map(PathId::shown);
    let busy = (0..cluster.machines.len()).find(|machine| {
        let id = &cluster.agent_ids[*machine];
        let is_drained = change.drain.machines.contains(machine);
        (running.data_agents.contains(id) && is_removed(*machine))
            || (running.host_agents.contains(id) && is_drained)
    });
    let host = busy.map(|machine| cluster.machines[machine].host().to_owned());
    Some(Uncertainty::Operation(held.or(host)?).to_string())
}

/// Returns an uncertainty if the change has both a job and a rolling update of an app. `tepui run`
/// posts the job after the apps are deployed, but a rehearsal could place it during the update.
fn job_after_upgrade(cluster: &Cluster, change: &Change) -> Option<String> {
    change.orders.jobs.first()?;
    let mut versions = change.orders.new_versions.iter();
    let id = versions.find(|id| cluster.serving(id) > 0)?;
    Some(format!(
        "The job was tried during the rolling update of {id}, not after it: rehearse it afterwards."
    ))
}

/// Returns an uncertainty if the change starts tasks of an app's current version, and that version
/// may be failing. The simulated programs work, but the real ones may not.
fn failing(change: &Change, service: &Service) -> Option<String> {
    let id = service.app().id.as_str();
    let is_shrunk = |app: &App| app.instances <= service.serving && !change.removes_hosts();
    if service.serving == 0 && !change.orders.after.contains_key(id) && !change.starts_first {
        // The app's failures do not matter, because all three hold: it has no ready instance to
        // lose, the change does not deploy it, and the change is not a drain that waits for
        // replacements to start first.
        return None;
    }
    let is_restarted = change.orders.restart.iter().any(|other| other == id);
    let starts_none = change.orders.after.get(id).is_some_and(is_shrunk) && !is_restarted;
    let starts_current = !change.orders.new_versions.contains(id) && !starts_none;
    // Failed health checks are not reported during the grace period. The only sign of them is an
    // instance that has been starting for longer than assumed.
    let is_late = service.starting_for > change.programs.healthy_after[1];
    // A version whose tasks all fail is not an uncertainty, because the runs simulate that. A
    // version whose tasks fail only sometimes is one.
    let is_unknown = service.reliability.contains(&Reliability::Mixed)
        || (is_late && !service.reliability.contains(&Reliability::Fails));
    (is_unknown && starts_current).then(|| Uncertainty::Failures(name(service)).to_string())
}

/// Returns an uncertainty if the change keeps the version of an open deployment that may fail. The
/// runs would count its rollback as a success.
fn failing_deployment(change: &Change, service: &Service) -> Option<String> {
    service.view.deployment.as_ref()?;
    let id = service.app().id.as_str();
    let after = change.orders.after.get(id)?;
    let is_kept = after.instances > 0 && !change.orders.new_versions.contains(id);
    (is_kept && service.reliability.contains(&Reliability::Fails))
        .then(|| Uncertainty::OpenDeployment(name(service)).to_string())
}

/// Returns an uncertainty if the app's claim pauses while capacity is held that apps may take. In
/// the runs, that capacity is free from the start.
fn paused_claim(cluster: &Cluster, change: &Change, service: &Service) -> Option<String> {
    let export = &cluster.export;
    let mut claims = export.claims.iter();
    let has_holds = claims.any(|claim| {
        claim.has_holds() && (export.always_yields(&claim.role) || !claim.gathering.is_empty())
    });
    let id = service.app().id.as_str();
    if !has_holds || change.orders.new_versions.contains(id) {
        return None;
    }
    let services = cluster.services.as_ref()?;
    let is_paused = services.is_claim_paused(&service.view.definition, export.taken_at);
    is_paused.then(|| Uncertainty::ClaimPaused(name(service)).to_string())
}

fn name(service: &Service) -> Name {
    Name {
        id: service.app().id.to_string(),
        scheduler: String::new(),
    }
}

/// Returns an uncertainty if the app depends on an agent that has not reregistered since an
/// election. Real masters wait longer for such an agent than the simulated master would.
fn awaited_host(cluster: &Cluster, service: &Service) -> Option<String> {
    let listed = &cluster.framework_of_apps()?.tasks;
    let task = service.view.tasks.values().find(|task| {
        let agent = cluster.export.agents.get(&task.agent.id);
        agent.is_some_and(|agent| agent.state == AgentState::Silent)
            && !listed.iter().any(|one| one.agent_id == task.agent.id)
    })?;
    Some(Uncertainty::UnresponsiveHost(name(service), task.agent.hostname.clone()).to_string())
}

/// Returns an uncertainty if the change removes a host that runs a canary. The runs only count
/// instances, and do not check whether the canaries can still be promoted.
fn lost_canary(
    cluster: &Cluster,
    service: &Service,
    is_removed: &dyn Fn(usize) -> bool,
) -> Option<String> {
    service.view.deployment.as_ref()?;
    let tasks = service.view.tasks.values();
    let mut new = tasks.filter(|task| !task.is_outdated);
    let is_hit = new.any(|task| cluster.machine_of(&task.agent.id).is_some_and(is_removed));
    let has_canaries = service.app().rollout.canaries > 0;
    (is_hit && has_canaries).then(|| Uncertainty::OpenDeployment(name(service)).to_string())
}

fn unused_network(cluster: &Cluster, change: &Change) -> Option<String> {
    let mut networks = UsedNetworks::default();
    networks.add(cluster.services.as_ref()?);
    let mut apps = change.orders.after.values().filter(|app| app.instances > 0);
    let uncertainty = apps.find_map(|app| networks.uncertainty(app))?;
    Some(uncertainty.to_string())
}

/// Returns an uncertainty if a new task may get no address on the cluster network. In the runs, all
/// hosts join the network, and the apps that are only load use no addresses.
fn cluster_network(
    cluster: &Cluster,
    change: &Change,
    is_removed: &dyn Fn(usize) -> bool,
) -> Option<String> {
    let mut networks = UsedNetworks::default();
    if let Some(services) = &cluster.services {
        networks.add(services);
    }
    let named = |id: &str| Name {
        id: id.into(),
        scheduler: String::new(),
    };
    let orders = &change.orders;
    for job in orders.jobs.iter().filter(|job| job.network_group.is_some()) {
        if let Some(found) = networks.of_run(&cluster.export, &named(job.name.as_str()), job) {
            return Some(found.to_string());
        }
    }
    let mut starting: Vec<(&App, usize)> = Vec::new();
    for (id, app) in &orders.after {
        let is_replaced = orders.new_versions.contains(id) || orders.restart.contains(id);
        let kept = if is_replaced { 0 } else { cluster.serving(id) };
        starting.push((app, app.instances.saturating_sub(kept) as usize));
    }
    for service in cluster.apps.values() {
        let lost = service.homes.iter().filter(|machine| is_removed(**machine));
        starting.push((service.app(), lost.count()));
    }
    let mut demands = Vec::new();
    for (app, count) in starting {
        if app.network.is_cluster() && count > 0 {
            let needs = needs_by_default(&Arc::new(app.clone()));
            let asks_for_regions = Census::new(&app.constraints).asks_for_regions();
            demands.push((named(app.id.as_str()), needs, count, asks_for_regions));
        }
    }
    let joining = demands
        .iter()
        .map(|(name, needs, count, asks_for_regions)| Joining {
            name,
            needs,
            count: *count,
            asks_for_regions: *asks_for_regions,
        });
    let found = networks.of_instances(&cluster.export, &Vec::from_iter(joining))?;
    Some(found.to_string())
}

/// Returns an uncertainty if the app publishes a new domain or TCP port, which an app that the user
/// may not view could already have.
fn new_route(cluster: &Cluster, app: &App) -> Option<String> {
    let current = cluster.apps.get(app.id.as_str());
    let known = current.iter().flat_map(|one| &one.app().routing.published);
    let known: BTreeSet<String> = known.map(Publication::address).collect();
    let mut addresses = app.routing.published.iter().map(Publication::address);
    let address = addresses.find(|address| !known.contains(address))?;
    Some(format!(
        "An app that you may not see can publish {address}, which {} needs.",
        app.id
    ))
}

/// Returns an uncertainty if the app asks for a new service port. An app that the user may not view
/// could already use that port, and the scheduler would then refuse the change.
fn new_port(cluster: &Cluster, app: &App) -> Option<String> {
    let apps = cluster.framework_of_apps()?.apps()?;
    let current = cluster.apps.get(app.id.as_str());
    let is_known =
        |port: &u16| current.is_some_and(|one| one.app().service_ports().any(|p| p == *port));
    // Check only ports outside the scheduler's range for automatic assignment. Ports inside that
    // range are assumed to have been assigned automatically, although the file could also specify
    // them.
    let is_named = |port: &u16| *port != 0 && !apps.config.service_ports.contains(port);
    let port = app
        .service_ports()
        .filter(is_named)
        .find(|port| !is_known(port))?;
    Some(format!(
        "An app that you may not see can have the service port {port} of {}.",
        app.id
    ))
}

fn of_old_copy(cluster: &Cluster, app: &App) -> Option<String> {
    let volumes = app.persistent_volumes();
    let current = cluster.apps.get(app.id.as_str());
    let lacks = if volumes.iter().any(|(_, one)| one.disk != DiskKind::Root) {
        "the kinds of disks"
    } else if app.is_resident() && current.is_some_and(|one| one.serving < app.instances) {
        "the idle volumes"
    } else {
        return None;
    };
    Some(format!(
        "A snapshot from 0.2.0 lacks {lacks}, which {} may need: save a new one.",
        app.id
    ))
}

fn unlisted_secrets(cluster: &Cluster, change: &Change) -> Option<String> {
    if lists_all_secrets(&cluster.export) {
        return None;
    }
    let of_apps = change.orders.after.values().flat_map(App::secret_names);
    let of_job = change
        .orders
        .jobs
        .iter()
        .flat_map(|job| job.secrets.names());
    let mut names = of_apps.chain(of_job);
    let name = names.find(|name| cluster.export.secrets.get(name).is_none())?;
    Some(format!(
        "The snapshot does not show whether the secret {name} exists."
    ))
}

/// If the change fails before any task starts, for example because the scheduler refuses it,
/// returns the reason.
pub fn obstacle(cluster: &Cluster, change: &Change) -> Option<String> {
    if let Some(id) = change.orders.locked.first() {
        return Some(format!(
            "is refused, because a deployment of {id} is open. Wait for it to finish, or add \
             --force to both commands."
        ));
    }
    if let Some(most) = change.orders.exceeds_deployments {
        return Some(format!(
            "is refused, because the scheduler allows {} at once (--max_running_deployments).",
            counted(most, "deployment")
        ));
    }
    let mut drained = change
        .drain
        .machines
        .iter()
        .map(|one| &cluster.agent(*one).info);
    let operator = &cluster.export.operator;
    if let Some(info) = drained.find(|one| operator.machine_of(&one.hostname, &one.ip).is_some()) {
        let host = &info.hostname;
        return Some(format!(
            "is refused, because a maintenance of {host} is planned: see `tepui maintenance`."
        ));
    }
    let mut jobs = change.orders.jobs.iter();
    let why = jobs
        .find_map(|job| cluster.export.secrets.why_waiting(job.secrets.names()))
        .filter(|_| lists_all_secrets(&cluster.export))?;
    Some(format!("starts no run. {why}"))
}
