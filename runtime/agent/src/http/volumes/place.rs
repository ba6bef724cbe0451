//! `POST /backups/place`: a scheduler's [`Order`] to work on one repository in the place.
//! The agent keeps neither the credentials nor the password, and stops restic if the scheduler
//! disconnects.

use super::super::AgentHttp;
use super::backups::{read_json, refuse_agents};
use super::loading::Destination;
use super::on_thread;
use super::reading::BackupSource;
use crate::container::networks::AgentChildren;
use crate::container::volumes::snapshot;
use crate::container::volumes::transfer::VolumeLocation;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Value, json};
use std::io;
use std::path::PathBuf;
use tepui_core::access::{Action, Object};
use tepui_http::excerpt;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tepui_restic::api::{Order, Work};
use tepui_restic::{Access, Cause, Error, InvalidPlace, Place, Restic, StopFlag, StopOnDrop};
use tokio::sync::Semaphore;

/// Limits the processes of restic that make backups, and so their memory. Restores count among the
/// agent's transfers.
pub(in crate::http) static STORING: Semaphore = Semaphore::const_new(2);
/// The same for listings, readings and deletions.
pub(in crate::http) static MAINTAINING: Semaphore = Semaphore::const_new(3);

/// What a thread needs to run restic.
pub(in crate::http) struct Runner {
    access: Access,
    scratch: PathBuf,
    children: AgentChildren,
    stop: StopFlag,
}

impl Runner {
    /// Checks the place. restic is stopped when the second value is dropped.
    pub(in crate::http) fn new(
        agent: &AgentHttp,
        access: Access,
    ) -> Result<(Runner, StopOnDrop), InvalidPlace> {
        let place = Place::new(&access.place.url, access.place.credentials)?;
        let (stop, guard) = StopFlag::guarded();
        let runner = Runner {
            access: Access { place, ..access },
            scratch: agent.work_dir.root().join("restic"),
            children: AgentChildren::new(agent.executors.reaper().clone()),
            stop,
        };
        Ok((runner, guard))
    }

    /// restic is also stopped if `check` fails.
    pub(in crate::http) fn run<T>(
        &self,
        check: &dyn Fn() -> io::Result<()>,
        work: impl FnOnce(&Restic<'_>) -> T,
    ) -> T {
        work(&Restic {
            children: &self.children,
            check: &|| self.stop.check().and_then(|()| check()),
            ..Restic::new(&self.access, &self.scratch)
        })
    }
}

type Job = Box<dyn FnOnce() -> Result<Value, Error> + Send>;

/// Runs `job` on a thread of its own, once `limit` allows it.
pub(in crate::http) async fn limited<T: Send + 'static>(
    limit: &'static Semaphore,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Response> {
    let permit = limit.acquire().await.map_err(|_| ending())?;
    let done = on_thread(move || {
        let _permit = permit;
        job()
    });
    done.await.map_err(|_| ending())
}

async fn complete(limit: &'static Semaphore, job: Job) -> Answered {
    match limited(limit, job).await? {
        Ok(answer) => Ok(json(&answer, None)),
        Err(error) if error.cause == Cause::Damaged => {
            Err(text(StatusCode::FAILED_DEPENDENCY, error.to_string()))
        }
        Err(error) => Err(text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}

async fn maintain(runner: Runner, work: Box<Maintenance>) -> Answered {
    complete(&MAINTAINING, Box::new(move || runner.run(&|| Ok(()), work))).await
}

type Maintenance = dyn FnOnce(&Restic<'_>) -> Result<Value, Error> + Send;

pub(super) async fn work(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    refuse_agents(&caller)?;
    // The order can name any directory of this host as the place.
    caller.require(Action::Administer, &Object::CLUSTER)?;
    let Order { access, work } = read_json(&agent, body).await?;
    if tepui_http::secure::is_trial() && matches!(work, Work::Store { .. } | Work::Forget { .. }) {
        let why = "a trial cluster only reads backups";
        return Err(text(StatusCode::FORBIDDEN, why));
    }
    let repository = excerpt(&access.repository);
    let runner = Runner::new(&agent, access);
    let (runner, _connected) =
        runner.map_err(|why| text(StatusCode::BAD_REQUEST, why.to_string()))?;
    match work {
        Work::List => {
            caller.audit_only_refusals();
            let list = |restic: &Restic<'_>| Ok(json!({ "snapshots": snapshot::list(restic)? }));
            maintain(runner, Box::new(list)).await
        }
        Work::Verify { id } => {
            caller.audit_only_refusals();
            let read =
                move |restic: &Restic<'_>| Ok(json!({ "bytes": snapshot::verify(restic, &id)? }));
            maintain(runner, Box::new(read)).await
        }
        Work::Forget { id, prunes } => {
            caller.specify(&format!("deleted backup {} in {repository}", excerpt(&id)));
            let forget = move |restic: &Restic<'_>| {
                snapshot::forget(restic, &id, prunes).map(|()| json!({}))
            };
            maintain(runner, Box::new(forget)).await
        }
        Work::Store {
            label,
            is_live,
            command,
        } => {
            let source = BackupSource::find(&agent, &caller, &asked, is_live, command).await?;
            caller.specify(&format!(
                "stored backup {} in {repository}",
                excerpt(&label.id)
            ));
            let reading = source.begin(&agent).await?;
            let store = move || {
                let store = |restic: &Restic<'_>| snapshot::store(restic, &label, &reading.volumes);
                Ok(json!({ "bytes": runner.run(&|| reading.check(), store)? }))
            };
            complete(&STORING, Box::new(store)).await
        }
        Work::Fill {
            id,
            command,
            keeps_set_id,
            operation,
            author,
        } => {
            let destination = Destination::open(&agent, &caller, &asked, command).await?;
            let by = author.map(|author| format!(" of {}", excerpt(&author)));
            caller.specify(&format!(
                "filled volume {} from {repository} in operation {}{}",
                destination.ids(),
                excerpt(&operation),
                by.unwrap_or_default()
            ));
            let stage = move |volumes: &[VolumeLocation]| {
                runner.run(&|| Ok(()), |restic| {
                    snapshot::restore(restic, &id, volumes, keeps_set_id)
                })
            };
            destination.complete(&agent, Box::new(stage)).await?;
            Ok(json(&json!({}), None))
        }
    }
}
