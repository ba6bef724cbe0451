//! The list of named volumes, and the form in which a user chooses where to move a volume, or which
//! backup to restore.

use super::Links;
use crate::graphs::{Graphs, Period};
use crate::html as h;
use crate::pages::{Button, Frame, page};
use askama::Template;
use askama::filters::Safe;
use std::cmp::Reverse;
use tepui_api::model::AgentState;
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::named_volumes::{self, NamedVolume};
use tepui_api::schedulers::storage::{Backup, ListBackups};
use tepui_api::schedulers::{Api, Connection, usage};
use tepui_api::text::command;
use tepui_api::{Context, Refusal, Response, Stop};
use tepui_usage_history::AppUsage;

/// The maximum number of backups, and of agents, that the form offers. Any other agent can be
/// typed.
const CHOICES_MAX: usize = 100;

/// The maximum number of named volumes that get a graph on one page. Each needs a request.
const GRAPHS_MAX: usize = 8;

/// One copy in the list of named volumes.
pub(super) struct NamedRow<'a> {
    pub volume: &'a NamedVolume,
    pub graphs: Option<Graphs<'a>>,
}

/// Reads the usage of the first current volumes.
pub(super) fn read_usage(
    to: &mut Connection<'_>,
    volumes: &[NamedVolume],
    period: Option<Period>,
) -> Result<Vec<AppUsage>, Stop> {
    let current = volumes.iter().filter(|one| one.current).take(GRAPHS_MAX);
    let names = Vec::from_iter(current.map(|one| one.name.as_str()));
    match usage::of_volumes(to, &names, period.map(|period| period.range)) {
        Ok(all) => Ok(all),
        // The rest of the page is useful without the graphs.
        Err(Stop::Refused(_)) => Ok(Vec::new()),
        Err(stop) => Err(stop),
    }
}

pub(super) fn rows<'a>(
    volumes: &'a [NamedVolume],
    usage: &'a [AppUsage],
    period: Option<Period>,
) -> Vec<NamedRow<'a>> {
    let row = |volume: &'a NamedVolume| {
        let own = usage
            .iter()
            .find(|one| volume.current && one.app == volume.name);
        let mut graphs = own.map(|usage| Graphs::new(usage, period, ""));
        if let Some(graphs) = &mut graphs {
            // Only the first chart is about the volume. The other would count restarts.
            graphs.charts.truncate(1);
        }
        NamedRow { volume, graphs }
    };
    volumes.iter().map(row).collect()
}

impl Links<'_> {
    pub(super) fn of_named_volume(&self, volume: &NamedVolume) -> Vec<Button> {
        let object = named_volumes::object(&volume.name);
        let button = |label, act, more: &[(&str, &str)]| {
            let mut parameters = vec![("do", act), ("app", &*volume.name), ("named", "true")];
            parameters.extend_from_slice(more);
            self.button(label, Verb::ManageData, &object, &["change"], &parameters)
        };
        let choose = [("volume", &*volume.id), ("step", "choose")];
        let copy = [("volumes", &*volume.id)];
        let mut buttons = Vec::new();
        if volume.current {
            buttons.push(button("Move…", "move-volume", &choose));
            buttons.push(button("Restore…", "restore-volume", &choose));
        }
        if volume.is_recoverable() {
            buttons.push(button("Recover…", "take-back", &copy));
        }
        if volume.is_recoverable() || volume.is_unused() || volume.state == "idle" {
            buttons.push(button("Delete…", "delete-volumes", &copy));
        }
        buttons
    }
}

#[derive(Template)]
#[template(path = "schedulers/volume.html")]
struct Form<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    /// The app, or the name of a named volume.
    app: &'a str,
    is_named: bool,
    volume: &'a str,
    is_move: bool,
    /// The names of agents that can get a new volume.
    agents: Vec<&'a str>,
    /// The app's backups, the newest first.
    backups: Vec<Backup>,
}

impl Form<'_> {
    fn label(&self, backup: &Backup) -> String {
        let age = backup.age(self.frame.now);
        let other = match backup.volume_id == self.volume {
            true => "",
            false => ", of another volume",
        };
        format!("{age}{other} ({})", backup.short_id())
    }

    /// The page that has led to this form.
    fn back(&self) -> Safe<String> {
        match self.is_named {
            true => self.links.with(&["apps"], &[("q", self.app)]),
            false => self.links.app(self.app),
        }
    }

    fn upload_command(&self) -> String {
        if self.is_named {
            return command(["volumes", "restore", self.app, "FILE"]);
        }
        let words = ["volumes", "restore", self.app, "FILE", "--replace"];
        command(words.into_iter().chain([self.volume]))
    }
}

/// The page behind a volume's Move and Restore buttons. It leads to the change's preview.
pub(super) fn choose(context: &Context<'_>) -> Result<Response, Stop> {
    let app = context.parameters.get("app");
    let is_named = context.parameters.get("named") == "true";
    let object = match is_named {
        true => named_volumes::object(app),
        false => Object::App(app.to_string()),
    };
    if !context.may(Verb::ManageData, &object) {
        return Err(Refusal::Denied(Verb::ManageData, object).into());
    }
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let is_move = context.parameters.get("do") == "move-volume";
    let mut backups = Vec::new();
    if !is_move {
        let names = vec![app.to_string()];
        let all = to.query(&ListBackups { names, after: None })?;
        backups.extend(all.of_kind(is_named).of_owner(app).cloned());
        backups.sort_by_key(|one| Reverse(one.taken_at));
        backups.truncate(CHOICES_MAX);
    }
    let cluster = context.cluster;
    let mut agents = Vec::new();
    if context.may(Verb::ViewAgents, &Object::All) {
        let all = cluster.agents().values();
        let in_use = all.filter(|agent| agent.state == AgentState::InUse);
        agents.extend(in_use.map(|one| &**cluster.name(&one.id)).take(CHOICES_MAX));
        agents.sort_unstable();
    }
    let links = Links::new(context, to.scheduler());
    let verb = if is_move { "Move" } else { "Restore" };
    let what = if is_named {
        "the volume"
    } else {
        "a volume of"
    };
    page(&Form {
        frame: links.below(Api::Marathon, &format!("{verb} {what} {app}")),
        links,
        app,
        is_named,
        volume: context.parameters.get("volume"),
        is_move,
        agents,
        backups,
    })
}
