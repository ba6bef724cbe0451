//! The parts of an order that concern releases: their options, rollbacks of projects, and the
//! look-up of images.

use crate::chronos::{permit_released_jobs, released_jobs};
use crate::marathon::error::Error;
use crate::marathon::routes::call::{Call, aside};
use crate::marathon::routes::intents::Author;
use crate::marathon::routes::rights::sees;
use serde_json::{Value, json};
use tepui_api::schedulers::releases::ReleaseOptions;
use tepui_apps::{
    App, Change, Command, Error as Rejected, GroupVolume, Intent, PathId, Release, ReleaseOrder,
    ReleaseState, Services,
};
use tepui_core::access::Action;

/// Unlike the error for a definition's id, this one does not point into the file.
pub fn valid_project(name: &str) -> Result<PathId, Error> {
    PathId::parse(name).map_err(|_| {
        Error::bad_request(format!(
            "Invalid project '{}'. Use a short path of lower-case letters, digits and hyphens, \
             such as /shop.",
            tepui_http::excerpt(name)
        ))
    })
}

/// The project of a release that has only jobs: `named`, unless that is the root.
pub fn of_jobs(
    services: &Services,
    author: &Author,
    named: PathId,
    order: Option<&ReleaseOrder>,
) -> Result<PathId, Error> {
    if !named.is_root() {
        return Ok(named);
    }
    let usual = order.and_then(|one| services.default_project_of_jobs(&one.jobs, author.rights()));
    usual.ok_or_else(|| Error::bad_request("No project can be named after these jobs. Name one."))
}

/// The order for a release. Its project is the root if the options name none.
pub async fn parse(call: &Call, options: &ReleaseOptions) -> Result<ReleaseOrder, Error> {
    let images_from = match options.images_from.split_once(':') {
        _ if options.images_from.is_empty() => None,
        Some((project, number)) => {
            let why = "images_from must be a project, or one of its releases as in /staging:7.";
            let number = number.parse().map_err(|_| Error::bad_request(why))?;
            Some((valid_project(project)?, Some(number)))
        }
        None => Some((valid_project(&options.images_from)?, None)),
    };
    let own = options.clone();
    let caller = call.caller.clone();
    let user = call.api.settings.config.user.clone();
    let read = move || {
        released_jobs(
            &own.jobs,
            &own.jobs_framework,
            own.has_all_jobs,
            &caller,
            &user,
        )
    };
    let jobs = aside(options.jobs.len() << 10, read).await?;
    let claimed = Some(tepui_http::excerpt(&options.author)).filter(|name| !name.is_empty());
    Ok(ReleaseOrder {
        project: valid_project(&options.project)?,
        author: call.caller.name().map(String::from).or(claimed),
        message: options.message.clone(),
        jobs: jobs.map_err(|refusal| Error::new(refusal.0, refusal.1))?,
        images_from,
    })
}

/// Adds the rollback of a project to `intent`: to the release `number`, or else of the release in
/// progress, or else to the last good one.
pub fn roll_back(
    services: &Services,
    author: &Author,
    project: &PathId,
    number: Option<u32>,
    intent: &mut Intent,
) -> Result<(), Error> {
    let own = services
        .releases(project)
        .next()
        .filter(|(id, _)| *id == project);
    let all = own.map_or(&[][..], |(_, all)| all);
    // The answer must not reveal whether another team's project exists.
    let mut members = all.iter().flat_map(|one| &one.members);
    if !members.any(|(id, _)| sees(&author.caller, id)) && !sees(&author.caller, project) {
        author.audit(Action::UpdateApps, &project.guarded_members())?;
    }
    if all.is_empty() {
        let mut error = Error::not_found(match services.stored_app(project) {
            Some(_) => format!("The app {project} has no releases of its own."),
            None => format!("There is no app or project {project}."),
        });
        error.body["next"] = "`tepui releases` lists the projects.".into();
        return Err(error);
    }
    let refusal =
        |text: String| Error::from(Rejected::Refused(tepui_apps::RefusalReason::Unfit, text));
    let open = all.iter().rfind(|one| one.state.is_open());
    let target = match (number, open.map(|one| (one.state, one.deployment.clone()))) {
        (Some(number), _) => services.release(project, number)?,
        (None, Some((ReleaseState::Fetching, id))) => {
            intent.command = Some(Command::Cancel(id));
            return Ok(());
        }
        (None, Some((ReleaseState::Deploying, id))) => {
            intent.changes.push(Change::Rollback(id));
            return Ok(());
        }
        (None, Some(_)) => {
            return Err(refusal(format!("{project} is being rolled back already.")));
        }
        (None, None) => services.rollback_target(project).ok_or_else(|| {
            refusal(format!(
                "{project} has no earlier release that has succeeded. `tepui releases {project}` \
                 lists all."
            ))
        })?,
    };
    let permitted = permit_released_jobs(&target.jobs, &author.caller, author.default_user());
    permitted.map_err(|refusal| Error::new(refusal.0, refusal.1))?;
    (intent.changes).push(Change::RestoreRelease(project.clone(), target.number));
    Ok(())
}

/// A release as one definition without its programs, for the capacity check. `None` unless it is a
/// single app, or a group without subgroups.
pub fn as_definition(release: &Release, apps: &[std::sync::Arc<App>]) -> Option<Value> {
    let written = |app: &App| {
        let mut app = app.clone();
        app.take_program();
        app.set_program("reverted");
        tepui_formats::write_app(&app)
    };
    let volume = |one: &GroupVolume| match one.size_mib {
        Some(size) => (one.name.clone(), json!({ "size": size })),
        None => (one.name.clone(), json!({})),
    };
    match (&release.groups[..], apps) {
        ([], [app]) if app.id == release.project => Some(written(app)),
        ([group], _)
            if apps
                .iter()
                .all(|app| app.id.parent().as_ref() == Some(&group.id)) =>
        {
            let (pods, apps): (Vec<_>, Vec<_>) = apps.iter().partition(|app| app.pod.is_some());
            Some(json!({
                "id": group.id.as_str(),
                "apps": Value::from_iter(apps.into_iter().map(|app| written(app))),
                "pods": Value::from_iter(pods.into_iter().map(|app| written(app))),
                "volumes": Value::from_iter(group.volumes.iter().flatten().map(volume)),
            }))
        }
        _ => None,
    }
}
