//! `tepui run compose.yaml --service NAME`: runs one service once, and deploys nothing.

use super::super::once;
use super::super::run::Flags;
use super::builder::Builder;
use super::{check_remarks, deployed, jobs, running, set_placeholder, sources};
use crate::failure::{Failure, code};
use crate::session::Session;
use serde_json::json;
use std::collections::BTreeMap;
use tepui_compose::{BUILD_LABEL, Build, Deployed, Loaded, Options, Project, Scope};
use tepui_core::access::{ImageName, one_off};
use tepui_project::Disk;

/// The builds of all services in the file. Only those that are needed report their mistakes.
pub(super) fn all_builds(file: &str, options: &Options) -> Vec<Build> {
    let options = Options {
        once: None,
        profiles: vec!["*".into()],
        ..options.clone()
    };
    let loaded = tepui_compose::read(file, &Disk, &options);
    loaded.map_or(Vec::new(), |one| one.translate(&Deployed::default()).builds)
}

/// The indices of those of `all` from which `build` starts.
fn bases(build: &Build, all: &[Build]) -> Vec<usize> {
    let same = all.iter().find(|other| {
        (&other.context, &other.dockerfile) == (&build.context, &build.dockerfile)
            && (&other.inline, &other.flags) == (&build.inline, &build.flags)
    });
    same.map_or(Vec::new(), |other| other.bases.clone())
}

pub(super) fn run(
    session: &mut Session<'_, '_>,
    loaded: &Loaded<'_>,
    all_builds: &dyn Fn() -> Vec<Build>,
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
    for mut build in project.builds.clone() {
        let all = all_builds();
        build.bases = bases(&build, &all);
        provide_image(session, &mut project, &build, &all, &deployed, flags)?;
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
    all: &[Build],
    deployed: &Deployed,
    flags: &Flags,
) -> Result<(), Failure> {
    if !flags.compose.build
        && let Some(image) = running_image(build, all, deployed)
    {
        project.set_image(build, image, None);
    } else if flags.common.consent.dry_run {
        set_placeholder(project, build);
    } else {
        let mut builder = Builder::find(flags.compose.builder.as_deref(), all)?;
        project.set_image(build, &builder.build_and_push(session, build)?, None);
    }
    Ok(())
}

fn running_image<'a>(build: &Build, all: &[Build], deployed: &'a Deployed) -> Option<&'a str> {
    let needed = build.bases.iter().max().map_or(0, |last| last + 1);
    let of_bases = sources::digests(&all[..needed]);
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
            sources::digest(&renamed, &of_bases)
        });
        (digest.as_deref() == Some(built_from)).then_some(image)
    })
}

#[test]
fn a_service_that_runs_once_has_the_bases_of_its_build() {
    let text = "name: shop
services:
  seed: {build: {dockerfile_inline: FROM base}}
  base: {build: {dockerfile_inline: FROM scratch}, image: base, profiles: [build]}
";
    let directory = tempfile::tempdir().unwrap();
    let file = tepui_project::absolute(&directory.path().join("compose.yaml"));
    std::fs::write(&file, text).unwrap();
    let options = Options {
        once: Some(tepui_compose::Once {
            service: "seed".into(),
            command: Vec::new(),
        }),
        ..Options::default()
    };
    let loaded = tepui_compose::read(&file, &Disk, &options).unwrap();
    let own = loaded.translate(&Deployed::default()).builds.remove(0);
    let all = all_builds(&file, &options);
    assert_eq!(bases(&own, &all), [0]);
    assert_eq!(all[0].tags, ["base"]);
}
