//! The requests that a change sends to the schedulers. A scheduler restored from the snapshot
//! validates and plans them, so a rehearsal rejects whatever the cluster would reject.

use super::{absolute, unknown_app};
use crate::cluster::Cluster;
use crate::copy::Programs;
use crate::file::{definitions, written};
use crate::flags::Flags;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{
    App, AppChange, Change, Changed, Error, Force, Intent, Mode, PathId, Request, Services,
};
use tepui_core::scheduler::replicated::{Replicated, Step};
use tepui_core::time::{Now, Time};
use tepui_definitions::refusal;
use tepui_export::{Framework, Gap};
use tepui_formats::is_job;
use tepui_jobs::Job;
use tepui_process::cli::Failure;

/// The placeholder command for an app whose program differs from the one that currently runs.
const NEW_PROGRAM: &str = "new program";

/// The requests of a change, and their effects according to the scheduler's plan.
#[derive(Clone, Debug, Default)]
pub struct Orders {
    /// The definitions of apps and groups to deploy, with their commands and variables removed.
    /// Each list is one request.
    pub definitions: Vec<Vec<Change>>,
    pub scale: Vec<(String, u32)>,
    pub restart: Vec<String>,
    /// The changed jobs, with their commands and variables removed.
    pub jobs: Vec<Job>,
    /// The definition of each changed app after the change, with its desired number of instances.
    /// That number is 0 for a removed app.
    pub after: BTreeMap<String, App>,
    pub removed: BTreeSet<String>,
    /// The apps that are new, or get tasks that differ from their current ones.
    pub new_versions: BTreeSet<String>,
    /// The changed apps that another deployment locks.
    pub locked: BTreeSet<String>,
    /// The changed apps whose rolling update stays paused.
    pub paused: BTreeSet<String>,
    /// If the change would exceed the scheduler's limit on deployments in progress, this is that
    /// limit.
    pub exceeds_deployments: Option<usize>,
}

struct Planner<'a> {
    cluster: &'a Cluster,
    programs: Option<&'a Programs>,
    /// The service scheduler, with the requests so far applied.
    services: Option<Services>,
    orders: Orders,
}

fn no_scheduler() -> String {
    "no scheduler for it is visible: start `tepui service` for apps, or `tepui cron` for jobs"
        .into()
}

fn of_one_app(id: &PathId, change: AppChange) -> Change {
    let apps = vec![(id.clone(), change)];
    let mode = Mode::Put;
    Change::Apps { apps, mode }
}

fn read_app_or_group(definition: &Value) -> Result<Change, String> {
    if !definition["id"].is_string() {
        return Err("an app or a group needs an \"id\", a job a \"name\"".into());
    }
    let read = tepui_formats::app_or_group(definition);
    let (change, _) = read.map_err(|error| error.to_string())?;
    if written(&change).is_none() {
        return Err("a rehearsal needs whole definitions, without scaleBy or version".into());
    }
    Ok(change)
}

/// Returns a definition change that acts like a restart: the same app with a new program. Canaries
/// are disabled, because a restart uses none.
fn with_new_program(app: &App) -> Change {
    let mut new = app.clone();
    new.set_program(NEW_PROGRAM);
    new.rollout.canaries = 0;
    new.rollout.auto_promote = None;
    of_one_app(&app.id, AppChange::Replace(Arc::new(new)))
}

impl Orders {
    /// Builds the requests from the flags and the file. `programs` is `None` for a saved snapshot.
    pub fn of(
        flags: &Flags,
        file: Option<&Value>,
        cluster: &Cluster,
        programs: Option<&Programs>,
    ) -> Result<Orders, Failure> {
        let mut planner = Planner {
            cluster,
            programs,
            services: cluster.services.clone(),
            orders: Orders::default(),
        };
        if let Some((path, file)) = flags.file.as_ref().zip(file) {
            let defined = planner.define(definitions(file));
            defined.map_err(|why| Failure::usage(format!("{}: {why}", path.display())))?;
        }
        for name in &flags.restart {
            let app = planner.named(name)?;
            let planned = planner.restart(&app, flags.programs.are_broken());
            planned.map_err(Failure::usage)?;
        }
        for (name, count) in &flags.scale {
            let app = planner.named(name)?;
            planner.scale(&app, *count).map_err(Failure::usage)?;
        }
        if flags.force {
            planner.orders.locked.clear();
        }
        Ok(planner.orders)
    }

