//! Acts as the user of a real `tepui service`: sends the definitions and the steps of the workload
//! `apps`, and follows their deployments.

use crate::definitions::{self, Definition};
use crate::goals::judged;
use crate::requests::{Request, Requests};
use crate::stand_in::record_start;
use crate::trial::Trial;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io;
use std::time::Duration;
use tepui_apps::{App, PathId};
use tepui_sim::run::Judged;
use tepui_sim::scenario::{AppStep, Deploy, Role};
use tepui_sim::units::show_duration;

const APPS: &str = "/v2/apps?embed=apps.deployments&embed=apps.counts";
const VERSIONS: &str = "/versions?embed=tepui";

/// The interval at which all apps are polled.
const READ_EVERY: Duration = Duration::from_millis(50);

/// How long to wait for all agents before sending the initial app definitions. The simulator uses
/// the same limit.
const BOOT_TAKES: Duration = Duration::from_secs(10);

/// A scenario step that started a deployment which has not finished yet.
struct Open {
    /// The name of the step, such as `deploy /shop`.
    name: String,
    since: Duration,
    apps: Vec<String>,
}

pub(crate) struct AppUser<'a> {
    requests: Requests,
    /// The steps that are due, but wait for earlier requests to finish, each with the time since
    /// which it waits.
    pub due: VecDeque<(&'a AppStep, Duration)>,
    open: Vec<Open>,
    /// Each app definition that was sent to the scheduler, with its command.
    known: Vec<(App, String)>,
    has_begun: bool,
    /// The last polled list of apps; `None` if a change was sent since.
    read: Option<Vec<Value>>,
    read_at: Duration,
    pub findings: Vec<Judged>,
}

impl<'a> AppUser<'a> {
    pub fn new(requests: Requests) -> AppUser<'a> {
        AppUser {
            requests,
            due: VecDeque::new(),
            open: Vec::new(),
            known: Vec::new(),
            has_begun: false,
            read: None,
            read_at: Duration::ZERO,
            findings: Vec::new(),
        }
    }

    /// Adds the command to the definition of a stand-in app. The command differs between two
    /// versions if and only if the user's real definitions would replace the app's tasks.
    fn with_command(&mut self, definition: Definition) -> Value {
        let app = definition.app;
        let mut json = definition.json;
        let program = definition.program;
        let start = record_start();
        let own = std::process::id();
        let version = self.known.len();
        let new = format!("exec /proc/{own}/exe sim run --real --as_app '{program}' # {version}");
        let known = self.known.iter().find(|(other, _)| other.same_tasks(&app));
        let command = known.map_or(format!("{start}; {new}"), |(_, command)| command.clone());
        json["cmd"] = command.as_str().into();
        self.known.push((app, command));
        json
    }

    fn finish(&mut self, open: Open, held: bool, found: String) {
        self.findings.push(judged(open.name, held, found));
    }
}

/// The id of an app with its leading slash, which scenarios may omit.
pub(crate) fn full_id(app: &str) -> String {
    PathId::parse(app).map_or_else(|_| app.to_owned(), |id| id.to_string())
}

