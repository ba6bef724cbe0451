//! Prepares the `apps` workload of a scenario, with its steps and assertions.

use crate::DefinitionError;
use crate::copy::{Copy, defects, existing_instances, open_agents};
use crate::sources::{self, Source};
use crate::{START, bad, domains, refusals, unmodelled, validator};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    App, AppChange, Change, Config, Force, Intent, Mode, PathId, Request, Services, Tls,
};
use tepui_core::resources::Role;
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::words::counted;
use tepui_formats::marathon;
use tepui_sim::replicated::ReplicatedLogic;
use tepui_sim::scenario::{
    AppStep, Apps, BadSetting, Behaviour, Scenario, VolumeStep, apply, nearest,
};
use tepui_sim_workloads::own::{
    AppOrder, AppScript, AppSettings, ExistingInstances, NetworkHosts, VolumeAction, VolumeOrder,
};
use tepui_workload::SecretVersions;

/// The defaults of the steps that move or restore a volume.
const COPY_TAKES: Duration = Duration::from_secs(5);
const VOLUME_TIMEOUT: Duration = Duration::from_secs(600);

/// Parses an app, a pod, a group or a list of them.
///
/// # Errors
/// Lists each field that Marathon's API cannot parse. The scheduler's own rules are not checked.
pub fn apps(json: &Value) -> Result<Vec<App>, DefinitionError> {
    tepui_formats::apps(json).map_err(|error| DefinitionError::InvalidApp(error.to_string()))
}

/// Reads and validates the definitions of one scenario, in the order in which they are listed.
struct Reader {
    validator: Services,
    /// The ids of all apps that were read so far.
    names: Vec<String>,
    /// The full names of all named volumes so far.
    volumes: BTreeSet<String>,
    /// The domains that were published so far, and whether each has had a certificate.
    domains: BTreeMap<String, bool>,
    has_balancers: bool,
    secrets: BTreeMap<String, u64>,
    hints: Vec<String>,
    /// Whether any app is on the cluster network.
    uses_network: bool,
}

impl Reader {
    /// Returns the changes, and the ids of their apps. Apps that are defined outside of a group are
    /// combined into one change. That change comes last, because deploying a group removes the apps
    /// that the group does not list.
    fn read(&mut self, sources: &[Source]) -> Result<(Vec<Change>, Vec<PathId>), String> {
        let mut changes = Vec::new();
        let mut ids = Vec::new();
        let mut apps = Vec::new();
        let mut singles = Vec::new();
        for source in sources {
            match self.parse(source, &mut ids)? {
                Change::Apps { apps: one, .. } => {
                    apps.extend(one);
                    singles.push(source);
                }
                group => {
                    let valid = self.validate(vec![group.clone()]);
                    valid.map_err(|error| source.error(&refusals::text(error)))?;
                    changes.push(group);
                }
            }
        }
        if !apps.is_empty() {
            let mode = Mode::Put;
            let change = Change::Apps { apps, mode };
            let valid = self.validate(vec![change.clone()]);
            valid.map_err(|error| refusals::of_apps(&singles, error))?;
            changes.push(change);
        }
        Ok((changes, ids))
    }

    /// Like [`Self::read`], but each source is one change, and all belong into one request.
    fn read_in_order(&mut self, sources: &[Source]) -> Result<(Vec<Change>, Vec<PathId>), String> {
        let mut changes = Vec::new();
        let mut ids = Vec::new();
        for source in sources {
            changes.push(self.parse(source, &mut ids)?);
        }
        let valid = self.validate(changes.clone());
        valid.map_err(|error| refusals::of_apps(&Vec::from_iter(sources), error))?;
        Ok((changes, ids))
    }

    /// Also adds the source's apps to `ids`.
    fn parse(&mut self, source: &Source, ids: &mut Vec<PathId>) -> Result<Change, String> {
        let read = marathon::read::definition(&source.json);
        let (mut change, mut hints) = read.map_err(|why| source.error(&why.to_string()))?;
        change.each_app(&mut |app| {
            hints.extend(app.autoscale.map(|_| {
                format!(
                    "{}: no load is simulated, so autoscale keeps its instances",
                    app.id
                )
            }));
            hints.extend(unmodelled::of_app(app, self.has_balancers));
            ids.push(app.id.clone());
            self.names.push(app.id.to_string());
            self.uses_network |= app.network.is_cluster();
            let secrets = app.secrets.names().into_iter();
            (self.secrets).extend(secrets.map(|name| (name.to_owned(), 1)));
        });
        source.keep_hints(hints, &mut self.hints)?;
        Ok(change)
    }