    /// The changes of all requests to the scheduler of apps.
    pub fn requests(&self) -> Option<Vec<Change>> {
        let mut requests = self.definitions.concat();
        for id in &self.restart {
            requests.push(Change::Restart(PathId::parse(id).ok()?));
        }
        for (id, count) in &self.scale {
            let apps = vec![(PathId::parse(id).ok()?, AppChange::Scale(*count))];
            let mode = Mode::Update;
            requests.push(Change::Apps { apps, mode });
        }
        Some(requests)
    }

    /// The same requests, with the restart of one app converted to an editable definition.
    pub fn editable(&self) -> Orders {
        let mut orders = self.clone();
        if let [id] = &self.restart[..]
            && self.definitions.is_empty()
        {
            orders.restart.clear();
            orders
                .definitions
                .push(vec![with_new_program(&self.after[id])]);
        }
        orders
    }

    /// Returns the app's new definition if the change deploys exactly one app definition.
    pub fn only_definition(&self) -> Option<&Arc<App>> {
        let [changes] = &self.definitions[..] else {
            return None;
        };
        match &changes[..] {
            [Change::Apps { apps, .. }] => match &apps[..] {
                [(_, AppChange::Replace(app))] => Some(app),
                _ => None,
            },
            _ => None,
        }
    }

    /// Applies `edit` to the changed app's definition (see [`Orders::only_definition`]), and to its
    /// copy in `after`.
    pub fn edit(&mut self, edit: &dyn Fn(&mut App)) {
        for change in self.definitions.iter_mut().flatten() {
            change.each_app(&mut |app| {
                edit(app);
                self.after.get_mut(app.id.as_str()).map(edit);
            });
        }
    }
}

