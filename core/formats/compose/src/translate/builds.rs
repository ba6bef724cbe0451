//! `image` and `build`.

use super::keys::ignore;
use super::{Context, Draft};
use crate::files::FileKind;
use crate::node::Node;
use crate::project::Build;
use crate::remark::Remark;
use serde_json::json;
use std::collections::BTreeMap;
use tepui_core::access::CLUSTER_REGISTRY;

pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) -> Vec<Build> {
    let mut builds: Vec<Build> = Vec::new();
    // For each `image` that a service builds, the index of that build.
    let mut built = BTreeMap::new();
    for (index, draft) in drafts.iter_mut().enumerate() {
        let read = of_service(draft, cx);
        let Some(Some(build)) = cx.check(read) else {
            continue;
        };
        let is_same = |other: &Build| {
            (
                &other.context,
                &other.dockerfile,
                &other.inline,
                &other.flags,
            ) == (
                &build.context,
                &build.dockerfile,
                &build.inline,
                &build.flags,
            )
        };
        let position = match builds.iter().position(is_same) {
            Some(position) => {
                let shared = &mut builds[position];
                if !shared.tags.contains(&build.tags[0]) {
                    shared.tags.extend(build.tags);
                }
                if shared.repository.is_empty() {
                    shared.repository = build.repository;
                }
                position
            }
            None => {
                builds.push(build);
                builds.len() - 1
            }
        };
        builds[position].apps.push(index);
        built.insert(with_tag(draft), position);
    }
    for (index, draft) in drafts.iter().enumerate() {
        if draft.node.get("build").is_none()
            && let Some(position) = built.get(&with_tag(draft))
        {
            builds[*position].apps.push(index);
        }
    }
    for build in builds.iter_mut().filter(|one| one.repository.is_empty()) {
        let apps = build.apps.iter().map(|index| &drafts[*index]);
        // Users know an image by the service that keeps running it.
        let owner = apps.min_by_key(|draft| draft.is_step());
        let id = &owner.expect("a build has an app").id;
        build.repository = format!("{CLUSTER_REGISTRY}{}/{id}", cx.model.id);
    }
    super::build_order::sorted(&builds, drafts, cx)
}

fn with_tag(draft: &Draft) -> String {
    let image = draft.app["image"].as_str().unwrap_or_default();
    image.trim_suffix(":latest").into()
}

fn of_service(draft: &mut Draft, cx: &mut Context<'_>) -> Result<Option<Build>, Remark> {
    let service = draft.node.clone();
    let image = service.text_of("image")?;
    if let Some((image, node)) = image.zip(service.get("image")) {
        draft.set("image", json!(image), node);
        draft
            .origins
            .insert("/container/docker".into(), node.remark(""));
    }
    let Some(node) = service
        .get("build")
        .filter(|_| !(cx.options.skips_builds && image.is_some()))
    else {
        if let Some(platform) = service.get("platform") {
            ignore(
                platform,
                "each host pulls the image for its own platform",
                cx,
            );
        }
        return image
            .map(|_| None)
            .ok_or_else(|| service.remark("needs an image or a build"));
    };
    let name = format!("{}-{}", &cx.model.id[1..], draft.id);
    let chosen = cx
        .options
        .registry
        .as_ref()
        .map(|registry| format!("{}/{name}", registry.trim_end_matches('/')));
    let repository = chosen.or_else(|| image.and_then(private_repository));
    if image.is_none() {
        draft.set("image", json!(repository.as_ref().unwrap_or(&name)), node);
    }
    if cx.options.is_prediction {
        return Ok(None);
    }
    let build = read(node, &service, cx)?;
    if cx.options.skips_builds {
        return Err(node.remark("needs an image with --no-build"));
    }
    // A name with a digest cannot be a tag.
    let tag = image.filter(|image| !image.contains('@')).unwrap_or(&name);
    Ok(Some(Build {
        // The name in the cluster depends on all services that share the build.
        repository: repository.unwrap_or_default(),
        tags: vec![tag.into()],
        ..build
    }))
}

/// The image without its tag, if it names a registry. Pushing to Docker Hub is never a guess,
/// because a new repository there is public.
fn private_repository(image: &str) -> Option<String> {
    let (host, path) = image.split_once('/')?;
    let is_host = host.contains(['.', ':']) || host == "localhost";
    let path = path.split([':', '@']).next()?;
    (is_host && !host.ends_with("docker.io")).then(|| format!("{host}/{path}"))
}

fn read(node: &Node, service: &Node, cx: &mut Context<'_>) -> Result<Build, Remark> {
    let origin = node.get("context").unwrap_or(node);
    let written = node.text_of("context")?.unwrap_or(".");
    if written.contains("://") || written.starts_with("git@") {
        return Err(
            origin.remark("must be a directory of the project: clone the repository into it")
        );
    }
    let mut build = Build {
        context: origin.path(written),
        ..Build::default()
    };
    cx.scope
        .admit(&build.context)
        .map_err(|why| origin.remark(why))?;
    if cx.scope.kind(&build.context) != Ok(FileKind::Directory) {
        return Err(origin.remark(format!(
            "{} is not a directory",
            cx.scope.shown(&build.context)
        )));
    }
    let mut platform = service.text_of("platform")?;
    for (key, value) in node.settings()? {
        match key {
            "context" => {}
            "dockerfile" if !value.is_unset() => {
                let path = crate::files::join(&build.context, value.text()?);
                cx.scope.admit(&path).map_err(|why| value.remark(why))?;
                build.dockerfile = Some(path);
            }
            "dockerfile_inline" => build.inline = Some(value.text()?.into()),
            "args" => {
                for (name, argument) in value.entries()? {
                    let text = super::environment::value(name, argument, cx)?;
                    build
                        .flags
                        .extend(text.map(|text| format!("--build-arg={name}={text}")));
                }
            }
            _ if value.is_unset() => {}
            "target" | "network" | "shm_size" => {
                build
                    .flags
                    .push(format!("--{}={}", key.replace('_', "-"), value.text()?));
            }
            "no_cache" | "pull" => build.flags.push(format!("--{}", key.replace('_', "-"))),
            "platforms" => match value.items()? {
                [only] => platform = Some(only.text()?),
                _ => ignore(
                    value,
                    "one image is built, for `platform` or else for this machine",
                    cx,
                ),
            },
            "labels" | "tags" | "cache_from" | "cache_to" | "provenance" | "sbom" | "isolation"
            | "ulimits" => {
                ignore(value, "it does not change what the image runs", cx);
            }
            _ => {
                return Err(value.remark(
                    "is not supported. Build and push this image yourself, name it \
                                  in `image`, and add --no-build",
                ));
            }
        }
    }
    if build.inline.is_none() && build.dockerfile.is_none() {
        // Podman would prefer a Containerfile.
        let path = crate::files::join(&build.context, "Dockerfile");
        cx.scope.admit(&path).map_err(|why| origin.remark(why))?;
        build.dockerfile = Some(path);
    }
    let usual = node
        .origin
        .variables
        .get("DOCKER_DEFAULT_PLATFORM")
        .map(|platform| &**platform);
    build.flags.extend(
        platform
            .or(usual)
            .map(|platform| format!("--platform={platform}")),
    );
    Ok(build)
}
