//! `--images-from`: a project takes the images that another one has built.

use super::super::run::Flags;
use crate::failure::Failure;
use crate::session::Session;
use crate::show::releases::path;
use tepui_api::schedulers::releases::{Release, ReleasedImage, Releases};
use tepui_compose::Project;
use tepui_core::access::ImageName;

/// The release that `source` names, as in `/staging` or `/staging:7`.
pub(super) fn release(
    session: &mut Session<'_, '_>,
    source: &str,
    flags: &Flags,
) -> Result<Release, Failure> {
    let of = &flags.common.of;
    let (project, number) = match source.split_once(':') {
        Some((project, number)) => {
            let why = "--images-from takes a project, or one of its releases as in /staging:7";
            (project, number.parse().map_err(|_| Failure::usage(why))?)
        }
        None => {
            let all: Releases = session.view(&path(of, source, None))?;
            let mut own = all.items.iter().filter(|one| one.project == all.project);
            let Some(good) = own.find(|one| one.state == "succeeded") else {
                let text = format!("{} has no release that has succeeded", all.project);
                return Err(Failure::missing(session.shown(&text)));
            };
            (source, good.number)
        }
    };
    let listed: Releases = session.view(&path(of, project, Some(number)))?;
    Ok(listed.items.into_iter().next().unwrap_or_default())
}

/// Gives each build of `project` the image that its service has in `source`.
pub(super) fn take_images(project: &mut Project, source: &Release) -> Result<(), Failure> {
    let last = |name: &str| {
        let repository = ImageName::of(name).repository;
        repository.rsplit('/').next().map(String::from)
    };
    for build in std::mem::take(&mut project.builds) {
        let own = &build.repository;
        let is_pushed = |name: &str| ImageName::of(name).cluster_path().is_some();
        let id = project.app_id(build.apps[0]);
        let twin = id.replacen(project.id(), &source.project, 1);
        let mut images = source.images.iter();
        let of_app = images.clone().find(|one| one.apps.contains(&twin));
        // Only the name tells whose the image of a job is.
        let is_of_job = |one: &&ReleasedImage| one.apps.is_empty() && last(&one.name) == last(own);
        let found = of_app.or_else(|| images.find(is_of_job));
        let Some(found) = found else {
            return Err(Failure::missing(format!(
                "release {} of {} has no image for {twin}: deploy the same services there \
                 first",
                source.number, source.project
            )));
        };
        // A team runs only its own pushed images, so the cluster copies it to this name.
        let image = match is_pushed(own) && is_pushed(&found.name) {
            true => format!("{own}@{}", found.digest),
            false => found.name.clone(),
        };
        project.set_image(&build, &image, None);
    }
    Ok(())
}
