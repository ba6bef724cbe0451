//! Translates the placement rules of the apps in a cluster export into the planner's terms, as far
//! as the planner can express them.

use crate::ReadError;
use crate::cluster::roles::named;
use crate::cluster::{Constraint, Task, some_of};
use crate::input::ClusterState;
use crate::input::state::{shape, stem};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_apps::placement::{AppPlacement, needs_by_default};
use tepui_apps::{App, PathId};
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::resources::{Resource, Role, Value};
use tepui_export::{Export, Framework};
use tepui_workload::{Needs, reservation_key};

/// An app or a pod in the planner's terms.
#[derive(Clone, Debug, PartialEq)]
pub struct AppRules {
    /// The name of the application to which the planner assigns the app's tasks.
    pub application: Arc<str>,
    /// The definition of the app or pod.
    pub app: Arc<App>,
    /// The resources that a new instance of the app needs.
    pub needs: Needs,
    /// The role of a new instance, if that is known.
    pub role: Option<Role>,
    /// Whether it has a rule that the planner cannot express, so that its tasks must not move.
    pub is_pinned: bool,
}

impl AppRules {
    /// Derives the rules from the app's definition alone, for clusters that provide no export.
    #[must_use]
    pub fn of_definition(app: App, application: Arc<str>) -> AppRules {
        let app = Arc::new(app);
        AppRules {
            application,
            needs: needs_by_default(&app),
            role: app.role.clone(),
            is_pinned: false,
            app,
        }
    }

    /// The app's constraints in the planner's form. A fixed host port adds `hostname:UNIQUE`,
    /// because two instances cannot bind it on one host. Returns `None` if a constraint cannot be
    /// parsed.
    #[must_use]
    pub fn constraints(&self) -> Option<Vec<Constraint>> {
        let unique = Constraint::replicas();
        let mut all = Vec::new();
        for written in &self.app.constraints {
            all.push(written.parts().join(":").parse::<Constraint>().ok()?);
        }
        let is_unique = all.contains(&unique);
        all.retain(|one| *one != unique);
        if self.app.every_agent {
            all.push(Constraint::daemon());
        } else if is_unique || self.has_fixed_ports() {
            all.push(unique);
        }
        Some(all)
    }

    /// Whether the app needs specific port numbers on its host.
    #[must_use]
    pub fn has_fixed_ports(&self) -> bool {
        fixed_ports(&self.needs).next().is_some()
    }

    /// A task for one more instance of the app, including new volumes. `usual_role` is used if the
    /// app's role is not known.
    #[must_use]
    pub fn instance(&self, usual_role: &str) -> Task {
        let needs = &self.needs;
        let volumes = needs.volumes.iter().map(|(_, one)| one.size_mib as i64);
        let mut exact = Amounts::default();
        exact[Dimension::Cpu] = needs.cpus.milli();
        exact[Dimension::Memory] = needs.mem.milli();
        exact[Dimension::Disk] = needs.disk.milli() + 1000 * volumes.sum::<i64>();
        exact[Dimension::Ports] = 1000 * needs.ports.len() as i64;
        exact[Dimension::Gpu] = 1000 * i64::from(needs.gpus);
        Task {
            application: Arc::clone(&self.application),
            role: named(self.role.as_ref().map_or(usual_role, Role::as_str)).into(),
            shape: shape(&exact),
            ..Task::default()
        }
    }
}

/// Adds the constraints of a scheduler's apps to `state`, and notes about the apps whose tasks are
/// treated as unmovable.
pub(super) fn read(
    export: &Export,
    framework: &Framework,
    labels: &BTreeMap<&str, &Task>,
    state: &mut ClusterState,
) -> Result<BTreeMap<PathId, AppRules>, ReadError> {
    let Some(apps) = framework.apps() else {
        return Ok(BTreeMap::new());
    };
    let damaged = |why| ReadError::Mismatch(format!("{}: {why}", framework.info.name));
    let services = apps.restore(export.taken_at).map_err(damaged)?;
    let views = services.apps(&PathId::root());
    let placements: Vec<AppPlacement> = views
        .iter()
        .map(|view| &view.definition.app.id)
        .filter_map(|id| services.placement(id))
        .collect();
    let obstacles = Obstacles::of(export, &placements);
    let mut pinned: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut all = BTreeMap::new();
    for (app, application) in placements.iter().zip(names(framework, &placements, labels)) {
        let id = &app.definition.app.id;
        let mut obstacle = obstacles.why_pinned(app);
        let excluded = services.excluded_agents(&app.definition.app);
        let is_movable = app.needs.volumes.is_empty() && !app.definition.app.every_agent;
        if is_movable && excluded.iter().any(|id| export.takes_tasks(id)) {
            obstacle = Some("a host that cannot use the cluster network");
        }
        let mut rules = AppRules {
            application: Arc::clone(&application),
            app: Arc::clone(&app.definition.app),
            needs: app.needs.clone(),
            role: Some(app.role.clone()),
            is_pinned: false,
        };
        let mut constraints = rules.constraints();
        if let Some(own) = &mut constraints
            && app.definition.app.has_mounts()
        {
            own.extend(on_host_of_volumes(export, app));
            obstacle = Some("a named volume");
        }
        match constraints {
            Some(own) if own.is_empty() => {}
            Some(own) => drop(state.snapshot.constraints.insert(application, own)),
            None => obstacle = Some("a constraint that the planner cannot read"),
        }
        if let Some(why) = obstacle
            && !app.instances.is_empty()
        {
            pinned.entry(why).or_default().push(id.as_str());
        }
        rules.is_pinned = obstacle.is_some();
        all.insert(id.clone(), rules);
    }
    for (why, ids) in pinned {
        let note = format!(
            "the tasks of {} are not moved, because of {why}",
            some_of(&ids)
        );
        state.warnings.push(note);
    }
    Ok(all)
}

