//! The web UI's pages for the list of apps, for the details of one app, and for deployments.

use super::backups::{self, BackupList};
use super::volumes::{self, NamedRow};
use super::{Links, bounded, sentence, when};
use crate::graphs::{Graphs, Period};
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use askama::filters::Safe;
use std::collections::BTreeSet;
use tepui_api::log::instance_name;
use tepui_api::model::{Task, TaskState};
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::apps;
use tepui_api::schedulers::named_volumes;
use tepui_api::schedulers::storage::{Backup, ListVolumes};
use tepui_api::schedulers::volumes::{Removal, Volumes};
use tepui_api::schedulers::{self, Api, App, AppDetail, Deployment, Rows, StepApp, Wanted};
use tepui_api::schedulers::{AppPage, Extras};
use tepui_api::schedulers::{Connection, FailedDeployment, Failure, Instance, short_version};
use tepui_api::text::{ended, shortened};
use tepui_api::view::OperationRow;
use tepui_api::{Context, Refusal, Response, Stop};

/// The maximum number of groups that the list offers as filters.
const GROUPS_MAX: usize = 20;

/// The maximum length of a failure's message, in bytes. The task's page has all of it.
const CAUSE_MAX: usize = 160;

#[derive(Template)]
#[template(path = "schedulers/apps.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Rows<App>,
    wanted: Wanted<'a>,
    removals: Vec<Removal>,
    named: Vec<NamedRow<'a>>,
    buttons: Vec<Button>,
}

#[derive(Template)]
#[template(path = "schedulers/app.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a AppDetail,
    buttons: Vec<Button>,
    may_change: bool,
    operations: Vec<OperationRow>,
    named: Vec<NamedRow<'a>>,
    backups: Vec<BackupList>,
    /// `None` if the scheduler reports no usage.
    graphs: Option<Graphs<'a>>,
    /// The id of the task whose graphs the user has chosen. Empty for the whole app.
    chosen: &'a str,
}

#[derive(Template)]
#[template(path = "schedulers/deployments.html")]
struct DeploymentsPage<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    view: &'a Rows<Deployment>,
}

/// Draws a bar of the ready, unhealthy and outdated instances, relative to the wanted count.
fn bar(parts: [u32; 3], wanted: u32) -> Safe<String> {
    let [serving, unhealthy, outdated] = parts.map(i64::from);
    let parts = [("used", serving), ("bad", unhealthy), ("old", outdated)];
    Safe(h::bar(i64::from(wanted), &parts).0.to_string())
}

fn bar_of_app(app: &App) -> Safe<String> {
    let parts = [app.progress.serving, app.unhealthy, app.progress.outdated];
    bar(parts, app.wanted())
}

/// Draws a deployment's progress bar. Old instances are not counted.
fn bar_of_step(app: &StepApp) -> Safe<String> {
    bar([app.progress.serving, 0, 0], app.instances)
}

impl ListPage<'_> {
    /// The groups of the apps on this page, each with a trailing slash.
    fn groups(&self) -> Vec<&str> {
        let ids = self.view.items.iter().map(|app| app.id.as_str());
        let groups: BTreeSet<&str> = ids
            .filter_map(|id| Some(&id[..=id.rfind('/').filter(|at| *at > 0)?]))
            .collect();
        groups.into_iter().take(GROUPS_MAX).collect()
    }
}

/// A link to `host:port`.
fn endpoint(address: &str) -> Safe<String> {
    let (host, port) = address.rsplit_once(':').unwrap_or_default();
    h::link::port(host, port.parse().unwrap_or(0))
}

/// Converts CPUs or MiB to thousandths, the master's unit.
fn milli(amount: impl h::Plain<f64>) -> i64 {
    (amount.plain().clamp(0.0, 1e12) * 1e3).round() as i64
}

/// What became of a deployment, as the end of a sentence.
fn outcome(failed: &FailedDeployment) -> String {
    match (failed.outcome.as_str(), &failed.reverted_to) {
        ("cancelled", _) => String::from("was cancelled"),
        ("superseded", _) => String::from("was superseded"),
        (_, Some(version)) => format!("failed, and was rolled back to {}", short_version(version)),
        (_, None) => String::from("failed"),
    }
}

fn cause(failure: &Failure) -> String {
    match shortened(&failure.message, CAUSE_MAX) {
        message if message.is_empty() => ended(&failure.state),
        message => ended(&message),
    }
}

