//! Runs the commands of a restore in a scratch task: the one that loads a dump, and at
//! `POST /volumes/check?role=ROLE&ids=ID,ID` the one that checks the data.

use super::super::AgentHttp;
use super::backups::{read_json, refuse_agents};
use super::reading::{DumpGuard, Ordered, failed};
use super::upload::{Filling, Stage, staging_failure};
use super::{admit, on_thread};
use crate::container::volumes::transfer::VolumeLocation;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use serde_json::json;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, json};
use tepui_restic::api::Command;
use tokio::sync::SemaphorePermit;

pub(super) const CHECK: &str = "/volumes/check";

/// Where the data of a restore goes.
pub(super) enum Destination {
    Volumes(Filling),
    /// Into the sandbox of the task in which the command then loads it.
    Command {
        /// Stands for the only volume, on the disk of the sandbox.
        location: VolumeLocation,
        id: String,
        ordered: Box<Ordered>,
        permit: SemaphorePermit<'static>,
    },
}

impl Destination {
    pub(super) async fn open(
        agent: &AgentHttp,
        caller: &Caller,
        asked: &Parameters,
        command: Option<Command>,
    ) -> Result<Destination, Response> {
        let Some(command) = command else {
            let filling = Filling::begin(agent, caller, asked).await?;
            return Ok(Destination::Volumes(filling));
        };
        let (named, stored, permit) = admit(agent, caller, asked).await?;
        let ([volume], [id]) = (&stored[..], &named.ids[..]) else {
            return Err(failed("a command can load only one volume".into()));
        };
        Ok(Destination::Command {
            location: volume.for_dump(agent.work_dir.root()),
            id: id.clone(),
            ordered: Box::new(Ordered::authorize(agent, caller, &command, false)?),
            permit,
        })
    }

    /// The ids of the volumes, for the audit log.
    pub(super) fn ids(&self) -> String {
        match self {
            Destination::Volumes(filling) => filling.named.ids.join(","),
            Destination::Command { id, .. } => id.clone(),
        }
    }

    /// Returns when the data that `stage` provides is in the volumes.
    pub(super) async fn complete(self, agent: &AgentHttp, stage: Stage) -> Result<(), Response> {
        let (location, id, ordered, permit) = match self {
            Destination::Volumes(filling) => return filling.complete(agent, stage).await,
            Destination::Command {
                location,
                id,
                ordered,
                permit,
            } => (location, id, ordered, permit),
        };
        let mut dump = DumpGuard::prepare(agent, &ordered).await.map_err(failed)?;
        let staged = on_thread(move || {
            let _permit = permit;
            stage(&[location])
        });
        let staged = staged.await.map_err(|_| ending())?;
        // The first thread may have its own mounts, from which nothing can move into the sandbox.
        let handed = on_thread(move || staged?.hand_over(dump.get_mut()).map(|()| dump));
        let dump = handed.await.map_err(|_| ending())?;
        let dump = dump.map_err(|error| staging_failure(&error))?;
        ordered.run(agent, vec![id], Some(dump)).await.map(drop)
    }
}

pub(super) async fn check(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    refuse_agents(&caller)?;
    let command: Command = read_json(&agent, body).await?;
    let (named, _, permit) = admit(&agent, &caller, &asked).await?;
    drop(permit);
    let ordered = Ordered::authorize(&agent, &caller, &command, false)?;
    ordered.run(&agent, named.ids, None).await?;
    Ok(json(&json!({}), None))
}
