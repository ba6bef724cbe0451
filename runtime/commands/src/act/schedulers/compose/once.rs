//! `tepui run compose.yaml --service NAME`: runs one service once, and deploys nothing.

use super::super::once;
use super::super::run::Flags;
use super::builder::Builder;
use super::{check_remarks, deployed, jobs, running, set_placeholder, sources};
use crate::failure::{Failure, code};
use crate::session::Session;
use serde_json::json;
use std::collections::BTreeMap;
use tepui_compose::{BUILD_LABEL, Build, Deployed, Loaded, Project, Scope};
use tepui_core::access::{ImageName, one_off};

pub(super) fn run(
    session: &mut Session<'_, '_>,
    loaded: &Loaded<'_>,
    scope: &Scope<'_>,
    flags: &Flags,
) -> Result<(), Failure> {
    // As with `--app`, `--framework` names the job scheduler.
    let mut of_apps = flags.clone();
    of_apps.common.of.framework = None;
    let deployed = deployed(loaded.id(), running(session, &of_apps, loaded.id())?);
    let mut project = loaded.translate(&deployed);
    check_remarks(session, &project, flags.strict)?;
    if !project.has_own_name && deployed.apps.is_empty() {
        let why = format!(
            "the project has no name, and nothing runs in {}, which is named after its directory: \
             add `--project NAME`",
            project.id()
        );
        return Err(Failure::new(code::FAILED, why));
    }
    jobs::seal(session, &mut project, scope)?;
    for build in project.builds.clone() {
        provide_image(session, &mut project, &build, &deployed, flags)?;
    }
    let mut definition = jobs::definitions(&project, flags)?.remove(0);
    // With this name, the permission to deploy the service is enough.
    let name = one_off::job_name(&project.app_id(0), &once::new_id(session));
    definition["name"] = json!(name);
    once::run_definition(session, definition, flags)
}

/// Takes the image of any running service that was built from the same sources, or builds one.
fn provide_image(
    session: &mut Session<'_, '_>,
    project: &mut Project,
    build: &Build,
    deployed: &Deployed,
    flags: &Flags,
) -> Result<(), Failure> {
    if !flags.compose.build
        && let Some(image) = running_image(build, deployed)
    {
        project.set_image(build, image, None);
    } else if flags.common.consent.dry_run {
        set_placeholder(project, build);
    } else {
        let mut builder = Builder::find(flags.compose.builder.as_deref(), &project.builds)?;
        project.set_image(build, &builder.build_and_push(session, build)?, None);
    }
    Ok(())
}

fn running_image<'a>(build: &Build, deployed: &'a Deployed) -> Option<&'a str> {
    // The digest of the sources includes the repository, which is named after a service.
    let mut digests = BTreeMap::new();
    deployed.apps.values().find_map(|app| {
        let built_from = app["labels"][BUILD_LABEL].as_str()?;
        let image = app["container"]["docker"]["image"].as_str()?;
        let repository = ImageName::of(image).repository;
        let digest = digests.entry(repository).or_insert_with(|| {
            let renamed = Build {
                repository: repository.into(),
                ..build.clone()
            };
            sources::digests(&[renamed]).remove(0)
        });
        (digest.as_deref() == Some(built_from)).then_some(image)
    })
}