    fn validate(&mut self, changes: Vec<Change>) -> Result<(), tepui_apps::Error> {
        let request = Request::apply(Intent {
            changes,
            force: Force::Always,
            ..Intent::default()
        });
        let answer = (self.validator).on_request(START, request, &mut Step::default());
        self.note_volumes();
        self.note_domains();
        answer.map(drop)
    }

    fn note_volumes(&mut self) {
        let views = self.validator.named_volumes();
        self.volumes
            .extend(views.iter().map(|view| view.id.shown()));
    }

    fn note_domains(&mut self) {
        if !self.has_balancers {
            return;
        }
        for id in self.validator.published_apps() {
            for route in self.validator.routes(&id) {
                if let Some(site) = route.publication.site() {
                    *self.domains.entry(site.domain.clone()).or_default() |= site.tls != Tls::Off;
                }
            }
        }
    }

    /// Resolves the step under the key `move_volume` or `restore_volume`.
    fn volume_order(
        &self,
        scenario: &Scenario,
        step: &VolumeStep,
        is_move: bool,
    ) -> Result<AppOrder, String> {
        let key = if is_move {
            "move_volume"
        } else {
            "restore_volume"
        };
        let owner = match (&step.volume, &step.app) {
            (Some(_), None) if step.from.is_some() => {
                return Err(format!("{key}: `from` is an option of `app`"));
            }
            (Some(name), None) => match PathId::of_volume_name(name) {
                Some(id) if self.volumes.contains(&id.shown()) => id,
                _ => return Err(format!("{key}: no group defines the volume '{name}'")),
            },
            (None, Some(app)) => self.id(key, app)?,
            _ => {
                return Err(format!(
                    "{key} needs either `volume: /shop/data` or `app: /db`"
                ));
            }
        };
        let agents = scenario.cluster.agent_names();
        let node = |host: &Option<String>| match host {
            Some(host) => agent_node(key, host, &agents).map(Some),
            None => Ok(None),
        };
        let action = match (node(&step.to)?, is_move) {
            (Some(to), true) => VolumeAction::Move(to),
            (None, true) => return Err(format!("{key} needs the agent `to`")),
            (to, false) => VolumeAction::Restore(to),
        };
        Ok(AppOrder::Volume(VolumeOrder {
            action,
            owner,
            from: node(&step.from)?,
            copy_takes: step.copy_takes.map_or(COPY_TAKES, |span| span.0),
            timeout: step.timeout.map_or(VOLUME_TIMEOUT, |span| span.0),
            may_fail: step.may_fail,
        }))
    }

    /// Resolves an app name that appears under the scenario key `key`.
    fn id(&self, key: &str, name: &str) -> Result<PathId, String> {
        let id = PathId::parse(name).ok();
        let id = id.filter(|id| self.names.iter().any(|known| known == id.as_str()));
        id.ok_or_else(|| sources::unknown(key, name, &self.names))
    }
}

/// The name of the node that `host` stands for. `agents` has the numbers of the agents by name, and
/// `key` is for messages.
pub(crate) fn agent_node(
    key: &str,
    host: &str,
    agents: &BTreeMap<String, Vec<u32>>,
) -> Result<String, String> {
    match agents.get(host).map(Vec::as_slice) {
        Some([number]) => Ok(format!("agent-{number}")),
        Some(_) => Err(format!("{key}: several agents are on {host}: use agent-N")),
        None => {
            let near = nearest(host, agents.keys().map(String::as_str));
            let hint = near.map_or(String::new(), |near| format!(": did you mean '{near}'?"));
            Err(format!("{key}: no agent is called '{host}'{hint}"))
        }
    }
}

/// Looks up the behaviour of each app. `lists` are searched in order, and the first matching entry
/// is used.
fn behaviours(
    ids: Vec<PathId>,
    lists: &[&BTreeMap<String, Behaviour>],
) -> BTreeMap<PathId, Behaviour> {
    let entry = |id: PathId| {
        let mut lists = lists.iter();
        let found = lists.find_map(|list| sources::behaviour(list, id.as_str()));
        (id, found.unwrap_or_default())
    };
    ids.into_iter().map(entry).collect()
}