impl Trial<'_> {
    fn send(&mut self, method: &'static str, path: &str, body: Value) -> io::Result<()> {
        let mut nodes = self.with_role(Role::Framework);
        nodes.retain(|node| self.hosts.all[*node].is_instance);
        nodes.sort_by_key(|node| self.watch.instance != Some(*node));
        let to = nodes
            .iter()
            .map(|at| self.hosts.all[*at].node.api.0.clone())
            .collect();
        let path = path.to_owned();
        self.apps.read.take_if(|_| path != APPS);
        self.apps.requests.send(Request {
            to,
            method,
            path,
            body,
        })
    }

    /// Advances the workload of apps: starts the first deployment, and handles the scheduler's
    /// responses. Only one request is sent at a time, so that each poll reflects all earlier
    /// changes.
    pub fn follow_apps(&mut self) -> io::Result<()> {
        let plan = &self.simulated.plan;
        let now = self.watch.now();
        if !self.apps.has_begun {
            let agents = plan.scenario.cluster.agents.count() as usize;
            let is_booting = now < BOOT_TAKES && self.watch.agent_ids.len() < agents;
            self.apps.has_begun = definitions::workload(plan).is_some() && !is_booting;
            if self.apps.has_begun {
                self.deploy(None)?;
            }
            return Ok(());
        }
        if let Some((request, response)) = self.apps.requests.next_answer() {
            let json: Value = serde_json::from_slice(&response.body).unwrap_or_default();
            let version = &json["tepui"]["rollbackTo"];
            if request.path == APPS {
                (self.apps.read, self.apps.read_at) = (json["apps"].as_array().cloned(), now);
                self.on_read()?;
            } else if let Some(app) = request.path.strip_suffix(VERSIONS)
                && version.is_string()
            {
                let body = json!({ "version": version });
                self.send("PUT", &format!("{app}?force=true"), body)?;
            } else if request.method == "GET" || response.status >= 300 {
                let why = match response.status {
                    200 => {
                        String::from("refused: no other definition of the app has ever been ready")
                    }
                    _ => format!("refused: {}", response.text()),
                };
                // A refused request without an open step was for the initial definitions. The
                // simulator accepted these, so the refusal is an error.
                let Some(open) = self.apps.open.pop() else {
                    return Err(io::Error::other(why));
                };
                self.apps.finish(open, false, why);
            } else {
                let name = match self.apps.open.is_empty() {
                    true => "apps-placed",
                    false => "deployment-started",
                };
                (self.watch.occurrences).push((name.into(), self.watch.instance));
            }
        }
        match self.apps.requests.open == 0 && now >= self.apps.read_at + READ_EVERY {
            true => self.send("GET", APPS, Value::Null),
            false => Ok(()),
        }
    }

    /// Whether a deployment of this app, started by a step of the scenario, is still in progress.
    pub fn is_deploying(&self, app: &str) -> bool {
        let mut apps = self.apps.open.iter().flat_map(|open| &open.apps);
        apps.any(|other| other == app)
    }

    fn on_read(&mut self) -> io::Result<()> {
        let apps = self.apps.read.clone().unwrap_or_default();
        let now = self.watch.now();
        let deployment = |id: &String| {
            let app = apps.iter().find(|app| app["id"] == *id)?;
            app["deployments"][0]["id"].as_str()
        };
        let is_done = |open: &mut Open| open.apps.iter().all(|id| deployment(id).is_none());
        for open in Vec::from_iter(self.apps.open.extract_if(.., is_done)) {
            let took = now - open.since;
            self.watch.count("deployments", 1);
            self.watch.longest("deployment_ms", took);
            let found = format!("done after {}", show_duration(took));
            self.watch.announce(&format!("{}: {found}", open.name));
            self.apps.finish(open, true, found);
            (self.watch.occurrences).push(("deployment-done".into(), self.watch.instance));
        }
        let Some((step, since)) = self.apps.due.pop_front() else {
            return Ok(());
        };
        let (verb, mut apps) = match step {
            AppStep::Deploy(step) => ("deploy", self.deploy(Some(step))?),
            AppStep::Scale(app, instances) => {
                let path = format!("/v2/apps{}?force=true", full_id(app));
                self.send("PATCH", &path, json!({ "instances": instances }))?;
                ("scale", vec![full_id(app)])
            }
            AppStep::Restart(app) => {
                let path = format!("/v2/apps{}/restart?force=true", full_id(app));
                self.send("POST", &path, Value::Null)?;
                ("restart_app", vec![full_id(app)])
            }
            AppStep::RollBack(app) => {
                let app = full_id(app);
                let none = Value::Null;
                match deployment(&app) {
                    Some(id) => self.send("DELETE", &format!("/v2/deployments/{id}"), none)?,
                    None => self.send("GET", &format!("/v2/apps{app}{VERSIONS}"), none)?,
                }
                ("roll_back", vec![app])
            }
            AppStep::MoveVolume(_) | AppStep::RestoreVolume(_) => {
                unreachable!("a scenario with such a step is refused")
            }
        };
        apps.sort();
        let name = match &apps[..] {
            [app] => format!("{verb} {app}"),
            [app, more @ ..] => format!("{verb} {app} and {} more", more.len()),
            [] => verb.to_owned(),
        };
        self.watch.announce(&name);
        let is_cancelled = |open: &mut Open| open.apps.iter().any(|id| apps.contains(id));
        for open in Vec::from_iter(self.apps.open.extract_if(.., is_cancelled)) {
            self.watch.longest("deployment_ms", now - open.since);
            let found = format!("superseded after {}", show_duration(now - open.since));
            self.apps.finish(open, true, found);
        }
        self.apps.open.push(Open { name, since, apps });
        Ok(())
    }

    /// Sends the app definitions of `step`, or those of the workload if `step` is `None`. Returns
    /// the ids of these apps.
    fn deploy(&mut self, step: Option<&Deploy>) -> io::Result<Vec<String>> {
        let all = definitions::read(&self.simulated.plan, step).map_err(io::Error::other)?;
        let ids = all.iter().map(|one| one.app.id.to_string()).collect();
        let body = all
            .into_iter()
            .map(|one| self.apps.with_command(one))
            .collect();
        self.send("PUT", "/v2/apps?force=true&partialUpdate=false", body)?;
        Ok(ids)
    }

    /// Describes the first app that has not converged to its definition.
    pub fn unsettled_app(&self) -> Option<String> {
        definitions::workload(&self.simulated.plan)?;
        let apps = match &self.apps.read {
            Some(apps) if self.apps.due.is_empty() => apps,
            _ => return Some(String::from("a change has not been accepted yet")),
        };
        apps.iter().find_map(|app| {
            let id = app["id"].as_str()?;
            let wanted = app["instances"].as_u64()?;
            // Count at most as many ready tasks as the scheduler reports running, because a task
            // that it has abandoned may still be ready, but will be killed.
            let count = self
                .watch
                .serving(id)
                .min(app["tasksRunning"].as_u64().unwrap_or(0));
            let deployment = match app["deployments"][0].is_null() {
                true if count >= wanted => return None,
                true => "",
                false => ", and its deployment is not done",
            };
            Some(format!(
                "{id}: {count} of {wanted} instances are ready{deployment}"
            ))
        })
    }
}