impl Planner<'_> {
    fn named(&self, name: &str) -> Result<Arc<App>, Failure> {
        let id = absolute(name);
        let service = self.cluster.apps.get(&id).ok_or_else(|| unknown_app(&id))?;
        if self.orders.after.contains_key(&id) {
            let text = format!("{id} is changed twice: name it once");
            return Err(Failure::usage(text));
        }
        Ok(Arc::clone(&service.view.definition.app))
    }

    fn ask(&mut self, changes: &[Change], dry_run: bool) -> Result<Changed, String> {
        let services = self.services.as_mut().ok_or_else(no_scheduler)?;
        let now = Now {
            mono: Time::ZERO,
            wall: self.cluster.export.taken_at,
        };
        let intent = Intent {
            changes: changes.to_vec(),
            force: Force::Always,
            ..Intent::default()
        };
        let request = if dry_run {
            Request::plan(intent)
        } else {
            Request::apply(intent)
        };
        match services.on_request(now, request, &mut Step::default()) {
            Ok(reply) => Ok(reply.into_changed().expect("the intent has a change")),
            // The change itself is valid, and was refused only because of the limit on deployments.
            // So a dry run can still show its effects.
            Err(Error::TooManyDeployments(most)) => {
                self.orders.exceeds_deployments = Some(most);
                self.ask(changes, true)
            }
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// A scheduler that is restored without an app's named volume refuses each change of that app.
    fn explain(&self, error: &Error) -> String {
        let why = refusal(error);
        let views = self
            .cluster
            .services
            .iter()
            .flat_map(Services::named_volumes);
        let known = BTreeSet::from_iter(views.map(|view| view.id));
        let mut apps = self.cluster.apps.values();
        if apps.all(|one| one.app().mounted_volumes().is_subset(&known)) {
            return why;
        }
        format!("{why} The snapshot lacks the named volumes that you may not see.")
    }

    /// Applies a request to the scheduler, and records its effects. The apps in `named` are
    /// recorded as changed even if the request leaves them as they are.
    fn plan(&mut self, changes: &[Change], mut named: Vec<PathId>) -> Result<(), String> {
        let changed = self.ask(changes, false)?;
        let orders = &mut self.orders;
        for difference in &changed.deployment.apps {
            let id = difference.id.to_string();
            let current = self.cluster.apps.get(&id);
            if current.is_some_and(|service| service.view.deployment.is_some()) {
                orders.locked.insert(id.clone());
                orders.paused.extend(changed.is_paused.then(|| id.clone()));
            }
            match (&difference.before, &difference.after) {
                (Some(before), None) => {
                    let mut removed = App::clone(&before.app);
                    removed.instances = 0;
                    orders.after.insert(id.clone(), removed);
                    orders.removed.insert(id);
                }
                (Some(before), Some(after)) if before.app.same_tasks(&after.app) => {}
                _ => drop(orders.new_versions.insert(id)),
            }
            // Record the new definition from the plan. It cannot always be read back from the
            // scheduler, which may have rejected the deployment.
            if let Some(after) = &difference.after {
                (orders.after).insert(difference.id.to_string(), App::clone(&after.app));
            }
            named.push(difference.id.clone());
        }
        let services = self.services.as_ref().expect("it has answered");
        for view in named.iter().filter_map(|id| services.app(id)) {
            let mut app = App::clone(&view.definition.app);
            app.instances = view.instances;
            orders.after.insert(app.id.to_string(), app);
        }
        Ok(())
    }

    /// Makes the same requests of a file as `tepui run` does.
    fn define(&mut self, file: &[Value]) -> Result<(), String> {
        let (jobs, apps): (Vec<&Value>, _) = file.iter().partition(|one| is_job(one));
        for list in tepui_formats::split_at_repeats(apps, |one| *one) {
            let changes: Result<_, _> = list.into_iter().map(read_app_or_group).collect();
            self.deploy(changes?)?;
        }
        let lists = tepui_formats::split_at_repeats(jobs, |one| *one);
        lists
            .into_iter()
            .try_for_each(|list| self.define_jobs(&list))
    }

    fn deploy(&mut self, mut changes: Vec<Change>) -> Result<(), String> {
        // Validate commands and variables now, because they are removed below.
        self.ask(&changes, true)?;
        let mut named = Vec::new();
        let mut hide_program = |app: &mut App| {
            let program = crate::copy::take_program(app);
            let is_same = self.programs.and_then(|all| all.get(app.id.as_str())) == Some(&program);
            let current = if is_same {
                self.cluster.apps.get(app.id.as_str())
            } else {
                None
            };
            let command = current.and_then(|service| service.app().program());
            app.set_program(command.unwrap_or(NEW_PROGRAM));
            named.push(app.id.clone());
        };
        for change in &mut changes {
            change.each_app(&mut hide_program);
        }
        self.plan(&changes, named)?;
        self.orders.definitions.push(changes);
        Ok(())
    }

    /// The jobs are posted together, so a parent may follow its child.
    fn define_jobs(&mut self, definitions: &[&Value]) -> Result<(), String> {
        let jobs: Result<Vec<_>, _> = definitions.iter().map(|one| self.read_job(one)).collect();
        let jobs = jobs?;
        for job in &jobs {
            self.orders.jobs.retain(|earlier| earlier.name != job.name);
            self.orders.jobs.push(tepui_export::without_program(job));
        }
        if let Some(stored) = self.cluster.framework_of_jobs().and_then(Framework::jobs)
            && !self.cluster.export.gaps.contains(&Gap::HiddenJobs)
        {
            for job in &jobs {
                let checked = stored.check_parents(job, &self.orders.jobs);
                checked.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    fn read_job(&self, definition: &Value) -> Result<Job, String> {
        self.cluster.jobs_role().ok_or_else(no_scheduler)?;
        let size = (self.cluster.framework_of_jobs()).and_then(|one| one.jobs()?.default_size);
        let read = tepui_formats::job_with_size(definition, size, self.cluster.export.taken_at);
        let job = read.map_err(|error| error.to_string())?;
        job.validate().map_err(|error| error.to_string())?;
        Ok(job)
    }

    fn restart(&mut self, app: &App, is_broken: bool) -> Result<(), String> {
        let named = vec![app.id.clone()];
        if !is_broken {
            self.orders.restart.push(app.id.to_string());
            return self.plan(&[Change::Restart(app.id.clone())], named);
        }
        // To simulate a broken new version, the restart must change the command, because the
        // simulator assigns behaviour to programs by their command.
        let change = with_new_program(app);
        self.orders.definitions.push(vec![change.clone()]);
        self.plan(&[change], named)
    }

    fn scale(&mut self, app: &App, count: u32) -> Result<(), String> {
        let id = &app.id;
        if let Some(rules) = app.autoscale
            && count > 0
            && rules.bounded(count) != count
        {
            let (least, most) = rules.awake().into_inner();
            return Err(format!(
                "autoscale allows {least} to {most} instances of {id}"
            ));
        }
        self.orders.scale.push((id.to_string(), count));
        let change = of_one_app(id, AppChange::Scale(count));
        self.plan(&[change], vec![id.clone()])
    }
}