impl Links<'_> {
    fn of_deployment(&self, one: &Deployment) -> Vec<Button> {
        let button = |label, act, key, name: &str, object: &Object| {
            let parameters = [("do", act), (key, name)];
            self.button(label, Verb::UpdateApps, object, &["change"], &parameters)
        };
        let app = one.apps.first().map_or("", String::as_str);
        let of_app = |label, act| button(label, act, "app", app, &Object::App(app.to_string()));
        let of_all = |label, act| button(label, act, "deployment", &one.id, &Object::All);
        let promote = one.has_phase("awaitingPromotion");
        let mut buttons = Vec::from_iter(promote.then(|| of_app("Promote…", "promote")));
        buttons.push(match one.current.paused {
            true => of_app("Resume…", "resume"),
            false => of_app("Pause…", "pause"),
        });
        buttons.extend([of_all("Roll back…", "rollback"), of_all("Stop…", "cancel")]);
        buttons
    }

    fn of_volumes(&self, app: &str, ids: &str) -> Vec<Button> {
        let object = Object::App(app.to_string());
        let buttons = [("Recover…", "take-back"), ("Delete…", "delete-volumes")];
        let buttons = buttons.map(|(label, act)| {
            let parameters = [("do", act), ("app", app), ("volumes", ids)];
            self.button(label, Verb::ManageData, &object, &["change"], &parameters)
        });
        buttons.into()
    }

    fn of_attached_volume(&self, app: &str, id: &str) -> Vec<Button> {
        let object = Object::App(app.to_string());
        let buttons = [("Move…", "move-volume"), ("Restore…", "restore-volume")];
        let buttons = buttons.map(|(label, act)| {
            let parameters = [
                ("do", act),
                ("app", app),
                ("volume", id),
                ("step", "choose"),
            ];
            self.button(label, Verb::ManageData, &object, &["change"], &parameters)
        });
        buttons.into()
    }
}

impl Page<'_> {
    /// Whether another part of the page already shows this sentence.
    fn has_shown(&self, why: &str) -> bool {
        let progress = &self.view.app.progress;
        let failed_deployment = progress
            .failed_deployment
            .iter()
            .flat_map(|last| &last.reason);
        let mut reasons =
            failed_deployment.chain(progress.autoscale.iter().flat_map(|load| &load.why));
        let mut of_backups = self.backups.iter().filter_map(|list| list.problem.as_ref());
        let is_why = |reason: &String| why.ends_with(reason.as_str());
        if reasons.any(is_why) || of_backups.any(is_why) {
            return true;
        }
        let mut apps = self
            .view
            .deployment
            .iter()
            .flat_map(|one| &one.current.apps);
        apps.any(|app| app.progress.why.as_deref() == Some(why))
    }

    fn task(&self, task_id: &str) -> Option<&Task> {
        let tasks = self.links.context.cluster.tasks();
        tasks.get(&self.view.scheduler.framework_id, task_id)
    }

    fn may(&self, verb: Verb, task_id: &str) -> bool {
        let object = Object::Task {
            framework_id: self.view.scheduler.framework_id.clone(),
            task_id: task_id.to_string(),
        };
        self.links.context.may(verb, &object)
    }

    /// The name of a task's host, or else `reported`, which is the scheduler's word for the host.
    fn host(&self, task_id: &str, reported: &str) -> String {
        let framework_id = &self.view.scheduler.framework_id;
        let name = self.frame.host_of_task(framework_id, task_id, reported);
        name.to_string()
    }

    /// The name of the agent that stores a backup.
    fn agent_of(&self, backup: &Backup) -> String {
        let cluster = self.links.context.cluster;
        match cluster.agent(&backup.agent_id) {
            Some(agent) => cluster.name(&agent.id).to_string(),
            None => backup.place(),
        }
    }

    fn host_of(&self, instance: &Instance) -> String {
        // A pod's instance is not a task, but its containers are.
        match instance.service.containers.first() {
            Some(container) => self.host(&container.task_id, &instance.host),
            None => self.host(&instance.id, &instance.host),
        }
    }

    fn log(&self, task_id: &str) -> Option<Safe<String>> {
        let parameters = [("app", self.view.app.id.as_str()), ("task", task_id)];
        let may_read = self.may(Verb::AccessSandboxes, task_id);
        may_read.then(|| self.links.with(&["log"], &parameters))
    }

    /// The links beside an instance that the caller may follow, each with its label.
    fn actions(&self, task_id: &str) -> Vec<(&'static str, Safe<String>)> {
        let mut actions = Vec::from_iter(self.log(task_id).map(|address| ("Log", address)));
        let Some(task) = self.task(task_id) else {
            return actions;
        };
        if task.state == TaskState::Running && self.may(Verb::OpenTerminals, task_id) {
            let address = h::link::to(&["tasks", &task.framework_id, task_id, "terminal"]);
            actions.push(("Terminal", address));
        }
        if self.may(Verb::KillTasks, task_id) {
            let name = h::link::encoded(&format!("{}/{task_id}", task.framework_id));
            actions.push(("Kill…", Safe(format!("/ui/act?do=kill&amp;task={name}"))));
        }
        actions
    }

    /// The name of the period that the user has chosen, if any.
    fn range(&self) -> &'static str {
        period(self.links.context).map_or("", |period| period.name)
    }

    /// The URL of this page's graphs for a period and a task. Both may be empty.
    fn usage(&self, range: &str, task_id: &str) -> Safe<String> {
        let path = ["apps", self.view.app.id.trim_start_matches('/')];
        let parameters = [("range", range), ("task", task_id)];
        let Safe(address) = self.links.with(&path, &parameters);
        Safe(format!("{address}#usage"))
    }

    fn yaml(&self) -> Safe<String> {
        bounded(&schedulers::editor::as_yaml(&self.view.definition))
    }

    fn is_current(&self, version: &str) -> bool {
        self.view.app.version == version
    }

    fn revert(&self, version: &str) -> Safe<String> {
        let app = self.view.app.id.as_str();
        let parameters = [("do", "revert"), ("app", app), ("version", version)];
        self.links.with(&["change"], &parameters)
    }

    fn look_at(&self, version: &str) -> Safe<String> {
        let parameters = [("app", self.view.app.id.as_str()), ("version", version)];
        self.links.with(&["define", "app"], &parameters)
    }
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let wanted = Wanted::of(&context.parameters);
    let extras = Extras {
        volumes: wanted.status.is_empty() && wanted.offset == 0,
        ..Extras::default()
    };
    let found = schedulers::apps(to, &wanted, extras)?;
    let view = &found.list.rows;
    let mut all = found.volumes;
    let named = all.take_named(&|name| name.contains(wanted.name));
    let removals = all.removals(wanted.name);
    // Only a list that is filtered by a name is short enough for graphs.
    let usage = match wanted.name {
        "" => Vec::new(),
        _ => volumes::read_usage(to, &named, None)?,
    };
    let links = Links::new(context, &view.scheduler);
    let buttons = vec![
        links.button(
            "Deployments",
            Verb::ViewApps,
            &Object::All,
            &["deployments"],
            &[],
        ),
        links.button("Releases", Verb::ViewApps, &Object::All, &["releases"], &[]),
        links.button(
            "New app…",
            Verb::UpdateApps,
            &Object::All,
            &["define", "app"],
            &[],
        ),
    ];
    page(&ListPage {
        frame: Frame::new(context, "apps", "Apps"),
        links,
        view,
        wanted,
        removals,
        named: volumes::rows(&named, &usage, None),
        buttons,
    })
}

