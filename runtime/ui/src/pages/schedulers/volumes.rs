//! The form in which a user chooses where to move a volume, or which backup to restore.

use super::Links;
use crate::html as h;
use crate::pages::{Frame, page};
use askama::Template;
use std::cmp::Reverse;
use tepui_api::model::AgentState;
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::storage::{Backup, Backups};
use tepui_api::schedulers::{Api, Connection};
use tepui_api::text::command;
use tepui_api::{Context, Refusal, Response, Stop};

/// The maximum number of backups, and of agents, that the form offers. Any other agent can be
/// typed.
const CHOICES_MAX: usize = 100;

#[derive(Template)]
#[template(path = "schedulers/volume.html")]
struct Form<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    app: &'a str,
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

    fn upload_command(&self) -> String {
        let words = ["volumes", "restore", self.app, "FILE", "--replace"];
        command(words.into_iter().chain([self.volume]))
    }
}

/// The page behind a volume's Move and Restore buttons. It leads to the change's preview.
pub(super) fn choose(context: &Context<'_>) -> Result<Response, Stop> {
    let app = context.parameters.get("app");
    let object = Object::App(app.to_string());
    if !context.may(Verb::ManageData, &object) {
        return Err(Refusal::Denied(Verb::ManageData, object).into());
    }
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let is_move = context.parameters.get("do") == "move-volume";
    let mut backups = Vec::new();
    if !is_move {
        backups = to.get::<Backups>("/v2/backups".to_string())?.backups;
        backups.retain(|one| one.app_id == app && !one.is_deleted());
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
    page(&Form {
        frame: links.below(Api::Marathon, &format!("{verb} a volume of {app}")),
        links,
        app,
        volume: context.parameters.get("volume"),
        is_move,
        agents,
        backups,
    })
}
