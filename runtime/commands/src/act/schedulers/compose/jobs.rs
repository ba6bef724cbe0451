//! The services of a project that have a schedule.

use super::super::flow::{dry_run, send};
use super::super::run::{Flags, with_user};
use super::super::sealing;
use super::refusal;
use crate::failure::Failure;
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use serde_json::{Value, json};
use tepui_api::change::{Change, Planned};
use tepui_api::error::ErrorCode;
use tepui_api::routes::change::ChangeOptions;
use tepui_api::schedulers::JobDetail;
use tepui_compose::{BUILD_LABEL, Deployed, Project, Scope};

/// The job scheduler of all projects. `--framework` names their app scheduler.
fn scheduler(flags: &Flags) -> Scheduler {
    Scheduler {
        framework: None,
        ..flags.common.of.clone()
    }
}

/// Seals the variables and files of the project's jobs.
pub(super) fn seal(
    session: &mut Session<'_, '_>,
    project: &mut Project,
    scope: &Scope<'_>,
) -> Result<(), Failure> {
    let unsealed = tepui_compose::sealing::take(&mut project.jobs.group, scope);
    let unsealed = unsealed.map_err(|one| refusal(&[project.locate_in_jobs(&one)]))?;
    sealing::seal(session, &mut project.jobs.group, &unsealed)
}

/// The project's jobs in the long form, for an order if they are sealed.
pub(super) fn definitions(project: &Project, flags: &Flags) -> Result<Vec<Value>, Failure> {
    let mut definitions = Vec::new();
    for definition in project.jobs.definitions().map_err(|one| refusal(&[one]))? {
        let change = with_user(Change::PutJob { definition }, flags);
        definitions.extend(change.definition().cloned());
    }
    Ok(definitions)
}

/// What `--print` shows: the group, in a list with the jobs if there are any.
pub(super) fn printed(project: &Project, flags: &Flags) -> Result<Value, Failure> {
    let group = project.group.clone();
    if project.jobs.is_empty() {
        return Ok(group);
    }
    let jobs = definitions(project, flags)?;
    Ok([group].into_iter().chain(jobs).collect())
}

/// Has the job scheduler preview the sealed jobs, so that it does not refuse them only after the
/// apps have changed. Shows its warnings, and when each job runs next.
///
/// The preview's differences are not shown: unlike a release, it would drop the digest of a job's
/// image, and enable a job that a user has disabled.
pub(super) fn check(
    session: &mut Session<'_, '_>,
    project: &Project,
    flags: &Flags,
) -> Result<(), Failure> {
    refuse_forgotten_profile(session, project, flags)?;
    if project.jobs.is_empty() {
        return Ok(());
    }
    let jobs = definitions(project, flags)?.into_iter();
    let changes = Vec::from_iter(jobs.map(|definition| Change::PutJob { definition }));
    let all = Change::All { changes };
    let options = ChangeOptions {
        // The group may create the volumes that the jobs mount.
        earlier: Vec::from_iter(super::change(project, flags).definition().cloned()),
        ..dry_run(false)
    };
    let planned = send::<Planned>(session, &all, &scheduler(flags), options);
    let planned = planned.map_err(|mut failure| {
        failure.message = format!(
            "the services with a schedule cannot become jobs: {}\nNothing was deployed.",
            failure.message
        );
        failure
    })?;
    for (change, part) in all.each().iter().zip(&planned.parts) {
        let mut lines = part.hints.clone();
        let name = change.name();
        if let Some(next) = part.next_runs.first() {
            lines.push(format!("Job {name} is next due at {next}."));
        }
        if part.preview.fits == Some(false) {
            lines.push(format!("WARNING: a run of job {name} would not fit now."));
        }
        for line in lines {
            session.hint(format_args!("{}", session.shown(&line)));
        }
    }
    Ok(())
}

/// Flags are not stored, so a run that lacks `--profile` would delete the profile's jobs.
fn refuse_forgotten_profile(
    session: &mut Session<'_, '_>,
    project: &Project,
    flags: &Flags,
) -> Result<(), Failure> {
    for (name, remark) in &project.jobs.left_out {
        match session.get(&scheduler(flags).path("jobs", name)) {
            Ok(_) => return Err(refusal(std::slice::from_ref(remark))),
            Err(failure) => match failure.cause {
                Some(
                    ErrorCode::NotFound | ErrorCode::NoScheduler | ErrorCode::PermissionDenied,
                ) => {}
                _ => return Err(failure),
            },
        }
    }
    Ok(())
}

/// `deployed` with an app for each job that has a build of its own, so that the job's image is
/// reused as an app's is.
pub(super) fn with_builds(
    session: &mut Session<'_, '_>,
    project: &Project,
    deployed: &Deployed,
    flags: &Flags,
) -> Deployed {
    let mut all = deployed.clone();
    for build in &project.builds {
        let jobs = build.apps.iter().map(|index| project.job_index(*index));
        let Some(jobs) = jobs.collect::<Option<Vec<usize>>>() else {
            continue;
        };
        let path = scheduler(flags).path("jobs", project.jobs.setting(jobs[0], "name"));
        // Without the job, its image is built. `check` reports a scheduler that is missing.
        let Ok(JobDetail { definition, .. }) = session.view(&path) else {
            continue;
        };
        let mut variables = definition["environmentVariables"]
            .as_array()
            .into_iter()
            .flatten();
        if let Some(digest) = variables.find(|one| one["name"] == BUILD_LABEL) {
            let app = json!({
                "container": { "docker": { "image": definition["container"]["image"] } },
                "labels": { BUILD_LABEL: digest["value"] },
            });
            all.apps.insert(project.app_id(build.apps[0]), app);
        }
    }
    all
}
