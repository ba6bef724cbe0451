//! Carries out drains, rebalances and removals in the client, while a node runs release 0.3.0.
//! Delete this directory when that release is no longer supported.
//!
//! The scheduler starts each replacement before it kills the original, and only while the command
//! keeps repeating its request. Interrupting the command is therefore safe.

pub mod drain;
pub mod rebalance;
pub mod removal;

use crate::act::service::{Service, app_path, failed, until};
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::plain;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use tepui_api::Refusal;
use tepui_api::schedulers::Progress;
use tepui_api::time::Moment;
use tepui_packing::procedures::{AppKey, Survey};

/// The maximum number of tasks in one request.
const TASKS_AT_ONCE: usize = 500;

/// What a scheduler reports about an app.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Status {
    id: String,
    tasks: Vec<Instance>,
    tepui: Progress,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Instance {
    id: String,
    slave_id: String,
}

/// A task to be moved.
#[derive(Debug)]
struct Leaving {
    app: AppKey,
    task_id: String,
    /// The agent on which to start the replacement task. If `None`, the scheduler chooses.
    to: Option<String>,
    /// The line to print once the task has stopped.
    report: String,
}

/// Reads the masters' export. Fails with [`code::MISSING`] if they have none.
fn survey(session: &mut Session<'_, '_>) -> Result<Survey, Failure> {
    let body = match session.read(tepui_export::PATH, None) {
        Ok(body) => body,
        // In a secure cluster, masters of release 0.2.0 refuse requests for unknown paths.
        Err(failure) if [code::MISSING, code::REFUSED].contains(&failure.code) => {
            let text = "the masters do not export the cluster: upgrade them first";
            return Err(Failure::missing(text));
        }
        Err(failure) => return Err(failure),
    };
    let export = tepui_export::file::read(&session.parsed(&body)?);
    let export = export.map_err(|why| failed(format!("the masters' export {why}")))?;
    Survey::of(export).map_err(|why| failed(why.to_string()))
}

/// Converts the refusal of a plan.
fn refused(refusal: Refusal) -> Failure {
    match refusal {
        Refusal::NotFound(text, next) => Failure::missing(plain(&format!("{text} {next}"))),
        Refusal::Invalid(text) | Refusal::Rejected(text) => failed(text),
        other => unreachable!("a plan is not refused as {other:?}"),
    }
}

/// Clients for all app schedulers.
#[derive(Debug)]
struct Schedulers(Vec<Service>);

impl Schedulers {
    fn find(session: &mut Session<'_, '_>) -> Result<Schedulers, Failure> {
        Service::all(session).map(Schedulers)
    }

    fn of(&mut self, (framework_id, app): &AppKey) -> Result<&mut Service, Failure> {
        let mut all = self.0.iter_mut();
        let found = all.find(|one| one.framework_id == framework_id.as_str());
        found.ok_or_else(|| failed(format!("the scheduler of {app} has not subscribed")))
    }

    fn read_app(&mut self, session: &mut Session<'_, '_>, key: &AppKey) -> Result<Status, Failure> {
        #[derive(Deserialize)]
        struct AppResponse {
            app: Status,
        }
        let path = format!("{}?embed=tepui", app_path(&key.1));
        let response = self
            .of(key)?
            .exchange(session, "GET", &path, &Value::Null)?;
        // An app that was destroyed meanwhile has no tasks.
        if response.status == 404 {
            return Ok(Status::default());
        }
        Ok(session.parsed::<AppResponse>(&response.successful()?)?.app)
    }

    /// The ids of the tasks on these agents, by the id of their framework and app.
    fn tasks_on(
        &mut self,
        session: &mut Session<'_, '_>,
        agents: &[String],
    ) -> Result<BTreeMap<(String, String), Vec<String>>, Failure> {
        #[derive(Deserialize)]
        struct Listed {
            apps: Vec<Status>,
        }
        let mut all = BTreeMap::new();
        for service in &mut self.0 {
            let listed: Listed = service.get(session, "/v2/apps?embed=apps.tasks&embed=tepui")?;
            for app in listed.apps {
                let tasks = app.tasks.into_iter();
                let tasks = tasks.filter(|task| agents.contains(&task.slave_id));
                let key = (service.framework_id.clone(), app.id);
                all.insert(key, tasks.map(|task| task.id).collect());
            }
        }
        Ok(all)
    }

    /// Repeats the move requests until all moved tasks have stopped.
    fn carry_out(
        &mut self,
        session: &mut Session<'_, '_>,
        moves: Vec<Leaving>,
        end: Moment,
    ) -> Result<(), Failure> {
        let mut left: BTreeMap<AppKey, Vec<Leaving>> = BTreeMap::new();
        for one in moves {
            left.entry(one.app.clone()).or_default().push(one);
        }
        // Send the first request outside the retry loop, so that a refusal fails immediately.
        self.request(session, &left)?;
        until(session, end, |session| {
            self.request(session, &left)?;
            let mut waits = Vec::new();
            for (key, own) in &mut left {
                let app = self.read_app(session, key)?;
                let has_ended = |one: &mut Leaving| app.tasks.iter().all(|it| it.id != one.task_id);
                for one in own.extract_if(.., has_ended) {
                    session.hint(format_args!("{}", session.shown(&one.report)));
                }
                let why = app.tepui.why.as_deref();
                let why = why.unwrap_or("its replacement is not ready yet");
                waits.extend(own.first().map(|_| format!("{}: {why}", key.1)));
            }
            left.retain(|_, own| !own.is_empty());
            Ok(waits.into_iter().next().map_or(Break(()), Continue))
        })
    }

    fn request(
        &mut self,
        session: &mut Session<'_, '_>,
        left: &BTreeMap<AppKey, Vec<Leaving>>,
    ) -> Result<(), Failure> {
        for service in &mut self.0 {
            let all = left.values().flatten();
            let own = all.filter(|one| one.app.0.as_str() == service.framework_id);
            let own = own.map(|one| json!({ "taskId": one.task_id, "agentId": one.to }));
            let own = Vec::from_iter(own);
            for moves in own.chunks(TASKS_AT_ONCE) {
                service.call(session, "POST", "/v2/moves", &json!({ "moves": moves }))?;
            }
        }
        Ok(())
    }
}
