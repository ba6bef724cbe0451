//! Asks the cluster about a project before anything is built, and finds the Compose key behind each
//! objection.

use super::super::{dry_run, request};
use super::refusal;
use crate::failure::Failure;
use crate::session::{API, Session};
use crate::things::schedulers::Scheduler;
use crate::world::Request;
use std::io::Read;
use tepui_api::change::Change;
use tepui_api::error::ErrorBody;
use tepui_api::schedulers::AppsWithAlerts;
use tepui_compose::Project;

/// The maximum size of a preview or an error.
const ANSWER_BYTES_MAX: u64 = 4 << 20;

/// Fails if the cluster would refuse `change`, or could not serve it.
pub(super) fn with_cluster(
    session: &mut Session<'_, '_>,
    project: &Project,
    change: &Change,
    of: &Scheduler,
) -> Result<(), Failure> {
    // `change` has the long form, which lacks the short keys without an effect.
    let definition = project.group.clone();
    let ignored = Change::PutGroup { definition }.ignored_keys();
    if !ignored.is_empty() {
        let remarks = ignored
            .iter()
            .map(|one| project.locate(&one.path, &one.message));
        return Err(refusal(&Vec::from_iter(remarks)));
    }
    let path = format!("{API}change");
    let body = request(change, of, dry_run(true))?;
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
            true => super::super::rejected(crate::session::refused(
                reply.status,
                &answer,
                &session.target.masters,
            )),
            false => refusal(&remarks),
        });
    }
    require_balancer(session, project, of)
}

fn require_balancer(
    session: &mut Session<'_, '_>,
    project: &Project,
    of: &Scheduler,
) -> Result<(), Failure> {
    let mut apps = project.group["apps"].as_array().into_iter().flatten();
    let Some(index) = apps.position(|app| !app["publish"].is_null()) else {
        return Ok(());
    };
    let path = format!("apps?limit=1&balancers=true&{}", of.query());
    if session.view::<AppsWithAlerts>(&path)?.balancers != Some(0) {
        return Ok(());
    }
    let why = "needs a load balancer, and the cluster has none: see `tepui balancer`";
    Err(refusal(&[
        project.locate(&format!("/apps({index})/publish(0)"), why)
    ]))
}