fn period(context: &Context<'_>) -> Option<Period> {
    Period::named(context.parameters.get("range"))
}

pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let period = period(context);
    let range = period.map(|period| period.range);
    let AppPage {
        view,
        usage,
        operations,
    } = match schedulers::app_page(to, context.name(0), range) {
        Err(Stop::Refused(missing @ Refusal::NotFound(..))) => {
            // An operation links to its subjects as apps, but they can be named volumes.
            let name = format!("/{}", context.name(0).trim_matches('/'));
            let all = Volumes::from(to.query(&ListVolumes::default())?);
            if !all.named.iter().any(|one| one.current && one.name == name) {
                return Err(missing.into());
            }
            return Ok(Response::redirect(named_volumes::page(
                to.scheduler(),
                &name,
            )));
        }
        page => page?,
    };
    let of_volumes = volumes::read_usage(to, &view.named_volumes, period)?;
    let backups = backups::read(to, &view)?;
    let links = Links::new(context, &view.scheduler);
    let id = view.app.id.as_str();
    let object = Object::App(view.app.id.clone());
    let change = |label, act, instances| {
        let parameters = [("do", act), ("app", id), ("instances", instances)];
        links.button(label, Verb::UpdateApps, &object, &["change"], &parameters)
    };
    let own = [("app", id)];
    let mut buttons = vec![
        links.button("Log", Verb::AccessSandboxes, &object, &["log"], &own),
        links.button("Edit…", Verb::UpdateApps, &object, &["define", "app"], &own),
    ];
    if view.app.progress.status == "delayed" {
        buttons.push(change("Retry now…", "reset-delay", ""));
    }
    if view.app.instances > 0 || view.app.word() == "sleeping" {
        buttons.push(change("Restart…", "restart", ""));
        buttons.push(change("Suspend…", "scale", "0"));
    }
    buttons.push(change("Destroy…", "destroy", ""));
    let chosen = context.parameters.get("task");
    page(&Page {
        graphs: usage
            .as_ref()
            .map(|usage| Graphs::new(usage, period, chosen)),
        chosen,
        frame: links.below(Api::Marathon, id),
        links,
        view: &view,
        buttons,
        operations,
        backups,
        named: volumes::rows(&view.named_volumes, &of_volumes, period),
        may_change: context.may(Verb::UpdateApps, &object),
    })
}

pub fn deployments(context: &Context<'_>) -> Result<Response, Stop> {
    let view = apps::deployments(context)?;
    let links = Links::new(context, &view.scheduler);
    page(&DeploymentsPage {
        frame: links.below(Api::Marathon, "Deployments"),
        links,
        view: &view,
    })
}