pub(crate) fn logic(
    scenario: &Scenario,
    entry: &Apps,
    directory: &Path,
) -> Result<ReplicatedLogic, BadSetting> {
    let script = script(scenario, entry, directory).map_err(bad)?;
    let settings = apply(&AppSettings::of(&script.config), &entry.settings)?;
    Ok(settings.logic(script))
}

/// A validator for a scenario without a snapshot, which gets the cluster network if it needs it.
fn validator_with_network(config: &Config) -> Services {
    let mut services: Services = validator(config);
    let answer = services.on_request(START, NetworkHosts::enabling(), &mut Step::default());
    answer.expect("the default settings are valid");
    services
}

fn script(scenario: &Scenario, entry: &Apps, directory: &Path) -> Result<AppScript, String> {
    let copy = Copy::of(scenario)?;
    let copied_config = copy.as_ref().and_then(Copy::config);
    if let Some(text) = &entry.defaults
        && !["0.3", "0.3.0", "0.4", "0.4.0"].contains(&text.as_str())
    {
        return Err(String::from(
            "defaults: all clusters have one behaviour, so remove this key",
        ));
    }
    let config = match copied_config {
        Some(config) => config,
        None => Config {
            role: Role::new(&entry.role).map_err(|why| format!("role: {why}"))?,
            ..Config::default()
        },
    };
    let copied = copy.as_ref().and_then(|copy| copy.services.clone());
    let copied_ids = copy.as_ref().map_or_else(Vec::new, Copy::ids);
    let mut reader = Reader {
        validator: copied.unwrap_or_else(|| validator_with_network(&config)),
        names: copied_ids.iter().map(PathId::to_string).collect(),
        volumes: BTreeSet::new(),
        domains: BTreeMap::new(),
        has_balancers: !entry.balancers.is_empty(),
        secrets: BTreeMap::new(),
        hints: Vec::new(),
        uses_network: false,
    };
    reader.note_volumes();
    reader.note_domains();
    let sources =
        sources::of_workload(scenario, directory, &entry.files, &entry.definitions, false)
            .map_err(|error| error.to_string())?;
    if let Some(job) = sources.iter().find(|source| source.is_job()) {
        return Err(job.error("this is a job: list it in the workload `jobs`"));
    }
    let (first, ids) = reader.read(&sources)?;
    let mut script = AppScript {
        config,
        agents: scenario.cluster.agents.count() as usize,
        first,
        behave: behaviours([copied_ids, ids].concat(), &[&entry.behave]),
        clients_at: entry.clients_at.clone(),
        ..AppScript::default()
    };
    place(scenario, entry, &reader, &mut script)?;
    add_steps(scenario, entry, directory, &mut reader, &mut script)?;
    script.domains = domains::script(scenario, entry, &reader.domains)?;
    script.secrets = SecretVersions::new(reader.secrets);
    script.hints = reader.hints;
    script.enables_network = reader.uses_network;
    if let Some(Copy {
        export, services, ..
    }) = copy
    {
        script.existing = Some(ExistingInstances::new());
        if let Some(services) = &services {
            script.existing = Some(existing_instances(&export, services));
            script.defects = defects(&export, services);
            // The snapshot decides whether the network is enabled.
            script.enables_network = false;
            script.network = NetworkHosts::of(services, START);
        }
        script.open_agents = open_agents(&export);
        script.secrets = export.secrets;
    }
    Ok(script)
}

