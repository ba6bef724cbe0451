//! Plans a project, and finds the Compose key behind each objection of the cluster.

use super::super::Common;
use super::super::flow::{Intent, Proposal, rejected, request};
use super::refusal;
use crate::failure::Failure;
use crate::session::{API, Session, refused};
use crate::world::Request;
use std::io::Read;
use tepui_api::change::{Change, Planned};
use tepui_api::error::ErrorBody;
use tepui_compose::Project;

/// The maximum size of a preview or an error.
const ANSWER_BYTES_MAX: u64 = 4 << 20;

/// Refuses the short keys without an effect. The cluster gets the long form, which lacks them.
pub(super) fn refuse_ignored(project: &Project) -> Result<(), Failure> {
    let definition = project.group.clone();
    let ignored = Change::PutGroup { definition }.ignored_keys();
    if ignored.is_empty() {
        return Ok(());
    }
    let remarks = ignored
        .iter()
        .map(|one| project.locate(&one.path, &one.message));
    Err(refusal(&Vec::from_iter(remarks)))
}

/// As [`Intent::plan`], but a refusal names places in the project. Also fails if the cluster could
/// not serve the project.
pub(super) fn plan(
    session: &mut Session<'_, '_>,
    project: &Project,
    intent: Intent,
    common: &Common,
) -> Result<Proposal, Failure> {
    let path = format!("{API}change");
    let body = request(&intent.change, &common.of, common.dry_run(intent.force))?;
    let reply = session.send(&Request::new(&path, Some(&body), Some(session.timeout)))?;
    let mut answer = Vec::new();
    let read = reply.body.take(ANSWER_BYTES_MAX).read_to_end(&mut answer);
    read.map_err(|error| session.broken(&error))?;
    if reply.status != 200 {
        let error = serde_json::from_slice::<ErrorBody>(&answer);
        let fields = error.map(|error| error.fields).unwrap_or_default();
        let mut remarks = Vec::from_iter(
            fields
                .iter()
                .map(|one| project.locate(&one.path, &one.error)),
        );
        remarks.dedup();
        return Err(match remarks.is_empty() {
            true => rejected(refused(reply.status, &answer, &session.target.masters)),
            false => refusal(&remarks),
        });
    }
    let planned: Planned = session.parsed(&answer)?;
    let mut apps = project.group["apps"].as_array().into_iter().flatten();
    if let Some(index) = apps.position(|app| !app["publish"].is_null())
        && planned.balancers == Some(0)
    {
        let why = "needs a load balancer, and the cluster has none: see `tepui balancer`";
        let place = format!("/apps({index})/publish(0)");
        return Err(refusal(&[project.locate(&place, why)]));
    }
    Ok(Proposal { intent, planned })
}