/// The constraint that keeps further instances of an app with its named volumes. While their host
/// is unknown, the instances must at least share one.
fn on_host_of_volumes(export: &Export, app: &AppPlacement) -> Option<Constraint> {
    let agent = app.census.pinned().and_then(|id| export.agents.get(id));
    let text = match agent {
        Some(agent) => format!("hostname:CLUSTER:{}", agent.info.hostname),
        None => "hostname:CLUSTER".into(),
    };
    text.parse().ok()
}

/// Chooses the planner's application name for each app. It is the same name as when the cluster is
/// read from `/state`, unless two apps would get the same name. These get distinct names, because
/// they would otherwise share their constraints.
fn names(
    framework: &Framework,
    apps: &[AppPlacement],
    labels: &BTreeMap<&str, &Task>,
) -> Vec<Arc<str>> {
    let scheduler = &framework.info.name;
    let usual = |app: &AppPlacement| {
        let mut tasks = app.instances.iter();
        match tasks.find_map(|one| labels.get(one.task.id.as_str())) {
            Some(labelled) => Arc::clone(&labelled.application),
            None => format!("{scheduler}/{}", stem(&app.definition.app.id.reversed())).into(),
        }
    };
    let mut names: Vec<Arc<str>> = apps.iter().map(usual).collect();
    let mut counts: BTreeMap<Arc<str>, usize> = BTreeMap::new();
    for name in &names {
        *counts.entry(Arc::clone(name)).or_default() += 1;
    }
    for (name, app) in names.iter_mut().zip(apps) {
        if counts[name] > 1 {
            *name = format!("{scheduler}/{}", app.definition.app.id.reversed()).into();
        }
    }
    names
}

fn fixed_ports(needs: &Needs) -> impl Iterator<Item = u16> {
    needs.ports.iter().copied().filter(|port| *port != 0)
}

/// The features of the cluster that the planner cannot model.
struct Obstacles<'e> {
    export: &'e Export,
    /// The fixed ports that several apps need, or that some agent does not have.
    scarce_ports: BTreeSet<u16>,
    /// The roles that have reservations other than the per-instance reservations of apps.
    reserved_roles: BTreeSet<&'e Role>,
}

impl<'e> Obstacles<'e> {
    fn of(export: &'e Export, apps: &[AppPlacement]) -> Obstacles<'e> {
        let mut scarce_ports = BTreeSet::new();
        let mut seen = BTreeSet::new();
        for port in apps.iter().flat_map(|app| fixed_ports(&app.needs)) {
            let mut agents = export.agents.values();
            if !seen.insert(port)
                || !agents.all(|agent| agent.info.resources.iter().any(|one| has(one, port)))
            {
                scarce_ports.insert(port);
            }
        }
        let agents = export.agents.values();
        let items = agents.flat_map(|agent| agent.info.resources.iter().chain(&agent.kept));
        let general = items.filter(|item| reservation_key(item).is_none());
        Obstacles {
            export,
            scarce_ports,
            reserved_roles: general.filter_map(|one| one.kind.reserved_role()).collect(),
        }
    }

    fn why_pinned(&self, app: &AppPlacement) -> Option<&'static str> {
        // No `..` here: a new field must either be modelled, or pin the app.
        let Needs {
            cpus: _,
            mem: _,
            disk: _,
            gpus: _,
            role: _,
            ports: _,
            volumes,
            disk_constraints: _,
            accepts_revocable: _,
            accepted_roles,
        } = &app.needs;
        // Skip apps with volumes and apps that run on every agent, because their tasks never move
        // to other agents.
        if !volumes.is_empty() || app.definition.app.every_agent {
            return None;
        }
        let any = Role::any();
        let own = self
            .reserved_roles
            .iter()
            .filter(|one| one.covers(&app.role));
        let mut usable = own.copied().chain([&any]);
        if !accepted_roles.is_empty() && usable.any(|role| !accepted_roles.contains(role)) {
            Some("acceptedResourceRoles")
        } else if fixed_ports(&app.needs).any(|port| self.scarce_ports.contains(&port)) {
            Some("a fixed port that another app needs too, or that not all agents have")
        } else if app.is_changing || app.instances.iter().any(|one| one.task.is_outdated) {
            Some("an unfinished rolling update")
        } else if !(self.export.secrets).has_all(app.definition.app.secret_names()) {
            Some("a missing secret")
        } else {
            None
        }
    }
}

fn has(item: &Resource, port: u16) -> bool {
    let Value::Ranges(ranges) = &item.value else {
        return false;
    };
    let mut ranges = ranges.as_slice().iter();
    item.name() == "ports" && ranges.any(|one| (one.begin..=one.end).contains(&u64::from(port)))
}