/// Adds the scenario's steps and assertions for apps.
fn add_steps(
    scenario: &Scenario,
    entry: &Apps,
    directory: &Path,
    reader: &mut Reader,
    script: &mut AppScript,
) -> Result<(), String> {
    for (index, step) in sources::steps(scenario) {
        let AppStep::Deploy(step) = step else {
            continue;
        };
        let mut sources = sources::collect(directory, &step.files, &step.definitions)
            .map_err(|error| error.to_string())?;
        sources::check_step(scenario, &sources, &step.behave)?;
        sources.retain(|source| !source.is_job());
        if !sources.is_empty() {
            let (requests, ids) = if step.in_order {
                let (changes, ids) = reader.read_in_order(&sources)?;
                (vec![changes], ids)
            } else {
                let (changes, ids) = reader.read(&sources)?;
                (changes.into_iter().map(|one| vec![one]).collect(), ids)
            };
            let behave = behaviours(ids, &[&step.behave, &entry.behave]);
            (script.steps).insert(index, AppOrder::Deploy(requests, behave));
            if step.waits {
                script.waiting_steps.insert(index);
            }
        }
    }
    // Read the other steps only after all `deploy` steps. They may refer to an app whose `deploy`
    // step runs earlier but appears later in the file.
    for (index, step) in sources::steps(scenario) {
        let order = match step {
            AppStep::Deploy(_) => continue,
            AppStep::Scale(app, instances) => AppOrder::Scale(reader.id("scale", app)?, *instances),
            AppStep::Restart(app) => AppOrder::Restart(reader.id("restart_app", app)?),
            AppStep::RollBack(app) => AppOrder::RollBack(reader.id("roll_back", app)?),
            AppStep::MoveVolume(step) => reader.volume_order(scenario, step, true)?,
            AppStep::RestoreVolume(step) => reader.volume_order(scenario, step, false)?,
        };
        script.steps.insert(index, order);
    }
    sources::check_behave(&entry.behave, &reader.names)?;
    check_needs(script, reader)?;
    for (app, least) in &scenario.expect.serving {
        script.serving.insert(reader.id("serving", app)?, *least);
    }
    for app in scenario.expect.bounded_apps() {
        reader.id("after_each_fault", app)?;
    }
    for app in scenario.apps_with_failing_checks() {
        reader.id("fail_checks", app)?;
    }
    Ok(())
}

/// Checks that `needs` names only other apps of the scenario.
fn check_needs(script: &AppScript, reader: &Reader) -> Result<(), String> {
    let deployed = script.steps.values().filter_map(|order| match order {
        AppOrder::Deploy(_, behave) => Some(behave),
        _ => None,
    });
    for (app, behaviour) in deployed.flatten().chain(&script.behave) {
        for needed in behaviour.needed_apps() {
            if reader.id("needs", needed)? == *app {
                return Err(format!(
                    "needs: {app} would wait for itself: give it its own entry in `behave`"
                ));
            }
        }
    }
    Ok(())
}

/// Validates `placed`, and scales each initial definition down to its number of placed instances.
/// The remaining instances are added by a later change.
fn place(
    scenario: &Scenario,
    entry: &Apps,
    reader: &Reader,
    script: &mut AppScript,
) -> Result<(), String> {
    if entry.placed.values().all(Vec::is_empty) {
        return Ok(());
    }
    let agents = scenario.cluster.agent_names();
    for (app, hosts) in &entry.placed {
        let key = format!("placed: {app}");
        let agent = |host: &String| agent_node(&key, host, &agents);
        let hosts = hosts.iter().map(agent).collect::<Result<_, _>>()?;
        script.placed.insert(reader.id("placed", app)?, hosts);
    }
    let mut apps = Vec::new();
    let mut invalid = None;
    for change in &mut script.first {
        change.each_app(&mut |app| {
            let mut placed = script.placed.get(&app.id).map_or(0, Vec::len) as u32;
            // For an `every_agent` app, any count above zero means one instance on each agent.
            if app.every_agent && placed > 0 {
                placed = app.instances.max(1);
            }
            if placed > 0 && app.has_mounts() {
                invalid = Some(format!(
                    "placed: {} runs on the host of its named volume: choose that with a \
                     constraint",
                    app.id
                ));
            } else if placed > app.instances {
                let id = &app.id;
                let count = counted(&app.instances, "instance");
                invalid = Some(format!("placed: {id} has {count}, not {placed}"));
            } else if placed < app.instances {
                // The number of placed instances may be below the app's autoscaling minimum. So
                // autoscaling is turned off at first, and the later change restores the whole
                // definition.
                let rest = match app.autoscale {
                    Some(_) => AppChange::Replace(Arc::new(app.clone())),
                    None => AppChange::Scale(app.instances),
                };
                apps.push((app.id.clone(), rest));
                (app.instances, app.autoscale) = (placed, None);
            }
        });
    }
    let mode = Mode::Update;
    script.rest = (!apps.is_empty()).then_some(Change::Apps { apps, mode });
    invalid.map_or(Ok(()), Err)
}
